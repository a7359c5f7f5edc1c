import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// Collects the outcomes of a call, from any thread.
final class Outcomes: Sendable {
    private let outcomes = Locked<[OperationOutcome]>([])

    var all: [OperationOutcome] { self.outcomes.withLock { $0 } }
    var count: Int { self.outcomes.withLock { $0.count } }

    func append(_ outcome: OperationOutcome) { self.outcomes.withLock { $0.append(outcome) } }
}

final class Counter: Sendable {
    private let number = Locked(0)

    var value: Int { self.number.withLock { $0 } }
    func add(_ amount: Int = 1) { self.number.withLock { $0 += amount } }
}

func key(_ name: String, namespace: String = "lease") -> LeaseKey {
    LeaseKey(namespace: namespace, model: "model", name: name)
}

func id(_ number: UInt64) -> OperationID { OperationID(high: 0, low: number) }

func claim(_ name: String, by holder: Holder = "a", for milliseconds: UInt64 = 30_000) -> LeaseCommand {
    .claim(key(name), holder: holder, milliseconds: milliseconds)
}

func extend(_ name: String, by holder: Holder = "a", for milliseconds: UInt64 = 30_000) -> LeaseCommand {
    .extend(key(name), holder: holder, milliseconds: milliseconds)
}

func operation(_ command: LeaseCommand, id number: UInt64 = 1, notAfter: UInt64 = 100_000) -> LeaseOperation {
    LeaseOperation(id: id(number), notAfter: GlobalTime(milliseconds: notAfter), command: command)
}

let granted = OperationResult.granted(
    Grant(holder: "a", token: FencingToken(1), remainingMilliseconds: 30_000)
)

extension Submission {
    func reply(_ outcome: OperationOutcome) { [self].reply(outcome) }
}
