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

    @Test("a run that has lost its lease obeys systemctl stop, although its command has sent STOPPING=1")
    func stopAfterLoss() async throws {
        try await Container.run(
            #"""
            cluster 1
            systemctl start holdfastd@1
            cat >/server.py <<'END'
            import os, signal, socket
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
            open("/started", "w")
            signal.sigwait([signal.SIGTERM])
            socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"STOPPING=1", os.environ["NOTIFY_SOCKET"])
            END
            systemd-run --unit app -p NotifyAccess=main -p KillMode=mixed holdfast lease run app --for 5s -- /usr/bin/python3 /server.py
            await '[ -e /started ]'
            systemctl stop holdfastd@1
            logged 'trying for up to' -u app
            [ $(show ActiveState app) = active ]
            systemctl stop app
            journalctl --sync
            journalctl -q -u app | fails 1 grep 'timed out'
            """#
        )
    }

    @Test(
        "a real daemon becomes ready, and stops as cleanly as under systemd",
        .onlyInSuite("daemons"),
        arguments: ["postgresql", "mariadb", "nginx", "unbound", "mosquitto", "celery"]
    )
    func daemon(name: String) async throws { try await self.run("daemons.py \(name)") }

    @Test("Postfix and a server with a file capability name the option that they need", .onlyInSuite("daemons"))
    func privileges() async throws { try await Container.run(Project.text("Tests/Programs/Services/privileges.sh")) }
}
