import DependencyEngine
import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import Testing

@testable import HoldfastManifolds

/// Tests what happens when Raft cannot read a log entry or a snapshot.
@Suite(.serialized, .timeLimit(.minutes(1))) struct RaftHaltTests {
    @Test("an unreadable snapshot on the disk is a fatal error, so the worker is not restarted")
    func corruptSnapshot() async throws {
        let error = try await self.end { durable, _ in
            durable.snapshot = Snapshot(
                index: 8,
                term: 1,
                configuration: ClusterConfiguration(servers: [Server(id: ServerID(1), address: "127.0.0.1:20001")]),
                configurationIndex: 1,
                data: [0]
            )
        }
        guard case .fatal(let cause)? = error as? Verdict else {
            Issue.record("\(String(describing: error))")
            return
        }
        #expect((cause as? NodeError)?.code == .corruptSnapshot)
    }

    @Test("an entry of another version is a fatal error, which contains the reason")
    func unknownVersion() async throws {
        let error = try await self.end { durable, store in
            var payload = LeaseBatch(clock: .zero, operations: []).encoded()
            payload[2] = 99
            let entry = Entry(term: durable.term, kind: .command, payload: payload)
            try store.write([.append(at: 2, entries: [entry])])
            durable = try store.load()
        }
        guard case .fatal(let cause)? = error as? Verdict else {
            Issue.record("\(String(describing: error))")
            return
        }
        #expect("\(cause)".contains("another release wrote it"))
    }

    @Test("an entry that cannot be decoded is never skipped")
    func malformedEntry() throws {
        let machine = LeaseMachine(replica: LeaseReplica())
        #expect(throws: UnknownFormat.self) { try machine.apply([], needsResults: true) }
        var batch = LeaseBatch(clock: GlobalTime(milliseconds: 5), operations: []).encoded()
        #expect(throws: UnknownFormat.self) { try machine.apply(batch + [0], needsResults: true) }
        #expect(machine.replica.globalTime == .zero)
        batch[2] = 99
        #expect(throws: UnknownFormat.self) { try machine.apply(batch, needsResults: true) }
        #expect(machine.replica.globalTime == .zero)
    }

    @Test("results are created only if they are requested, and the leases do not depend on that")
    func answeredOnly() throws {
        let claim = LeaseOperation(
            id: OperationID(high: 1, low: 1),
            notAfter: GlobalTime(milliseconds: 5_000),
            command: .claim(LeaseKey(namespace: "n", model: "m", name: "a"), holder: "h", milliseconds: 30_000)
        )
        let entry = LeaseBatch(clock: GlobalTime(milliseconds: 5), operations: [claim]).encoded()
        let (leader, follower) = (LeaseMachine(replica: LeaseReplica()), LeaseMachine(replica: LeaseReplica()))
        #expect(try leader.apply(entry, needsResults: true).results.count == 1)
        let output = try follower.apply(entry, needsResults: false)
        #expect(output.results == [])
        #expect(output.events.count == 1)
        #expect(leader.frozen.encodedSnapshot() == follower.frozen.encodedSnapshot())
    }

    @Test("a snapshot of another version and a damaged snapshot cause different errors")
    func unknownSnapshot() throws {
        let machine = LeaseMachine(replica: LeaseReplica())
        var data = machine.frozen.encodedSnapshot()
        data[data.count - 1] ^= 1
        #expect(throws: LeaseCodecError.self) { try machine.restored(from: data) }
        // The first four bytes contain the type of the file, and the next byte its version.
        data[4] = 99
        #expect(throws: UnknownFormat.self) { try machine.restored(from: data) }
    }

    /// Starts a cluster with one controller, stops its Raft worker, and lets `change` modify the log or the state that
    /// was loaded from it. Then runs a Raft worker with the result, and returns the error with which it ends.
    private func end(_ change: (inout DurableState, any LogStore) throws -> Void) async throws -> (any Error)? {
        let cluster = try await TestCluster.start(1)
        let controller = cluster.controllers[0]
        try await controller.stop()
        let store = try SQLiteLogStore.open(
            path: controller.directory.raftLog,
            clusterID: controller.identity.clusterID,
            serverID: ServerID(1)
        )
        var durable = try store.load()
        // Keep only the snapshot with which the cluster was created.
        durable.entries = []
        try store.write([.append(at: 2, entries: [])])
        try change(&durable, store)
        let worker = RaftWorker(
            identity: controller.identity,
            operations: controller.operations,
            peerLinks: controller.links,
            options: RaftOptions(),
            threads: RaftThreads(eventLoop: controller.links.eventLoop),
            store: store,
            durable: durable
        )
        let running = await TestController.run(worker)
        let result = await running.task.result
        try await cluster.close()
        guard case .failure(let error) = result else { return nil }
        return error
    }
}
