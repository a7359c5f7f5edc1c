import FoundationEssentials
import Glibc
import Testing

@testable import EngineAgent

@Test(
    "an agent puts its socket only into a directory of its own user that nobody else can access",
    arguments: [0o700, 0o740, 0o720, 0o710, 0o704, 0o702, 0o701] as [mode_t]
)
func privateDirectory(mode: mode_t) throws {
    let sockets = AgentSockets(program: "test-\(UUID().uuidString)")
    let directories = sockets.directories()
    defer { for directory in directories { rmdir(directory) } }
    let existing = try #require(directories.first { mkdir($0, 0o700) == 0 })
    try #require(chmod(existing, mode) == 0)
    let isPrivate = mode == 0o700
    #expect(sockets.privateDirectories() == (isPrivate ? [existing] : []))
    #expect(try sockets.choosePath(nil).hasPrefix("\(existing)/") == isPrivate)
    #expect(!AgentSockets.isPrivate(existing, to: geteuid() + 1))
}
