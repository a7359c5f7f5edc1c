import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// Stores the lines that workers write during a test. The test can wait for a line, so it does not need to sleep.
final class Journal: Sendable {
    private struct Waiter {
        var id: UInt64
        var line: String
        var count: Int
        var continuation: CheckedContinuation<Void, Never>
    }

    private struct State {
        var lines: [String] = []
        var waiters: [Waiter] = []
        var nextWaiter: UInt64 = 0

        func isDue(_ line: String, _ count: Int) -> Bool { self.lines.count(where: { $0 == line }) >= count }
    }

    private let state = Locked(State())

    var lines: [String] { self.state.withLock { $0.lines } }
    /// The lines that begin with `end`. Workers write them when they end.
    var ends: [String] { self.lines.filter { $0.hasPrefix("end ") } }

    func append(_ line: String) {
        let due = self.state.withLock { state -> [Waiter] in
            state.lines.append(line)
            let due = state.waiters.filter { state.isDue($0.line, $0.count) }
            state.waiters.removeAll { waiter in due.contains { $0.id == waiter.id } }
            return due
        }
        for waiter in due { waiter.continuation.resume() }
    }

    func count(_ line: String) -> Int { self.lines.count(where: { $0 == line }) }

    /// Waits until `line` was written `count` times. The test fails if its time limit passes first.
    func wait(for line: String, count: Int = 1) async {
        let id = self.state.withLock { state in
            state.nextWaiter += 1
            return state.nextWaiter
        }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let isOver = self.state.withLock { state -> Bool in
                    if state.isDue(line, count) || Task.isCancelled { return true }
                    state.waiters.append(Waiter(id: id, line: line, count: count, continuation: continuation))
                    return false
                }
                if isOver { continuation.resume() }
            }
        } onCancel: {
            let waiter = self.state.withLock { state -> Waiter? in
                guard let index = state.waiters.firstIndex(where: { $0.id == id }) else { return nil }
                return state.waiters.remove(at: index)
            }
            waiter?.continuation.resume()
        }
        if self.count(line) < count { Issue.record("\"\(line)\" was written \(self.count(line)) of \(count) times") }
    }
}

/// Workers and start functions call `pass` to wait until the test calls `open`. Cancelling their task does not end this
/// wait.
final class Gate: Sendable {
    private let state = WorkerTasks()

    func open() { self.state.advance(to: .stopping) }

    func pass() async {
        // Wait in a detached task, because it is not cancelled when the current task is cancelled.
        let state = self.state
        await Task.detached { await state.wait(for: .stopping) }.value
    }
}

/// A number that can be changed from any task.
final class Box: Sendable {
    private let state = Locked(0)

    var value: Int {
        get { self.state.withLock { $0 } }
        set { self.state.withLock { $0 = newValue } }
    }
}
