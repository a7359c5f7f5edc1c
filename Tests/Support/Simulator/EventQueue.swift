import HeapModule
import HoldfastUtilities

/// The events of a simulation that have not happened yet. Events for the same time happen in the order in which they
/// were scheduled, so that a run can be repeated.
struct EventQueue<Event> {
    private struct Scheduled: Comparable {
        var time: UInt64
        var number: UInt64
        var event: Event

        static func == (left: Scheduled, right: Scheduled) -> Bool { left.number == right.number }
        static func < (left: Scheduled, right: Scheduled) -> Bool {
            left.time != right.time ? left.time < right.time : left.number < right.number
        }
    }

    private var events = Heap<Scheduled>()
    private var count: UInt64 = 0

    /// Schedules an event for a virtual time in milliseconds.
    mutating func schedule(_ event: Event, at time: UInt64) {
        self.count += 1
        self.events.insert(Scheduled(time: time, number: self.count, event: event))
    }

    /// Removes and returns the next event. Returns nil if this event is later than `limit`, or if no events are left.
    mutating func next(until limit: UInt64) -> (time: UInt64, event: Event)? {
        guard let first = self.events.min, first.time <= limit else { return nil }
        self.events.removeMin()
        return (first.time, first.event)
    }
}

/// The clock of one machine. It starts at a random time and runs slightly too fast or too slow.
struct SimulatedClock: Sendable {
    private let offset: UInt64
    /// How much faster the clock runs than virtual time, in millionths. Negative if it runs slower. The value is from
    /// -4,950 to 4,950, so that the speeds of two clocks differ by less than 1 %.
    private let rate: Int64

    init(random: inout SeededGenerator) {
        self.offset = random.pick(0...10_000_000)
        self.rate = Int64(random.pick(0...9_900)) - 4_950
    }

    /// The time that the clock shows at a virtual time, in milliseconds.
    func reading(at time: UInt64) -> UInt64 {
        UInt64(Int64(self.offset + time) + Int64(time) * self.rate / 1_000_000)
    }

    /// The first virtual time at which the clock shows `reading` or more.
    func time(of reading: UInt64) -> UInt64 {
        guard reading > self.offset else { return 0 }
        let distance = Int64(reading - self.offset)
        var time = UInt64(max(0, distance - 1 - distance * self.rate / (1_000_000 + self.rate)))
        while self.reading(at: time) < reading { time += 1 }
        return time
    }
}

/// Random choices that depend only on the seed. Use these instead of the methods of the standard library, which could
/// return other numbers in another version of Swift.
extension SeededGenerator {
    /// A number from 0 to `bound - 1`.
    mutating func below(_ bound: Int) -> Int { Int(self.next() % UInt64(bound)) }

    mutating func pick(_ range: ClosedRange<UInt64>) -> UInt64 {
        range.lowerBound + self.next() % (range.upperBound - range.lowerBound + 1)
    }

    /// True with a probability of `permille` thousandths.
    mutating func chance(permille: Int) -> Bool { permille > 0 && self.below(1000) < permille }

    mutating func choose<Choice>(_ choices: [Choice]) -> Choice { choices[self.below(choices.count)] }
}
