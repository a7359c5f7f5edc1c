import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastPeerTesting
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOHTTP1
import NIOPosix
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(10))) struct SuccessionWorkerTests {
    @Test("a late answer of a cluster that has closed in the meantime does not undo `open --force`")
    func lateAnswer() async throws {
        let controllers = try await TestControllers(count: 1)
        let identity = controllers.identities[0]
        let (raft, leases) = (FakeRaft(leader: 1, state: LeaseState(Founding(date: 2, salt: 0))), FakeLeases())
        @Sendable func apply(_ change: Restoration.Change) {
            let deadline = GlobalTime(milliseconds: 1_000)
            raft.apply([LeaseOperation(id: .random(), notAfter: deadline, command: .changeRestoration(change))])
        }
        let (address, calls) = (Locked(""), Locked(0))
        let olderCluster = try await HTTPServer.bind(
            host: "127.0.0.1",
            port: 0,
            group: MultiThreadedEventLoopGroup.singleton,
            tls: { identity.serverTLS },
            logger: .silent
        ) { _ in
            let own = address.withLock { $0 }
            let isFirst = calls.withLock { exchange(&$0, with: $0 + 1) } == 0
            // Make the first answer outdated: it describes the older cluster as open, but before it arrives, our
            // cluster records that the older one has closed.
            if isFirst { apply(.predecessorEnded(peerAddress: own)) }
            var standing = Standing(cursorBase: 1, members: [MemberAddress(id: 1, address: own)])
            (standing.isServing, standing.grants) = (true, isFirst ? .open : .nothing)
            let introduction = Succession.Introduction(
                model: identity.model,
                cursorBase: standing.cursorBase,
                addresses: [own],
                standing: standing
            )
            return .respond(HTTPResponse(reporting: .hasLeader, introduction))
        }
        let older = "127.0.0.1:\(try #require(olderCluster.localAddress.port))"
        address.withLock { $0 = older }
        apply(.close(rival: [Restoration.Predecessor(address: older, peerAddress: nil)]))
        apply(.open(waitMilliseconds: 0, forced: [older]))
        try #require(raft.read { $0.restoration?.forced } == [older])

        let links = controllers.links(0)
        let service = Deferred<any LeaseService>.standalone(leases).0
        let worker = RunningWorker(
            SuccessionWorker(meetings: Meetings(identity: identity, raft: raft, leases: service), links: links)
        )
        try await eventually { calls.withLock { $0 } > 1 || !leases.operations.isEmpty }
        try await worker.stop()
        for case .changeRestoration(let change) in leases.operations.map(\.command) { apply(change) }
        #expect(raft.read { $0.restoration?.forced } == [])
        #expect(raft.read { $0.closed } == nil)

        await links.close()
        await olderCluster.close(grace: .zero)
        await controllers.close()
    }
}
