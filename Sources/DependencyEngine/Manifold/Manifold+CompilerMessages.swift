public import ServiceLifecycle

// The overloads in this file improve the compiler's messages for common mistakes. They are unavailable, so correct code
// never uses them. But if a call has an error, the compiler also tries them. If one of them fits the call, the compiler
// shows its message. Tests/Interface/CompilerMessages contains an example of each mistake.

@available(*, unavailable)
extension Manifold {
    /// A closure that receives one argument for each input.
    public typealias InputClosure<Result, each I: Input> =
        @Sendable @concurrent (repeat (each I).Received) async throws -> Result
    /// The type of the argument `ready:`.
    public typealias Probe<Value> = (@Sendable @concurrent (Value) async throws -> Void)?
}

// MARK: Missing arguments

@available(*, unavailable, message: "add `provides:`, a closure that returns the value, or use a String as the name")
extension Manifold {
    /// Gives a clear compiler error if `provides:` is missing.
    public init<each I: Input, W, Value: Sendable>(
        _: Resource<Value>,
        needs _: repeat each I,
        start: @escaping InputClosure<W, repeat each I>,
        ready: (@Sendable @concurrent (W) async throws -> Void)? = nil
    ) { fatalError() }

    /// Gives a clear compiler error if `provides:` is missing.
    public static func service<each I: Input, S: Service, Value: Sendable>(
        _: Resource<Value>,
        needs _: repeat each I,
        start: @escaping InputClosure<S, repeat each I>,
        ready: (@Sendable @concurrent (S) async throws -> Void)? = nil
    ) -> Manifold { fatalError() }
}

@available(*, unavailable, message: "add `needs:` with one input for each argument of the closure")
extension Manifold {
    /// Gives a clear compiler error if `needs:` is missing.
    public init<First, each Other, W: Worker>(
        _: String,
        start: @escaping @Sendable @concurrent (First, repeat each Other) async throws -> W
    ) { fatalError() }

    /// Gives a clear compiler error if `needs:` is missing.
    public init<First, each Other, W: Worker, Value: Sendable>(
        _: Resource<Value>,
        start: @escaping @Sendable @concurrent (First, repeat each Other) async throws -> W,
        provides: @escaping @Sendable (W) -> Value
    ) { fatalError() }

    /// Gives a clear compiler error if `needs:` is missing.
    public static func job<First, each Other>(
        _: String,
        work: @Sendable @concurrent (First, repeat each Other) async throws -> Void
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error if `needs:` is missing.
    public static func service<First, each Other, S: Service>(
        _: String,
        start: @Sendable @concurrent (First, repeat each Other) async throws -> S
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error if `needs:` is missing.
    public static func computed<First, each Other, Value>(
        _: Resource<Value>,
        compute: @Sendable @concurrent (First, repeat each Other) async throws -> Value
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error if `needs:` is missing.
    public static func scoped<First, Value>(
        _: Resource<Value>,
        body: @Sendable @concurrent (First, Provide<Value>) async throws -> Void
    ) -> Manifold { fatalError() }
}

@available(*, unavailable, message: "the closure must have one argument for each input, and then `provide`")
extension Manifold {
    /// Gives a clear compiler error for a closure whose only argument is `provide`.
    public static func scoped<First: Input, each Other: Input, Value>(
        _: Resource<Value>,
        needs _: First,
        _: repeat each Other,
        body: @Sendable @concurrent (Provide<Value>) async throws -> Void,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }
}

// MARK: Wrong inputs

@available(*, unavailable, message: "list the inputs without brackets, as in `needs: .database, .cache`")
extension Manifold {
    /// Gives a clear compiler error if `needs:` is mistakenly written as an array.
    public init<First, Second, each Other, W: Worker>(
        _: String,
        needs _: [any Input],
        start: @escaping @Sendable @concurrent (First, Second, repeat each Other) async throws -> W
    ) { fatalError() }

    /// Gives a clear compiler error if `needs:` is mistakenly written as an array.
    public init<First, Second, each Other, W: Worker, Value: Sendable>(
        _: Resource<Value>,
        needs _: [any Input],
        start: @escaping @Sendable @concurrent (First, Second, repeat each Other) async throws -> W,
        provides: @escaping @Sendable (W) -> Value
    ) { fatalError() }
}

// MARK: Wrong results of closures

@available(
    *,
    unavailable,
    message:
        "`start:` must return a Worker; for other results use .service, .job or .computed, and add `-> ClosureWorker` if it only throws"
)
extension Manifold {
    /// Gives a clear compiler error if the start function does not return a `Worker`.
    public init<each I: Input, W>(_: String, needs _: repeat each I, start: @escaping InputClosure<W, repeat each I>) {
        fatalError()
    }

    /// Gives a clear compiler error if the start function does not return a `Worker`.
    public init<each I: Input, W, Value: Sendable>(
        _: Resource<Value>,
        needs _: repeat each I,
        start: @escaping InputClosure<W, repeat each I>,
        provides: @escaping @Sendable (W) -> Value
    ) { fatalError() }
}

@available(*, unavailable, message: "return the value of the resource, or use a String as the name of the job")
extension Manifold {
    /// Gives a clear compiler error if a job does not return the value of its resource.
    public static func job<each I: Input, Result, Value: Sendable>(
        _: Resource<Value>,
        needs _: repeat each I,
        work: @escaping InputClosure<Result, repeat each I>
    ) -> Manifold { fatalError() }
}

// MARK: Wrong arguments of closures

// These overloads are marked `@_disfavoredOverload`. Without that attribute, the compiler's message for a closure with
// the wrong number of arguments could list the argument types in reverse order.

@available(*, unavailable, message: "write the closure's arguments in the same order as the inputs in `needs:`")
extension Manifold {
    /// Gives a clear compiler error for two arguments in the wrong order.
    @_disfavoredOverload
    public init<A: Input, B: Input, W: Worker>(
        _: String,
        needs _: A,
        _: B,
        start: @escaping InputClosure<W, B, A>
    ) {
        fatalError()
    }

    /// Gives a clear compiler error for two arguments in the wrong order.
    @_disfavoredOverload
    public init<A: Input, B: Input, W: Worker, Value: Sendable>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        start: @escaping InputClosure<W, B, A>,
        provides: @escaping @Sendable (W) -> Value
    ) { fatalError() }
}

// MARK: Missing steps between inputs

@available(
    *,
    unavailable,
    message: "collect the group with Manifold.computed, and use this input of the computed resource"
)
extension GroupInput {
    /// Gives a clear compiler error for `.deferred` on a group, which does not support it.
    public var deferred: DeferredInput<[Value]> { fatalError() }
    /// Gives a clear compiler error for `.optional` on a group, which does not support it.
    public var optional: OptionalInput<[Value]> { fatalError() }
}

// MARK: Settings and plain values

@available(*, unavailable, message: "read the value of the setting with `current`, as in `settings.current.tenants`")
extension Setting: Sequence where Value: Sequence {
    /// Gives a clear compiler error for a loop over a setting.
    public func makeIterator() -> Value.Iterator { fatalError() }
}

// `String` has no such conformance, because it would make the message worse if the string is meant as a resource's
// name.

@available(*, unavailable, message: "pass a plain value as Setting(value)")
extension Int: Input {
    /// Gives a clear compiler error for a plain value in `needs:`.
    public var _definition: _InputDefinition<Self> { fatalError() }
}

@available(*, unavailable, message: "pass a plain value as Setting(value)")
extension Double: Input {
    /// Gives a clear compiler error for a plain value in `needs:`.
    public var _definition: _InputDefinition<Self> { fatalError() }
}

@available(*, unavailable, message: "pass a plain value as Setting(value)")
extension Bool: Input {
    /// Gives a clear compiler error for a plain value in `needs:`.
    public var _definition: _InputDefinition<Self> { fatalError() }
}

@available(*, unavailable, message: "pass a plain value as Setting(value)")
extension Duration: Input {
    /// Gives a clear compiler error for a plain value in `needs:`.
    public var _definition: _InputDefinition<Self> { fatalError() }
}
