import NIOCore
import Testing

@testable import leaseclaimer

@Suite("A contender")
struct ContenderTests {
    /// Contenders claim the lease for 5 s. A holder may rely on it for 4.7 s after sending the claim (the safe time).
    private let plan = Contender.Plan(claimTime: .seconds(5), renewTime: .seconds(2))
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    private func at(_ milliseconds: Int64) -> Instant { self.start + .milliseconds(milliseconds) }

    /// A contender that starts at -1,000 ms. By default, it extends its lease every 2 s, so its extensions are due at
    /// 1,000 ms, 3,000 ms and so on.
    private func contender(_ plan: Contender.Plan? = nil) -> Contender {
        Contender(plan: plan ?? self.plan, start: self.at(-1_000), seed: 7)
    }

    /// Lets the contender send its first claim, at 0 ms.
    private func begin(_ contender: inout Contender) {
        _ = contender.handle(.begin, now: self.at(-1_000))
        _ = contender.handle(.wokeUp, now: self.at(0))
    }

    private func granted(_ token: UInt64 = 9, sent: Int64) -> Contender.Input {
        .answered(Answer(outcome: .applied, token: token), sent: self.at(sent))
    }

    /// A contender that claimed at 0 ms and was granted token 9 at 10 ms. Its safe time ends at 4,700 ms.
    private func holder(_ plan: Contender.Plan? = nil) -> Contender {
        var contender = self.contender(plan)
        self.begin(&contender)
        _ = contender.handle(self.granted(sent: 0), now: self.at(10))
        return contender
    }

    @Test("a contender claims at its start time, and each attempt may take a fifth of the claim time")
    func begins() {
        var contender = self.contender()
        #expect(
            contender.handle(.begin, now: self.at(-1_500)) == Contender.Output(step: .sleep(until: self.at(-1_000)))
        )
        #expect(
            contender.handle(.wokeUp, now: self.at(-1_000))
                == Contender.Output(step: .call(.claim, timeout: .seconds(1)))
        )
    }

    @Test("the safe time of a grant starts when the claim was sent, and is 99 % of the claim time less 250 ms")
    func grant() {
        var contender = self.contender()
        self.begin(&contender)
        let turn = contender.handle(self.granted(sent: 100), now: self.at(130))
        #expect(turn.events == [.granted(token: 9, safeUntil: self.at(4_800))])
        #expect(turn.step == .sleep(until: self.at(1_000)))
    }

    @Test(
        "the first extension is due within the renew time, at a multiple of it after the start",
        arguments: [(-1_000, 1_000), (-999, 1_000), (999, 1_000), (1_000, 3_000), (7_500, 9_000)]
    )
    func firstExtension(sent: Int64, due: Int64) {
        #expect(self.contender().firstExtension(after: self.at(sent)) == self.at(due))
    }

    @Test("a grant that arrives after its safe time is counted as a failure")
    func lateGrant() {
        var contender = self.contender()
        self.begin(&contender)
        let turn = contender.handle(self.granted(sent: 0), now: self.at(4_700))
        #expect(turn.events == [.failed(.claim, reason: "granted too late")])
    }

    @Test("a denied contender waits until the lease is free and then claims")
    func denied() {
        var contender = self.contender()
        self.begin(&contender)
        let denied = contender.handle(.answered(Answer(outcome: .held), sent: self.at(0)), now: self.at(5))
        #expect(denied == Contender.Output(events: [.denied], step: .call(.wait, timeout: .seconds(30))))
        #expect(
            contender.handle(.waited(isFree: false), now: self.at(30_005)).step == .call(.wait, timeout: .seconds(30))
        )
        #expect(
            contender.handle(.waited(isFree: true), now: self.at(40_000)).step == .call(.claim, timeout: .seconds(1))
        )
    }

    @Test("a contender pauses if its waits repeatedly end at once although its claims are denied")
    func noRace() {
        var contender = self.contender()
        self.begin(&contender)
        let denial = Contender.Input.answered(Answer(outcome: .held), sent: self.at(0))
        _ = contender.handle(denial, now: self.at(1))
        #expect(contender.handle(.waited(isFree: true), now: self.at(2)).step == .call(.claim, timeout: .seconds(1)))
        _ = contender.handle(denial, now: self.at(3))
        guard case .sleep(let until) = contender.handle(.waited(isFree: true), now: self.at(4)).step else {
            Issue.record("the contender should pause")
            return
        }
        #expect(until > self.at(4))
    }

    @Test("a rejected claim is repeated after the time that the controller asked for")
    func retryAfter() {
        var contender = self.contender()
        self.begin(&contender)
        let answer = Answer(outcome: .refused, reason: "overloaded", retryAfter: .seconds(3))
        let turn = contender.handle(.answered(answer, sent: self.at(0)), now: self.at(5))
        #expect(turn.events == [.failed(.claim, reason: "overloaded")])
        #expect(turn.step == .sleep(until: self.at(3_005)))
        #expect(contender.handle(.wokeUp, now: self.at(3_005)).step == .call(.claim, timeout: .seconds(1)))
    }

    @Test("a late extension does not delay the following ones")
    func grid() {
        var contender = self.holder()
        #expect(contender.handle(.wokeUp, now: self.at(1_000)).step == .call(.extend, timeout: .seconds(1)))
        // The extension that was due at 1,000 ms is granted only at 3,300 ms. By then, the next one was already due, at
        // 3,000 ms. It is skipped.
        let turn = contender.handle(self.granted(sent: 3_100), now: self.at(3_300))
        #expect(turn.events == [.extended(token: 9, safeUntil: self.at(7_800))])
        #expect(turn.step == .sleep(until: self.at(5_000)))
    }

    @Test("a failed extension is repeated within the safe time, even after the end of the run")
    func retries() {
        var contender = self.holder()
        _ = contender.handle(.wokeUp, now: self.at(1_000))
        let turn = contender.handle(.failed(reason: "connection lost"), now: self.at(1_500))
        #expect(turn.events == [.failed(.extend, reason: "connection lost"), .retried])
        guard case .sleep(let next) = turn.step else {
            Issue.record("the contender should retry")
            return
        }
        #expect(next > self.at(1_500) && next <= self.at(1_540))
        #expect(contender.mustContinue)
        #expect(contender.handle(.wokeUp, now: next).step == .call(.extend, timeout: .seconds(1)))
        #expect(contender.handle(self.granted(sent: 1_600), now: self.at(1_610)).step == .sleep(until: self.at(3_000)))
    }

    @Test("the last attempt to extend a lease times out when the safe time ends")
    func lastAttempt() {
        var contender = self.holder()
        _ = contender.handle(.wokeUp, now: self.at(1_000))
        _ = contender.handle(.failed(reason: "x"), now: self.at(4_300))
        #expect(contender.handle(.wokeUp, now: self.at(4_400)).step == .call(.extend, timeout: .milliseconds(300)))
    }

    @Test("a holder loses the lease when its safe time ends without an extension, and not earlier")
    func lost() {
        var contender = self.holder()
        _ = contender.handle(.wokeUp, now: self.at(1_000))
        let failed = contender.handle(.failed(reason: "no answer"), now: self.at(4_699))
        #expect(failed.events == [.failed(.extend, reason: "no answer")])
        #expect(failed.step == .sleep(until: self.at(4_700)))
        let lost = contender.handle(.wokeUp, now: self.at(4_700))
        #expect(lost.events == [.extendFailed, .lost(reason: "no answer")])
        #expect(lost.step == .call(.claim, timeout: .seconds(1)))
    }

    @Test("a holder that wakes up after its safe time has lost the lease")
    func overslept() {
        var contender = self.holder()
        let turn = contender.handle(.wokeUp, now: self.at(5_000))
        #expect(turn.events == [.extendFailed, .lost(reason: "came too late")])
    }

    @Test("a holder loses the lease if its extension is granted after the safe time")
    func extendedTooLate() {
        var contender = self.holder()
        _ = contender.handle(.wokeUp, now: self.at(1_000))
        let turn = contender.handle(self.granted(sent: 4_600), now: self.at(4_700))
        #expect(turn.events == [.extendFailed, .lost(reason: "extended too late")])
    }

    @Test(
        "a holder loses the lease immediately if the controller reports another holder or none",
        arguments: [
            Answer(outcome: .held), Answer(outcome: .never, reason: "not-held"),
        ]
    )
    func told(answer: Answer) {
        var contender = self.holder()
        _ = contender.handle(.wokeUp, now: self.at(1_000))
        let turn = contender.handle(.answered(answer, sent: self.at(1_000)), now: self.at(1_010))
        #expect(turn.events.first == .extendFailed)
        #expect(turn.events.count == 2)
        #expect(turn.step == .call(.claim, timeout: .seconds(1)))
    }

    @Test("a holder keeps the lease after an unknown outcome or a rejection")
    func undecided() {
        for answer in [
            Answer(outcome: .unknown), Answer(outcome: .refused, reason: "overloaded"),
            Answer(outcome: .never, reason: "try-again"),
        ] {
            var contender = self.holder()
            _ = contender.handle(.wokeUp, now: self.at(1_000))
            let turn = contender.handle(.answered(answer, sent: self.at(1_000)), now: self.at(1_010))
            #expect(turn.events.last == .retried)
        }
    }

    @Test("at the end of the run, a holder stops, and first revokes its lease if its plan requires it")
    func end() {
        var keeper = self.holder()
        #expect(keeper.handle(.end, now: self.at(500)) == Contender.Output(step: .finished))
        var giver = self.holder(
            Contender.Plan(claimTime: .seconds(5), renewTime: .seconds(2), revokesAtEnd: true)
        )
        let turn = giver.handle(.end, now: self.at(500))
        #expect(turn == Contender.Output(events: [.released], step: .call(.revoke, timeout: .seconds(1))))
        #expect(giver.handle(.failed(reason: "x"), now: self.at(600)).step == .finished)
    }

    @Test("at the end of the run, a waiting contender stops")
    func endOfOthers() {
        var contender = self.contender()
        self.begin(&contender)
        _ = contender.handle(.answered(Answer(outcome: .held), sent: self.at(0)), now: self.at(5))
        #expect(contender.handle(.end, now: self.at(6)) == Contender.Output(step: .finished))
    }
}
