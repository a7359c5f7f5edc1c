import Foundation
import HoldfastTestSupport
import Testing

@Suite struct ReadmeTests {
    @Test("the first agent of the README greets, and stops normally")
    func firstAgent() async throws {
        #expect(try Project.text("README.md").contains(Project.text("Tests/Supervision/hello/Hello.swift")))
        try await Shell.with { shell in
            try await shell.expect(
                """
                printf world >name.txt
                XDG_RUNTIME_DIR=$PWD \(program("holdfast-hello").path) 2>log &
                await 'grep "Hello, world" log'
                kill $!
                wait $!
                """
            )
        }
    }
}
