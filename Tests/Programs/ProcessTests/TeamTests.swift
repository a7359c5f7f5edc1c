import Foundation
import HoldfastClient
import HoldfastController
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import Testing

@testable import Harness
@testable import HoldfastManifolds

@Suite(.slow, .serialized, .timeLimit(.minutes(10))) struct TeamTests {
    @Test("no method shows or changes anything of a model for an account of another one")
    func isolation() async throws {
        try await Shell.with { shell in
            let uuid = "11111111-1111-4111-8111-111111111111"
            try await shell.expect(
                """
                holdfast model add secret --uuid \(uuid)
                holdfast model add blue
                for role in user operator; do holdfast account add $role --role $role --model blue --save $role.json; done
                holdfast account add mysql/0 --role agent --model secret
                holdfast account add mysql/0 --role agent --model blue --save agent.json
                for namespace in lease session application-leadership; do
                    for lease in mysql secret-name; do
                        holdfast lease claim $lease --model secret --namespace $namespace --holder user/secret --value secret --for 1h
                        [ $namespace = session ] || holdfast lease pin $lease --model secret --namespace $namespace --entity secret
                    done
                done
                """
            )
            func state() async throws -> [String] {
                try await shell.client.list(ListQuery(model: uuid)).leases.map {
                    "\($0.lease) \($0.holder ?? "") \($0.token ?? 0) \($0.isPinned)"
                }
            }
            let before = try await state()
            for role in ["user", "operator", "agent"] {
                var configuration = try ClientConfiguration.load(path: shell.path("\(role).json"))
                let responses = try await self.callEverything(as: configuration, naming: uuid)
                #expect(!responses.contains { $0.contains("secret") }, "\(responses.filter { $0.contains("secret") })")
                #expect(
                    role == "agent"
                        || responses.contains { $0.contains("\"applied\"") }
                            && responses.contains { $0.contains("model not found") }
                )
                configuration.model = uuid
                await #expect(throws: LeaseClientError.self) { try await LeaseClient(configuration).connection() }
            }
            try await shell.expect(
                "export HOLDFAST_CONFIG=operator.json; fails 1 holdfast engine park raft; fails 1 holdfast lease claim x --holder user"
            )
            #expect(try await state() == before && before.count == 6)
            #expect(
                try await shell.holder(Lease("mysql", namespace: "application-leadership", model: "blue")) == "mysql/0"
            )
        }
    }

    /// Calls each method with each form of parameters, and returns the responses and errors.
    private func callEverything(as configuration: ClientConfiguration, naming uuid: String) async throws -> [String] {
        var forms: [JSONValue] = [
            [:], ["entities": [["tag": .string("model-\(uuid)")]]], ["Name": "mysql"],
            ["model": .string(uuid), "name": "user"],
            ["params": [["application-tag": "application-mysql", "unit-tag": "unit-mysql-0", "duration": 300]]],
        ]
        for model in [JSONValue.string(uuid), .null] {
            let key: JSONValue = ["lease": "mysql", "model": model]
            let items: JSONValue = [
                key, ["lease": "mysql", "model": model, "force": true],
                ["lease": "new", "model": model, "holder": .string(configuration.account), "duration-ms": 600_000],
            ]
            forms += [
                key, ["model": model], ["model": model, "after": "1.0"], ["after": key],
                ["leases": items, "timeout-ms": 4_000],
            ]
        }
        let client = try LeaseClient(configuration)
        let connection = try await client.connection(timeout: .seconds(60))
        return await withTaskGroup(of: String.self) { group in
            for facade in FacadeRegistry.all.list {
                for method in facade.methods.keys {
                    for form in forms {
                        group.addTask {
                            do {
                                return try await connection.call(
                                    facade: facade.name,
                                    version: facade.version,
                                    method: method,
                                    params: form,
                                    timeout: .seconds(6)
                                ).description
                            } catch { return "\(error)" }
                        }
                    }
                }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }

    @Test("grants can change, a model with leases stays, and a new model with the same name has no grants")
    func lifeCycle() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                \(try shell.codeBlock("Models", in: "cluster/accounts"))
                holdfast lease claim db --model red --holder a --for 1h
                fails 64 holdfast model revoke red backup
                holdfast lease watch --model red >changes &
                await grep db changes
                kill $!
                holdfast model remove red 2>&1 | grep 'has held or pinned leases'
                holdfast lease revoke db --model red --holder a
                uuid=$(holdfast model list | awk '/^red/ { print $2 }')
                holdfast model grant controller backup
                holdfast model remove red 2>&1 | grep 'also uses others'
                holdfast model revoke controller backup
                holdfast model remove red
                holdfast model add red --uuid $uuid
                holdfast lease history db --model red --format json | fails 1 grep holder
                HOLDFAST_CONFIG=backup.json fails 1 holdfast lease list
                holdfast model grant red backup
                HOLDFAST_CONFIG=backup.json holdfast lease list
                fails 64 holdfast model remove controller
                holdfast account add mysql/0 --role agent --model red
                holdfast account remove mysql/0 | grep 'unchanged.*unit-mysql-0:red'
                holdfast account remove mysql/0:red | grep removed
                holdfast model add $(printf %064d 0)
                fails 64 holdfast model add $(printf %065d 0)
                holdfast account add many --role user $(printf -- '--model red %.0s' {1..40})
                fails 64 holdfast account add more --role user $(printf -- '--model red %.0s' {1..41})
                """
            )
        }
    }

    @Test("declarations can be repeated, and a rewritten file keeps its permissions and links")
    func automation() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                twice() { for changed in true false; do holdfast "$@" --format json | grep '"changed":'$changed; done; }
                openssl rand -hex 32 >token
                twice model add red
                twice account add a --role user --token-file token
                twice account add b --role user
                twice account add c --role user --save c.json
                twice model grant red c
                twice account remove a
                fails 1 holdfast account add b --role operator
                chmod 640 c.json; ln c.json hard; ln -s c.json soft
                twice account rotate c --token-file token --save soft
                grep -f token hard
                [ "$(stat -c %a c.json) $(readlink soft)" = '640 c.json' ]
                HOLDFAST_CONFIG=soft holdfast lease list
                """
            )
        }
    }

    @Test("a slot outlasts its process, and its holder never gets a second one")
    func slots() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                slot() { holdfast lease $1 reboot --slots 2 --holder "${@:2}"; }
                for holder in a b; do slot claim $holder --for 1h; done
                [ $(slot claim c >&2 || echo $?) = 3 ]
                slot revoke a
                [ $(slot check a >&2 || echo $?) = 3 ]
                for command in claim extend check; do slot $command b | grep 'reboot#2'; done
                slot claim c
                holdfast lease claim other --slots 64
                fails 64 holdfast lease claim other --slots 65
                """
            )
        }
    }

    @Test("a team gets the same responses alone and next to a team with the same names and ids")
    func independence() async throws {
        let seed = firstSeed
        var transcripts: [[String]] = []
        for hasNeighbour in [false, true] {
            let cluster = try TestCluster(size: 1, start: false)
            try cluster.configure(1, ["limits": ["account-leases": 9]])
            try cluster.start(1)
            try await cluster.leader()
            for model in ["red", "blue"] { _ = try await cluster.holdfast("model", "add", model) }
            let file = "\(cluster.directory)/red.json"
            _ = try await cluster.holdfast(
                "account",
                "add",
                "app",
                "--role",
                "operator",
                "--model",
                "red",
                "--save",
                file
            )
            // The client for the model `blue` logs in as the administrator. This allows it to use the same holder names
            // as the client for the model `red`.
            var other = try ClientConfiguration.load(path: cluster.clientFile)
            other.model = "blue"
            let (red, blue) = try (LeaseClient(.load(path: file)), LeaseClient(other))
            var (own, foreign, transcript) = (SeededGenerator(seed: seed), SeededGenerator(seed: seed + 1), [String]())
            let cursor = try #require(await red.list(timeout: .seconds(60)).cursor)
            for step in 0..<300 {
                if hasNeighbour { _ = try await self.randomCall(blue, step: step, after: cursor, &foreign) }
                transcript.append(try await self.randomCall(red, step: step, after: cursor, &own))
            }
            transcripts.append(transcript)
            withExtendedLifetime(cluster) {}
        }
        for (alone, together) in zip(transcripts[0], transcripts[1]) { try #require(alone == together, "seed \(seed)") }
        #expect(transcripts[0].count { $0.contains("\"applied\"") } > 20)
    }

    /// Makes a random call, and returns its response without tokens, cursors and times.
    private func randomCall(_ client: LeaseClient, step: Int, after cursor: String, _ random: inout SeededGenerator)
        async throws -> String
    {
        func pick<Element>(_ all: Element...) -> Element { all[Int(random.next() % UInt64(all.count))] }
        func call(_ method: String, _ params: JSONValue) async throws -> JSONValue {
            try await client.call(facade: "Lease", version: 1, method: method, params: params, timeout: .seconds(60))
        }
        let method =
            step == 0
            ? "Claim"
            : pick(
                "Claim",
                "Claim",
                "Claim",
                "Extend",
                "Revoke",
                "Revoke",
                "Pin",
                "Unpin",
                "Resolve",
                "Check",
                "List",
                "History",
                "Watch"
            )
        var item: JSONObject = ["lease": pick("a", "ab", "b"), "namespace": pick("lease", "other")]
        if ["Claim", "Extend", "Revoke"].contains(method) { item["holder"] = pick("app/1", "app/2") }
        if ["Claim", "Extend"].contains(method) { item["duration-ms"] = 3_600_000 }
        if method == "Claim" { item["priority"] = pick(nil, 0, 1) }
        if !["Check", "History"].contains(method) {
            item["operation-id"] = .string(String(format: "%032d", step + pick(0, 1, 2)))
            item["not-after-ms"] = .int((try await call("Check", ["leases": []])["global-time-ms"]?.int ?? 0) + 100_000)
        }
        var params: JSONValue = method == "History" ? .object(item) : ["leases": [.object(item)]]
        if method == "List" { params = ["search": pick("", "b", "app/1")] }
        // Watch for only the first change after `cursor`. That change certainly exists, whereas the latest change may
        // not be visible to watches yet.
        if method == "Watch" { params = ["after": .string(cursor), "limit": 1] }
        do {
            return try await call(method, params).description.replacing(
                /"(token|cursor|model|[a-z\-]+-ms)":[^,}]+/,
                with: ""
            )
        } catch let error as LeaseClientError where error.isOverQuota { return error.message }
    }

    @Test("a changed grant ends only the waits that are no longer permitted")
    func grantsAndWaits() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                "holdfast model add red; holdfast account add a --role user --save a.json; holdfast lease claim db --for 1h --holder x"
            )
            let client = try LeaseClient(.load(path: shell.path("a.json")))
            let connection = try await client.connection(timeout: .seconds(60))
            async let kept = connection.call(
                facade: "Lease",
                version: 1,
                method: "Wait",
                params: ["leases": [["lease": "db"]], "timeout-ms": 300_000],
                timeout: .seconds(300)
            )
            try await shell.expect("holdfast model grant red a")
            let lost = Task {
                try await connection.call(
                    facade: "Lease",
                    version: 1,
                    method: "Watch",
                    params: ["model": "red", "timeout-ms": 60_000],
                    timeout: .seconds(60)
                )
            }
            _ = try await client.check(Lease("db", model: "red"), timeout: .seconds(60))
            try await shell.expect("holdfast model revoke red a; holdfast lease revoke db --holder x")
            let error = await #expect(throws: LeaseClientError.self) { try await lost.value }
            #expect(error?.protocolCode == "model not found")
            let answer = try await kept
            #expect(answer.description.contains("free"))
        }
    }
}
