import HoldfastTestSupport
import Testing

@testable import Harness

// These suites test the package `holdfast-agent` with the scripts in `Tests/Programs/Stacks`. Each script begins with a
// description of the behaviour that it checks. The suites run side by side.

private func runScript(_ name: String) async throws {
    try await Container.run(
        ["prepare", name].map { try Project.text("Tests/Programs/Stacks/\($0).sh") }.joined(),
        files: ["holdfast.yaml", "web.py", ".env", "web.env", "haproxy.cfg", "migration.sql"].map {
            "Examples/Stack/\($0)"
        }
    )
}

@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct StackFileTests {
    @Test(
        "a stack reads its files",
        arguments: ["example", "files", "keys", "deploy", "variables", "old-files", "upgrade"]
    )
    func script(name: String) async throws { try await runScript(name) }
}

@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct StackCommandTests {
    @Test("commands control a stack", arguments: ["commands", "addresses", "container", "copies"])
    func script(name: String) async throws { try await runScript(name) }
}

@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct StackOutcomeTests {
    @Test("a stack reports what its programs do", arguments: ["outcomes", "output", "journal", "probes"])
    func script(name: String) async throws { try await runScript(name) }
}

@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct StackStopTests {
    @Test(
        "a stack stops in order, and obeys its leases",
        arguments: ["stops", "interrupted-job", "leases", "requests", "standbys", "one-address-family"]
    )
    func script(name: String) async throws { try await runScript(name) }
}

/// `make test ONLY=debian` repeats these tests with newer versions of systemd.
@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct ServiceUnitTests {
    @Test("the packaged units work", arguments: ["units", "private-pids", "controllers"])
    func script(name: String) async throws { try await runScript(name) }
}
