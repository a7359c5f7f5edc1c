/// Publish/subscribe messaging between the plugins of all controllers. Can be used from any task.
///
/// Each message is delivered at most once. It is lost if a controller is not connected, or if a receiver is too slow.
/// Messages of the same controller arrive in the order in which they were published.
public protocol TopicAccess: Sendable {
    /// Sends a message to all subscribers on all controllers, including this one. Does not wait until it has arrived.
    ///
    /// - Parameters:
    ///   - message: up to 64 KiB.
    ///   - topic: a name of 1 to 200 bytes. All plugins share the topics, so begin the name with the name of your
    ///     plugin.
    /// - Throws: `ControllerServiceError` with the code `notValid` if the message is too large or the topic's name has
    ///   an invalid length.
    func publish(_ message: [UInt8], on topic: String) throws

    /// Returns a stream of the messages that are published on `topic` from now on. The subscription ends when the
    /// stream is released, or when the task that reads it is cancelled.
    ///
    /// The stream stores up to 256 messages that were not read yet. If there are more, the oldest are dropped.
    ///
    /// - Throws: `ControllerServiceError` with the code `notValid` if the topic's name has an invalid length.
    func messages(on topic: String) throws -> AsyncStream<TopicMessage>
}

/// A message that was published on a topic.
public struct TopicMessage: Sendable, Hashable {
    /// The content.
    public var bytes: [UInt8]
    /// The id of the controller that published the message.
    public var publisher: UInt64

    /// Creates a value. Plugins need this only in tests.
    public init(bytes: [UInt8], publisher: UInt64) {
        self.bytes = bytes
        self.publisher = publisher
    }
}
