public import ServiceLifecycle

// With these unavailable overloads, the compiler reports how many arguments a closure must have, and their types. It
// cannot do that for functions with parameter packs. So each form has one overload for each number of inputs up to
// four. See also `Manifold+CompilerMessages.swift`.
@available(*, unavailable, message: "the closure must have one argument for each input")
extension Manifold {
    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public init<A: Input, W: Worker>(_: String, needs _: A, start: InputClosure<W, A>, ready: Probe<W> = nil) {
        fatalError()
    }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public init<A: Input, B: Input, W: Worker>(
        _: String,
        needs _: A,
        _: B,
        start: InputClosure<W, A, B>,
        ready: Probe<W> = nil
    ) { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public init<A: Input, B: Input, C: Input, W: Worker>(
        _: String,
        needs _: A,
        _: B,
        _: C,
        start: InputClosure<W, A, B, C>,
        ready: Probe<W> = nil
    ) { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public init<A: Input, B: Input, C: Input, D: Input, W: Worker>(
        _: String,
        needs _: A,
        _: B,
        _: C,
        _: D,
        start: InputClosure<W, A, B, C, D>,
        ready: Probe<W> = nil
    ) { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public init<A: Input, W: Worker, Value>(
        _: Resource<Value>,
        needs _: A,
        start: InputClosure<W, A>,
        ready: Probe<W> = nil,
        provides: (W) -> Value
    ) { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public init<A: Input, B: Input, W: Worker, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        start: InputClosure<W, A, B>,
        ready: Probe<W> = nil,
        provides: (W) -> Value
    ) { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public init<A: Input, B: Input, C: Input, W: Worker, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        start: InputClosure<W, A, B, C>,
        ready: Probe<W> = nil,
        provides: (W) -> Value
    ) { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public init<A: Input, B: Input, C: Input, D: Input, W: Worker, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        _: D,
        start: InputClosure<W, A, B, C, D>,
        ready: Probe<W> = nil,
        provides: (W) -> Value
    ) { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func service<A: Input, S: Service>(
        _: String,
        needs _: A,
        start: InputClosure<S, A>,
        ready: Probe<S> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func service<A: Input, B: Input, S: Service>(
        _: String,
        needs _: A,
        _: B,
        start: InputClosure<S, A, B>,
        ready: Probe<S> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func service<A: Input, B: Input, C: Input, S: Service>(
        _: String,
        needs _: A,
        _: B,
        _: C,
        start: InputClosure<S, A, B, C>,
        ready: Probe<S> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func service<A: Input, B: Input, C: Input, D: Input, S: Service>(
        _: String,
        needs _: A,
        _: B,
        _: C,
        _: D,
        start: InputClosure<S, A, B, C, D>,
        ready: Probe<S> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func service<A: Input, S: Service, Value>(
        _: Resource<Value>,
        needs _: A,
        start: InputClosure<S, A>,
        ready: Probe<S> = nil,
        provides: (S) -> Value
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func service<A: Input, B: Input, S: Service, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        start: InputClosure<S, A, B>,
        ready: Probe<S> = nil,
        provides: (S) -> Value
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func service<A: Input, B: Input, C: Input, S: Service, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        start: InputClosure<S, A, B, C>,
        ready: Probe<S> = nil,
        provides: (S) -> Value
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func service<A: Input, B: Input, C: Input, D: Input, S: Service, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        _: D,
        start: InputClosure<S, A, B, C, D>,
        ready: Probe<S> = nil,
        provides: (S) -> Value
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func job<A: Input>(_: String, needs _: A, work: InputClosure<Void, A>) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func job<A: Input, B: Input>(_: String, needs _: A, _: B, work: InputClosure<Void, A, B>) -> Manifold
    { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func job<A: Input, B: Input, C: Input>(
        _: String,
        needs _: A,
        _: B,
        _: C,
        work: InputClosure<Void, A, B, C>
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func job<A: Input, B: Input, C: Input, D: Input>(
        _: String,
        needs _: A,
        _: B,
        _: C,
        _: D,
        work: InputClosure<Void, A, B, C, D>
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func job<A: Input, Value>(_: Resource<Value>, needs _: A, work: InputClosure<Value, A>) -> Manifold {
        fatalError()
    }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func job<A: Input, B: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        work: InputClosure<Value, A, B>
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func job<A: Input, B: Input, C: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        work: InputClosure<Value, A, B, C>
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func job<A: Input, B: Input, C: Input, D: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        _: D,
        work: InputClosure<Value, A, B, C, D>
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func computed<A: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        compute: InputClosure<Value, A>,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func computed<A: Input, B: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        compute: InputClosure<Value, A, B>,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func computed<A: Input, B: Input, C: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        compute: InputClosure<Value, A, B, C>,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func computed<A: Input, B: Input, C: Input, D: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        _: D,
        compute: InputClosure<Value, A, B, C, D>,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func scoped<A: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        body: InputClosure<Void, A, Resource<Provide<Value>>>,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func scoped<A: Input, B: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        body: InputClosure<Void, A, B, Resource<Provide<Value>>>,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func scoped<A: Input, B: Input, C: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        body: InputClosure<Void, A, B, C, Resource<Provide<Value>>>,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }

    /// Gives a clear compiler error for a closure with the wrong number of arguments.
    public static func scoped<A: Input, B: Input, C: Input, D: Input, Value>(
        _: Resource<Value>,
        needs _: A,
        _: B,
        _: C,
        _: D,
        body: InputClosure<Void, A, B, C, D, Resource<Provide<Value>>>,
        ready: Probe<Value> = nil
    ) -> Manifold { fatalError() }
}
