import HoldfastRPC
import HoldfastWire
import NIOCore
import Testing

@testable import leaseclaimer

@Suite("Calls on a connection")
struct ConnectionTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    private func call(
        _ operation: LoadOperation,
        owner: Int32 = 0,
        owners: [Int32] = [],
        timeout: TimeAmount = .seconds(2)
    ) -> Call {
        Call(
            operation: operation,
            owner: owner,
            owners: owners,
            due: self.start,
            sent: self.start,
            deadline: self.start + timeout
        )
    }

    // MARK: Requests

    private func request(
        _ call: Call,
        prefix: String = "p",
        namespace: String = "",
        group: String = ""
    ) throws -> JSONValue {
        var writer = LeaseRequestWriter(
            account: "u",
            prefix: prefix,
            runID: "r",
            namespace: namespace
        )
        var buffer = ByteBuffer()
        buffer.writeJSON { text in
            writer.write(call, .init(group: group, duration: .seconds(5)), id: 7, to: &text) { owner in
                Int(owner)
            }
        }
        return try JSONValue.parse(buffer)
    }

    @Test("a request is valid JSON with one item for each owner", arguments: [1, 3, 1_000] as [Int32])
    func requests(count: Int32) throws {
        let call = self.call(.extend, owners: Array(0..<count))
        let json = try self.request(call, prefix: "a\"b\\c\u{1}", namespace: "n")
        #expect(json["request-id"]?.int == 7)
        #expect(json["type"]?.string == "Lease")
        #expect(json["request"]?.string == "Extend")
        let timeout = try #require(json["params"]?["timeout-ms"]?.int)
        #expect(timeout < 2_000, "the controller must time out before the load")
        let items = try #require(json["params"]?["leases"]?.array)
        #expect(items.count == Int(count))
        #expect(items.last?["lease"]?.string == "a\"b\\c-\(count - 1)")
        #expect(items.last?["holder"]?.string == "u/a\"b\\c-\(count - 1)@r")
        #expect(items.last?["namespace"]?.string == "n")
        #expect(items.last?["duration-ms"]?.int == 5_000)
    }

    @Test(
        "each operation has only the members that controllers accept",
        arguments: [
            (.claim, ["lease", "holder", "duration-ms"]), (.critical, ["lease", "namespace", "holder", "duration-ms"]),
        ] as [(LoadOperation, Set<String>)]
    )
    func members(operation: LoadOperation, keys: Set<String>) throws {
        let json = try self.request(self.call(operation, owner: 12), group: "c")
        let item = try #require(json["params"]?["leases"]?.array?.first)
        #expect(Set(try #require(item.object).keys) == keys)
        #expect(item["lease"]?.string == "p-c12")
    }

    @Test("each request has its own group and duration")
    func changedTerms() throws {
        var writer = LeaseRequestWriter(account: "u", prefix: "p", runID: "r", namespace: "")
        for (group, milliseconds) in [("x", 5_000), ("c", 5_000), ("c", 7_000)] as [(String, Int64)] {
            let terms = LeaseRequestWriter.Terms(group: group, duration: .milliseconds(milliseconds))
            var buffer = ByteBuffer()
            buffer.writeJSON { text in
                writer.write(self.call(.claim), terms, id: 7, to: &text) { _ in 1 }
            }
            let item = try JSONValue.parse(buffer)["params"]?["leases"]?.array?.first
            #expect(item?["lease"]?.string == "p-\(group)1" && item?["duration-ms"]?.int == milliseconds)
        }
    }

    // MARK: Responses

    private func read(_ text: String) throws -> (response: LeaseResponse, answers: [Answer]) {
        var answers: [Answer] = []
        let response = try LeaseResponse(ByteBuffer(string: text), answers: &answers)
        return (response, answers)
    }

    @Test("the results of a bulk call are read in order")
    func results() throws {
        let (response, answers) = try self.read(
            """
            {"request-id":7,"response":{"results":[{"lease":"a","outcome":"applied","holder":"h","token":9007199254740991,\
            "expires-in-ms":5000,"next-renewal-in-ms":2500},{"lease":"b","outcome":"refused","reason":"overloaded",\
            "retry-after-ms":250}],"global-time-ms":12}}
            """
        )
        #expect(response.id == 7 && response.failure == nil)
        #expect(answers.map(\.outcome) == [.applied, .refused])
        #expect(answers[0].token == 9_007_199_254_740_991)
        #expect(answers[0].nextRenewal == .milliseconds(2_500))
        #expect(answers[1].reason == "overloaded")
        #expect(answers[1].retryAfter == .milliseconds(250))
    }

    @Test("results with escapes, errors and unknown members are read too")
    func unusualResults() throws {
        let (_, answers) = try self.read(
            """
            {"request-id": 7, "response":{"results":[
            {"lease":"a\\"b","outcome":"applied","token":5,"more":{"a":[1,-2.5e3,true,null,{}]}},
            {"error":{"message":"no such thing","code":"not valid","info":{"x":1}}},{},
            {"error":{"message":"denied","code":"leadership claim denied"}}]}}
            """
        )
        #expect(answers.map(\.outcome) == [.applied, .error, .applied, .held])
        #expect(answers[0].token == 5)
        #expect(answers[1].reason == "not valid")
    }

    @Test("Juju's long poll has one answer without results")
    func longPoll() throws {
        #expect(try self.read(#"{"request-id":7,"response":{}}"#).answers.map(\.outcome) == [.applied])
        #expect(try self.read(#"{"request-id":7,"response":{"error":null}}"#).answers.map(\.outcome) == [.applied])
        let failed = try self.read(#"{"request-id":7,"response":{"error":{"message":"stopped"}}}"#)
        #expect(failed.answers == [Answer(outcome: .error, reason: "stopped")])
    }

    @Test("the response to a rejected call contains the reason and the retry delay")
    func rejection() throws {
        let (response, _) = try self.read(
            #"{"request-id":7,"error":"try again: x","error-code":"try again","error-info":{"retry-after-ms":40},"response":{}}"#
        )
        #expect(response.failure == CallFailure(isRejected: true, reason: "try again", retryAfter: .milliseconds(40)))
    }

    @Test(
        "a malformed message is an error",
        arguments: [
            "", "{", "{}", "[]", "null", #"{"request-id":0}"#, #"{"request-id":"x"}"#, #"{"request-id":1"#,
            #"{"request-id":1,"response":{"results":[{]}}"#, #"{"request-id":1,"response":{"results":{}}}"#,
            #"{"request-id":1,"error":"unended"#, #"{"request-id":1,"x":"\"#, #"{"request-id":1,"x":tru"#,
            #"{"request-id":1,"x":"# + String(repeating: "[", count: 100_000),
        ]
    )
    func malformed(text: String) { #expect(throws: LeaseResponse.Malformed.self) { try self.read(text) } }

    @Test("long reasons are shortened, and after a hundred different ones all others are counted together")
    func reasons() throws {
        let reason = String(repeating: "x", count: 500)
        let answers = try self.read(#"{"request-id":7,"response":{"results":[{"error":{"message":"\#(reason)"}}]}}"#)
            .answers
        #expect(answers.first?.reason?.utf8.count == 60)
        var counts: [String: Int] = [:]
        for number in 0..<1_000 { counts.add("reason \(number)") }
        #expect(counts.count == 101)
        #expect(counts["other"] == 900)
    }

    // MARK: Pending calls

    @Test("a response is matched to its call by the id, unless the call was already answered or lost")
    func ids() {
        var calls = PendingCalls()
        let ids = (0..<3).map { calls.insert(self.call(.claim, owner: $0)) }
        #expect(calls.remove(ids[1])?.owner == 1)
        #expect(calls.remove(ids[1]) == nil)
        #expect(Set(calls.removeAll().map(\.owner)) == [0, 2])
        #expect(calls.remove(ids[0]) == nil)
    }

    @Test("a call times out at its deadline")
    func timeouts() {
        var calls = PendingCalls()
        for seconds in [5, 1, 3] as [Int64] { _ = calls.insert(self.call(.claim, timeout: .seconds(seconds))) }
        #expect(calls.nextTimeout == self.start + .seconds(1))
        #expect(calls.removeTimedOut(now: self.start + .seconds(3)).count == 2)
        #expect(calls.nextTimeout == self.start + .seconds(5))
        #expect(calls.removeTimedOut(now: self.start + .seconds(5)).count == 1)
        #expect(calls.nextTimeout == .distantFuture)
    }
}
