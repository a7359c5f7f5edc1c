import Glibc
import HoldfastCommandLine
import HoldfastUtilities
import NIOCore

/// The number of operations per second that an `OpenWorkload` should send. It can change during the run.
struct RateSchedule: Sendable, Hashable {
    struct Phase: Sendable, Hashable {
        var duration: TimeAmount
        /// Operations per second.
        var rate: Double
    }

    let phases: [Phase]

    init(_ phases: [Phase]) { self.phases = phases }

    /// Reads text such as `10s:1000,30s:10000,20s:1000`. Returns `nil` for invalid text.
    init?(_ text: String) {
        var phases: [Phase] = []
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            let pair = part.split(separator: ":", omittingEmptySubsequences: false)
            guard pair.count == 2, let duration = DurationArgument(argument: String(pair[0])),
                duration.milliseconds > 0,
                let rate = Double(pair[1]), rate >= 0, rate <= 10_000_000
            else { return nil }
            phases.append(Phase(duration: .milliseconds(duration.milliseconds), rate: rate))
        }
        guard phases.contains(where: { $0.rate > 0 }) else { return nil }
        self.phases = phases
    }

    var duration: TimeAmount { self.phases.reduce(.zero) { $0 + $1.duration } }

    /// The lowest rate in the schedule that is not 0.
    var lowestNonzeroRate: Double { self.phases.map(\.rate).filter { $0 > 0 }.min() ?? 0 }

    /// Returns a schedule in which all rates are multiplied by `factor`.
    func scaled(by factor: Double) -> RateSchedule {
        RateSchedule(self.phases.map { Phase(duration: $0.duration, rate: $0.rate * factor) })
    }
}

/// Generates the random times at which `OpenWorkload` should send its calls. The times do not depend on the answers to
/// earlier calls.
struct Arrivals: Sendable {

    private var phases: ArraySlice<RateSchedule.Phase>
    private var random: SeededGenerator
    private var phaseStart: Instant
    /// When the next call is due. `nil` after the last one.
    private(set) var next: Instant?

    init(_ schedule: RateSchedule, start: Instant, seed: UInt64) {
        self.phases = schedule.phases[...]
        self.random = SeededGenerator(seed: seed)
        self.phaseStart = start
        self.next = start
        // Choose a random time for the first call too. Otherwise the first call would always be due exactly at `start`.
        self.removeFirst()
    }

    /// Removes the next call, and chooses the time of the call after it.
    mutating func removeFirst() {
        guard var time = self.next else { return }
        // Draw the random distance to the next call. The distance is measured in mean intervals between two calls, and
        // not in seconds, so it does not depend on the rate. The loop below converts it to a time. If the rate changes
        // before the call is due, the loop converts the rest of the distance with the new rate.
        var distance = -log(1 - self.random.nextUnit())
        while let phase = self.phases.first {
            let end = self.phaseStart + phase.duration
            let callsLeft = (end - time).inSeconds * phase.rate
            if distance < callsLeft {
                self.next = time + .nanoseconds(Int64(distance / phase.rate * 1e9))
                return
            }
            distance -= max(callsLeft, 0)
            time = end
            self.phaseStart = end
            self.phases.removeFirst()
        }
        self.next = nil
    }
}

/// The share of each kind of operation in the load of an `OpenWorkload`, for example 70 % claims and 30 % extensions.
struct OperationMix: Sendable, Hashable {
    private static let operations = [LoadOperation.claim, .extend, .critical]
    /// The weights of the operations, in the order of `operations`.
    private let weights: [Double]

    init(claim: Double, extend: Double, critical: Double) { self.weights = [claim, extend, critical] }

    /// Reads text such as `claim=70,extend=29,critical=1`. Operations that are not named have the weight 0. Returns
    /// `nil` for invalid text.
    init?(_ text: String) {
        var weights: [String: Double] = [:]
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            let pair = part.split(separator: "=", omittingEmptySubsequences: false).map(String.init)
            guard pair.count == 2, Self.operations.contains(where: { $0.name == pair[0] }), weights[pair[0]] == nil,
                let weight = Double(pair[1]), weight >= 0, weight <= 1e6
            else { return nil }
            weights[pair[0]] = weight
        }
        self.weights = Self.operations.map { weights[$0.name] ?? 0 }
        guard self.weights.contains(where: { $0 > 0 }) else { return nil }
    }

    /// The operation's share of all operations, from 0 to 1.
    func share(of operation: LoadOperation) -> Double {
        let weight = Self.operations.firstIndex(of: operation).map { self.weights[$0] } ?? 0
        return weight / self.weights.reduce(0, +)
    }

    /// Chooses the next operation at random.
    func draw(using random: inout SeededGenerator) -> LoadOperation {
        var position = random.nextUnit() * self.weights.reduce(0, +)
        for (operation, weight) in zip(Self.operations, self.weights) {
            if position < weight { return operation }
            position -= weight
        }
        // This line is only reached because of rounding errors.
        return Self.operations[self.weights.lastIndex { $0 > 0 } ?? 0]
    }

    var text: String {
        zip(Self.operations, self.weights).filter { $0.1 > 0 }
            .map { "\($0.0.name)=\($0.1 == $0.1.rounded() ? "\(Int($0.1))" : "\($0.1)")" }.joined(separator: ",")
    }
}
