import HoldfastHolding
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Testing

@testable import HoldfastClient

@Suite("When a controller counts as silent")
struct SilenceDetectorTests {
    /// Sends a call at time 0 that gets no response, and returns the times of the pings and of the report, in
    /// milliseconds. The controller answers each ping after `pingTime`, or never if that is nil.
    private func run(roundTrip: Int = 1, pingTime: Int? = nil, lateness: Int = 0) -> (pings: [Int], silence: Int?) {
        var detector = SilenceDetector(roundTrip: .milliseconds(roundTrip))
        var pings: [Int] = []
        detector.callBegan(now: .zero)
        for now in 0..<10_000 {
            if let pingTime, pings.last == now - pingTime { detector.responded(now: .milliseconds(now)) }
            guard let deadline = detector.deadline, deadline + .milliseconds(lateness) <= .milliseconds(now) else {
                continue
            }
            switch detector.check(now: .milliseconds(now)) {
            case .ping: pings.append(now)
            case .reportSilence: return (pings, now)
            case nil: break
            }
        }
        return (pings, nil)
    }

    @Test("a controller is silent after half a second or six round trips", arguments: [(1, 500), (300, 1_800)])
    func silence(roundTrip: Int, expected: Int) {
        let result = self.run(roundTrip: roundTrip)
        #expect(result.pings.count == 1 && result.silence == expected)
    }

    @Test("a controller that answers pings is not silent, and gets ever fewer of them", arguments: [1, 300])
    func slowController(pingTime: Int) {
        let result = self.run(pingTime: pingTime)
        #expect(result.silence == nil && result.pings.count <= 6)
    }

    @Test("a client whose own timers are late gives the controller more time")
    func slowClient() { #expect(self.run(pingTime: 1_000, lateness: 400).silence == nil) }

    @Test("the responses to concurrent calls do not hide a slow link")
    func concurrentCalls() {
        var detector = SilenceDetector(roundTrip: .milliseconds(600))
        for _ in 0..<10 { detector.callBegan(now: .zero) }
        for _ in 0..<9 {
            detector.callEnded()
            detector.responded(now: .milliseconds(600))
        }
        #expect(detector.deadline == .milliseconds(1_800))
    }

    @Test("quick responses need no ping, and end the effect of an earlier slow one")
    func quickResponses() {
        var detector = SilenceDetector(roundTrip: .seconds(60))
        detector.measured(roundTrip: .milliseconds(1))
        for second in 0..<5 {
            detector.callBegan(now: .seconds(second))
            detector.callEnded()
            detector.responded(now: .seconds(second) + .milliseconds(2))
            #expect(detector.deadline == nil)
        }
        detector.callBegan(now: .seconds(10))
        #expect(detector.deadline == .milliseconds(10_150))
    }
}

@Suite("A client at a silent controller", .timeLimit(.minutes(5)))
struct SilentControllerTests {
    /// Connects a client to a controller that answers nothing after the log-in. `answer` answers for a second one.
    private func withSilentController(
        _ answer: @escaping @Sendable (RPCRequest) -> Result<JSONValue, RPCFailure>?,
        _ body: (LeaseClient, _ silent: FakeController, _ other: FakeController) async throws -> Void
    ) async throws {
        let silent = try await FakeController.start(globalTime: 1_000, answersPings: false) { _, _ in nil }
        let other = try await FakeController.start(globalTime: 1_000) { request, _ in answer(request) }
        let client = try LeaseClient(.test([silent.address]))
        _ = try await client.connection()
        try await client.update(.test([silent.address, other.address]))
        try await body(client, silent, other)
        await client.close()
        for controller in [silent, other] { await controller.stop() }
    }

    @Test("a claim is repeated unchanged at another controller, before its first attempt has timed out")
    func claim() async throws {
        let leases = FakeLeases()
        try await self.withSilentController({ .success(leases.answer($0)) }) { client, silent, other in
            let first = try await client.connection()
            let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .seconds(180))
            #expect(result.outcome == .applied && first.isUsable)
            #expect(silent.received.map(\.method) == ["Claim", "Ping"])
            #expect(other.received.map(\.params) == [silent.received[0].params])
        }
    }

    @Test(
        "guarantee 3: a rejection of the second attempt leaves the outcome unknown",
        arguments: [
            .success(["results": [["outcome": "refused", "reason": "full"]]]),
            .success(["results": [["outcome": "never", "reason": "deadline-exceeded"]]]),
            .failure(RPCFailure(code: "quota limit exceeded", message: "too many leases")),
        ] as [Result<JSONValue, RPCFailure>],
        [false, true]
    )
    func rejection(answer: Result<JSONValue, RPCFailure>, isHolding: Bool) async throws {
        // Further attempts get an answer that ends the call.
        let expired: JSONValue = ["results": [["outcome": "unknown", "reason": "expired"]]]
        let next = Locked(answer)
        try await self.withSilentController({ _ in next.withLock { exchange(&$0, with: .success(expired)) } }) {
            client,
            _,
            _ in
            let claim = ClaimRequest("db", holder: "a", for: .seconds(30))
            let result = FirstResult<LeaseResult>()
            if isHolding {
                try await client.connection().send(.claim(claim), timeout: .long) { result.complete($0) }
            } else {
                result.complete(.success(try await client.claim(claim, timeout: .long)))
            }
            #expect(try await result.value().outcome == .unknown)
        }
    }

    @Test("only as many calls are repeated as the budget allows, and no renewal that can wait")
    func budget() async throws {
        try await self.withSilentController({ _ in .success([:]) }) { client, _, other in
            let (connection, first) = (try await client.connection(), FirstResult<Void>())
            var renewal = ClaimRequest("db", holder: "a", for: .seconds(30))
            renewal.mayWait = true
            connection.send(.extend(renewal), timeout: .long) { _ in }
            for _ in 0..<100 {
                connection.begin(.init(method: "Check", params: [:], wait: .long) { first.complete($0.map { _ in }) })
            }
            try await first.value()
            // This call is sent after the repeated ones.
            _ = try await client.connection().callLeases("List", [:], wait: .long)
            #expect(other.received.map(\.method) == Array(repeating: "Check", count: 20) + ["List"])
        }
    }
}
