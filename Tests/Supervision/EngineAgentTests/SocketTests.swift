import FoundationEssentials
import Glibc
import HoldfastAgentCommands
import NIOCore
import NIOPosix
import Testing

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
