import NIOCore
import NIOPosix
import RPC

/// Calls a method of a controller's engine through a Unix socket. `path` is the path of `engine.socket` in the
/// controller's data directory.
func callEngine(at path: String, _ method: String, _ params: JSONValue) async throws -> JSONValue {
    let channel: NIOAsyncChannel<ByteBuffer, ByteBuffer>
    do {
        channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(unixDomainSocketPath: path) { channel in
                channel.eventLoop.makeCompletedFuture { try NIOAsyncChannel(wrappingChannelSynchronously: channel) }
            }
    } catch {
        throw CommandError(
            "cannot connect to \(path) (\(error)): start the controller, or get access to the file"
        )
    }
    // If the response takes longer than ten seconds, close the connection. This ends the loop below.
    let timeout = channel.channel.eventLoop.scheduleTask(in: .seconds(10)) { channel.channel.close(promise: nil) }
    defer { timeout.cancel() }
    var response = ByteBuffer()
    try await channel.executeThenClose { inbound, outbound in
        let call: JSONValue = [
            "request-id": 1, "type": "Engine", "version": 1, "request": .string(method), "params": params,
        ]
        var request = ByteBuffer(bytes: call.serialized)
        request.writeInteger(UInt8(ascii: "\n"))
        try await outbound.write(request)
        for try await bytes in inbound {
            response.writeImmutableBuffer(bytes)
            if response.readableBytesView.last == UInt8(ascii: "\n") { return }
            guard response.readableBytes <= 16 << 20 else { throw CommandError("the response is larger than 16 MiB") }
        }
        throw CommandError("\(path) sent no complete response: try again, and see the controller's log")
    }
    let message = try JSONValue.parse(response, limits: JSONLimits(maximumBytes: 17 << 20, maximumDepth: 256))
    if let error = message["error"]?.string { throw CommandError(error) }
    return message["response"] ?? [:]
}
