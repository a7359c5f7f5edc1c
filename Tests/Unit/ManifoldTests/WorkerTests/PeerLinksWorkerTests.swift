import DependencyEngine
import HoldfastController
import HoldfastPeerTesting
import HoldfastTestSupport
import NIOPosix
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(10))) struct PeerLinksWorkerTests {
    @Test("connections stay open when the API server stops, and the next API server accepts new ones")
    func apiServerRestart() async throws {
        let controllers = try await TestControllers(count: 3)
        let (apiServer, setAPIServer) = Deferred<any APIServer>.standalone(controllers.servers[0])
        let first = PeerLinks(
            controllers.identities[0],
            eventLoop: MultiThreadedEventLoopGroup.singleton.next(),
            logger: .silent
        )
        let worker = RunningWorker(
            PeerLinksWorker(links: first, certificates: controllers.identities[0].certificates, apiServer: apiServer)
        )
        let second = controllers.links(1)
        try await eventually { first.isConnected(to: 2) && second.isConnected(to: 1) }
        setAPIServer(nil)
        await controllers.servers[0].close()
        let (messages, received) = AsyncStream.makeStream(of: [[UInt8]].self)
        first.receive(.raft) { all, _ in received.yield(all) }
        second.send(OutgoingMessage([1]), on: .raft, to: 1)
        #expect(await messages.first { _ in true } == [[1]])
        #expect(second.reconnects == 0)
        let next = try await TestAPIServer(controllers.identities[0])
        setAPIServer(next)
        try await eventually { next.isAccepting }
        try await worker.stop()
        #expect(!next.isAccepting)
        await second.close()
        await next.close()
        await controllers.close()
    }
}
