import HoldfastUtilities

/// A value that can change while it is used, such as a configuration that is reloaded.
///
/// `make` returns a `Watched` and the `Setter` that changes its value. A manifold provides the `Watched`, and other
/// manifolds read `current` or follow `changes()`.
///
/// If a manifold needs only one part of the value, declare this part as a resource of its own with `Manifold.slice`.
/// Changes of other parts then do not restart the manifold. A `Watched` can be used from any task.
public struct Watched<Value: Sendable>: Sendable {
    /// Changes the value of a `Watched`. A setter can be used from any task.
    public struct Setter: Sendable {
        fileprivate let cell: OutputCell
        /// Its value is unused; see `EngineLog.recorderLock`.
        private let lock = Locked(false)

        fileprivate init(cell: OutputCell) {
            self.cell = cell
        }

        /// Replaces the value.
        public func set(_ value: Value) {
            // `withLock` returns the old value, so that it is destroyed only after the lock was released. The
            // deinitializer of the old value may call `set` again, which would deadlock if the lock were still held.
            _ = self.lock.withLock { _ in self.cell.setNext(TypedOutput(value)) }
        }

        /// Passes the current value to `change`, and stores the changed value. Other calls of `set` and `update` wait
        /// until `change` has returned. So `change` must not use this setter, because that would deadlock.
        public func update(_ change: (inout Value) -> Void) {
            _ = self.lock.withLock { _ -> (any Output)? in
                guard var value = self.cell.content.value?.value(as: Value.self) else { return nil }
                change(&value)
                return self.cell.setNext(TypedOutput(value))
            }
        }
    }

    private let cell: OutputCell
    private let initial: Value

    /// Creates a `Watched` with this value, and the setter that changes it.
    public static func make(_ value: Value) -> (watched: Watched<Value>, setter: Setter) {
        let cell = OutputCell(name: "watched")
        _ = cell.setNext(TypedOutput(value))
        return (Watched(cell: cell, initial: value), Setter(cell: cell))
    }

    /// The current value.
    public var current: Value { self.cell.content.value?.value(as: Value.self) ?? self.initial }

    /// Returns a sequence of the current value and all later values. A slow reader may miss values, but always receives
    /// the latest one.
    public func changes() -> Changes<Value> {
        let initial = self.initial
        return Changes(cell: self.cell) { ($0.generation, $0.value?.value(as: Value.self) ?? initial) }
    }
}

extension Manifold {
    /// Declares a manifold that provides one part of a watched value. The manifold restarts when this part changes, but
    /// not when another part changes.
    ///
    /// ```swift
    /// Manifold.slice(.httpSettings, of: .configuration) { $0.http }
    /// ```
    ///
    /// When the part changes, the manifolds that need it stop first, and restart with the new part. Manifolds that need
    /// other parts are not affected. The restart has no delay and is not counted as a failure.
    public static func slice<Whole: Sendable, Part: Sendable & Equatable>(
        _ resource: Resource<Part>,
        of whole: Resource<Watched<Whole>>,
        part: @escaping @Sendable (Whole) -> Part,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        Manifold(
            resource,
            needs: whole,
            start: { Slice(whole: whole.name, watched: $0, select: part, part: part($0.current)) },
            provides: { $0.part },
            fileID: fileID,
            line: line
        )
    }
}

/// A worker that provides one part of a watched value. When this part changes, the worker asks the engine for a
/// restart.
private struct Slice<Whole: Sendable, Part: Sendable & Equatable>: Worker {
    let whole: String
    let watched: Watched<Whole>
    let select: @Sendable (Whole) -> Part
    let part: Part

    func run(_ context: WorkerContext) async {
        // `changes()` begins with the current value. So the loop also finds a change that happened after the start
        // function had read the part.
        let watching = Task.detached(name: "\(context.manifold) watching", executorPreference: WorkerThreads.shared) {
            for await whole in self.watched.changes() where self.select(whole) != self.part {
                return context.bounce("its part of \(self.whole) changed")
            }
        }
        await context.stop.wait()
        watching.cancel()
    }
}
