import HoldfastWire
import NIOCore
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite("RPC messages")
struct MessageTests {
    private func parse(_ text: String) throws(RPCMessageError) -> RPCMessage {
        try RPCMessage.parse(ByteBuffer(string: text), limits: JSONLimits())
    }

    @Test("a request is read with its members in any order and with unknown members")
    func request() throws {
        let message = try self.parse(
            #"{"params":{"a":[1]},"extra":{"x":1},"id":"e","version":2,"request":"M","type":"F","request-id":7}"#
        )
        let expected = RPCRequest(
            id: 7,
            facade: "F",
            version: 2,
            entity: "e",
            method: "M",
            params: ["a": [1]]
        )
        #expect(message == RPCMessage(request: expected))
    }

    @Test("missing and null parameters are an empty object")
    func noParams() throws {
        let expected = RPCMessage(request: RPCRequest(id: 1, facade: "P", version: 1, method: "Ping"))
        #expect(try self.parse(#"{"request-id":1,"type":"P","version":1,"request":"Ping"}"#) == expected)
        #expect(try self.parse(#"{"request-id":1,"type":"P","version":1,"request":"Ping","params":null}"#) == expected)
    }

    @Test("a response has a result, or an error with code, details and an empty result")
    func answers() throws {
        var buffer = ByteBuffer()
        buffer.writeJSON { $0.writeMessage(answering: 1, with: .success(.value(["a": 1]))) }
        #expect(String(buffer: buffer) == #"{"request-id":1,"response":{"a":1}}"#)
        var message = try RPCMessage.parse(buffer, limits: .init())
        #expect(!message.isRequest && message.request.id == 1)
        #expect(message.result == .success(["a": 1]))

        let failure = RPCFailure(code: "not leader", message: "no", info: ["server-id": "2"])
        buffer.clear()
        buffer.writeJSON { $0.writeMessage(answering: 18_446, with: .failure(failure)) }
        #expect(
            String(buffer: buffer)
                == #"{"request-id":18446,"error":"no","error-code":"not leader","error-info":{"server-id":"2"},"response":{}}"#
        )
        message = try RPCMessage.parse(buffer, limits: .init())
        #expect(!message.isRequest && message.request.id == 18_446)
        #expect(message.result == .failure(failure))
    }

    @Test("a response without a result has an empty object")
    func emptyAnswer() {
        var buffer = ByteBuffer()
        buffer.writeJSON { $0.writeMessage(answering: 1, with: .success(.value(.null))) }
        #expect(String(buffer: buffer) == #"{"request-id":1,"response":{}}"#)
    }

    @Test(
        "the error for a malformed message has the id if that could be read",
        arguments: [
            #"{"request-id":9,"type":"F","request":"M","params":{"a":}}"#,
            #"{"request-id":9,"type":"F","request":"M","params":[1]}"#,
            #"{"version":"one","request-id":9,"type":"F"}"#,
            #"{"request-id":9,"type":"F","type":"G"}"#,
            #"{"request-id":9,"type":"F","request":"M"} x"#,
            #"{"request-id":9,"type":"F"#,
        ]
    )
    func knownID(text: String) {
        #expect {
            try self.parse(text)
        } throws: { error in
            (error as? RPCMessageError)?.id == 9
        }
    }

    @Test(
        "the error for a message without a valid id has no id",
        arguments: [
            "", "[]", "1", #"{}"#, #"{"type":"F","request":"M"}"#, #"{"request-id":0,"type":"F","request":"M"}"#,
            #"{"request-id":-1,"type":"F","request":"M"}"#, #"{"request-id":"1","type":"F","request":"M"}"#,
            #"{"request-id":1.0,"type":"F","request":"M"}"#, #"{"params":{"#,
        ]
    )
    func unknownID(text: String) {
        #expect {
            try self.parse(text)
        } throws: { error in
            (error as? RPCMessageError).map { $0.id == nil } ?? false
        }
    }

    @Test("a response can be written by a closure")
    func writtenAnswer() throws {
        var buffer = ByteBuffer()
        let answer = RPCResult.writing { $0.writeString(#"{"a":1}"#) }
        buffer.writeJSON { $0.writeMessage(answering: 1, with: .success(answer)) }
        #expect(String(buffer: buffer) == #"{"request-id":1,"response":{"a":1}}"#)
        #expect(try answer.value == ["a": 1])
    }

    @Test("a reply that is released without a response sends an error")
    func droppedReply() async {
        let results = await withCheckedContinuation { continuation in
            _ = RPCReply { continuation.resume(returning: $0) }
        }
        #expect(throws: RPCFailure.self) { try results.get() }
    }

    @Test("only the first response to a request is sent")
    func secondAnswer() {
        let answers = Recorder<Result<JSONValue, RPCFailure>>()
        let reply = RPCReply { result in answers.append(result.map { (try? $0.value) ?? .null }) }
        reply.succeed(["n": 1])
        reply.fail(RPCFailure(code: "", message: "late"))
        #expect(answers.values == [.success(["n": 1])])
    }
}
