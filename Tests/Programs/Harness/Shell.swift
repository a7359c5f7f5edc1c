import Foundation
import HoldfastClient
import HoldfastTestSupport
import Testing

/// Runs shell scripts that use `holdfast`, in the directory of a cluster.
///
/// The scripts can use the program `work NAME`. It writes its process id to the file `NAME`, and runs until this file
/// is removed.
final class Shell {
    let cluster: TestCluster
    let client: LeaseClient
    private var processes: [Process] = []

    private init(_ cluster: TestCluster, _ client: LeaseClient) {
        self.cluster = cluster
        self.client = client
    }

    static func with(size: Int = 1, _ body: (Shell) async throws -> Void) async throws {
        try await TestCluster.withClient(size: size) { client, cluster in
            let shell = Shell(cluster, client)
            defer {
                for process in shell.processes where process.isRunning { kill(process.processIdentifier, SIGKILL) }
            }
            try shell.addProgram("work", "echo $$ >$1; while [ -e $1 ]; do sleep 0.05; done")
            for name in ["holdfast", "holdfastd", "holdfast-agent"] { symlink(program(name).path, shell.path(name)) }
            try await body(shell)
        }
    }

    func path(_ file: String) -> String { "\(self.cluster.directory)/\(file)" }
    func text(_ file: String) -> String { (try? String(contentsOfFile: self.path(file), encoding: .utf8)) ?? "" }
    func remove(_ file: String) throws { try FileManager.default.removeItem(atPath: self.path(file)) }

    func addProgram(_ name: String, _ script: String) throws {
        try "#!/bin/sh\n\(script)\n".write(toFile: self.path(name), atomically: true, encoding: .utf8)
        chmod(self.path(name), 0o755)
    }

    /// Starts a script with the default handling of all signals. Its output and errors are appended to the file
    /// `output`.
    @discardableResult
    func start(_ script: String, input: Pipe = Pipe()) throws -> Process {
        let process = Process()
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments = ["--default-signal", "bash", "--norc", "-c", "exec >>output 2>&1\n\(script)"]
        process.currentDirectoryURL = URL(filePath: self.cluster.directory)
        process.environment = [
            "HOLDFAST_CONFIG": self.cluster.clientFile, "HOME": self.cluster.directory,
            "PATH": "\(self.cluster.directory):/usr/bin:/bin",
        ]
        process.standardInput = input
        try process.run()
        self.processes.append(process)
        return process
    }

    /// Runs a script, and returns its exit status.
    func run(_ script: String) async throws -> Int32 { try await self.start(script).status() }

    /// Runs a script, and expects that each of its commands succeeds. It can use `Container.assertions`.
    func expect(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let status = try await self.run(
            "trap 'echo \"FAILED: $BASH_COMMAND\"; exit 1' ERR\n\(Container.assertions())\n\(script)"
        )
        #expect(status == 0, "\(self.text("output").suffix(4_000))", sourceLocation: sourceLocation)
    }

    /// Returns the first code block after a heading in `docs/`. Its paths are changed to this directory.
    func codeBlock(_ heading: String, in page: String) throws -> String {
        try Project.codeBlock(heading, in: page).replacing(
            /\/etc\/holdfast|\/usr\/local\/bin/,
            with: self.cluster.directory
        )
    }

    /// Starts an interactive shell in a terminal. Returns a function that types a text there.
    func openTerminal() throws -> (String) -> Void {
        let input = Pipe()
        try self.start("exec script -qfc 'bash --norc -i' /dev/null", input: input)
        return { input.fileHandleForWriting.write(Data($0.utf8)) }
    }

    /// Waits until a file contains a process id, and returns it.
    @discardableResult
    func process(_ file: String) async throws -> pid_t {
        try await eventually("\(file) has started") { pid_t(self.text(file).dropLast()) }
    }

    func waitForOutput(_ expected: String) async throws {
        try await eventually("the output contains \(expected)") { self.text("output").contains(expected) }
    }

    func holder(_ lease: Lease = "db") async throws -> String? {
        try await self.client.check(lease, timeout: .seconds(60)).holder
    }
}

extension Process {
    /// Waits until the process has ended. Returns its exit status, or the negated number of the signal that ended it.
    func status() async throws -> Int32 {
        try await eventually("the process ends") { !self.isRunning }
        return self.terminationReason == .exit ? self.terminationStatus : -self.terminationStatus
    }
}
