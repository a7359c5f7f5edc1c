public import DependencyEngine
import Utilities

extension Manifold {
    /// Declares a manifold that runs an external program, and logs its output. Others can need it as a `Resource<Void>`.
    ///
    /// The program must stay in the foreground. If it ends by itself, the manifold fails with a `ProgramError`. The manifold is ready
    /// when the program has started. With `.readiness(.signalled)`, the program must send
    /// `READY=1` as in sd_notify(3), and with `.liveness(.heartbeat(within:))`, it must keep sending `WATCHDOG=1`.
    ///
    /// A stop sends `Program.stopSignal`, waits for the time in `stopping(graceful:cancelled:)`, and then kills the program and all
    /// its descendants. They are also killed if the agent is. `docs/agents/programs.md` is the guide.
    public static func process<each I: Input>(
        _ name: String,
        needs input: repeat each I,
        program: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Program,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Manifold(Resource<Void>(name), site: "\(fileID):\(line)", edges: Self.edges(repeat each input), isProbed: false)
        { values in
            try await Self.start(program(repeat (each input).received(from: values)), as: values.manifold) {}
        }
    }

    /// Declares a manifold that runs an external program, and is ready when the probe `ready` returns without an error.
    public static func process<each I: Input>(
        _ name: String,
        needs input: repeat each I,
        program: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Program,
        ready: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Void,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Manifold(Resource<Void>(name), site: "\(fileID):\(line)", edges: Self.edges(repeat each input), isProbed: true)
        { values in
            let received = (repeat try (each input).received(from: values))
            return try await Self.start(program(repeat each received), as: values.manifold) {
                try await ready(repeat each received)
            }
        }
    }

    private static func start(
        _ program: Program,
        as manifold: Manifold,
        probe: @escaping @Sendable () async throws -> Void
    ) async throws -> StartedWorker {
        var program = program
        if case .heartbeat(let limit) = manifold.liveness {
            program.environment["WATCHDOG_USEC"] = "\(limit.wholeMilliseconds)000"
        }
        let wrap = Self.wrapper(ready: { (_: ProcessWorker) in try await probe() }, provides: { _ in })
        return wrap(
            ProcessWorker(
                process: try await GuardedProcess(program),
                waitsForNotification: manifold.readiness.isSignalled
            )
        )
    }
}

private struct ProcessWorker: ReportingWorker {
    let process: GuardedProcess
    let waitsForNotification: Bool

    func run(_ context: WorkerContext) async throws {
        async let _: Void = self.forwardNotifications(to: context)
        async let _: Void = {
            await context.stop.wait()
            self.process.requestStop()
        }()
        let status = try await withTaskCancellationHandler {
            try await self.process.status.value
        } onCancel: {
            self.process.kill()
        }
        try Task.checkCancellation()
        guard context.stop.isRequested, [0, 128 + self.process.program.stopSignal.number].contains(status) else {
            throw self.process.error(status)
        }
    }

    @concurrent func report() async -> [String: String] {
        let state = self.process.state.current
        return ["pid": state.id.map { "\($0)" }, "status": state.status].compactMapValues(\.self)
    }

    private func forwardNotifications(to context: WorkerContext) async {
        var previous = GuardedProcess.State()
        if self.waitsForNotification { context.waits(for: "READY=1") }
        for await state in self.process.state.changes() {
            if state.heartbeats != previous.heartbeats { context.heartbeat() }
            if state.isReady, !previous.isReady { context.ready() }
            if self.waitsForNotification, !state.isReady, let status = state.status {
                context.waits(for: "READY=1; its status: \(status)")
            }
            previous = state
        }
    }
}
