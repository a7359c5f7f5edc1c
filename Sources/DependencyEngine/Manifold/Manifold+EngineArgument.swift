// Swift 6.3.1 skips the result builder of `engine.update(prefix:) { … }` if that call is the only expression in a
// closure, and `engine` gets its type from a generic input that is written as `.engine`. In these overloads, the type
// is known at once.
extension Manifold {
    /// Declares a job that needs the engine.
    @_documentation(visibility: internal)
    public static func job<Ignored>(
        _ name: String,
        needs engine: EngineInput,
        work: @escaping @Sendable @concurrent (Engine) async throws -> Ignored,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Self.generalJob(name, engine, work: work, fileID: fileID, line: line)
    }

    /// Declares a job that needs the engine.
    @_documentation(visibility: internal)
    public static func job<A: Input, Ignored>(
        _ name: String,
        needs first: A,
        _ engine: EngineInput,
        work: @escaping @Sendable @concurrent (A.Received, Engine) async throws -> Ignored,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Self.generalJob(name, first, engine, work: work, fileID: fileID, line: line)
    }

    /// Declares a job that needs the engine.
    @_documentation(visibility: internal)
    public static func job<A: Input, Ignored>(
        _ name: String,
        needs engine: EngineInput,
        _ second: A,
        work: @escaping @Sendable @concurrent (Engine, A.Received) async throws -> Ignored,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Self.generalJob(name, engine, second, work: work, fileID: fileID, line: line)
    }

    /// Declares a job that needs the engine.
    @_documentation(visibility: internal)
    public static func job<A: Input, B: Input, Ignored>(
        _ name: String,
        needs first: A,
        _ second: B,
        _ engine: EngineInput,
        work: @escaping @Sendable @concurrent (A.Received, B.Received, Engine) async throws -> Ignored,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Self.generalJob(name, first, second, engine, work: work, fileID: fileID, line: line)
    }

    /// Declares a periodic worker that needs the engine.
    @_documentation(visibility: internal)
    public static func periodic(
        _ name: String,
        every interval: Duration,
        jitter: Duration = .zero,
        needs engine: EngineInput,
        work: @escaping @Sendable @concurrent (Engine) async throws -> Void,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        .periodic(name, every: Setting(interval), jitter: jitter, needs: engine, work: work, fileID: fileID, line: line)
    }

    /// Declares a periodic worker that needs the engine.
    @_documentation(visibility: internal)
    public static func periodic<A: Input>(
        _ name: String,
        every interval: Duration,
        jitter: Duration = .zero,
        needs first: A,
        _ engine: EngineInput,
        work: @escaping @Sendable @concurrent (A.Received, Engine) async throws -> Void,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        .periodic(
            name,
            every: Setting(interval),
            jitter: jitter,
            needs: first,
            engine,
            work: work,
            fileID: fileID,
            line: line
        )
    }

    private static func generalJob<each I: Input, Ignored>(
        _ name: String,
        _ input: repeat each I,
        work: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Ignored,
        fileID: StaticString,
        line: UInt
    ) -> Manifold {
        .job(name, needs: repeat each input, work: work, fileID: fileID, line: line)
    }
}
