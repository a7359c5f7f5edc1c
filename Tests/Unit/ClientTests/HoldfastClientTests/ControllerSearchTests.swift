import HoldfastHolding
import Testing

/// Runs a client's search for a reachable controller in virtual time, in steps of 10 ms.
private struct SearchRun {
    enum Controller {
        case answers(after: Int)
        /// The handshake fails after its time limit of 5 s.
        case frozen
        case refuses
        case rejectsToken
    }

    var search: ControllerSearch
    var controller: (_ address: String, _ now: Int) -> Controller
    /// Simulates a DNS look-up that begins at `now`. Returns when the look-up ends, and whether it finds a new IP
    /// address.
    var nameServer: (_ dial: ControllerSearch.Dial, _ now: Int) -> (end: Int, isNew: Bool) = { _, now in (now, false) }
    var isShared = false
    private(set) var now = 0
    private(set) var dials: [ControllerSearch.Dial] = []
    private(set) var mostHandshakes = 0
    private(set) var hasGivenUp = false
    /// How often the unanswered calls were repeated on another connection.
    private(set) var repeats = 0
    private var handshakes = 0
    private var due: [(time: Int, event: ControllerSearch.Event)] = []

    init(_ addresses: [String], isShared: Bool? = nil, seed: UInt64, controller: @escaping (String, Int) -> Controller)
    {
        self.search = ControllerSearch(addresses: addresses, isShared: isShared, seed: seed)
        self.isShared = isShared ?? false
        self.controller = controller
    }

    mutating func handle(_ event: ControllerSearch.Event) {
        switch event {
        case .connected, .failed: self.handshakes -= 1
        default: break
        }
        for action in self.search.handle(event, now: .milliseconds(self.now)) {
            switch action {
            case .dial(let dial):
                self.dials.append(dial)
                self.handshakes += 1
                self.mostHandshakes = max(self.mostHandshakes, self.handshakes)
                let (delay, result): (Int, ControllerSearch.Event) =
                    switch self.controller(dial.address, self.now) {
                    case .answers(let time): (time, .connected(dial, isShared: self.isShared))
                    case .frozen: (5_000, .failed(dial, isPermanent: false))
                    case .refuses: (0, .failed(dial, isPermanent: false))
                    case .rejectsToken: (0, .failed(dial, isPermanent: true))
                    }
                self.due.append((self.now + delay, result))
            case .lookUp(let dial):
                let answer = self.nameServer(dial, self.now)
                self.due.append((answer.end, .lookedUp(dial, hasNewAddress: answer.isNew)))
            case .giveUp: self.hasGivenUp = true
            case .repeatCalls: self.repeats += 1
            case .use, .stopUsing, .drop: break
            }
        }
    }

    mutating func advance(_ milliseconds: Int) {
        for _ in 0..<milliseconds / 10 {
            self.now += 10
            while let index = self.due.firstIndex(where: { $0.time <= self.now }) {
                self.handle(self.due.remove(at: index).event)
            }
            if let deadline = self.search.deadline, deadline <= .milliseconds(self.now) { self.handle(.timer) }
        }
    }

    /// Runs the search until it has a connection, and returns the controller's address. Returns nil if the search gives
    /// up.
    @discardableResult
    mutating func connect() -> String? {
        self.hasGivenUp = false
        self.handle(.needed)
        while self.search.current == nil, !self.hasGivenUp, self.now < 60_000 { self.advance(10) }
        return self.search.current?.address
    }

    mutating func leave() { if let current = self.search.current { self.handle(.leave(current)) } }

    mutating func setSilent(_ isSilent: Bool) {
        if let current = self.search.current { self.handle(.silenceChanged(current, isSilent: isSilent)) }
    }
}

@Suite("How a client chooses its controller")
struct ControllerSearchTests {
    private static let seeds: [UInt64] = Array(1...6)
    private let three = ["a", "b", "c"]

    @Test("a quick controller needs one handshake", arguments: Self.seeds)
    func quick(seed: UInt64) {
        var run = SearchRun(self.three, seed: seed) { _, _ in .answers(after: 20) }
        run.connect()
        run.advance(10_000)
        #expect(run.dials.count == 1 && run.search.deadline == nil)
    }

    @Test("a silent controller is used until another one has answered", arguments: Self.seeds, [false, true])
    func silence(seed: UInt64, isShared: Bool) {
        var run = SearchRun(isShared ? ["a"] : self.three, isShared: isShared, seed: seed) { _, _ in .answers(after: 50)
        }
        run.connect()
        let silent = run.search.current
        run.setSilent(true)
        run.advance(40)
        #expect(run.search.current == silent && run.repeats == 0)
        run.advance(10_000)
        #expect(run.dials.count == 2 && run.search.current == run.dials[1] && run.repeats == 1)
        #expect(isShared || run.dials[1].address != silent?.address)
    }

    @Test("a controller that responds before another one is kept, and no call is repeated", arguments: Self.seeds)
    func endOfSilence(seed: UInt64) {
        var run = SearchRun(self.three, seed: seed) { _, _ in .answers(after: 50) }
        run.connect()
        run.setSilent(true)
        run.setSilent(false)
        run.advance(10_000)
        #expect(run.dials.count == 2 && run.search.current == run.dials[0] && run.repeats == 0)
    }

    @Test(
        "calls are also repeated if the client has left their controller for another reason",
        arguments: [false, true]
    )
    func silenceAfterLeaving(isReportedFirst: Bool) {
        var run = SearchRun(self.three, seed: 1) { _, _ in .answers(after: 50) }
        run.connect()
        if isReportedFirst { run.setSilent(true) }
        run.leave()
        run.connect()
        if !isReportedFirst { run.handle(.silenceChanged(run.dials[0], isSilent: true)) }
        #expect(run.repeats == 1 && run.dials.count == 2)
    }

    @Test("a silent controller is kept if no other one answers", arguments: [["a"], ["a", "b", "c"]])
    func onlySilence(addresses: [String]) {
        var run = SearchRun(addresses, seed: 1) { _, now in now == 0 ? .answers(after: 20) : .frozen }
        run.connect()
        run.setSilent(true)
        run.advance(30_000)
        #expect(run.search.current == run.dials[0] && run.repeats == 0 && run.search.deadline == nil)
    }

    @Test("silence causes at most four switches at once, and then one in two seconds", arguments: Self.seeds)
    func limitOfSwitches(seed: UInt64) {
        var run = SearchRun(self.three, seed: seed) { _, _ in .answers(after: 20) }
        run.connect()
        for _ in 0..<100 {
            run.setSilent(true)
            run.advance(100)
        }
        #expect(run.repeats == 8 && run.dials.count == 9)
    }

    @Test(
        "slow handshakes finish after a return to the frozen controller, and replace its connection",
        arguments: Self.seeds
    )
    func slowHandshakes(seed: UInt64) {
        var run = SearchRun(self.three, seed: seed) { _, now in .answers(after: now == 0 ? 20 : 1_200) }
        let frozen = run.connect()
        run.leave()
        #expect(run.connect() == frozen)
        run.advance(1_000)
        #expect(run.search.current != nil && run.search.current?.address != frozen)
        #expect(run.dials.count == 3)
    }

    @Test("repeated searches do not multiply slow handshakes", arguments: Self.seeds)
    func bounded(seed: UInt64) {
        var run = SearchRun(self.three, seed: seed) { _, now in .answers(after: now == 0 ? 20 : 4_900) }
        for _ in 0..<50 {
            run.connect()
            run.leave()
            run.advance(100)
        }
        #expect(run.dials.count == 3)
    }

    @Test("while one controller is frozen, the others are tried again", arguments: Self.seeds)
    func frozenAndRestarting(seed: UInt64) {
        var run = SearchRun(self.three, seed: seed) { address, now in
            address == "a" ? .frozen : now < 2_000 ? .refuses : .answers(after: 20)
        }
        #expect(run.connect() != nil)
        #expect(run.now <= 2_600 && run.dials.count { $0.address == "a" } == 1)
    }

    @Test("a search ends when each address has failed, and a rejected token is not sent again", arguments: Self.seeds)
    func givingUp(seed: UInt64) {
        var run = SearchRun(self.three, seed: seed) { address, _ in
            ["a": .frozen, "b": .refuses][address] ?? .rejectsToken
        }
        #expect(run.connect() == nil)
        #expect(run.now <= 5_100 && run.dials.count { $0.address == "c" } == 1)
    }

    @Test("a late answer of the name server is used at once", arguments: [70, 1_800])
    func slowLookUp(answerTime: Int) {
        var run = SearchRun(["a"], isShared: false, seed: 1) { _, now in
            now < answerTime ? .frozen : .answers(after: 20)
        }
        run.nameServer = { dial, now in (max(now, answerTime), dial.number == 1) }
        #expect(run.connect() == "a")
        #expect(run.now == answerTime + 20)
    }

    @Test("the name is looked up again while a dial hangs")
    func changedAddress() {
        var run = SearchRun(["a"], isShared: false, seed: 1) { _, now in now < 1_200 ? .frozen : .answers(after: 20) }
        run.nameServer = { dial, now in (now, dial.number == 1 && now >= 1_200) }
        #expect(run.connect() == "a")
        #expect(run.now < 1_800)
    }

    @Test(
        "the handshakes at one address are limited, even if it is shared or its name keeps changing",
        arguments: [false, true]
    )
    func limit(isShared: Bool) {
        var run = SearchRun(["a"], isShared: isShared, seed: 1) { _, _ in .frozen }
        run.nameServer = { _, now in (now + 10, !isShared) }
        for _ in 0..<3 { #expect(run.connect() == nil) }
        #expect(run.mostHandshakes == ControllerSearch.mostHandshakes)
    }

    @Test("behind a load balancer, a hung controller is skipped, and the members are tried only if the balancer fails")
    func balancer() {
        var run = SearchRun(["balancer"], isShared: true, seed: 1) { address, now in
            now == 0 ? .frozen : address == "balancer" && now >= 10_000 ? .refuses : .answers(after: 20)
        }
        run.handle(.members(self.three))
        #expect(run.connect() == "balancer" && run.now < 300)
        run.advance(10_000)
        run.leave()
        run.isShared = false
        #expect(run.connect() == "a")
        run.leave()
        #expect(run.connect() != "a")
    }

    @Test(
        "a client moves to a preferred controller without a pause, and returns to the previous one first",
        arguments: Self.seeds
    )
    func preferred(seed: UInt64) throws {
        var run = SearchRun(self.three, seed: seed) { _, _ in .answers(after: 100) }
        let follower = run.connect()
        let leader = try #require(self.three.first { $0 != follower })
        run.handle(.prefer(leader))
        #expect(run.search.current?.address == follower)
        run.advance(100)
        #expect(run.search.current?.address == leader)
        run.leave()
        #expect(run.connect() == follower && run.dials.count == 2)
    }

    @Test("a dial that began before a change of the configuration is not used")
    func newConfiguration() {
        var run = SearchRun(["old"], seed: 1) { address, _ in .answers(after: address == "old" ? 100 : 200) }
        run.handle(.needed)
        run.handle(.configured(["new"], keepsConnections: true))
        #expect(run.connect() == "new")
    }
}
