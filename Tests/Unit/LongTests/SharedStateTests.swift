import HoldfastTestSupport
import Testing

@testable import CoreTests
@testable import HoldfastLeases

/// Tests rules that concern several sessions, models or kinds of operations at once.
@Suite(.slow) struct SharedStateTests {
    private let worker = Holder("worker", instance: "host")
    private let session = key("host", namespace: "session")

    private func candidacy(_ holder: Holder, _ milliseconds: UInt64, _ name: String = "db") -> LeaseCommand {
        .candidate(key(name), holder: holder, milliseconds: milliseconds, priority: 0, requestsHandover: false)
    }

    @Test("a new session does not inherit the candidacies of its name", arguments: [false, true])
    func sessions(usesSnapshot: Bool) throws {
        var scene = Scene()
        scene.claim(by: "first")
        let open = LeaseCommand.claim(self.session, holder: self.worker, milliseconds: 5_000)
        for command in [
            open, self.candidacy(self.worker, 0), self.candidacy("standby", 5_000),
            .revoke(self.session, holder: self.worker, force: false), open,
        ] {
            scene.apply(command)
        }
        if usesSnapshot { scene.state = try LeaseState(decoding: scene.state.encodedSnapshot()) }
        scene.revoke(by: "first")
        #expect(scene.state.lease(key("db"))?.holder == "standby")
    }

    @Test("guarantee 3: the id of an operation belongs to one model")
    func ids() {
        var scene = Scene()
        var claim = scene.operation(.claim(key("db"), holder: "a", milliseconds: 5_000))
        #expect(scene.apply(claim).1.count == 1)
        #expect(
            scene.apply(.resolve(key("db", model: "blue"), claim.id, notAfter: claim.notAfter)) == .resolved(.never)
        )
        claim.command = .claim(key("db", model: "red"), holder: "a", milliseconds: 5_000)
        #expect(scene.apply(claim).1.count == 1)
    }

    @Test(
        "replicas with and without snapshots agree, and count the predicted bytes",
        arguments: seeds(count: 10)
    )
    func random(seed: UInt64) throws {
        var (random, scene, restored) = (Seeded(seed), Scene(), Scene())
        for step in 0..<300 as Range<UInt64> {
            let (name, instance) = (random.pick(["a", "b"]), random.pick(["1", "2", "3"]))
            let (holder, session) = (Holder("h", instance: instance), key(instance, namespace: "session"))
            let command = random.pick([
                .claim(session, holder: holder, milliseconds: 4_000), self.candidacy(holder, 0, name),
                self.candidacy(holder, 2_000, name),
                .revoke(random.pick([session, key(name)]), holder: holder, force: false),
                .pin(key(name), entity: instance),
                .unpin(key(name), entity: random.pick([instance, nil])),
            ])
            #expect(scene.tick(step * 200) == restored.tick(step * 200))
            let operation = scene.operation(command)
            let mostBytes = scene.state.bytes + scene.state.growth(by: operation.command).bytes
            #expect(scene.apply(operation) == restored.apply(operation) && scene.state.digest == restored.state.digest)
            restored.state = try LeaseState(decoding: restored.state.encodedSnapshot())
            #expect(scene.state.bytes <= mostBytes && scene.state.bytes == restored.state.bytes)
            #expect(scene.state.violatedInvariant == nil)
        }
        for name in ["a", "b"] { scene.unpin(name, by: nil) }
        scene.tick(100_000)
        #expect(scene.state.bytes == 0)
    }

    @Test("guarantee 5: operations that cannot succeed, or that an operator can repeat, rank as claims")
    func ranks() {
        var scene = Scene()
        for name in ["db", "revoked"] { scene.claim(name, by: "a") }
        scene.revoke("revoked", by: nil)
        let singular = key("db", namespace: LeaseNamespace.singularController)
        let expected: [(LeaseCommand, OperationClass)] = [
            (.claim(key("db"), holder: "a", milliseconds: 60_000), .extend),
            (
                .claim(key("db"), holder: Holder("a", value: String(repeating: "v", count: 512)), milliseconds: 60_000),
                .claim
            ),
            (.extend(key("db"), holder: "a", milliseconds: LeaseLimits.longest + 1), .claim),
            (.revoke(key("db"), holder: nil, force: false), .critical),
            (.revoke(key("revoked"), holder: nil, force: false), .claim),
            (.claim(singular, holder: "a", milliseconds: 5_000), .critical), (.pin(singular, entity: "a"), .claim),
            (.revoke(singular, holder: nil, force: true), .claim),
        ]
        for (command, rank) in expected {
            let operation = scene.operation(command)
            #expect(scene.state.assess(operation).rank == rank, "\(command)")
        }
    }

    @Test("a search reads no lease of another model")
    func search() {
        var scene = Scene()
        for number in 0..<1_100 { scene.claim("\(number)", by: "a") }
        for model in ["a", "model", "z"] {
            var hasReadMany = false
            _ = scene.state.list(model: model, search: "x", limit: 1) { exchange(&hasReadMany, with: true) }
            #expect(hasReadMany == (model == "model"))
        }
    }

    @Test("candidates are listed in the order in which they get the lease")
    func candidateOrder() throws {
        var scene = Scene()
        scene.claim(by: "first")
        for number in 0..<12 {
            scene.apply(
                .candidate(
                    key("db"),
                    holder: Holder(text: "\(number)"),
                    milliseconds: 5_000,
                    priority: UInt8(number % 3),
                    requestsHandover: false
                )
            )
        }
        let listed = scene.state.firstCandidates(key("db"), limit: 10)
        try #require(listed.count == 10)
        for candidate in listed {
            scene.apply(.revoke(key("db"), holder: nil, force: true))
            #expect(scene.state.lease(key("db"))?.holder == candidate.holder)
        }
    }
}
