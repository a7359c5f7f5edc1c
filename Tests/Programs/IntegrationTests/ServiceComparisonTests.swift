import Foundation
import Testing

/// Runs the scripts in `Tests/Programs/Services`, which compare workers, plugins with a lease and `lease run` with real systemd.
@Suite(.serialized, .enabled { await canCreateNamespaces() }) struct ServiceComparisonTests {
    private func run(_ command: String) async throws {
        let paths =
            ["supervisors", "sample", "comparison", "daemons"].map { "Tests/Programs/Services/\($0).py" } + [
                "Tests/Faults/local_cluster.py"
            ]
        let copies = try paths.map { "cat >/services/$(basename \($0)) <<'END'\n\(try Project.text($0))END" }
        try await Container.run(
            #"""
            mkdir /services /plugins
            \#(copies.joined(separator: "\n"))
            cluster 1
            setting '"plugin-directory": "\/plugins"'
            chown -R root: .
            systemd-run --unit controller --service-type notify holdfastd run --config $PWD/1/holdfastd.json
            await holdfast status
            /usr/bin/python3 /services/\#(command)
            """#
        )
    }

    @Test("programs get the same signals and become ready at the same point as under systemd")
    func table() async throws { try await self.run("comparison.py") }

    @Test(
        "a real daemon becomes ready, and stops as cleanly as under systemd",
        .enabled(if: ProcessInfo.processInfo.environment["HOLDFAST_DAEMONS"] != nil, "run 'make test-daemons'"),
        arguments: ["postgresql", "mariadb", "nginx", "unbound", "mosquitto", "celery"]
    )
    func daemon(name: String) async throws { try await self.run("daemons.py \(name)") }
}
