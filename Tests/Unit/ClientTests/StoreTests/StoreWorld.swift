import HoldfastHolding
import HoldfastUtilities
import Testing

@testable import HoldfastClient

/// Simulates contenders for one lease in a store. Requests and answers get lost, delayed and repeated, reads return old
/// records, others delete and edit the record, contenders are killed, and each has its own duration and clock.
struct StoreWorld {
    private struct Contender {
        var holding: StoreHolding
        /// How fast its clock runs.
        let rate: Double
        var isWatching = false
        var isAlive = true
        /// The token under which it works, and the time on its clock at which that work ends.
        var work: (token: UInt64, until: Duration)?
        var hasWorked = false
        let grace: Duration
        /// The latest request. The store drops a slow write when its sender has gone on to another request.
        var request = 0
    }

    private enum Event {
        case arrives(Int, request: Int, LeaseRecord?)
        case delivers(Int, StoreHolding.Event)
    }

    var random: SeededGenerator
    /// The probability of each fault of the network and the store.
    var faultRate: Double
    /// Whether each watch ends after its first event.
    var endsWatches = false
    /// Whether the store tells a holder's writes from others, as Kubernetes does.
    var hasSignsOfLife = false
    /// How long the store takes for each read and each write.
    var readTime = Duration.zero
    var writeTime = Duration.zero
    /// What happens to the next requests: each is refused with this `Retry-After`, or lost with its connection if nil.
    var refusals: [Duration?] = []
    /// How often an extension has come after the work had to stop.
    private(set) var lapses = 0
    private(set) var now = Duration.zero
    private(set) var record: LeaseRecord?
    private(set) var requestCount = 0
    private(set) var starts: [(contender: Int, at: Duration, token: UInt64)] = []
    private(set) var giveUps: [Int: Duration] = [:]
    private let seed: UInt64
    private var history: [LeaseRecord?] = [nil]
    private var contenders: [Contender] = []
    private var queue: [(at: Duration, event: Event)] = []

    init(seed: UInt64, faultRate: Double = 0) {
        (self.seed, self.random, self.faultRate) = (seed, SeededGenerator(seed: seed), faultRate)
    }

    mutating func chance(_ probability: Double) -> Bool { self.random.nextUnit() < probability }

    var living: [Int] { self.contenders.indices.filter { self.contenders[$0].isAlive } }

    /// The contenders that may still work. A killed one counts until its safe time, as a frozen one would.
    var working: [Int] {
        self.contenders.indices.filter {
            self.contenders[$0].work?.until ?? .zero > self.now * self.contenders[$0].rate
        }
    }

    /// Adds a contender. All have the same name, so only their instances differ.
    @discardableResult
    mutating func add(seconds: Int = 15, waiting: Duration? = nil, process: Int? = nil) -> Int {
        let (index, rate) = (self.contenders.count, self.faultRate > 0 ? 0.995 + self.random.nextUnit() / 100 : 1)
        let (prefix, duration) = ("host/\(process ?? index)/", Duration.seconds(seconds))
        let holding = StoreHolding(
            own: LeaseRecord(
                holder: "host",
                instance: "\(prefix)\(index)",
                token: 0,
                duration: duration,
                value: nil,
                version: nil
            ),
            processPrefix: prefix,
            terms: HoldingTerms(duration: duration),
            waiting: waiting,
            seed: self.random.next(),
            now: self.now * rate
        )
        self.contenders.append(Contender(holding: holding, rate: rate, grace: HoldingTerms(duration: duration).grace))
        self.handle(index, .timer)
        return index
    }

    mutating func release(_ index: Int) {
        self.contenders[index].work = nil
        self.handle(index, .release)
    }

    func extraTimeForRelease(of index: Int) -> Duration {
        self.contenders[index].holding.extraTimeForRelease(now: self.now * self.contenders[index].rate)
    }

    mutating func kill(_ index: Int) { self.contenders[index].isAlive = false }

    /// Deletes the record, or replaces it with one that has never had a holder.
    mutating func delete(leavingEmptyRecord: Bool = false) {
        self.store(
            leavingEmptyRecord
                ? LeaseRecord(holder: nil, instance: "", token: 0, duration: .zero, value: nil, version: nil) : nil
        )
    }

    /// Gives the record a new version, as an edit of a label does.
    mutating func touch() { if let record = self.record { self.store(record) } }

    /// Edits the record as another program does.
    mutating func edit(_ change: (inout LeaseRecord) -> Void) {
        guard var record = self.record else { return }
        change(&record)
        record.signOfLife? += " edited"
        self.store(record)
    }

    /// Puts back a copy of an earlier record.
    mutating func restore() {
        if let old = self.history.compactMap(\.self).randomElement(using: &self.random) { self.store(old) }
    }

    mutating func run(for duration: Duration) {
        let end = self.now + duration
        while true {
            let event = self.queue.indices.min { self.queue[$0].at < self.queue[$1].at }
            let timer = self.living.compactMap { index in
                self.contenders[index].holding.deadline.map {
                    (at: $0 / self.contenders[index].rate + .microseconds(1), index)
                }
            }.min { $0.at < $1.at }
            guard let at = [event.map { self.queue[$0].at }, timer?.at].compactMap(\.self).min(), at <= end else {
                break
            }
            self.now = max(self.now, at)
            if let event, self.queue[event].at == at {
                self.happen(self.queue.remove(at: event).event)
            } else if let (_, index) = timer {
                self.handle(index, .timer)
            }
        }
        self.now = end
    }

    private mutating func send(_ event: Event, after delay: Duration = .zero) {
        guard !self.chance(self.faultRate) else { return }
        repeat {
            let longest: Duration = self.chance(self.faultRate) ? .seconds(40) : .milliseconds(10)
            self.queue.append((self.now + delay + longest * self.random.nextUnit(), event))
        } while self.chance(self.faultRate)
    }

    private mutating func store(_ record: LeaseRecord?) {
        self.record = record
        self.record?.version = "\(self.history.count)"
        self.history.append(self.record)
        for index in self.living where self.contenders[index].isWatching {
            self.send(.delivers(index, .observed(self.record)))
        }
    }

    private mutating func happen(_ event: Event) {
        switch event {
        case .delivers(let index, let event): self.handle(index, event)
        case .arrives(let index, let request, let written):
            guard self.writeTime == .zero || request == self.contenders[index].request else { return }
            guard self.refusals.isEmpty else {
                guard let delay = self.refusals.removeFirst() else { return }
                return self.send(.delivers(index, .answered(request: request, .failed("busy", retryAfter: delay))))
            }
            var answer = StoreHolding.Answer.conflict
            if written == nil {
                let old = self.history.suffix(5).randomElement(using: &self.random) ?? nil
                answer = .read(self.chance(self.faultRate) ? old : self.record)
            } else if written?.version == self.record?.version {
                var stored = written
                stored?.signOfLife = self.hasSignsOfLife ? "\(self.history.count)" : nil
                self.store(stored)
                answer = .written(version: self.record?.version ?? "")
            }
            if self.chance(self.faultRate) {
                answer = .failed("an error", retryAfter: self.chance(0.5) ? .seconds(1) : nil)
            }
            self.send(.delivers(index, .answered(request: request, answer)))
        }
    }

    private mutating func handle(_ index: Int, _ event: StoreHolding.Event) {
        guard self.contenders[index].isAlive else { return }
        let unixTime = UInt64((self.now + .seconds(1_000)) / .microseconds(1))
        for action in self.contenders[index].holding.handle(
            event,
            now: self.now * self.contenders[index].rate,
            unixTime: unixTime
        ) {
            self.perform(action, of: index)
        }
    }

    private mutating func perform(_ action: StoreHolding.Action, of index: Int) {
        switch action {
        case .read(let request):
            self.requestCount += 1
            self.contenders[index].request = request
            self.send(.arrives(index, request: request, nil), after: self.readTime)
        case .write(let request, let record):
            self.requestCount += 1
            self.contenders[index].request = request
            self.send(.arrives(index, request: request, record), after: self.writeTime)
        case .watch:
            self.requestCount += 1
            self.contenders[index].isWatching = true
            self.send(.delivers(index, .observed(self.record)))
            if self.endsWatches || self.chance(self.faultRate) {
                self.send(.delivers(index, .watchEnded(retryAfter: nil)))
            }
        case .stopWatching: self.contenders[index].isWatching = false
        case .hold(let token, let safeUntil): self.hold(token, until: safeUntil, by: index)
        // The work needs all its safe time to stop, so a loss changes nothing here.
        case .lose, .explain, .waits: break
        case .giveUp: self.giveUps[index] = self.now
        case .end: self.kill(index)
        }
    }

    private mutating func hold(_ token: UInt64, until safeUntil: Duration, by index: Int) {
        if !exchange(&self.contenders[index].hasWorked, with: true) {
            #expect(self.working.isEmpty, "two holders work at \(self.now); repeat with HOLDFAST_SEED=\(self.seed)")
            #expect(token > self.starts.last?.token ?? 0, "a token falls; repeat with HOLDFAST_SEED=\(self.seed)")
            self.starts.append((index, self.now, token))
        } else if let work = self.contenders[index].work {
            if work.until - self.contenders[index].grace <= self.now * self.contenders[index].rate { self.lapses += 1 }
            guard self.working.contains(index) else { return }
        } else {
            return
        }
        self.contenders[index].work = (token, safeUntil)
    }
}
