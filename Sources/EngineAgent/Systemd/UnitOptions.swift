import ArgumentParser
import FoundationEssentials
import HoldfastCommandLine
import HoldfastUtilities

/// The option of the command `unit` that passes settings as systemd credentials.
package struct CredentialOptions: ParsableArguments {
    @Option(
        name: .customLong("credential"),
        help: ArgumentHelp(
            "Read a setting from a file that only root can read. Repeat for each.",
            valueName: "key=file"
        ),
        transform: { argument in
            guard let match = argument.wholeMatch(of: /([\w.\-\/]+)=(.+)/) else {
                throw ValidationError("write KEY=FILE")
            }
            // The key of a plugin's instance has a slash, which the name of a credential cannot have.
            return "\(match.1.replacing("/", with: "-")):\(URL(filePath: String(match.2)).absoluteURL.path)"
        }
    )
    var entries: [String] = []

    package init() {}
}

/// The options of the command `unit`, which prints a systemd unit for an agent.
package struct UnitOptions: ParsableArguments {
    @Option(
        help: "An existing user for the service. Use root if programs have their own users. (default: a temporary one)"
    )
    var user: String?

    @Flag(help: "Leave out the sandbox, so that programs can do everything that their user may. Requires --user.")
    var noSandbox = false

    @Flag(help: "Print a unit for 'systemctl --user', which has no sandbox.")
    var userUnit = false

    package init() {}

    package var hasTemporaryUser: Bool { self.user == nil && !self.userUnit }

    package var runsAsRoot: Bool { ["root", "0"].contains(self.user) }

    package func validate() throws {
        if self.userUnit, self.user != nil { throw ValidationError("use either --user or --user-unit") }
        if self.noSandbox, !self.userUnit, self.user == nil { throw ValidationError("--no-sandbox requires --user") }
    }

    private var sandbox: ServiceUnit.Sandbox {
        if self.noSandbox || self.userUnit { return .off }
        return self.runsAsRoot ? .keepingPrivileges : .full
    }

    /// - Parameters:
    ///   - paths: the agent's options that name a file or a directory, with their values.
    ///   - isOneOfSeveral: whether a host can have other units of this agent. The unit's name then becomes a part of
    ///     its directories and of its name in the journal.
    ///   - takesOptions: whether the variable `HOLDFAST_OPTIONS` adds options to the command `run`.
    package func print(
        agent: String,
        paths: [(option: String, path: String?)],
        listen: ListenOption,
        shutdown: ShutdownOption,
        credentials: CredentialOptions,
        isOneOfSeveral: Bool = false,
        takesOptions: Bool = false
    ) throws {
        let program = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        let config = paths.flatMap { option, path in
            path.map { [option, URL(filePath: $0).absoluteURL.path] } ?? []
        }
        let listen = listen.address.map { ["--listen", "\($0)"] } ?? []
        for path in [program] + config
        where self.sandbox != .off && ["/home/", "/root/", "/tmp/", "/var/tmp/"].contains(where: path.hasPrefix) {
            Terminal.printError(
                "warning: the service cannot read \(path): install the program in /usr/local/bin, and the settings in /etc"
            )
        }
        // Omit `User=root`, which is the default anyway. If a unit has both that line and a filter for system calls,
        // systemd 257 removes the capability CAP_SETUID, which the agent needs to start programs as other users.
        var settings =
            try self.userUnit || self.sandbox == .keepingPrivileges
            ? [] : [self.user.map { "User=\(try $0.quotedForUnit(as: .value))" } ?? "DynamicUser=yes"]
        settings += try credentials.entries.map { "LoadCredential=\(try $0.quotedForUnit(as: .value))" }
        let name = isOneOfSeveral ? "\(agent)-%N" : agent
        settings += [
            "SyslogIdentifier=\(name)", "WorkingDirectory=%S/\(name)", "RuntimeDirectory=\(name)",
            "RuntimeDirectoryMode=0700", "StateDirectory=\(name)",
        ]
        // After an upgrade, the check is that of the new release. For one of several stacks, only the running agent
        // knows whether a file of variables may still be missing.
        if !isOneOfSeveral { settings.insert("ExecReload=\(try Self.commandLine([program, "check"] + config))", at: 0) }
        if takesOptions { settings.append("Environment=HOLDFAST_OPTIONS=") }
        var unit = ServiceUnit(
            heading: ["Description=\(isOneOfSeveral ? "%N, run by " : "")\(agent)"],
            runCommand: try Self.commandLine([program, "run"] + config + listen + shutdown.arguments)
                + (takesOptions ? " $HOLDFAST_OPTIONS" : ""),
            reloadCommand: try Self.commandLine([program, "reload"])
                + " --socket %t/\(name)/engine.socket",
            settings: settings,
            sandbox: self.sandbox
        )
        if self.userUnit { unit.target = "default.target" }
        Terminal.write(unit.text)
    }

    private static func commandLine(_ words: [String]) throws -> String {
        try words.enumerated().map { try $1.quotedForUnit(as: $0 == 0 ? .executable : .argument) }
            .joined(separator: " ")
    }
}
