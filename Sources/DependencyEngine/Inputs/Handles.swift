/// A handle to a resource, for a worker that also runs without this resource. The handle contains the value while the
/// provider is ready. It is empty before that, and becomes empty again when the provider fails or is asked to stop.
///
/// The handle can be used from any task. Read the value from the handle each time you need it, and do not store it,
/// because the provider can stop or restart at any time.
public struct Deferred<Value: Sendable>: Sendable {
    let source: OutputCell
    let clock: EngineClock
    /// Tells the engine that the worker waits for the value.
    var reportWait: @Sendable () -> Void = {}

    /// The provider's value, or nil while the handle is empty.
    @inlinable public var current: Value? { (self.output as? TypedOutput<Value>)?.value }

    /// The provider's `TypedOutput` as an untyped object. The cast to `TypedOutput<Value>` is left to `current`, which
    /// is inlined into its caller. The cast is much faster there, because the compiler knows the type `Value`.
    @usableFromInline var output: AnyObject? { self.source.content.value }

    /// Returns the provider's value. If the provider is not ready, waits until it is, but no longer than `limit`.
    ///
    /// If the calling worker is not ready yet, `Engine.why(_:)` names the provider as the cause. If the calling worker
    /// then fails, the engine restarts it as soon as the provider is ready, without waiting for the end of the restart
    /// delay.
    ///
    /// - Throws: `EngineError` with the code `notReady` after `limit`, or with `ended` if the engine ends.
    ///   `CancellationError` if the task is cancelled.
    public func value(within limit: Duration) async throws -> Value {
        if let value = self.current { return value }
        self.reportWait()
        let (source, clock, deadline) = (self.source, self.clock, self.clock.elapsed + limit)
        let waiter = source.newWaiter()
        let timer = clock.call(at: deadline) { source.wake(waiter, .timedOut) }
        defer { timer.cancel() }
        switch await source.value(waiter, isTimedOut: { clock.elapsed >= deadline }) {
        case .changed(let content):
            guard let value = content.value?.value(as: Value.self) else { throw EngineError.ended }
            return value
        case .timedOut:
            throw EngineError.notReady(manifold: source.name, cause: "it was not available within \(limit)")
        case .cancelled: throw CancellationError()
        }
    }

    /// Returns a sequence of the current value and all later values. An element is nil if the provider was not ready. A
    /// slow reader may miss values, but always receives the latest one. The sequence ends when the engine ends.
    public func changes() -> Changes<Value?> {
        Changes(cell: self.source) { ($0.generation, $0.value?.value(as: Value.self)) }
    }

    /// Creates a handle without an engine, for a test of a worker.
    ///
    /// Also returns the function `set`, which changes the value. `set(nil)` empties the handle, as if the provider had
    /// stopped.
    public static func standalone(
        _ value: Value? = nil,
        clock: any Clock<Duration> = ContinuousClock()
    ) -> (handle: Deferred<Value>, set: @Sendable (Value?) -> Void) {
        let cell = OutputCell(name: "standalone")
        let set = { @Sendable (value: Value?) in _ = cell.setNext(value.map { TypedOutput($0) }) }
        if let value { set(value) }
        return (Deferred(source: cell, clock: EngineClock(clock)), set)
    }
}
