import ControllerServices
import CoreMetrics
import DependencyEngine
import HoldfastController
import ProcessWorkers

extension Manifold {
    /// Gives plugins access to the controller. The module `ControllerServices` declares the resources, because the
    /// plugin SDK does not contain the types of the controller's own workers.
    ///
    /// - Parameter metrics: the factory for the metrics of plugins.
    static func pluginServices(metrics: any MetricsFactory) -> [Manifold] {
        var leases = Manifold.computed(.leases, needs: .leaseManager, .identity) {
            PluginLeases(service: $0, identity: $1)
        }
        var programLeases = Manifold.computed(.programLeases, needs: .leaseManager, .identity) {
            PluginLeases(service: $0, identity: $1)
        }
        // At shutdown, stop the workers that use these two resources before all others. Raft then still accepts
        // operations, so plugins can extend and release their leases while they stop.
        (leases.stopsFirst, programLeases.stopsFirst) = (true, true)
        return [
            .computed(.leadership, needs: .leaderFlag) { flag in Leadership(term: flag.term) },
            leases, programLeases,
            .computed(.topics, needs: .peerLinks) { links in PluginTopics(topics: links.topics) },
            .constant(.metrics, metrics),
        ]
    }
}

/// Publishes and receives the messages of plugins.
struct PluginTopics: TopicAccess {
    /// This prefix separates the topics of plugins from those of the controller.
    private static let prefix = "plugin."
    private static let nameBytes = 1...200
    /// The maximum size of a message, in bytes. A larger message of another controller is dropped.
    private static let messageBytes = 64 << 10
    /// The maximum number of messages that a subscriber has not read yet.
    private static let unreadMessages = 256

    let topics: Topics

    func publish(_ message: [UInt8], on topic: String) throws(ControllerServiceError) {
        guard message.count <= Self.messageBytes else {
            throw ControllerServiceError(.notValid, "a message must have at most \(Self.messageBytes) bytes")
        }
        self.topics.publish(message, on: try Self.name(of: topic))
    }

    func messages(on topic: String) throws(ControllerServiceError) -> AsyncStream<TopicMessage> {
        let (stream, continuation) = AsyncStream.makeStream(
            of: TopicMessage.self,
            bufferingPolicy: .bufferingNewest(Self.unreadMessages)
        )
        let subscription = self.topics.subscribe(to: try Self.name(of: topic)) { messages, publisher in
            for message in messages where message.count <= Self.messageBytes {
                continuation.yield(TopicMessage(bytes: message, publisher: publisher))
            }
        }
        continuation.onTermination = { _ in self.topics.unsubscribe(subscription) }
        return stream
    }

    private static func name(of topic: String) throws(ControllerServiceError) -> String {
        guard self.nameBytes.contains(topic.utf8.count) else {
            throw ControllerServiceError(.notValid, "the name of a topic must have from 1 to 200 bytes")
        }
        return self.prefix + topic
    }
}
