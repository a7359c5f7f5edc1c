import NIOCore

/// Sends and receives messages with operations or their outcomes, over the connections to the other controllers.
package struct LeaseRoute: Sendable {
    package enum Content {
        case requests, responses

        fileprivate var stream: PeerStream { self == .requests ? .leaseRequests : .leaseResponses }
        fileprivate var topic: String { self == .requests ? "lease.request" : "lease.response" }
    }

    /// Sends a message to another controller, without blocking. Returns false if the message was certainly not sent,
    /// and true if it may arrive.
    package var send: @Sendable (_ message: [UInt8], _ peer: UInt64) -> Bool
    /// Passes all messages that arrive from now on to the given closure. To stop this, call the closure that is
    /// returned.
    package var receive: @Sendable (@escaping PeerLinks.Receiver) -> @Sendable () -> Void
    /// Runs work on the event loop of the connection to another controller.
    package var execute: @Sendable (_ peer: UInt64, _ work: @escaping @Sendable () -> Void) -> Void
}

extension LeaseRoute {
    /// Creates a route for one kind of transport.
    ///
    /// - Parameter sending: the messages that this controller sends. If it sends requests, it receives responses. If it
    ///   sends responses, it receives requests.
    package init(_ kind: LeaseTransportKind, sending: Content, over links: PeerLinks) {
        let receiving: Content = sending == .requests ? .responses : .requests
        self.execute = { peer, work in links.eventLoop(for: peer).execute(work) }
        switch kind {
        case .direct:
            self.send = { links.send(OutgoingMessage($0), on: sending.stream, to: $1) }
            self.receive = { receiver in
                links.receive(receiving.stream, receiver)
                return { links.receive(receiving.stream, nil) }
            }
        case .pubsub:
            self.send = { links.topics.publish($0, on: sending.topic, to: $1) }
            self.receive = { receiver in
                let subscription = links.topics.subscribe(to: receiving.topic, receiver)
                return { links.topics.unsubscribe(subscription) }
            }
        }
    }
}
