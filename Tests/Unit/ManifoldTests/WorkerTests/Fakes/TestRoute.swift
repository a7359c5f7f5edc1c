import HoldfastUtilities

@testable import HoldfastController

/// Transports messages between two controllers in memory. Controller 2 is a follower and sends requests. Controller 1
/// is the leader and responds to them. Messages for which `loses` returns true are lost.
final class TestRoute: Sendable {
    private let requestReceiver = Locked<PeerLinks.Receiver?>(nil)
    private let responseReceiver = Locked<PeerLinks.Receiver?>(nil)
    private let loses: @Sendable () -> Bool

    init(loses: @escaping @Sendable () -> Bool = { false }) { self.loses = loses }

    var follower: LeaseRoute { self.end(sendingTo: self.requestReceiver, from: 2, receiving: self.responseReceiver) }
    var leader: LeaseRoute { self.end(sendingTo: self.responseReceiver, from: 1, receiving: self.requestReceiver) }
    /// Whether both controllers have started to receive messages.
    var isComplete: Bool {
        self.requestReceiver.withLock { $0 != nil } && self.responseReceiver.withLock { $0 != nil }
    }

    private func end(
        sendingTo other: Locked<PeerLinks.Receiver?>,
        from controller: UInt64,
        receiving own: Locked<PeerLinks.Receiver?>
    ) -> LeaseRoute {
        LeaseRoute(
            send: { message, _ in
                if !self.loses() { try? other.withLock { $0 }?([message], controller) }
                return true
            },
            receive: { receiver in
                own.withLock { $0 = receiver }
                return { own.withLock { $0 = nil } }
            },
            // Run the work immediately instead of on an event loop. So the test does not have to wait for it.
            execute: { _, work in work() }
        )
    }
}
