import EngineAgent
import Foundation
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Testing
import holdfastd

@testable import Harness

/// Tests the agent as a service without systemd. See also `PackageTests`.
@Suite(.slow, .serialized, .timeLimit(.minutes(5))) struct ServiceTests {
    private let agent = "holdfastd run --config 1/holdfastd.json"

    @Test("each event is in the catalogue, and each event, setting and alert is in the documentation")
    func documentation() async throws {
        let catalogue = try Project.text("Packaging/systemd/holdfast.catalog").matches(of: /\n-- (\w+)/).map {
            String($0.1)
        }
        #expect(catalogue.sorted() == Set(JournalEvents.messageIDs.values).sorted())
        let alerts = try Project.text("Packaging/monitoring/alerts.yml").matches(of: /alert: (\w+)/).map {
            String($0.1)
        }
        let keys = try ControllerConfiguration.load(path: nil).table.map(\.key)
        let page = try ["cluster/monitoring", "cluster/settings", "leases/api"].map {
            try Project.text("docs/\($0).md")
        }.joined()
        #expect(
            (alerts + JournalEvents.messageIDs.keys + keys).filter { !page.contains("`\($0)`") }
                == []
        )
    }

    @Test("the limit of open files is raised, and clients that only connect can use up neither the files nor the port")
    func openFiles() async throws {
        try await Shell.with { shell in
            try await shell.cluster.kill9(1)
            let agent = try shell.start("exec prlimit --nofile=299:300 \(self.agent)")
            _ = try await shell.holder()
            #expect(try await shell.run("grep 'open files *300 ' /proc/\(agent.processIdentifier)/limits") == 0)
            let port = shell.cluster.controllers[0].address.replacing(":", with: "/")
            try await shell.expect(
                """
                for n in $(seq 400); do exec {socket}</dev/tcp/\(port); done 2>/dev/null
                holdfast lease run db -- true
                holdfast engine report --socket 1/data/engine.socket
                [ $(ls /proc/\(agent.processIdentifier)/fd | wc -l) -lt 250 ]
                """
            )
        }
    }

    @Test("the port for controllers has its own limit of connections")
    func peerConnections() async throws {
        try await Shell.with { shell in
            try await shell.cluster.kill9(1)
            try shell.cluster.configure(1, ["limits": ["peer-connections": 8]])
            let agent = try shell.start("exec \(self.agent)")
            _ = try await shell.holder()
            let port = try #require(shell.cluster.controllers[0].peerAddress).replacing(":", with: "/")
            try await shell.expect(
                """
                files() { ls /proc/\(agent.processIdentifier)/fd | wc -l; }
                before=$(files)
                for n in $(seq 100); do exec {socket}</dev/tcp/\(port); done 2>/dev/null
                holdfast lease run db -- true
                await '[ $(files) -ge $((before + 8)) ]'
                [ $(files) -lt $((before + 32)) ]
                """
            )
        }
    }

    @Test(
        "the log goes to standard error if the journal's socket is missing",
        .enabled("needs root and namespaces") { await canCreateNamespaces() }
    )
    func missingJournal() async throws {
        try await Shell.with { shell in
            try await shell.cluster.kill9(1)
            try shell.start(
                "JOURNAL_STREAM=$(stat -c %d:%i output) exec unshare -m sh -c 'mount -t tmpfs none /run; exec \(self.agent)'"
            )
            try await shell.waitForOutput("leader of term")
        }
    }

    @Test("a controller warns if it has the address of a host, but listens only on loopback")
    func loopback() async throws {
        try await Shell.with { shell in
            #expect(!shell.cluster.log(1).contains("loopback"))
            try shell.start(
                """
                holdfastd bootstrap --directory named --controller 1=alpha:17070; cd named
                echo '{"data-directory": "data", "listen": "127.0.1.1:0"}' >1/holdfastd.json; exec \(self.agent)
                """
            )
            try await shell.waitForOutput("other hosts cannot connect to the loopback address")
        }
    }
}
