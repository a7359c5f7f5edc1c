import HoldfastController
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests what the commands, the probes and the metrics tell an operator.
@Suite(.slow, .serialized, .timeLimit(.minutes(10))) struct OperatorTests {
    /// Returns shell functions for the test scripts. `get ID PATH` requests a path from a controller.
    /// `exits STATUS COMMAND` runs a command and expects that exit status.
    private func functions(_ shell: Shell) -> String {
        """
        addresses=('' \(shell.cluster.controllers.map(\.address).joined(separator: " ")))
        get() { curl -sk --oauth2-bearer $(grep -o '[0-9a-f]\\{64\\}' client.json) "https://${addresses[$1]}$2" "${@:3}"; }
        exits() { local status=0; "${@:2}" || status=$?; [ $status = $1 ]; }
        """
    }

    @Test("a broken link is named, and the controller that both ends need cannot stop")
    func brokenLink() async throws {
        try await Shell.with(size: 3) { shell in
            try await shell.expect(
                "\(self.functions(shell))\nholdfast cluster can-stop 1; for id in 1 2 3; do await get $id /ready -f; done"
            )
            try await shell.cluster.kill9(3)
            try await shell.expect(
                """
                \(self.functions(shell))
                exits 3 holdfast cluster can-stop 1 --timeout 0s
                exits 1 holdfast cluster can-stop 4 --timeout 1h
                holdfast cluster can-stop 3
                await get 1 /ready -f
                sed -i s/\(shell.cluster.controllers[1].peerAddress ?? "")/127.0.0.1:1/ 3/data/identity/cluster.json
                sed -i s/\(shell.cluster.controllers[2].peerAddress ?? "")/127.0.0.1:2/ 2/data/identity/cluster.json
                """
            )
            _ = try await shell.cluster.terminate(2)
            try shell.cluster.start(2)
            try shell.cluster.start(3)
            try await shell.expect(
                """
                \(self.functions(shell))
                # Controller 1 had no quorum during the restarts, so it may step down just after the first transfer.
                await 'holdfast cluster transfer 1 && holdfast cluster can-stop 2 --timeout 5s'
                exits 3 holdfast cluster can-stop 1 --timeout 1s
                for command in 'holdfast status' 'get 3 /ready'; do await "$command | grep 'no link to controller 2 at 127.0.0.1:1'"; done
                await get 3 /health -f
                await "get 3 /metrics | grep 'link_broken.*127.0.0.1:1.* 1$'"
                """
            )
        }
    }

    @Test("a transfer keeps trying until its target runs, but fails at once for an unknown controller")
    func transfer() async throws {
        try await Shell.with(size: 3) { shell in
            try await shell.expect(
                """
                holdfast cluster transfer 1
                fails 1 holdfast cluster transfer 9 2>errors
                grep '^holdfast: no other controller has this id' errors
                """
            )
            try await shell.cluster.kill9(3)
            let transfer = try shell.start("exec holdfast cluster transfer 3 >result 2>reasons")
            try await eventually("the first attempt has failed") { !shell.text("reasons").isEmpty }
            try shell.cluster.start(3)
            #expect(try await transfer.status() == 0, "\(shell.text("reasons"))")
            #expect(shell.text("result") == "controller 3 is the leader\n")
        }
    }

    @Test(
        "claims wait in the order that check shows, and an administrator revokes the holder by its name",
        arguments: [1, 2]
    )
    func queue(slots: Int) async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                \(self.functions(shell))
                claim() { holdfast lease claim db --slots \(slots) --for 1h --holder "$@"; }
                holdfast lease claim 'db#2' --for 1h
                holdfast account add a --role user --save a.json
                holdfast lease run db --holder a -- work a &
                await [ -e a ]
                exits 3 claim b --timeout 1s
                claim b --timeout 5m & waiting=$!
                await 'holdfast lease check db | grep "1. b"'
                holdfast lease run db --holder c --priority 1 -- true &
                await 'holdfast lease check db | xargs | grep "1. c, priority 1 2. b"'
                exits 3 holdfast lease revoke db --holder other
                HOLDFAST_CONFIG=a.json exits 3 holdfast lease revoke db --holder a
                holdfast lease revoke db --slots \(slots) --holder a
                wait $waiting
                holdfast lease check db --holder b --format json | grep -E '"expires-in-ms":3[0-9]{6}'
                holdfast lease revoke db --holder b
                holdfast lease check db | grep free
                """
            )
        }
    }

    @Test("a watch reports an outage and its end, and then continues")
    func outage() async throws {
        try await Shell.with { shell in
            try shell.start("exec holdfast lease watch db")
            try await shell.waitForOutput("free")
            try await shell.cluster.kill9(1)
            try await shell.waitForOutput("disconnected")
            try shell.cluster.start(1)
            try await shell.waitForOutput("reconnected")
            try await shell.expect("holdfast lease claim db --holder a")
            try await shell.waitForOutput("claimed by a")
        }
    }

    @Test("monitored leases get metrics after a reload, and their number is limited")
    func monitoredLeases() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                "sed -i 's/}$/, \(shell.codeBlock("Monitor a lease", in: "cluster/monitoring"))}/' 1/holdfastd.json"
            )
            shell.cluster.reload(1)
            try await shell.expect(
                #"""
                \#(self.functions(shell))
                holdfast model add red
                holdfast lease claim nightly --model red --for 1h
                for line in 'held.*scheduler.* 0' 'held.*nightly.* 1' 'longest_tenure.* 7200' 'tenure_seconds.*nightly.* [1-9]'; do
                    await "get 1 /metrics | grep '^holdfast_monitored_$line'"
                done
                check() { HOLDFASTD_MONITORED_LEASES="[$(seq -s, -f '{"lease":"l%g"}' $1)]" holdfastd check --config 1/holdfastd.json; }
                check 100
                fails 78 check 101
                """#
            )
        }
    }

    @Test("a query parameter is an error, and the operation is not applied")
    func query() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                \(self.functions(shell))
                get 1 '/lease/claim?model=red' -d '{"lease": "db", "holder": "a", "duration-ms": 60000}' | grep 'no query parameters'
                holdfast lease check db | grep free
                """
            )
        }
    }

    @Test("mistakes get a remedy on standard error, and change nothing")
    func mistakes() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                says() { fails $1 holdfast "${@:3}" >printed 2>errors; [ ! -s printed ]; grep -- "$2" errors; }
                says 64 "'release'.*revoke" lease release db
                says 64 'needs a unit' lease claim db --for 30
                says 3 'not applied' lease extend db --holder a
                for team in red blue; do holdfast model add $team; holdfast account add mysql/0 --role agent --model $team --save $team.json; done
                says 1 'model red, not blue' account rotate mysql/0:blue --save red.json
                holdfast account rotate mysql/0:red --save red.json
                holdfast account add app --role user --save app.json
                export HOLDFAST_CONFIG=app.json
                holdfast lease claim db --holder app --instance one --for 1h
                says 3 '--instance one' lease revoke db --holder app
                """
            )
        }
    }

    @Test(
        "a claim with a time-out keeps trying through an outage",
        .enabled("needs root and namespaces") { await canCreateNamespaces() }
    )
    func claimInOutage() async throws {
        try await Container.run(
            """
            cluster 1
            holdfast lease claim db --timeout 2m 2>errors &
            await grep waiting errors
            systemctl start holdfastd@1
            wait $!
            """
        )
    }

    @Test("a claim with a time-out keeps the holder's slot, takes only one, and withdraws when it gives up")
    func waitingClaim() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                claim='holdfast lease claim db --slots 2 --for 1h --holder'
                $claim a --timeout 1m | grep 'db: granted to a'
                $claim b --timeout 1m | grep 'db#2: granted to b'
                $claim c --timeout 3s >held || [ $? = 3 ]
                grep 'held by' held
                holdfast lease check db >check
                fails 1 grep waiting check
                holdfast lease revoke db --holder a
                $claim b --timeout 1m --value new | grep 'db#2: granted to b.*has not changed'
                $claim c --timeout 1m | grep 'db: granted to c'
                """
            )
        }
    }

    @Test(
        "the journal shows a failure as in the README, and systemd names a worker that stays down",
        .enabled("needs root and namespaces") { await canCreateNamespaces() }
    )
    func workerUnderSystemd() async throws {
        let example = try #require(Project.text("README.md").firstMatch(of: /\$ (journalctl.*)\n +(.*attempt in)/))
        try await Container.run(
            """
            cluster 1
            systemctl start holdfastd@1
            holdfast engine fail raft --controller 1
            await "\(example.1) | grep -F '\(example.2)'"
            holdfast engine park lease-manager --controller 1
            await "show StatusText | grep 'cannot serve.*its worker lease-manager is parked'"
            logged lease-manager EVENT=cannot-serve
            """
        )
    }

    @Test("the history tells a release from an operator's revoke")
    func releases() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                holdfast lease run db -- true
                fails 75 holdfast lease run db -- sh -c 'holdfast lease revoke db; sleep 99'
                holdfast lease claim db
                holdfast lease revoke db --force
                [ "$(holdfast lease history db | awk '{ print $NF }' | xargs)" = 'STATE released revoked revoked' ]
                """
            )
        }
    }
}
