import Dispatch
import FoundationEssentials
import Glibc
import HoldfastCProcess
import HoldfastCWorkerGuard
import HoldfastExternalPrograms
import HoldfastProcesses
import HoldfastUtilities

/// The agent's connection to its `GuardStarter`.
struct StarterConnection {
    /// The process state that programs inherit from the agent through the `GuardStarter` process. If this state
    /// changes, the agent must launch a new starter.
    private struct Inherited: Equatable {
        var environment = ProcessInfo.processInfo.environment
        var directory = FileManager.default.currentDirectoryPath
        var ids = [getuid(), geteuid(), getgid(), getegid()]
    }

    /// Sending can block, so it happens on this queue.
    private static let queue = DispatchQueue(label: "starting guards")
    private static let shared: Locked<StarterConnection> = {
        // Programs inherit the variable, and may print it.
        if let store: String = ServiceLease.storeName, store != ServiceLease.publicStoreName { KnownSecrets.add(store) }
        atexit { StarterConnection.shared.withLock { $0.end() } }
        return Locked(StarterConnection())
    }()

    private var current: (socket: Int32, inherited: Inherited)?
    /// The starters that have not been reaped.
    private var processes: [pid_t] = []

    /// Asks the `GuardStarter` process to fork a guard process for a program. The guard receives copies of the
    /// descriptors.
    static func start(_ launch: Launch, socket: Int32, output: Int32, errors: Int32) async throws {
        let request = launch.bytes
        guard request.count <= GuardStarter.largestRequest else {
            throw ProgramError(
                description:
                    "the arguments and variables of \(launch.executable) are too long: pass them in a file"
            )
        }
        try await withCheckedThrowingContinuation { continuation in
            self.queue.async {
                continuation.resume(
                    with: Result { try self.shared.withLock { try $0.send(request, socket, output, errors) } }
                )
            }
        }
    }

    /// Waits briefly for the `GuardStarter` process to end before the agent exits. Otherwise, systemd would kill that
    /// process and log a message about it.
    private mutating func end() {
        if let current = self.current.take() { close(current.socket) }
        for _ in 0..<100 where !self.processes.isEmpty {
            usleep(1_000)
            self.processes.removeAll { waitpid($0, nil, WNOHANG) != 0 }
        }
    }

    private mutating func send(_ request: [UInt8], _ socket: Int32, _ output: Int32, _ errors: Int32) throws {
        func send(to starter: Int32) -> Bool {
            holdfast_send_message(starter, request, request.count, socket, output, errors) > 0
        }
        var failure: ProgramError { ProgramError("cannot start the process \(HOLDFAST_GUARD_STARTER)", errno) }
        self.processes.removeAll { waitpid($0, nil, WNOHANG) != 0 }
        let inherited = Inherited()
        if let current = self.current, current.inherited == inherited, send(to: current.socket) { return }

        if let old = self.current.take() { close(old.socket) }
        guard let (own, other) = socketPair(keepsMessagesApart: true) else { throw failure }
        defer { close(other) }
        self.current = (own, inherited)
        guard let process = startOwnProgram(as: HOLDFAST_GUARD_STARTER, passing: other) else { throw failure }
        self.processes.append(process)
        guard send(to: own) else { throw failure }
    }
}
