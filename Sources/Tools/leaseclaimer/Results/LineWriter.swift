import Glibc
import HoldfastCommandLineSupport
import NIOCore

/// Prints lines about the events of contenders, for example when one has claimed or lost a lease. The lines have the
/// same format as those of Juju's own load tool, because other programs read them.
final class LineWriter {
    enum Form: String, Sendable, Hashable, CaseIterable {
        /// The lines are short. There are no lines for denied claims and completed waits.
        case quiet
        case verbose
    }

    enum Event: Sendable, Hashable {
        case claimed
        case extended(held: TimeAmount)
        case lost(held: TimeAmount)
        case denied
        /// A wait has ended, because the lease is free.
        case unblocked
        case blockFailed(String)
        case claimFailed(String)
    }

    private let form: Form
    /// The first column of each line is the time since this instant.
    private let start: Instant
    private let claimTime: TimeAmount
    private let renewTime: TimeAmount
    private let print: (_ line: String, _ isError: Bool) -> Void
    private var connected = 0

    /// Creates a writer that passes each line, without its line break, to `print`.
    init(
        _ form: Form,
        start: Instant,
        claimTime: TimeAmount,
        renewTime: TimeAmount,
        print: @escaping (_ line: String, _ isError: Bool) -> Void = { Terminal.write("\($0)\n", toStandardError: $1) }
    ) {
        self.form = form
        self.start = start
        self.claimTime = claimTime
        self.renewTime = renewTime
        self.print = print
    }

    func writeConnected(_ unit: String, took: TimeAmount, at now: Instant, process: Int32 = getpid()) {
        self.connected += 1
        let (process, number) = (Self.padded("\(process)", 6), Self.padded("\(self.connected)", 4))
        self.print("\(self.column(now)) connected [\(process)] \(number) \(unit) in \(Self.text(took))", false)
    }

    /// Writes the line for an event. `took` is the duration of the request or the wait that led to the event.
    func write(_ event: Event, lease: String, unit: String, took: TimeAmount, at now: Instant) {
        let names = "\"\(lease)\" for \"\(unit)\""
        let took = Self.text(took)
        let text: String?
        var isError = false
        switch event {
        case .blockFailed(let reason):
            isError = true
            text =
                "blocking for leadership of \(names) failed in \(took) with error blocking on leadership release: \(reason)"
        case .claimFailed(let reason):
            isError = true
            text = "claim of \(names) failed in \(took): \(reason)"
        default: text = self.form == .quiet ? Self.quiet(event, unit, took) : self.verbose(event, names, took)
        }
        if let text { self.print("\(self.column(now)) \(text)", isError) }
    }

    private static func quiet(_ event: Event, _ unit: String, _ took: String) -> String? {
        switch event {
        case .claimed: "claimed  \(unit) in \(took)"
        case .extended(let held): "extended \(unit) held for \(Self.text(held)) in \(took)"
        case .lost(let held): "lost     \(unit) after \(Self.text(held)) in \(took)"
        case .denied, .unblocked, .blockFailed, .claimFailed: nil
        }
    }

    private func verbose(_ event: Event, _ names: String, _ took: String) -> String? {
        let leadership = "leadership of \(names) for \(Self.text(self.claimTime)) in \(took)"
        let renewing = "renewing after \(Self.text(self.renewTime))"
        switch event {
        case .claimed: return "claimed \(leadership), \(renewing)"
        case .extended(let held): return "extended \(leadership), held for \(Self.text(held)), \(renewing)"
        case .lost(let held):
            return "lost leadership of \(names) after \(Self.text(held)) in \(took), blocking until released"
        case .denied: return "claim of \(names) denied in \(took), blocking until released"
        case .unblocked: return "blocking of \(names) returned after \(took), attempting to claim"
        case .blockFailed, .claimFailed: return nil
        }
    }

    /// Returns the first column of a line: the seconds since the start, with three decimals.
    private func column(_ now: Instant) -> String {
        let milliseconds = max((now - self.start).wholeMilliseconds, 0)
        return Self.padded("\(milliseconds / 1_000).\(Self.fraction(milliseconds))", 9) + "s"
    }

    /// Returns a duration as text in the format of the Go language, such as `45ms`, `1.234s` or `1m30s`. It is rounded
    /// down to whole milliseconds.
    static func text(_ duration: TimeAmount) -> String {
        let milliseconds = max(duration.wholeMilliseconds, 0)
        if milliseconds == 0 { return "0s" }
        if milliseconds < 1_000 { return "\(milliseconds)ms" }
        let (hours, minutes) = (milliseconds / 3_600_000, milliseconds / 60_000 % 60)
        var seconds = "\(milliseconds / 1_000 % 60)"
        if milliseconds % 1_000 > 0 {
            seconds += ".\(Self.fraction(milliseconds))"
            while seconds.hasSuffix("0") { seconds.removeLast() }
        }
        return (hours > 0 ? "\(hours)h" : "") + (hours > 0 || minutes > 0 ? "\(minutes)m" : "") + "\(seconds)s"
    }

    /// Returns the three decimals of a time in seconds. For example, 2,050 milliseconds are 2.050 seconds, so the
    /// result is `050`.
    private static func fraction(_ milliseconds: Int64) -> String {
        String("\(1_000 + milliseconds % 1_000)".dropFirst())
    }

    private static func padded(_ text: String, _ width: Int) -> String {
        String(repeating: " ", count: max(width - text.utf8.count, 0)) + text
    }
}
