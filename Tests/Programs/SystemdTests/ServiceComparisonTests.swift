import Foundation
import HoldfastTestSupport
import Testing

@testable import Harness

/// Runs the scripts in `Tests/Programs/Services`, which compare workers, plugins with a lease and `lease run` with real
/// systemd.
@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct ServiceComparisonTests {
    private func run(_ commands: String...) async throws {
        let paths =
            ["supervisors", "sample", "comparison", "notifications", "daemons"].map {
                "Tests/Programs/Services/\($0).py"
            } + [
                "Tests/Support/Python/waiting.py"
            ]
        try await Container.run(
            Project.text("Tests/Programs/Services/start-agent.sh")
                + commands.map { "/usr/bin/python3 /services/\($0)\n" }.joined(),
            files: paths
        )
    }

    @Test("programs get the same signals as under systemd, and their notifications have the same effects")
    func table() async throws { try await self.run("notifications.py", "comparison.py") }

    @Test(
        "a real daemon becomes ready, and stops as cleanly as under systemd",
        .onlyInSuite("daemons"),
        arguments: ["postgresql", "mariadb", "nginx", "unbound", "mosquitto", "celery"]
    )
    func daemon(name: String) async throws { try await self.run("daemons.py \(name)") }

    @Test("Postfix and a server with a file capability name the option that they need", .onlyInSuite("daemons"))
    func privileges() async throws { try await Container.run(Project.text("Tests/Programs/Services/privileges.sh")) }
}
