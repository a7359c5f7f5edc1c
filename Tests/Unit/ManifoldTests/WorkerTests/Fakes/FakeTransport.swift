import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities

/// A transport that sends nothing. It stores the submissions for the leader, so that the test can reply to them.
final class FakeTransport: LeaseTransport {
    struct Item: Sendable {
        var leader: Leader
        var submission: Submission
    }

    private let items = Locked<[Item]>([])

    var submitted: [Item] { self.items.withLock { $0 } }
    var count: Int { self.submitted.count }

    /// Waits until `submitted` contains an element with this index, and returns it.
    func submittedItem(_ index: Int) async throws -> Item {
        try await eventually { self.count > index }
        return self.submitted[index]
    }

    func submit(_ submissions: [Submission], to leader: Leader) {
        self.items.withLock { items in
            items += submissions.map { Item(leader: leader, submission: $0) }
        }
    }

    var statistics: LeaseTransportStatistics { LeaseTransportStatistics() }
}
