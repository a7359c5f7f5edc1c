import Foundation
import HoldfastTestSupport
import Testing

extension Project {
    /// Returns the first code block after a heading in `docs/`.
    static func codeBlock(_ heading: String, in page: String) throws -> String {
        let lines = try self.text("docs/\(page).md").components(separatedBy: "\n")
        let block = lines.drop { $0 != "## \(heading)" }.drop { !$0.hasPrefix("```") }.dropFirst().prefix {
            $0 != "```"
        }
        try #require(!block.isEmpty)
        return block.joined(separator: "\n")
    }
}

/// Runs shell scripts with the Debian package, under a real systemd and journald. Each script has its own network and
/// ports.
enum Container {
    /// The package in `HOLDFAST_TEST_PACKAGE`, or a new one with the programs of this build.
    private static let package = Task { () -> URL? in
        if let path = ProcessInfo.processInfo.environment["HOLDFAST_TEST_PACKAGE"] { return URL(filePath: path) }
        let file = program("holdfast.deb")
        let process = try Self.start("Packaging/deb", file.deletingLastPathComponent().path, file.path)
        return await Self.status(of: process) == 0 ? file : nil
    }

    /// The lines with which each script begins. They define `await` and `fails`.
    static func assertions() throws -> String { try Project.text("Tests/Support/assertions.sh") + "set -Ex" }

    private static let functions = #"""
        trap 'echo "FAILED: $BASH_COMMAND"; journalctl >/test/journal.log; journalctl -n 30 | cut -c -200; exit 1' ERR
        # Prints a property of the unit $2, by default of the first controller.
        show() { systemctl show --value --property $1 ${2:-holdfastd@1}; }
        # Waits for a message that matches $1, in an entry with the fields in the other arguments.
        logged() { await "journalctl -o cat ${*:2} | grep -m 1 -- '$1'"; }
        # Installs the package, and creates $1 controllers.
        cluster() {
            dpkg -i holdfast.deb
            cd /var/lib/holdfast
            holdfastd bootstrap --directory . --fault-injection $(for n in $(seq $1); do echo --controller $n=127.0.0.1:$((17069 + n)); done)
        }
        # Adds a setting to the first controller.
        setting() { sed -i "s/}$/, $1}/" 1/holdfastd.json; }
        # Adds settings to the service $1.
        override() {
            mkdir -p /etc/systemd/system/$1.service.d
            printf '%s\n' [Service] "${@:2}" >/etc/systemd/system/$1.service.d/test.conf
            systemctl daemon-reload
        }
        """#

    /// Runs a shell script, and expects that each of its commands succeeds. The script can call the shell functions
    /// that are defined in `functions`.
    static func run(
        _ script: String,
        with programs: [String] = [],
        files: [String] = [],
        sourceLocation: SourceLocation = #_sourceLocation
    )
        async throws
    {
        let directory = program("container-\(UUID())")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: false)
        defer { TestLogs().keepLogsAndRemove(directory.path) }
        let package = try #require(
            await self.package.value,
            "cannot create the package: 'make test ONLY=systemd' builds and installs what it needs"
        ).deletingPathExtension().path
        for suffix in [".deb", "-client.deb", "-agent.deb", "-sdk.deb"] {
            // Prefer hard links, because copying 300 MB of packages would delay the disk writes of other tests.
            let (source, target) = (package + suffix, "\(directory.path)/holdfast\(suffix)")
            if link(source, target) != 0 { try FileManager.default.copyItem(atPath: source, toPath: target) }
        }
        for file in files.map({ Project.root.appending(path: $0) }) {
            try FileManager.default.copyItem(at: file, to: directory.appending(path: file.lastPathComponent))
        }
        for name in programs {
            try FileManager.default.linkItem(at: program(name), to: directory.appending(path: name))
        }
        try "\(self.assertions())\n\(self.functions)\n\(script)\necho DONE\n".write(
            to: directory.appending(path: "steps"),
            atomically: true,
            encoding: .utf8
        )
        let process = try self.start("Tests/Support/with-systemd", directory.path)
        defer { if process.isRunning { kill(process.processIdentifier, SIGKILL) } }
        let status = await self.status(of: process)
        let output = String(decoding: try Data(contentsOf: directory.appending(path: "output")), as: UTF8.self)
        let hasSucceeded = status == 0 && output.hasSuffix("DONE\n")
        #expect(hasSucceeded, "\(output.suffix(7_000))", sourceLocation: sourceLocation)
    }

    /// Waits until the process has ended, for up to nine minutes. The longest scripts need two minutes even on an idle
    /// machine.
    private static func status(of process: Process) async -> Int32? {
        for _ in 0..<3 { if let status = try? await process.status() { return status } }
        return nil
    }

    private static func start(_ script: String, _ arguments: String...) throws -> Process {
        let command = ["--default-signal", "DPKG_DEB_COMPRESSOR_TYPE=none", "\(Project.root.path)/\(script)"]
        return try Process.run(URL(filePath: "/usr/bin/env"), arguments: command + arguments)
    }
}

/// Whether this process may create PID and mount namespaces. This is usually false in a container, even for root.
func canCreateNamespaces() async -> Bool {
    (try? await runSuccessfully(["unshare", "--pid", "--fork", "--mount-proc", "true"])) != nil
}
