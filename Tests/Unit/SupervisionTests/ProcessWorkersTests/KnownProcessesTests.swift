import Foundation
import HoldfastTestSupport
import Testing

@testable import HoldfastProcesses

@Suite struct KnownProcessesTests {
    @Test("a process stays known until it has ended, and a search ends at its deadline")
    func known() async throws {
        let child = try Process.run(URL(filePath: "/bin/sleep"), arguments: ["300"])
        let id = child.processIdentifier
        var known = KnownProcesses()
        try await eventually { known.continueSearch()?.contains { $0.id == id && $0.isChild } == true }
        #expect(known.existing.contains { $0.id == id })
        #expect(Array(ProcessTree(until: .zero)).isEmpty)
        kill(id, SIGKILL)
        try await eventually { !known.existing.contains { $0.id == id } }
    }
}
