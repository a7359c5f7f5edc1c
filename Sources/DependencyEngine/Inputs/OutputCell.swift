import HoldfastUtilities

/// Stores the current value of one provider, so that handles such as `Deferred` can read it.
///
/// A manifold gets a cell when it is first used as a deferred input. The cell stays the same when the manifold
/// restarts, so handles remain valid.
///
/// Never resume a continuation while holding the lock of the cell, because that can deadlock. Resuming a task acquires
/// a lock of the task. If another thread cancels the task at the same time, that thread already holds the lock of the
/// task, and its cancellation handler waits for the lock of the cell.
final class OutputCell: Sendable {
    struct Content: Sendable {
        var value: (any Output)?
        /// The generation of the worker that provided the value, or 0 if there is no value. If the value does not come
        /// from a worker, for example in a `Watched`, the first value has the generation 1, the second 2, and so on.
        var generation = 0
        /// Increases with each change of the cell.
        var version: UInt64 = 0
        /// Whether there will be no further changes.
        var isFinished = false

        var hasValueOrIsFinished: Bool { self.value != nil || self.isFinished }
    }

    /// Why a waiting task was resumed.
    enum WakeReason: Sendable {
        case changed(Content)
        case timedOut
        case cancelled
    }

    private struct Waiter {
        let continuation: CheckedContinuation<WakeReason, Never>
        /// If true, a change resumes the task only if the cell then contains a value, or if there will be no further
        /// changes. If false, each change resumes the task.
        let needsValue: Bool
    }

    private struct State {
        var content = Content()
        var waiters: [UInt64: Waiter] = [:]
        var lastWaiter: UInt64 = 0
        var lastGeneration = 0
    }

    let name: String
    private let state = Locked(State())

    init(name: String) {
        self.name = name
    }

    var content: Content { self.state.withLock { $0.content } }
    var waiterCount: Int { self.state.withLock { $0.waiters.count } }

    /// Sets or removes the value, and wakes the tasks that wait for a change.
    ///
    /// - Returns: The previous value. If the caller holds a lock, it must keep this value until it has released the
    ///   lock. Otherwise, the value's deinitializer could run user code that waits for the same lock.
    @discardableResult
    func set(_ value: (any Output)?, generation: Int) -> (any Output)? {
        self.change { state in
            state.content.value = value
            state.content.generation = value == nil ? 0 : generation
        }
    }

    /// Sets or removes the value. The first value has the generation 1, the second 2, and so on. This method is for
    /// cells that do not belong to a manifold, such as the cell of a `Watched`.
    func setNext(_ value: (any Output)?) -> (any Output)? {
        self.change { state in
            if value != nil { state.lastGeneration += 1 }
            state.content.value = value
            state.content.generation = value == nil ? 0 : state.lastGeneration
        }
    }

    /// Resumes all waiting tasks, and ends all `Changes` sequences. The cell keeps its value.
    func finish() {
        _ = self.change { $0.content.isFinished = true }
    }

    private func change(_ body: (inout State) -> Void) -> (any Output)? {
        let (old, content, due) = self.state.withLock { state -> ((any Output)?, Content, [Waiter]) in
            let old = state.content.value
            body(&state)
            state.content.version += 1
            guard !state.waiters.isEmpty else { return (old, state.content, []) }
            let hasValue = state.content.hasValueOrIsFinished
            let due = state.waiters.filter { hasValue || !$0.value.needsValue }
            for id in due.keys { state.waiters[id] = nil }
            return (old, state.content, Array(due.values))
        }
        for waiter in due { waiter.continuation.resume(returning: .changed(content)) }
        return old
    }

    /// Waits until the cell has changed since `version`, or until the current task is cancelled.
    func change(after version: UInt64) async -> WakeReason {
        await self.wait(self.newWaiter(), needsValue: false) { $0.version != version ? .changed($0) : nil }
    }

    /// Returns a new id for one wait in `value(_:isTimedOut:)`. A timer can end that wait early by passing the same id
    /// to `wake`.
    func newWaiter() -> UInt64 {
        self.state.withLock { state in
            state.lastWaiter += 1
            return state.lastWaiter
        }
    }

    /// Waits until the cell contains a value or the engine ends. A call of `wake` or a cancellation of the current task
    /// ends the wait earlier.
    ///
    /// - Parameter isTimedOut: Returns whether the time limit has passed. This is checked when the wait begins, because
    ///   a call of `wake` before that has no effect.
    func value(_ waiter: UInt64, isTimedOut: @Sendable () -> Bool) async -> WakeReason {
        await self.wait(waiter, needsValue: true) { content in
            if content.hasValueOrIsFinished { return .changed(content) }
            return isTimedOut() ? .timedOut : nil
        }
    }

    /// Waits until the cell changes, `wake` is called with this id, or the current task is cancelled.
    ///
    /// - Parameter result: Called with the cell's current content before the wait begins. If it returns a value, this
    ///   method returns that value immediately.
    private func wait(
        _ id: UInt64,
        needsValue: Bool,
        _ result: @Sendable (Content) -> WakeReason?
    ) async -> WakeReason {
        await withTaskCancellationHandler {
            await withCheckedContinuation { (continuation: CheckedContinuation<WakeReason, Never>) in
                let reason = self.state.withLock { state -> WakeReason? in
                    // If the task is cancelled after this check, the cancellation handler finds the stored waiter and
                    // resumes the task.
                    if Task.isCancelled { return .cancelled }
                    if let reason = result(state.content) { return reason }
                    state.waiters[id] = Waiter(continuation: continuation, needsValue: needsValue)
                    return nil
                }
                if let reason { continuation.resume(returning: reason) }
            }
        } onCancel: {
            self.wake(id, .cancelled)
        }
    }

    /// Ends the wait with this id. Does nothing if the wait has already ended.
    func wake(_ id: UInt64, _ reason: WakeReason) {
        let waiter = self.state.withLock { $0.waiters.removeValue(forKey: id) }
        waiter?.continuation.resume(returning: reason)
    }
}

/// A sequence of the current value and all later values. A slow reader may miss values, but always receives the latest
/// one.
///
/// Several tasks can read at the same time, each at its own speed. The sequence ends when there will be no further
/// changes, or when the reading task is cancelled.
public struct Changes<Element: Sendable>: AsyncSequence, Sendable {
    /// The sequence never throws.
    public typealias Failure = Never

    let cell: OutputCell
    /// Converts the content of the cell to an element and a key. The sequence skips an element that has the same key as
    /// the previous one.
    let read: @Sendable (OutputCell.Content) -> (key: Int, element: Element)

    /// Creates an iterator that begins with the current value.
    public func makeAsyncIterator() -> Iterator {
        Iterator(changes: self)
    }

    /// Returns the elements of the sequence to one reader.
    public struct Iterator: AsyncIteratorProtocol {
        let changes: Changes
        private var lastKey: Int?

        init(changes: Changes) {
            self.changes = changes
        }

        /// Waits for the next element and returns it. Returns nil when the sequence has ended.
        public mutating func next() async -> Element? {
            await self.next(isolation: nil)
        }

        /// Waits for the next element and returns it. Returns nil when the sequence has ended.
        public mutating func next(isolation actor: isolated (any Actor)?) async -> Element? {
            var content = self.changes.cell.content
            while !Task.isCancelled {
                let (key, element) = self.changes.read(content)
                if key != self.lastKey {
                    self.lastKey = key
                    return element
                }
                if content.isFinished { return nil }
                guard case .changed(let newer) = await self.changes.cell.change(after: content.version) else {
                    return nil
                }
                content = newer
            }
            return nil
        }
    }
}
