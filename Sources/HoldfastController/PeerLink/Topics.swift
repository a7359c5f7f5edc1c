import HoldfastUtilities

/// Publish/subscribe messaging between controllers. Thread-safe.
///
/// Messages are delivered at most once. Messages of the same publisher arrive in the order in which they were
/// published. Messages can be lost, for example if a controller is not connected or if the queue for it is full.
package final class Topics: Sendable {
    /// Identifies a subscription. Pass it to `Topics.unsubscribe` to end the subscription.
    package struct Subscription: Hashable, Sendable {
        fileprivate let topic: String
        fileprivate let number: UInt64
    }

    private struct State {
        var lastNumber: UInt64 = 0
        var subscribers: [String: [UInt64: PeerLinks.Receiver]] = [:]
    }

    private let local: UInt64
    private let send: @Sendable (_ message: [UInt8], _ target: UInt64?) -> Bool
    private let state = Locked(State())

    /// Creates the publish/subscribe messaging of this controller, whose id is `local`.
    ///
    /// - Parameter send: sends a message to the controller `target`, or to all other controllers if `target` is `nil`.
    ///   It returns true if the message was queued for at least one controller.
    init(local: UInt64, send: @escaping @Sendable (_ message: [UInt8], _ target: UInt64?) -> Bool) {
        self.local = local
        self.send = send
    }

    /// Sends a message to the subscribers on the controller `target`. If `target` is `nil`, sends it to the subscribers
    /// on all controllers, including this one.
    ///
    /// - Parameter topic: the name of the topic. It must not have more than 255 bytes.
    /// - Returns: true if the message was queued for at least one other controller.
    @discardableResult
    package func publish(_ message: [UInt8], on topic: String, to target: UInt64? = nil) -> Bool {
        if target == nil || target == self.local { try? self.deliver([message], on: topic, from: self.local) }
        return target != self.local && self.send([UInt8(topic.utf8.count)] + topic.utf8 + message, target)
    }

    /// Calls `receiver` for the messages on `topic`. For messages that this controller publishes, `receiver` runs on
    /// the thread that publishes them. For messages of other controllers, it runs on the event loop of the connection.
    package func subscribe(to topic: String, _ receiver: @escaping PeerLinks.Receiver) -> Subscription {
        self.state.withLock { state in
            state.lastNumber += 1
            state.subscribers[topic, default: [:]][state.lastNumber] = receiver
            return Subscription(topic: topic, number: state.lastNumber)
        }
    }

    package func unsubscribe(_ subscription: Subscription) {
        self.state.withLock { _ = $0.subscribers[subscription.topic]?.removeValue(forKey: subscription.number) }
    }

    /// Delivers messages that another controller published.
    func receive(_ messages: [[UInt8]], from publisher: UInt64) throws {
        for message in messages {
            let end = 1 + Int(message.first ?? 0)
            guard end <= message.count, let topic = String(validating: message[1..<end], as: UTF8.self) else {
                throw TopicError()
            }
            try self.deliver([Array(message[end...])], on: topic, from: publisher)
        }
    }

    private func deliver(_ messages: [[UInt8]], on topic: String, from publisher: UInt64) throws {
        let receivers = self.state.withLock { $0.subscribers[topic] } ?? [:]
        for receiver in receivers.values { try receiver(messages, publisher) }
    }
}

/// Thrown if a message from another controller does not begin with a topic.
struct TopicError: Error, Hashable, CustomStringConvertible {
    var description: String { "a published message without a topic" }
}
