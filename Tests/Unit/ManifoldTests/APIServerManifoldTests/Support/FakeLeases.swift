import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore

@testable import HoldfastManifolds

/// A fake lease manager. It returns the results that its `Script` defines, and records the calls.
final class FakeLeases: LeaseService {
    struct Script: Sendable {
        var perform: @Sendable (LeaseCommand) -> OperationOutcome = { command in
            .applied(
                .granted(Grant(holder: command.holder ?? "", token: FencingToken(7), remainingMilliseconds: 30_000)),
                index: 1
            )
        }
        /// The deadline (`notAfter`) that this fake lease manager sets for operations that have none.
        var notAfter = GlobalTime.zero
        var records: [LeaseKey: LeaseRecord] = [:]
        /// The error of all reads and waits, or `nil` if they succeed.
        var failure: LeaseServiceError?
        var watch: @Sendable (WatchQuery) -> WatchAnswer = { query in
            WatchAnswer(changes: [], cursor: query.after ?? WatchCursor(index: 0, offset: 0), gap: false)
        }
        /// The result of `whenFree`: `true` if the lease is free, or `false` if it is still held at the deadline. With
        /// `nil`, `whenFree` never replies.
        var isFree: Bool? = true
        /// Called in each `check`. Tests use it to update the replica, as a real `check` would.
        var onCheck: @Sendable () -> Void = {}
        /// Whether `perform` completes its calls.
        var completes = true
    }

    private struct State {
        var script: Script
        var operations: [LeaseOperation] = []
        var timeouts: [Duration] = []
        var openCalls: [LeaseCall] = []
        var queries: [LeaseQuery] = []
        var watched: [WatchQuery] = []
        var callers: [CancellationToken] = []
        /// The `reply` closures that `whenFree` stores here and never calls.
        var kept: [@Sendable (Result<WaitOutcome, LeaseServiceError>) -> Void] = []
    }

    private let state: Locked<State>
    /// Yields the key of the lease each time `whenFree` is called.
    let waits: AsyncStream<LeaseKey>
    private let waiting: AsyncStream<LeaseKey>.Continuation

    init(_ configure: (inout Script) -> Void = { _ in }) {
        var script = Script()
        configure(&script)
        self.state = Locked(State(script: script))
        (self.waits, self.waiting) = AsyncStream.makeStream()
    }

    var operations: [LeaseOperation] { self.state.withLock { $0.operations } }
    var timeouts: [Duration] { self.state.withLock { $0.timeouts } }
    /// The calls that `perform` has not completed.
    var openCalls: [LeaseCall] { self.state.withLock { $0.openCalls } }
    var queries: [LeaseQuery] { self.state.withLock { $0.queries } }
    var watched: [WatchQuery] { self.state.withLock { $0.watched } }
    /// The cancellation tokens that were passed to `perform` and `whenFree`, in the order of the calls.
    var callers: [CancellationToken] { self.state.withLock { $0.callers } }

    func perform(_ call: LeaseCall) {
        let script = self.state.withLock { state in
            state.operations += call.operations
            state.timeouts.append(call.timeout)
            if let caller = call.cancellation { state.callers.append(caller) }
            return state.script
        }
        guard script.completes else { return self.state.withLock { $0.openCalls.append(call) } }
        var operations = call.operations
        for index in operations.indices where operations[index].notAfter == .zero {
            operations[index].notAfter = script.notAfter
        }
        call.completion(operations, operations.map { script.perform($0.command) })
    }

    func history(_ key: LeaseKey, timeout: Duration) async throws -> [Tenure] {
        if let failure = self.state.withLock({ $0.script.failure }) { throw failure }
        return [
            Tenure(
                holder: Holder("a", instance: "1"),
                token: FencingToken(7),
                start: 1_000,
                end: 2_000,
                reason: .expired
            )
        ]
    }

    func whenFree(
        _ key: LeaseKey,
        or condition: WaitCondition,
        timeout: Duration?,
        cancellation: CancellationToken?,
        _ reply: @escaping @Sendable (Result<WaitOutcome, LeaseServiceError>) -> Void
    ) {
        let script = self.state.withLock { state in
            if let cancellation { state.callers.append(cancellation) }
            return state.script
        }
        self.waiting.yield(key)
        if let failure = script.failure {
            reply(.failure(failure))
        } else if let isFree = script.isFree {
            reply(.success(isFree ? .free : .timedOut))
        } else {
            self.state.withLock { $0.kept.append(reply) }
        }
    }

    func watch(_ query: WatchQuery, timeout: Duration) async throws -> WatchAnswer {
        let script = self.state.withLock { state in
            state.watched.append(query)
            return state.script
        }
        if let failure = script.failure { throw failure }
        return script.watch(query)
    }

    var statistics: LeaseStatistics { LeaseStatistics() }

    func check(_ keys: [LeaseKey], timeout: Duration) async throws -> [LeaseRecord?] {
        let script = self.state.withLock { $0.script }
        if let failure = script.failure { throw failure }
        script.onCheck()
        return keys.map { script.records[$0] }
    }

    func list(_ query: LeaseQuery, timeout: Duration) async throws -> [LeaseRecord] {
        let script = self.state.withLock { state in
            state.queries.append(query)
            return state.script
        }
        if let failure = script.failure { throw failure }
        let found = script.records.values.sorted { $0.key < $1.key }.filter { record in
            (query.namespace == nil || query.namespace == record.key.namespace)
                && record.key.name.hasPrefix(query.prefix) && query.after.map { record.key > $0 } ?? true
        }
        return Array(found.prefix(query.limit))
    }

}

extension LeaseCommand {
    var holder: Holder? {
        switch self {
        case .claim(_, let holder, _), .candidate(_, let holder, _, _, _), .extend(_, let holder, _): holder
        case .revoke(_, let holder, _): holder
        case .pin, .unpin, .resolve, .changeAccount, .rotateToken, .changeModel, .changeRestoration, .replaceRecord: nil
        }
    }
}

extension OperationID {
    /// The id as 32 lower-case hexadecimal digits, as in the JSON responses of the API.
    var hexadecimal: String {
        var text = ByteBuffer()
        text.writeJSON { $0.writeHexadecimal(self) }
        return String(buffer: text)
    }
}
