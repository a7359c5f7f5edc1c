public import DependencyEngine

extension Manifold {
    /// Declares a manifold that runs an external program, and logs its output.
    ///
    /// The program must stay in the foreground. If it ends by itself, the manifold fails with a `ProgramError`. The
    /// manifold is ready when the program has started. With `.readiness(.signalled)`, the program must send `READY=1`
    /// as in sd_notify(3), and with `.liveness(.heartbeat(within:))`, it must keep sending `WATCHDOG=1`.
    ///
    /// A stop sends `Program.stopSignal`, waits for the time in `stopping(graceful:cancelled:)`, and then kills the
    /// program and all its descendants. These processes are also killed if the agent is killed.
    /// `docs/agents/programs.md` is the guide.
    public static func process<each I: Input>(
        _ resource: Resource<Void>,
        needs input: repeat each I,
        program: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Program,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Manifold(resource, site: "\(fileID):\(line)", edges: Self.edges(repeat each input), isProbed: false) { values in
            try await Self.start(program(repeat (each input).received(from: values)), as: values.manifold) {}
        }.asProgram
    }

    /// Declares a manifold that runs an external program, and is ready when the probe `ready` returns without an error.
    public static func process<each I: Input>(
        _ resource: Resource<Void>,
        needs input: repeat each I,
        program: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Program,
        ready: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Void,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Manifold(resource, site: "\(fileID):\(line)", edges: Self.edges(repeat each input), isProbed: true) { values in
            let received = (repeat try (each input).received(from: values))
            return try await Self.start(program(repeat each received), as: values.manifold) {
                try await ready(repeat each received)
            }
        }.asProgram
    }

    /// Declares a manifold called `name` that runs an external program. Other manifolds can depend on it as a
    /// `Resource<Void>`.
    public static func process<each I: Input>(
        _ name: String,
        needs input: repeat each I,
        program: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Program,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        .process(Resource<Void>(name), needs: repeat each input, program: program, fileID: fileID, line: line)
    }

    /// Declares a manifold called `name` that runs an external program, and is ready when the probe `ready` succeeds.
    public static func process<each I: Input>(
        _ name: String,
        needs input: repeat each I,
        program: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Program,
        ready: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Void,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        .process(
            Resource<Void>(name),
            needs: repeat each input,
            program: program,
            ready: ready,
            fileID: fileID,
            line: line
        )
    }

    /// A program can be ready as soon as it starts, which does not show that it works.
    private var asProgram: Manifold { self.with(\.trialTime, .seconds(1)) }

    private static func start(
        _ program: Program,
        as manifold: Manifold,
        probe: @escaping @Sendable () async throws -> Void
    ) async throws -> StartedWorker {
        if let job: ScheduledJob = program.scheduledJob {
            let worker: ScheduledWorker = .init(program, job, stopTime: manifold.deadlines.graceful)
            return Self.wrapper(ready: nil, provides: { (_: ScheduledWorker) in })(worker)
        }
        let wrap = Self.wrapper(ready: { (_: ProcessWorker) in try await probe() }, provides: { _ in })
        return wrap(try await ProcessWorker(program, as: manifold))
    }
}
