import HoldfastUtilities

/// Identifies an operation. All attempts use the same id, so that the operation is applied at most once.
///
/// Create the id immediately before the first attempt, because `LeaseResult.safeUntil` is counted from the creation of
/// the id.
public struct OperationID: Sendable, CustomStringConvertible {
    private enum Limit: Sendable {
        case notChosen
        /// The time limit, as the cluster's global time in milliseconds (see `GlobalTimeEstimate`). `nil` means that
        /// the controller chooses the limit.
        case chosen(Int64?)
    }

    /// The id as 32 hexadecimal digits.
    public let text: String
    /// When the id was created, or `nil` if it was created from text. The operation cannot have been applied earlier.
    let created: ContinuousClock.Instant?
    /// The time limit of the operation. The operation is not applied after this time. All copies of the id share the
    /// limit.
    ///
    /// The limit is chosen only once, for the first attempt. Some time after this limit, controllers delete the result
    /// of the operation. If a retry had a later limit, it could arrive after that, and the operation would be applied a
    /// second time.
    private let limit = Locked(Limit.notChosen)
    /// Whether an attempt with this id may be in the Raft log. All copies of the id share this value.
    let mayBeInLog = Locked(false)

    private static let generator = Locked(OperationIDGenerator())

    /// Creates a new id.
    ///
    /// The first 30 digits are random, but ids that the process creates within one millisecond can share them. Keep ids
    /// private. Another account that knows an id could guess the related ids, and block their operations before they
    /// are applied.
    public init() {
        let now = ContinuousClock.now
        let (high, low) = Self.generator.withLock { $0.next(now: now) }
        self.text = String(unsafeUninitializedCapacity: 32) { text in
            Hexadecimal.write(high: high, low: low, to: text)
            return 32
        }
        self.created = now
    }

    /// Returns a new id for an operation that is never repeated. The controller chooses its time limit.
    static func forOneAttempt() -> OperationID {
        let id = OperationID()
        id.limit.withLock { $0 = .chosen(nil) }
        return id
    }

    /// Creates an id from the `text` of an earlier id. Use this to repeat an operation that another process has begun.
    /// Returns `nil` unless `text` has 32 hexadecimal digits.
    ///
    /// Use the id only until 5 s after the end of the earlier call's `timeout`, and never for more than 90 s after the
    /// start of that call. Later, the cluster may have removed the result of the operation, and could apply the
    /// operation a second time. Results for this id have no `safeUntil`, because the time of the first attempt is
    /// unknown. If the cluster is overloaded or has no leader, their outcome is `unknown`.
    public init?(_ text: String) {
        guard text.utf8.count == 32, text.allSatisfy({ $0.isASCII && $0.isHexDigit }) else { return nil }
        self.text = text.lowercased()
        self.created = nil
        self.mayBeInLog.withLock { $0 = true }
    }

    /// The id as 32 hexadecimal digits.
    public var description: String { self.text }

    var isLimitChosen: Bool { self.limit.withLock { if case .notChosen = $0 { false } else { true } } }

    /// The operation's time limit as it was sent to a controller, in milliseconds of global time. `nil` if no time
    /// limit was sent.
    var sentLimit: Int64? { self.limit.withLock { if case .chosen(let limit) = $0 { limit } else { nil } } }

    /// Discards the operation's time limit if it has passed, so that the next attempt chooses a new one. Does nothing
    /// if an earlier attempt may be in the Raft log. A limit can pass too early if it was computed from the global time
    /// of a controller that lags behind the leader.
    func discardPassedLimit(now: GlobalTimeEstimate) {
        guard let limit = self.sentLimit, limit < now.estimate() ?? 0, !self.mayBeInLog.withLock({ $0 }) else { return }
        self.limit.withLock { $0 = .notChosen }
    }

    /// Returns the time limit (`notAfter`) to send, as global time in milliseconds. Returns `nil` if the controller
    /// must choose the limit. The first call determines the result, and all later calls return the same one.
    func limit(timeout: Duration, now: GlobalTimeEstimate) -> Int64? {
        self.limit.withLock { limit in
            if case .chosen(let chosen) = limit { return chosen }
            // Choose a limit at most 90 s after the estimated global time. Controllers reject a limit that is more than
            // two minutes after the actual global time, and the estimate can be too high.
            let span = max(min(timeout + .seconds(5), .seconds(90)).wholeMilliseconds, 0)
            let chosen = now.estimate().flatMap { now -> Int64? in
                let (sum, isTooLarge) = now.addingReportingOverflow(span)
                return isTooLarge ? nil : sum
            }
            limit = .chosen(chosen)
            return chosen
        }
    }
}

extension OperationID: Hashable {
    /// Compares the digits.
    public static func == (left: OperationID, right: OperationID) -> Bool { left.text == right.text }

    /// Hashes the digits.
    public func hash(into hasher: inout Hasher) { hasher.combine(self.text) }
}

/// Generates ids in sequences of up to 256 consecutive numbers. The cluster stores the results of consecutive ids in
/// about half as much memory as those of random ids.
///
/// Each sequence starts at a random id and is used for at most a millisecond. So from one id, an attacker can guess
/// only the ids of the same sequence.
struct OperationIDGenerator {
    private var last: (high: UInt64, low: UInt64) = (0, 0)
    private var endOfRun: ContinuousClock.Instant?

    mutating func next(now: ContinuousClock.Instant) -> (high: UInt64, low: UInt64) {
        if let endOfRun = self.endOfRun, now < endOfRun, self.last.low & 0xFF < 0xFF {
            self.last.low += 1
        } else {
            self.last = (.random(in: .min ... .max), .random(in: .min ... .max) & ~0xFF)
            self.endOfRun = now + .milliseconds(1)
        }
        return self.last
    }
}

/// An estimate of the cluster's global time, in milliseconds. It is the last value that a controller sent, plus the
/// time that has passed since then. Thread-safe.
///
/// The estimate can be too high, because global time stops while the cluster has no leader. It can also be too low,
/// because a controller can be behind the leader.
final class GlobalTimeEstimate: Sendable {
    private let last = Locked<(milliseconds: Int64, at: ContinuousClock.Instant)?>(nil)

    func update(_ milliseconds: Int64, at now: ContinuousClock.Instant = .now) {
        if milliseconds >= 0 { self.last.withLock { $0 = (milliseconds, now) } }
    }

    /// The estimated time, or `nil` if no controller has sent the time yet.
    func estimate(at now: ContinuousClock.Instant = .now) -> Int64? {
        self.last.withLock { $0 }.map { last in
            let (sum, isTooLarge) = last.milliseconds.addingReportingOverflow(
                max(now - last.at, .zero).wholeMilliseconds
            )
            return isTooLarge ? .max : sum
        }
    }

    /// Whether the last update from a controller is more than 30 s old. False if there was no update yet.
    func isOutdated(at now: ContinuousClock.Instant = .now) -> Bool {
        self.last.withLock { $0 }.map { now - $0.at > .seconds(30) } ?? false
    }
}
