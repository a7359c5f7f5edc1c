import DependencyEngine
import DependencyEngineTesting
import Dispatch
import HoldfastLeadership
import HoldfastUtilities
import Testing

@testable import HoldfastClient

/// A store whose calls block their threads as soon as `blocks` is set.
private struct BlockingStore: LeaseStore {
    let store = MemoryLeaseStore()
    let blocks = Locked(false)
    let gate = DispatchSemaphore(value: 0)

    func read(_ name: String) throws -> LeaseRecord? {
        self.pass()
        return try self.store.read(name)
    }

    func write(_ record: LeaseRecord, to name: String) throws -> String? {
        self.pass()
        return try self.store.write(record, to: name)
    }

    private func pass() {
        guard self.blocks.withLock({ $0 }) else { return }
        self.gate.wait()
        self.gate.signal()
    }
}

@Suite(.timeLimit(.minutes(2))) struct StoreElectionTests {
    private let leader = Resource<HeldLease>("leader")
    private let lines = Locked<[String]>([])

    private func host(_ name: String, store: any LeaseStore) -> Graph {
        Graph {
            Manifold.leadership(self.leader, fencedByToken: true) {
                Election("job", store: store, as: Contender(holder: name, for: .seconds(4), grace: .seconds(1)))
            }
            Manifold("work", needs: self.leader) { _ in
                ClosureWorker { context in
                    self.lines.withLock { $0.append("\(name) begins") }
                    await context.stop.wait()
                    self.lines.withLock { $0.append("\(name) ends") }
                }
            }
        }
    }

    @Test("a leader stops before its successor begins, if its store fails or blocks", arguments: [false, true])
    func cutOff(blocks: Bool) async throws {
        let store = BlockingStore()
        defer { store.gate.signal() }
        try await withEngine(self.host("a", store: store)) { first in
            let token = try await first.value(of: self.leader).token
            try await first.ready("work")
            try await withEngine(self.host("b", store: store.store.makeConnection())) { second in
                try await until(second) { $0[self.leader]?.reason?.hasSuffix("held by a") == true }
                if blocks { store.blocks.withLock { $0 = true } } else { store.store.isCutOff = true }
                #expect(try await second.value(of: self.leader).token > token)
                try await second.ready("work")
                first.shutdown()
                store.gate.signal()
                try await until(first) { $0.state == .stopped }
            }
        }
        #expect(self.lines.withLock { $0 } == ["a begins", "a ends", "b begins", "b ends"])
    }

    @Test("an election names its leader, and releases the lease when its work ends")
    func election() async throws {
        let (store, seen) = (MemoryLeaseStore(), FirstResult<String?>())
        try await Election("job", store: store, as: Contender(holder: "a", value: "here")).run { _ in
            let value = try await seen.value()
            #expect(value == "here")
        } onEvent: { event in
            if case .leader(let status) = event, status.holder == "a" { seen.complete(.success(status.value)) }
        }
        #expect(try store.read("job")?.holder == nil)
    }

    @Test("a token lies between the first tokens of a cluster that is created before and one that is created later")
    func tokens() async throws {
        func ofNewCluster() -> UInt64 { TokenClock.firstToken(at: UInt64(currentUnixTime * 1_000_000)) }
        let earlier = ofNewCluster()
        let held = try await LeaseSource.store(MemoryLeaseStore()).hold("job", slots: 1, as: Contender(), waiting: nil)
        { _ in }
        #expect((earlier...ofNewCluster()).contains(held.token))
        await held.release()
    }

    @Test("a check compares the recorded holder, and a watch reports an outage")
    func reading() async throws {
        let store = MemoryLeaseStore()
        let source = LeaseSource.store(store)
        let held = try await source.hold("job", slots: 1, as: Contender(holder: "a"), waiting: nil) { _ in }
        let requests = [
            CheckRequest("job", holder: "a", instance: held.instance, token: held.token), CheckRequest("other"),
            CheckRequest("job", holder: "b"), CheckRequest("job", instance: "b"), CheckRequest("job", token: 1),
        ]
        #expect(try await source.check(requests).map(\.matches) == [true, false, false, false, false])
        await held.release()
        store.isCutOff = true
        let regained = FirstResult<Void>()
        async let _: Void = source.follow("job") { contact in
            if contact == .regained { regained.complete(.success(())) } else { store.isCutOff = false }
        } _: { _ in
        }
        try await regained.value()
    }

    @Test("a guard extends and releases only the record of its own instance")
    func acting() async throws {
        let store = MemoryLeaseStore()
        let held = try await LeaseSource.store(store).hold("job", slots: 1, as: Contender(), waiting: nil) { _ in }
        held.letExpire()
        let before = try store.read("job")
        try await store.act(for: "another", on: "job", releases: true, within: .seconds(60))
        #expect(try store.read("job") == before)
        try await store.act(for: held.instance, on: "job", releases: false, within: .seconds(60))
        let extended = try store.read("job")
        #expect(extended?.version != before?.version && extended?.holder == held.holder)
        try await store.act(for: held.instance, on: "job", releases: true, within: .seconds(60))
        #expect(try store.read("job")?.holder == nil)
    }

    @Test("what needs holdfastd, or exceeds a limit, is refused")
    func refusals() async throws {
        func hold(_ lease: Lease = "job", slots: Int = 1, _ contender: Contender = Contender()) async -> Bool {
            let held = try? await LeaseSource.store(MemoryLeaseStore()).hold(
                lease,
                slots: slots,
                as: contender,
                waiting: nil
            ) { _ in }
            return await held?.release() ?? false
        }
        let longest = String(repeating: "x", count: LeaseSource.mostBytes)
        #expect(await hold("job", Contender(holder: longest, for: .seconds(86_400))))
        #expect(await !hold(slots: 2))
        #expect(await !hold(Lease("job", namespace: "other")))
        for contender in [
            Contender(priority: 1), Contender(requestsHandover: true), Contender(for: .seconds(1)),
            Contender(holder: ""),
            Contender(holder: longest, value: "x"), Contender(value: "\n"),
        ] {
            #expect(await !hold("job", contender), "\(contender)")
        }
    }

    @Test("a guard repeats a failed release, and gives up at its limit")
    func guardRetries() async throws {
        struct Flaky: LeaseStore {
            let store = MemoryLeaseStore()
            let failures = Locked(2)

            func read(_ name: String) throws -> LeaseRecord? {
                if self.failures.withLock({
                    $0 -= 1; return $0
                }) >= 0 {
                    throw LeaseClientError(.unreachable, "busy")
                }
                return try self.store.read(name)
            }

            func write(_ record: LeaseRecord, to name: String) throws -> String? {
                try self.store.write(record, to: name)
            }
        }
        let flaky = Flaky()
        let record = LeaseRecord(
            holder: "a",
            instance: "1",
            token: 1,
            duration: .seconds(9),
            value: nil,
            version: try flaky.store.read("other")?.version
        )
        try #require(try flaky.store.write(record, to: "other") != nil)
        try await flaky.act(for: "1", on: "other", releases: true, within: .seconds(60))
        #expect(try flaky.store.read("other")?.holder == nil)
        flaky.failures.withLock { $0 = .max }
        await #expect(throws: LeaseClientError.self) {
            try await flaky.act(for: "1", on: "other", releases: false, within: .milliseconds(1))
        }
    }
}
