import Glibc
import HoldfastUtilities
package import HoldfastWire
package import NIOCore
import NIOPosix

/// The error for an agent that has answered this command before, but is gone now.
package struct AgentHasStopped: Error, CustomStringConvertible {
    package var description: String { "the agent has stopped" }

    /// Throws if the error of a call shows that the agent is gone.
    fileprivate static func check(_ error: any Error, at path: String) throws(Self) {
        let isGone =
            (error as? IOError).map { [ENOENT, ECONNREFUSED, ECONNRESET, EPIPE].contains($0.errnoCode) }
            ?? (error is ChannelError)
        if isGone, reachedSockets.withLock({ $0.contains(path) }) { throw Self() }
    }
}

/// The sockets at which an agent has answered this process.
private let reachedSockets = Locked<Set<String>>([])

/// How long a command waits for a silent agent. On a busy host, a connection can wait for many seconds until a healthy
/// agent accepts it.
package let longestAgentSilence: TimeAmount = .seconds(60)

/// Calls a method of an agent's engine through the Unix socket at `path`, and returns the result.
///
/// Throws an error with a message for the user if the call fails, or if the agent is silent for `longestSilence`. If
/// `owner` is set, this function also throws if the agent runs as any other user. Prints the agent's notices, and one
/// of its own if the agent is slow to respond.
package func callEngine(
    at path: String,
    owner: UInt32? = nil,
    longestSilence: TimeAmount = longestAgentSilence,
    _ method: String,
    _ parameters: JSONValue
) async throws -> JSONValue {
    let channel: NIOAsyncChannel<ByteBuffer, ByteBuffer>
    do {
        channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(unixDomainSocketPath: path) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers(
                        AgentSilenceHandler.handlers(path: path, limit: longestSilence, notify: Terminal.printError)
                    )
                    return try NIOAsyncChannel(wrappingChannelSynchronously: channel)
                }
            }
    } catch {
        try AgentHasStopped.check(error, at: path)
        throw CommandError(
            "cannot connect to \(path) (\((error as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(error)")): start the agent, or get access to the file"
        )
    }
    var (received, message) = (ByteBuffer(), JSONValue.null)
    do {
        try await channel.executeThenClose { inbound, outbound in
            if let owner, let socket = channel.channel as? any SocketOptionProvider {
                // The three values are the process id, the user id and the group id of the agent; see unix(7).
                let peer: (UInt32, UInt32, UInt32) = try await socket.unsafeGetSocketOption(
                    level: .socket,
                    name: .init(rawValue: SO_PEERCRED)
                ).get()
                guard peer.1 == owner else {
                    throw CommandError("\(path) leads to the agent of another user: remove it")
                }
            }
            let call: JSONValue = [
                "request-id": 1, "type": "Engine", "version": 1, "request": .string(method),
                "params": parameters,
            ]
            var request = ByteBuffer(bytes: call.serialized)
            request.writeInteger(UInt8(ascii: "\n"))
            try await outbound.write(request)
            for try await bytes in inbound {
                reachedSockets.withLock { _ = $0.insert(path) }
                received.writeImmutableBuffer(bytes)
                if bytes.readableBytesView.last == UInt8(ascii: "\n") {
                    for line in exchange(&received, with: ByteBuffer()).readableBytesView.split(
                        separator: UInt8(ascii: "\n")
                    ) {
                        message = try JSONValue.parse(
                            Array(line),
                            limits: JSONLimits(maximumBytes: 17 << 20, maximumDepth: 256)
                        )
                        guard let notice = message["notice"]?.string else { return }
                        Terminal.printError(notice)
                    }
                }
                guard received.readableBytes <= 16 << 20 else {
                    throw CommandError("the response is larger than 16 MiB")
                }
            }
            throw ChannelError.eof
        }
    } catch let error where !(error is CommandError || error is CancellationError) {
        try AgentHasStopped.check(error, at: path)
        throw CommandError("\(path) sent no complete response: try again, and see the agent's log")
    }
    if message["error-code"] == "not implemented" {
        throw CommandError("the agent runs another release than this command: restart the agent")
    }
    if let text: String = message["error"]?.string {
        var error: CommandError = .init(text)
        error.isUnknownName = message["error-code"] == "not found"
        throw error
    }
    return message["response"] ?? [:]
}
