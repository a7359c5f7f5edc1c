import HoldfastController
import HoldfastRPC
import NIOCore
import NIOEmbedded
import NIOWebSocket

extension ByteBuffer {
    /// Appends one frame that contains `payload` as a complete message.
    mutating func writeWebSocketFrame(_ opcode: WebSocketOpcode, _ payload: ByteBuffer, isMasked: Bool = true) {
        let channel = EmbeddedChannel(handler: WebSocketFrameEncoder())
        let frame = WebSocketFrame(fin: true, opcode: opcode, maskKey: isMasked ? [1, 2, 3, 4] : nil, data: payload)
        channel.writeAndFlush(frame, promise: nil)
        while let part = try? channel.readOutbound(as: ByteBuffer.self) { self.writeImmutableBuffer(part) }
    }
}

/// One end of a WebSocket, on a channel in memory.
struct EmbeddedWebSocket {
    private final class Owner: ChannelInboundHandler {
        typealias InboundIn = Never
    }

    let channel = EmbeddedChannel()
    let socket: WebSocket

    init(_ role: WebSocket.Role, messageBytes: Int = 10) throws {
        self.socket = WebSocket(role: role, messageBytes: messageBytes, framesPerMessage: 4)
        try self.socket.install(on: self.channel, owner: Owner())
    }

    /// Delivers bytes, and returns the messages that are complete now.
    func receive(_ bytes: ByteBuffer) throws -> [String] {
        try self.channel.writeInbound(bytes)
        var texts: [String] = []
        while let event = try self.socket.next() {
            if case .text(let text) = event { texts.append(String(buffer: text)) }
        }
        return texts
    }
}
