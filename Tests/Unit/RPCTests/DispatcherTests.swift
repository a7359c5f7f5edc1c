import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOEmbedded
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite("Passing requests to a handler")
struct DispatcherTests {
    private struct Handler: RPCHandler {
        func handle(_ request: RPCRequest, reply: RPCReply) { reply.succeed(["by": "handle"]) }

        func connectionClosed() {}
    }

    @Test(
        "a request is not started if it is invalid or the connection drains",
        arguments: [
            ("{}", false, "handle"), (#"{"a":1}"#, false, "handle"), (#"{},"params":{}"#, false, "not valid"),
            ("{}", true, "try again"), (#"{"a":1}"#, true, "try again"),
        ]
    )
    func dispatch(parameters: String, isDraining: Bool, expected: String) throws {
        let loop = EmbeddedEventLoop()
        let responses = Locked<[RPCSession.Response]>([])
        let queue = EventLoopQueue<RPCSession.Response>(eventLoop: loop) { new in
            responses.withLock { $0 += new }
        }
        let dispatcher = RPCDispatcher(connection: 1, handler: Handler(), responses: queue, limits: JSONLimits())
        let text = #"{"request-id":7,"type":"F","version":2,"request":"M","params":\#(parameters)}"#
        _ = dispatcher.handle(ByteBuffer(string: text), isDraining: isDraining, isAlone: true)
        loop.run()
        let response = try #require(responses.withLock { $0.first })
        #expect(response.id == 7)
        switch response.result {
        case .success(let result): #expect(try result.value["by"]?.string == expected)
        case .failure(let failure): #expect(failure.code == expected)
        }
    }
}
