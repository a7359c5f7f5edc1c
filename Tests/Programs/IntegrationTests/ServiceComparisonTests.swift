import Foundation
import Testing

/// Runs the scripts in `Tests/Programs/Services`, which compare workers, plugins with a lease and `lease run` with real
/// systemd.
@Suite(.serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() }) struct ServiceComparisonTests
{
    private func run(_ command: String) async throws {
        let paths =
            ["supervisors", "sample", "comparison", "daemons"].map { "Tests/Programs/Services/\($0).py" } + [
                "Tests/Faults/local_cluster.py"
            ]
        try await Container.run(
            Project.text("Tests/Programs/Services/start-agent.sh") + "/usr/bin/python3 /services/\(command)",
            files: paths
        )
    }

    @Test("programs get the same signals and become ready at the same point as under systemd")
    func table() async throws { try await self.run("comparison.py") }

    @Test(
        "a real daemon becomes ready, and stops as cleanly as under systemd",
        .enabled(if: ProcessInfo.processInfo.environment["HOLDFAST_DAEMONS"] != nil, "run 'make test ONLY=daemons'"),
        arguments: ["postgresql", "mariadb", "nginx", "unbound", "mosquitto", "celery"]
    )
    func daemon(name: String) async throws { try await self.run("daemons.py \(name)") }
}
