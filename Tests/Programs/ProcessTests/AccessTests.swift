import Foundation
import HoldfastClient
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests accounts, certificates and other programs' clients with real controllers.
@Suite(.slow, .timeLimit(.minutes(10))) struct AccessTests {
    private static let tools = Project.root.path + "/.build-tools"

    @Test("a rotation can keep one old token, until its time ends or until a plain rotation")
    func oldToken() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                works() { HOLDFAST_CONFIG=$1.json holdfast lease list; }
                holdfast account add app --role user --save app.json
                cp app.json first.json
                printf %064d 7 >token
                for time in 0s 720h1ms; do fails 64 holdfast account rotate app --keep-old-for $time; done
                holdfast account rotate app --keep-old-for 720h --token-file token --save app.json >confirmation
                grep 'The old token stays valid for 720h' confirmation
                holdfast account rotate app --keep-old-for 720h --token-file token | tail -n 1 | grep unchanged
                grep 'rotate the token of user-app (user), and to keep the old one for 2592000000 ms' 1/log
                fails 64 holdfast account rotate app --keep-old-for 1h --save app.json 2>errors
                grep 'is still valid' errors
                works first
                works app

                holdfast account rotate app --token-file token
                fails 1 works first
                cp app.json second.json
                holdfast account rotate app --keep-old-for 100ms --save app.json
                await '! works second'
                works app
                """
            )
        }
    }

    @Test("a revoked token ends its connections on all controllers, and stays revoked after a restart without a leader")
    func accounts() async throws {
        try await Shell.with(size: 3) { shell in
            try await shell.expect(
                """
                holdfast account add alice --role user --save alice.json | fails 1 grep token:
                holdfast account add mysql/0 --role agent --format json | grep '"account":"unit-mysql-0".*"token":"[0-9a-f]*"'
                fails 1 holdfast account add alice --role admin
                fails 1 holdfast account add bob --role user --save alice.json
                fails 64 holdfast account remove admin
                python3 -c "import json; c = json.load(open('client.json')); c['controllers'] *= 2; print(json.dumps(c))" >twice.json
                chmod 600 twice.json; HOLDFAST_CONFIG=twice.json holdfast status 2>&1 | grep 'answers at several addresses'
                holdfast account list | grep 'user-alice *user'
                HOLDFAST_CONFIG=alice.json holdfast lease run db -- holdfast lease check db | grep 'held by alice/'
                HOLDFAST_CONFIG=alice.json fails 1 holdfast lease claim db --holder bob
                HOLDFAST_CONFIG=alice.json holdfast account rotate alice 2>&1 | grep 'requires the role admin'
                cp alice.json old-alice.json
                """
            )
            let alice = try LeaseClient(.load(path: shell.path("alice.json")))
            var connections: [ControllerConnection] = []
            for controller in shell.cluster.controllers {
                connections.append(try await eventually { try? await alice.controller(controller.address) })
            }
            try await shell.expect("holdfast account rotate alice --save alice.json")
            try await eventually("all connections are closed") { !connections.contains { $0.isOpen } }
            try await shell.expect(
                """
                HOLDFAST_CONFIG=old-alice.json fails 1 holdfast lease check db
                HOLDFAST_CONFIG=alice.json holdfast lease check db
                grep 'user-admin from 127.0.0.1 requested to rotate the token of user-alice' ?/log
                grep 'user-alice from 127.0.0.1 logged in' ?/log
                holdfast engine bounce metrics --controller \(shell.cluster.controllers[0].address)
                grep 'user-admin from 127.0.0.1 requested to bounce the worker metrics' 1/log
                cp client.json old.json
                holdfast account rotate admin --save client.json
                await '[ $(grep -l user-admin ?/data/accounts.json | wc -l) = 3 ]'
                """
            )
            for controller in shell.cluster.controllers { try await shell.cluster.kill9(controller.id) }
            try shell.cluster.start(1)
            let address = shell.cluster.controllers[0].address
            try await shell.expect(
                """
                await holdfast engine report --controller \(address)
                HOLDFAST_CONFIG=old.json fails 1 holdfast engine report --controller \(address)
                """
            )
        }
    }

    @Test("keys and the authority are replaced while a lease is held and its connection stays open")
    func certificates() async throws {
        try await Shell.with(size: 3) { shell in
            let held = try await shell.client.hold("db", as: Contender(holder: "a", for: .seconds(600)))
            let connection = try await shell.client.connection()
            try await shell.expect(
                """
                cp client.json old.json; cp -r 1/data/identity stolen
                holdfast cluster certificates | grep automatic
                holdfast cluster certificates replace-key 1
                fails 1 cmp stolen/controller.key 1/data/identity/controller.key
                fails 1 holdfast cluster certificates rotate-authority --finish
                fails 1 holdfast cluster certificates rotate-authority --ca-file missing/ca.pem
                for n in 1 2; do holdfast cluster certificates rotate-authority --ca-file ca-$n.pem; done
                cmp ca-1.pem ca-2.pem
                \(try shell.codeBlock("Replace the CA", in: "cluster/maintenance"))
                await '[ $(cat ?/log | grep -c "connected to another controller") -ge 12 ]'
                await holdfast lease claim other --holder b
                HOLDFAST_CONFIG=old.json holdfast status | grep 'clocks of both hosts'
                fails '5[256]' curl --insecure --cert stolen/controller.pem --key stolen/controller.key https://\(shell.cluster.controllers[1].address)/metrics
                await grep "'check the clocks'" 2/log
                echo garbage >2/data/identity/controller.pem
                await grep identity-invalid 2/log
                holdfast engine bounce identity --controller 2
                await holdfast engine why identity --controller 2
                await holdfast cluster certificates
                """
            )
            #expect(connection.isOpen)
            #expect(try await shell.client.check("db", timeout: .seconds(60)).token == held.token)
        }
    }

    @Test("a resumed TLS session keeps its certificate, and cannot be resumed after the controller's key has changed")
    func resumption() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                #"""
                get() {
                    printf 'GET /metrics HTTP/1.0\r\n\r\n' |
                        openssl s_client -ign_eof -connect \#(shell.cluster.controllers[0].address) "$@" >answer
                }
                for version in tls1_2 tls1_3; do
                    get -$version -cert 1/data/identity/controller.pem -key 1/data/identity/controller.key -sess_out $version
                    get -$version -sess_in $version
                    grep ^Reused answer; grep 'HTTP/1.1 200' answer
                done
                holdfast cluster certificates replace-key 1
                get -sess_in tls1_3
                grep ^New answer; grep 'HTTP/1.1 401' answer
                """#
            )
        }
    }

    @Test("curl can use leases as the documentation shows, and the status tells the outcome")
    func curl() async throws {
        try await Shell.with { shell in
            let example = try shell.codeBlock("Plain HTTPS", in: "leases/api").replacing(
                "127.0.0.1:17070",
                with: shell.cluster.controllers[0].address
            )
            try await shell.expect(
                #"""
                cp authority/ca.pem .
                \#(example)
                status() { [ $(call $2 "$3" -o /dev/null -w '%{http_code}' "${@:4}") = $1 ]; }
                holdfast lease claim taken --holder other
                status 409 claim '{"lease": "taken", "holder": "alice", "duration-ms": 5000}'
                status 409 wait '{"lease": "taken", "timeout-ms": 1}'
                status 409 check '{"lease": "taken", "holder": "alice"}'
                status 409 extend '{"lease": "free", "holder": "alice", "duration-ms": 5000}'
                status 403 revoke '{"lease": "taken", "force": true}'
                status 403 check '{"lease": "taken"}' -H 'Origin: https://example.com'
                status 400 claim '{"lease": "db"}'
                status 400 claim '['
                status 405 check '{}' -X GET
                TOKEN=wrong status 401 check '{"lease": "db"}'
                holdfast lease claim taken --holder other --value new | grep 'the value has not changed'
                holdfast lease pin free
                holdfast lease check free | grep 'free, pinned'
                holdfast lease list | grep 'free .*pinned'
                """#
            )
        }
    }

    @Test("metrics need a log-in or a certificate, pass promtool, and can be public on a port of their own")
    func metrics() async throws {
        try await Shell.with { shell in
            let (main, own) = (shell.cluster.controllers[0].address, "127.0.0.1:\(try reservePort())")
            let get = "curl --silent --fail --cacert authority/ca.pem"
            try await shell.expect(
                """
                fails 22 \(get) https://\(main)/metrics
                \(get) --cert 1/data/identity/controller.pem --key 1/data/identity/controller.key https://\(main)/metrics >page
                PATH=$PATH:\(Self.tools)/usr/bin promtool check metrics <page
                """
            )
            try await shell.cluster.kill9(1)
            try shell.cluster.configure(1, ["metrics-listen": own, "metrics-public": true])
            try shell.cluster.start(1)
            try await shell.expect("await \(get) https://\(own)/metrics; fails 22 \(get) https://\(main)/metrics")
        }
    }

    @Test("python-libjuju claims leases through a change of leader and a restart", .onlyInSuite("juju"))
    func jujuClients() async throws {
        try await Shell.with(size: 3) { shell in
            let versions = ["2.9.49.1", "3.6.1.3"]
            let clients = try versions.map {
                try shell.start(
                    "exec \(Self.tools)/juju-\($0)/bin/python \(Project.root.path)/Tests/Programs/JujuClient/client.py \($0)"
                )
            }
            // Waits until all client programs have reached the step `name`, and then calls `change`. At each step, a
            // client program creates a file, and continues only when the test has removed that file.
            func step(_ name: String, _ change: () async throws -> Void) async throws {
                try await eventually("the clients reach the step \(name)") {
                    let areRunning = clients.allSatisfy(\.isRunning)
                    try #require(
                        areRunning,
                        "run 'Scripts/setup juju' first? \(shell.text("output"))"
                    )
                    return versions.allSatisfy { shell.text($0) == name }
                }
                try await change()
                try await shell.cluster.leader()
                for version in versions { try shell.remove(version) }
            }
            let leader = try await shell.cluster.leader()
            try await step("connected") {
                try await shell.cluster.kill9(leader)
                try await eventually { try await shell.cluster.leader() != leader }
            }
            try await step("new leader") {
                for controller in shell.cluster.controllers { try await shell.cluster.kill9(controller.id) }
                for controller in shell.cluster.controllers { try shell.cluster.start(controller.id) }
            }
            for client in clients { #expect(try await client.status() == 0, "\(shell.text("output"))") }
        }
    }

    @Test("a saved token is not printed, also as JSON")
    func savedToken() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                holdfast account add bob --role user --format json | grep -E '[0-9a-f]{64}'
                holdfast account add carol --role user --save carol.json --format json >added
                holdfast account rotate carol --save carol.json --format json >rotated
                [ "$(cat added rotated | grep -c '"changed": *true')" = 2 ]
                [ "$(sed -nE '/[0-9a-f]{64}/p' added rotated)" = '' ]
                """
            )
        }
    }

    @Test("a token whose change may have been applied is saved for the next attempt, and not printed")
    func tokenWithUnknownOutcome() async throws {
        try await Shell.with { shell in
            for controller in shell.cluster.controllers { try await shell.cluster.kill9(controller.id) }
            try await shell.expect(
                """
                holdfast account add bob --role user --save bob.json 2>said || true
                grep "the token is in $(echo bob.json.token-*)" said
                [ "$(stat -c %a bob.json.token-*)" = 600 ]
                [ "$(sed -nE '/[0-9a-f]{64}/p' said)" = '' ]
                """
            )
            for controller in shell.cluster.controllers { try shell.cluster.start(controller.id) }
            try await shell.expect(
                """
                holdfast lease run ready -- true
                holdfast account add bob --role user --save bob.json --token-file bob.json.token-*
                grep -f bob.json.token-* bob.json
                """
            )
        }
    }
}
