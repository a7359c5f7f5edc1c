import FoundationEssentials
import Glibc
import HoldfastTestSupport
import HoldfastWire
import Logging
import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

@testable import EngineAgent
@testable import HoldfastCommandLine

@Test("a command does not talk to a socket that another user than the expected one has opened")
func socketOfOtherUser() async throws {
    let path = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString).path
    defer { unlink(path) }
    let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .bind(unixDomainSocketPath: path).get()
    let error = await #expect(throws: (any Error).self) {
        try await callEngine(at: path, owner: geteuid() + 1, "Report", [:])
    }
    #expect(error.map { "\($0)" }?.contains("the agent of another user") == true)
    try await listener.close()
}

@Test("a command fails if the agent accepts no connection", .timeLimit(.minutes(1)))
func frozenAgent() async throws {
    let path = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString).path
    defer { unlink(path) }
    let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .serverChannelOption(.autoRead, value: false).bind(unixDomainSocketPath: path).get()
    let error = await #expect(throws: CommandError.self) {
        try await callEngine(at: path, longestSilence: .milliseconds(1), "Report", [:])
    }
    #expect(error.map { "\($0)" }?.hasPrefix("the agent at \(path) does not respond") == true)
    try await listener.close()
}

@Test("a command prints a notice after one silent interval, and fails after six in a row")
func silentAgent() throws {
    var notices: [String] = []
    let channel = EmbeddedChannel(
        handlers: AgentSilenceHandler.handlers(path: "agent.socket", limit: longestAgentSilence) { notices.append($0) }
    )
    func stayingSilent(intervals: Int) throws {
        for _ in 0..<intervals { channel.pipeline.fireUserInboundEventTriggered(IdleStateHandler.IdleStateEvent.read) }
        try channel.throwIfErrorCaught()
    }
    try stayingSilent(intervals: 1)
    #expect(notices == ["waiting for the agent to respond"])
    try stayingSilent(intervals: 4)
    #expect(notices.count == 1)
    try channel.writeInbound(ByteBuffer(string: "\n"))
    try stayingSilent(intervals: 5)
    #expect(notices.count == 2)
    #expect(throws: CommandError.self) { try stayingSilent(intervals: 1) }
}

/// Serves a socket, and passes its path and some connections that send nothing to `body`.
private func withIdleConnections(
    _ count: Int,
    timeLimit: TimeAmount,
    _ body: (String, [any Channel]) async throws -> Void
) async throws {
    let path = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString).path
    let socket = EngineSocket(path: path, logger: Logger(label: "test"), timeLimit: timeLimit) { _, _, _ in
        Array("7".utf8)
    }
    let server = Task { try await socket.serve() }
    defer { server.cancel() }
    try await eventually { AgentSockets.isListening(path) }
    var connections: [any Channel] = []
    defer { for connection in connections { connection.close(promise: nil) } }
    let client = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
    for _ in 0..<count { connections.append(try await client.connect(unixDomainSocketPath: path).get()) }
    try await body(path, connections)
}

@Test("idle connections do not delay a command")
func idleConnections() async throws {
    try await withIdleConnections(EngineSocket.maximumConnections - 1, timeLimit: .hours(1)) { path, _ in
        let result = try await callEngine(at: path, "Report", [:])
        #expect(result == 7)
    }
}

@Test("a connection that sends no request in time is closed")
func idleConnectionEnds() async throws {
    try await withIdleConnections(1, timeLimit: .milliseconds(1)) { _, connections in
        try await eventually { !connections[0].isActive }
    }
}
