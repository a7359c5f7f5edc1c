import DependencyEngine
import HoldfastExternalPrograms
import HoldfastUtilities

/// Collects the bytes of a line, and shows them if the program takes long to finish it, as with a question or a
/// progress bar. Thread-safe.
final class UnfinishedLine: Sendable {
    private struct State {
        var bytes: [UInt8] = []
        /// The time at which to show the line if it is still unfinished.
        var showTime: EngineClock.Instant?
        var isShown = false
        var hasTimer = false
    }

    /// How long a line must be unfinished before it is shown, and the shortest time between two updates.
    private static let delay = Duration.milliseconds(200)
    /// Only the beginning of longer lines is shown.
    private static let longest = 4_096

    private let clock: EngineClock
    private let show: (@Sendable ([UInt8]) -> Void)?
    private let state = Locked(State())

    /// Creates an empty line.
    ///
    /// - Parameter show: receives the bytes of the line so far, or no bytes when the line has ended. It must not block.
    init(clock: EngineClock = .real, show: (@Sendable ([UInt8]) -> Void)? = nil) {
        (self.clock, self.show) = (clock, show)
    }

    /// Adds bytes without a line feed.
    func append(_ bytes: some Collection<UInt8>) {
        guard !bytes.isEmpty else { return }
        let needsTimer = self.state.withLock { state in
            if state.bytes.isEmpty { state.showTime = self.clock.now.advanced(by: Self.delay) }
            state.bytes += bytes
            return !exchange(&state.hasTimer, with: true)
        }
        if needsTimer, self.show != nil { self.update(at: self.clock.now.advanced(by: Self.delay)) }
    }

    var count: Int { self.state.withLock { $0.bytes.count } }

    /// Ends the line, and returns it.
    func take() -> [UInt8] {
        self.state.withLock { state in
            if exchange(&state.isShown, with: false) { self.show?([]) }
            return exchange(&state.bytes, with: [])
        }
    }

    /// Ends a line that has become too long, and returns it. If its last bytes may be the beginning of a secret, they
    /// move to the next line, so that the secret stays whole and can be hidden.
    func split() -> [UInt8] {
        let line = self.take()
        let length = KnownSecrets.safeLength(of: line)
        guard length > 0 else { return line }
        self.append(line[length...])
        return Array(line[..<length])
    }

    private func update(at time: EngineClock.Instant) {
        _ = self.clock.call(at: time) {
            // Prepare the text on another thread, so that the clock's thread is not delayed.
            Task.detached(executorPreference: Engine.threads) { self.showIfDue() }
        }
    }

    /// Calls `show` if the line has been unfinished for long enough. The lock keeps these calls in order.
    private func showIfDue() {
        let later = self.state.withLock { state -> EngineClock.Instant? in
            if let time = state.showTime, !state.bytes.isEmpty, self.clock.now < time { return time }
            state.hasTimer = false
            let safe = KnownSecrets.hide(inBytes: Array(state.bytes.prefix(KnownSecrets.safeLength(of: state.bytes))))
            var text = safe[...].visibleText(keepingColours: true).prefix(Self.longest)
            // Drop an incomplete UTF-8 sequence at the end of the text.
            for _ in 0..<3 where String(validating: text, as: UTF8.self) == nil { text = text.dropLast() }
            guard !text.visibleText(keepingColours: false).isEmpty else { return nil }
            state.isShown = true
            self.show?(Array(text))
            return nil
        }
        if let later { self.update(at: later) }
    }
}
