import Dispatch
import Glibc
import HoldfastCProcess
import HoldfastCommandLine
import HoldfastExternalPrograms
import HoldfastProcesses
import HoldfastUtilities
import HoldfastWire

/// The probe for the command of `lease run`. Unless it is a URL, it runs a shell script under a separate guard process,
/// which kills whatever the script leaves behind.
struct CommandProbe: Sendable {
    static let guardName = "probe-guard"

    let script: String
    var environment: [String: String] = [:]
    let interval: Duration
    let startTime: Duration
    let allowsNewPrivileges: Bool

    /// Returns a problem if another server would answer a URL. A socket that systemd passes on is meant to be open.
    func problemBeforeStart(with environment: [String: String]) async -> String? {
        guard NetworkProbe.isURL(self.script), getenv("LISTEN_FDS") == nil else { return nil }
        return await (try? NetworkProbe(self.script, variables: environment))?.problemBeforeStart()
    }

    /// Repeats the health check until the command must be stopped, and returns the reason. Throws only
    /// `CancellationError`.
    func watch(onReady: () -> Void) async throws -> String {
        let start = ContinuousClock.now
        do {
            try await ProbeRules.waitUntilReady(every: self.interval, clock: .continuous) { limit in
                let failure = await self.failure(within: limit)
                guard let failure, .now - start >= self.startTime, !Task.isCancelled else { return failure }
                throw LaunchError("it was not ready within \(seconds(self.startTime)); its probe fails: \(failure)")
            }
        } catch let error as LaunchError { return error.description }
        onReady()
        return try await ProbeRules.waitUntilStuck(every: self.interval, clock: .continuous) {
            await self.failure(within: $0)
        }
    }

    /// Runs the script once. Returns why it has failed, or nil if it has succeeded.
    private func failure(within limit: Duration) async -> String? {
        if NetworkProbe.isURL(self.script) {
            do { try await NetworkProbe(self.script, variables: self.environment).check(within: limit) } catch {
                return "\(error)"
            }
            return nil
        }
        guard let (own, other) = socketPair() else { return "\(CommandError("cannot create a socket", errno: errno))" }
        // Closing the socket makes the probe's guard process kill whatever the script has left running.
        // `GuardConnection` reaps that guard.
        defer { close(own) }
        _ = startOwnProgram(as: Self.guardName, passing: other)
        close(other)
        let deadline = Uptime.sinceBoot() + limit
        var service = ServiceOptions(stopSignal: SIGKILL, signalTo: .all, stopTimeout: .zero)
        service.allowsNewPrivileges = self.allowsNewPrivileges
        let launch = Launch(
            arguments: ["/bin/sh", "-c", self.script].map { Array($0.utf8) },
            environment: self.environment,
            service: service,
            deadlines: ProgramDeadlines(stop: deadline, kill: deadline),
            usesNotifications: false,
            isolation: .init()
        )
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                DispatchQueue(label: "probe").async {
                    continuation.resume(returning: Self.failure(of: launch, socket: own, limit: limit))
                }
            }
        } onCancel: {
            shutdown(own, Int32(SHUT_RDWR))
        }
    }

    private static func failure(of launch: Launch, socket: Int32, limit: Duration) -> String? {
        var socket = MessageSocket(socket)
        let noAnswer = "no answer within \(seconds(limit))"
        socket.send(launch)
        while let reports = socket.receive(GuardReport.self) {
            for report in reports {
                switch report {
                case .started, .notification, .protected, .denied, .survivor: break
                case .ended(let outcome) where !outcome.isLate:
                    guard let status = outcome.termination?.exitStatus else { return outcome.error }
                    return status == 0 ? nil : "exit status \(status)"
                case .late, .ended: return noAnswer
                }
            }
        }
        // The kernel kills a guard that misses its deadline.
        if let deadlines = launch.deadlines, .sinceBoot() >= deadlines.kill { return noAnswer }
        return "the process \(Self.guardName) was killed or could not start"
    }

    /// The main function of a probe's guard. The probe inherits standard error. Its standard input and output are
    /// /dev/null.
    static func runGuard(socket: Int32) -> Never {
        holdfast_set_name(Self.guardName)
        let null = open("/dev/null", O_RDWR)
        for stream in [STDIN_FILENO, STDOUT_FILENO] { dup2(null, stream) }
        var socket = MessageSocket(closeDescriptors(except: socket))
        if let launch = socket.receiveOne(Launch.self) { GuardedProgram.run(launch, supervisor: &socket) }
        _exit(0)
    }
}
