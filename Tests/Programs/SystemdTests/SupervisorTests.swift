import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests the package `holdfast-agent` with the scripts in `Tests/Programs/Stacks`. Each script begins with a
/// description of the behaviour that it checks.
@Suite(.slow, .enabled("needs root and namespaces") { await canCreateNamespaces() }) struct SupervisorTests {
    @Test(
        "a stack behaves as its script describes",
        .serialized,
        arguments: [
            "example", "files", "commands", "outcomes", "output", "container", "keys", "journal", "leases",
            "interrupted-job", "one-address-family", "stops", "addresses", "upgrade", "old-files", "variables",
            "copies",
        ]
    )
    func script(name: String) async throws {
        try await Container.run(
            ["prepare", name].map { try Project.text("Tests/Programs/Stacks/\($0).sh") }.joined(),
            files: ["Examples/Stack/holdfast.yaml", "Examples/Stack/web.py", "Examples/Stack/.env"]
        )
    }

    /// `make test ONLY=debian` repeats these test cases with newer versions of systemd.
    @Test(
        "the units behave as their scripts describe",
        .serialized,
        arguments: ["units", "private-pids", "controllers"]
    )
    func units(name: String) async throws { try await self.script(name: name) }
}
