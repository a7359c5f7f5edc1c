import ArgumentParser
import FoundationEssentials
import HoldfastCommandLineSupport
import HoldfastUtilities

struct UnitCommand<Program: Agent>: ParsableCommand {
    static var configuration: CommandConfiguration {
        .init(commandName: "unit", abstract: "Print a hardened systemd unit that runs this program with these options.")
    }

    @OptionGroup var options: RunOptions<Program>

    @Option(help: "An existing user for the service. (default: a temporary one)")
    var user: String?

    @Option(
        name: .customLong("credential"),
        help: ArgumentHelp(
            "Read a setting from a file that only root can read. Repeat for each.",
            valueName: "key=file"
        ),
        transform: { argument in
            guard let match = argument.wholeMatch(of: /([\w.\-]+)=(.+)/) else {
                throw ValidationError("write KEY=FILE")
            }
            return "\(match.1):\(URL(filePath: String(match.2)).absoluteURL.path.replacing("%", with: "%%"))"
        }
    )
    var credentials: [String] = []

    func run() throws {
        let program = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        let config = [("--config", self.options.settings.config), ("--plugins", self.options.settings.plugins)].flatMap
        { option, path in
            path.map { [option, URL(filePath: $0).absoluteURL.path] } ?? []
        }
        let listen = self.options.listen.map { ["--listen", "\($0)"] } ?? []
        for path in [program] + config where ["/home/", "/root/", "/tmp/", "/var/tmp/"].contains(where: path.hasPrefix)
        {
            Terminal.printError(
                "warning: the service cannot read \(path): install the program in /usr/local/bin, and the settings in /etc"
            )
        }
        Terminal.write(
            """
            [Unit]
            Description=\(Program.name)
            After=network.target
            StartLimitIntervalSec=0

            [Service]
            Type=notify
            ExecStart=\(Self.commandLine([program, "run"] + config + listen))
            ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
            # A signal has no result, so this command makes `systemctl reload` fail if the settings are invalid.
            ExecReload=\(Self.commandLine([program, "check"] + config))
            \(self.user.map { "User=\($0)" } ?? "DynamicUser=yes")\(self.credentials.map { "\nLoadCredential=\($0)" }.joined())
            RuntimeDirectory=\(Program.name)
            RuntimeDirectoryMode=0700
            StateDirectory=\(Program.name)
            StateDirectoryMode=0700
            WorkingDirectory=%S/\(Program.name)
            SyslogIdentifier=\(Program.name)
            WatchdogSec=30
            Restart=always
            RestartSec=1
            RestartPreventExitStatus=CONFIG
            # Only the agent receives SIGTERM. It asks for more time while its workers stop.
            KillMode=mixed
            # Keep running if an external program runs out of memory.
            OOMPolicy=continue
            TimeoutStopSec=30

            CapabilityBoundingSet=
            LockPersonality=yes
            MemoryDenyWriteExecute=yes
            NoNewPrivileges=yes
            PrivateDevices=yes
            PrivateTmp=yes
            ProtectClock=yes
            ProtectControlGroups=yes
            ProtectHome=yes
            ProtectHostname=yes
            ProtectKernelLogs=yes
            ProtectKernelModules=yes
            ProtectKernelTunables=yes
            ProtectProc=invisible
            ProtectSystem=strict
            RemoveIPC=yes
            # Programs need AF_NETLINK to list the network interfaces.
            RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX
            RestrictNamespaces=yes
            RestrictRealtime=yes
            RestrictSUIDSGID=yes
            PrivateUsers=yes
            SystemCallArchitectures=native
            SystemCallErrorNumber=EPERM
            SystemCallFilter=@system-service
            SystemCallFilter=~@privileged @resources
            # libdispatch sets the priorities of its threads.
            SystemCallFilter=setpriority
            # Programs such as ip exit if they cannot give up their capabilities, even if they have none.
            SystemCallFilter=capset
            UMask=0077

            [Install]
            WantedBy=multi-user.target

            """
        )
    }

    /// Quotes arguments as systemd.service(5) describes.
    private static func commandLine(_ arguments: [String]) -> String {
        arguments.map { argument in
            let escaped = argument.map {
                ["\\": "\\\\", "\"": "\\\"", "%": "%%", "$": "$$", "\n": "\\n"][$0] ?? String($0)
            }.joined()
            return escaped.contains { $0.isWhitespace || $0 == "'" } ? "\"\(escaped)\"" : escaped
        }.joined(separator: " ")
    }
}
