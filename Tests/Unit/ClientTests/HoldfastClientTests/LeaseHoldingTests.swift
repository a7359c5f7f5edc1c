import Foundation
import HoldfastHolding
import HoldfastTestSupport
import Testing

@Suite("When a client claims, extends and revokes")
struct LeaseHoldingTests {
    /// The test scenarios that every client library must pass. docs/leases/api.md describes their format.
    static func scenarios() throws -> [String] {
        let folder = Project.root.appending(path: "Clients/scenarios")
        return try FileManager.default.contentsOfDirectory(at: folder, includingPropertiesForKeys: nil).flatMap {
            try String(contentsOf: $0, encoding: .utf8).components(separatedBy: "\n\n")
        }
    }

    @Test("guarantee 2: each event of a shared scenario has the expected actions", arguments: try Self.scenarios())
    func scenario(text: String) throws {
        let lines = text.split(separator: "\n").filter { !$0.hasPrefix("#") }
        let pairs = lines[0].split(separator: " ").map { $0.split(separator: "=") }
        let options = try Dictionary(uniqueKeysWithValues: pairs.map { ($0[0], try duration($0[1])) })
        var terms = HoldingTerms(duration: try #require(options["duration"]))
        terms.claimsDirectly = options["priority"] == nil
        var holding = LeaseHolding(terms: terms, waiting: options["waiting"], seed: 1, now: .zero)
        var (attempts, wait) = ([String: LeaseHolding.Attempt](), LeaseHolding.Wait.granted)
        for line in lines.dropFirst() {
            var words = Array(line.split(separator: " ").prefix { $0 != "->" })
            let shared = words.last?.hasPrefix("shared=") == true ? try duration(words.removeLast().dropFirst(7)) : nil
            let deadline = holding.deadline ?? .seconds(Int32.max)
            let now = words[1] == "timer" ? deadline : try duration(words[0])
            try #require(now <= deadline && milliseconds(now) == Int(words[0]), "\(line)")
            let event: LeaseHolding.Event =
                switch words[1] {
                case "answer":
                    .answered(
                        try #require(attempts[String(words[2])]),
                        try answer(Array(words[3...])),
                        sharedRenewal: shared
                    )
                case "wait-ended": .waitEnded(wait, hasHappened: words[2] == "happened")
                case "release": .release
                default: .timer
                }
            let actions = holding.handle(event, now: now)
            for case .send(let attempt) in actions { attempts["\(attempt.number)"] = attempt }
            for case .wait(let latest) in actions { wait = latest }
            try #require(actions.map { " \($0.text)" }.joined(separator: ",") == line.components(separatedBy: "->")[1])
        }
    }

    @Test("the cluster counts as slow only after two recent, slow answers in a row")
    func latency() {
        var estimate = LatencyEstimate()
        for _ in 0..<3 { estimate.record(.notHeld, sent: .zero, now: .seconds(3)) }
        estimate.record(.failed("timed out"), sent: .seconds(3), now: .seconds(8))
        #expect(estimate.usual(now: .seconds(8)) == .zero)
        estimate.record(.notHeld, sent: .seconds(8), now: .seconds(10))
        #expect(estimate.usual(now: .seconds(10)) == .seconds(2) && estimate.usual(now: .seconds(60)) == .zero)
    }

    @Test("attempts are repeated later in a slow cluster, but still several times before the lease ends")
    func slowCluster() throws {
        var holding = LeaseHolding(terms: HoldingTerms(duration: .seconds(10)), waiting: nil, seed: 1, now: .zero)
        holding.latency = .seconds(2)
        var sent: [Duration] = []
        while let now = holding.deadline, now < .seconds(8) {
            for case .send(let attempt) in holding.handle(.timer, now: now) {
                sent.append(now)
                guard attempt.number == 1 else { continue }
                #expect(holding.deadline == .seconds(4))
                _ = holding.handle(
                    .answered(attempt, .granted(token: 1, remaining: .seconds(10), sessionVersion: 0)),
                    now: .seconds(2)
                )
            }
        }
        #expect(sent.count == 5 && sent[2] - sent[1] > .seconds(1))
    }

    @Test("only an extension with enough time left may wait for others", arguments: [(3, false), (10, true)])
    func mayWait(seconds: Int, expected: Bool) {
        var holding = LeaseHolding(terms: HoldingTerms(duration: .seconds(seconds)), waiting: nil, seed: 1, now: .zero)
        var mayWait: [Bool] = []
        while let now = holding.deadline, now <= .seconds(seconds) * 0.8 {
            for case .send(let attempt) in holding.handle(.timer, now: now) {
                mayWait.append(attempt.mayWait)
                guard attempt.number == 1 else { continue }
                _ = holding.handle(
                    .answered(attempt, .granted(token: 7, remaining: .seconds(seconds), sessionVersion: 0)),
                    now: now
                )
            }
        }
        #expect(mayWait.starts(with: [false, expected]) && mayWait.last == false)
    }

    @Test(
        "a client that shares its instance withdraws its candidacy, but never revokes",
        arguments: [("held 7", "send 2 withdraw 7"), ("granted 7 4000", "end"), ("unknown 0", "end")]
    )
    func sharedInstance(first: String, expected: String) throws {
        var terms = HoldingTerms(duration: .seconds(30))
        (terms.sharesInstance, terms.expectsOtherHolder) = (true, true)
        var holding = LeaseHolding(terms: terms, waiting: nil, seed: 1, now: .zero)
        for case .send(let attempt) in holding.handle(.timer, now: .zero) {
            _ = holding.handle(.answered(attempt, try answer(first.split(separator: " "))), now: .zero)
        }
        #expect(holding.handle(.release, now: .zero).map(\.text) == [expected])
    }

    @Test("the first claim is a candidacy if another holder is expected")
    func expectedHolder() {
        var terms = HoldingTerms(duration: .seconds(30))
        terms.expectsOtherHolder = true
        var holding = LeaseHolding(terms: terms, waiting: nil, seed: 1, now: .zero)
        #expect(holding.handle(.timer, now: .zero).map(\.text) == ["send 1 candidate 4000"])
    }
}

private func duration(_ text: Substring) throws -> Duration { .milliseconds(try #require(Int(text))) }

private func milliseconds(_ time: Duration) -> Int { Int((time / .milliseconds(1)).rounded()) }

private func answer(_ words: [Substring]) throws -> LeaseHolding.Answer {
    switch words[0] {
    case "granted":
        .granted(token: try #require(UInt64(words[1])), remaining: try duration(words[2]), sessionVersion: 0)
    case "held": .held(by: "other", token: try #require(UInt64(words[1])), isPinned: words.last == "pinned")
    case "not-held": .notHeld
    case "revoking": .revoking
    case "restored": .restored
    default: .failed("", retryAfter: try duration(words[1]), mayBeApplied: words[0] == "unknown")
    }
}

extension LeaseHolding.Action {
    fileprivate var text: String {
        switch self {
        case .send(let attempt):
            "send \(attempt.number) \(attempt.request.text)\(attempt.needsAnotherController ? " elsewhere" : "")"
        case .wait(.granted): "wait granted"
        case .wait(.changed(let token)): "wait changed \(token)"
        case .hold(let token, let safeUntil, _): "hold \(token) \(milliseconds(safeUntil))"
        case .reportRevoking: "report-revoking"
        case .lose: "lose"
        case .giveUp: "give-up"
        case .end: "end"
        }
    }
}

extension LeaseHolding.Request {
    fileprivate var text: String {
        switch self {
        case .claim(let duration, let isCandidate): "\(isCandidate ? "candidate" : "claim") \(milliseconds(duration))"
        case .standby(let token): "standby \(token)"
        case .extend(let token): "extend \(token)"
        case .resolve(let attempt): "resolve \(attempt)"
        case .revoke: "revoke"
        case .withdraw(let token): "withdraw \(token)"
        }
    }
}
