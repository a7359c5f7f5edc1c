import Glibc
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Logging
import NIOCore
import NIOPosix
import Testing

@Suite struct AcceptFailureTests {
    @Test("a listener stops accepting after a failure, and continues later")
    func pause() async throws {
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .pausingAfterFailedAccepts(logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            .bind(host: "127.0.0.1", port: 0).get()
        let isAccepting = try await listener.eventLoop.submit {
            listener.pipeline.fireErrorCaught(IOError(errnoCode: EMFILE, reason: "accept"))
            return try listener.syncOptions?.getOption(.autoRead)
        }.get()
        #expect(isAccepting == false)
        try await eventually { try await listener.getOption(.autoRead).get() == true }
        try await listener.close()
    }
}
