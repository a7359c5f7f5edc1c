import ArgumentParser
import Glibc
import HoldfastClient
import HoldfastCommandLine
import HoldfastExternalPrograms
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

/// The main function of `holdfast`.
@MainActor package func runHoldfast() async { await Holdfast.main() }

/// `holdfast` controls the leases and the workers of a cluster.
struct Holdfast: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "holdfast",
        abstract: "Claim leases, and see and control the controllers of a cluster.",
        discussion:
            "The configuration is the file in HOLDFAST_CONFIG, or else the first client.json in ~/.config/holdfast, /etc/holdfast and /var/lib/holdfast.",
        version: programVersion,
        subcommands: [
            LeaseCommand.self, StatusCommand.self, AccountCommand.self, ModelCommand.self, ClusterGroup.self,
            BackupCommand.self,
            EngineCommand<ControllerAddress>.self,
            LogsCommand<ControllerUnit>.self,
        ]
    )

    @MainActor static func main() async {
        let arguments = CommandLine.arguments
        if arguments.first == CommandProbe.guardName, let socket = arguments.last.flatMap({ Int32($0) }) {
            CommandProbe.runGuard(socket: socket)
        }
        if arguments.dropFirst().starts(with: ["lease", "run"]), arguments.contains("--") {
            await LeaseRun.runIfValid(Array(arguments.dropFirst(3)))
        }
        Self.exitIfSubcommandIsUnknown()
        await Self.main(nil)
    }
}

/// The exit statuses that scripts can rely on.
enum ExitStatus {
    static let success: Int32 = 0
    static let failure: Int32 = 1
    /// Another holder has the lease, or `lease check` did not find the expected holder or fencing token, or a wait has
    /// timed out.
    static let held: Int32 = 3
    /// The operation was rejected, because the cluster is overloaded or has reached a limit.
    static let refused: Int32 = 4
    /// The outcome is unknown. The operation may have been applied.
    static let unknown: Int32 = 5
    /// The arguments are invalid (`EX_USAGE`).
    static let usage: Int32 = 64
    /// The command that `lease run` started has failed its health check (`EX_UNAVAILABLE`).
    static let unhealthy: Int32 = 69
    /// The command `lease run` lost its lease (`EX_TEMPFAIL`).
    static let lost: Int32 = 75

    /// Returns the status with which a command ends after an error.
    static func after(_ error: any Error) -> Int32 {
        if (error as? LeaseClientError)?.isOverQuota == true { return Self.refused }
        return switch (error as? LeaseClientError)?.code {
        case .notValid: Self.usage
        case .leaseHeld: Self.held
        default: Self.failure
        }
    }
}

/// A command that calls a controller.
protocol ClusterCommand: AsyncParsableCommand {
    /// Executes the command and returns its exit status. Thrown errors are printed to standard error, except
    /// `ExitCode`.
    func execute() async throws -> Int32
}

extension ClusterCommand {
    @concurrent
    func run() async throws {
        let status: Int32
        do {
            status = try await self.execute()
        } catch let status as ExitCode {
            throw status
        } catch {
            Terminal.printError("\(error)")
            status = ExitStatus.after(error)
        }
        if status != ExitStatus.success { throw ExitCode(status) }
    }
}

extension OutputOptions {
    func print(_ json: JSONValue, text: @autoclosure () -> String, isFailure: Bool = false) throws {
        if isFailure { return try self.printFailure(json: json.description, text: text()) }
        try self.print(json: json.description, text: text())
    }

    func print(message: some Encodable, text: @autoclosure () -> String) throws {
        try self.print(JSONValue(encoding: message), text: text())
    }
}

extension ClientConfiguration {
    /// Reads the user's configuration file, unless the environment selects a store instead of a cluster.
    static func loadForCommand() throws -> ClientConfiguration {
        guard ServiceLease.storeName == nil else {
            throw CommandError(
                "only 'lease run', 'lease check' and 'lease watch' work with HOLDFAST_LEASE_STORE: use \(ServiceLease.storeName == "kubernetes" ? "'kubectl get lease'" : "the table holdfast_leases"), or remove the variable to reach holdfastd"
            )
        }
        return try .loadFromEnvironment()
    }
}

/// Creates a client with the user's configuration file, passes it to `body`, and then closes it.
///
/// The file is read again every two seconds, so that long-running commands use new addresses and tokens.
///
/// - Parameter existing: a client to use instead, which stays open until the process ends.
func withClient<Value: Sendable>(using existing: LeaseClient? = nil, _ body: (LeaseClient) async throws -> Value)
    async throws -> Value
{
    let client = try existing ?? LeaseClient(.loadForCommand())
    // Resolve the controllers' host names first, so that slow DNS does not use up the time limit of the first call.
    await client.waitForNames()
    let updates = Task { try await client.followConfigurationFile(clock: .continuous) }
    defer { updates.cancel() }
    let result: Result<Value, any Error>
    do { result = .success(try await body(client)) } catch { result = .failure(error) }
    if existing == nil { await closeQuickly(client) }
    return try result.get()
}

/// Calls `body` with the store that the environment selects, or else with a client.
func withLeaseSource<Value: Sendable>(using existing: LeaseClient? = nil, _ body: (LeaseSource) async throws -> Value)
    async throws -> Value
{
    guard let name = ServiceLease.storeName else {
        return try await withClient(using: existing) { try await body(.cluster($0)) }
    }
    return try await body(.store(LeaseSource.store(named: name)))
}

/// Closes the client, but does not wait for a slow or unreachable controller to confirm it.
///
/// A script that has claimed a lease counts the remaining time from the moment at which this command exits. If closing
/// took longer than the safety margin of 250 ms, the script could still be working after its lease has expired.
private func closeQuickly(_ client: LeaseClient) async {
    let timeLimit = Task { try? await Task.sleep(for: .milliseconds(50)) }
    Task {
        await client.close()
        timeLimit.cancel()
    }
    await timeLimit.value
}

/// Throws unless a file can be created or replaced at `path`. Commands call this before they change the cluster.
func checkWritable(_ path: String) throws {
    let directory = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
    guard access(access(path, F_OK) == 0 ? path : directory, W_OK) == 0 else {
        throw CommandError("cannot write \(path)", errno: errno)
    }
}
