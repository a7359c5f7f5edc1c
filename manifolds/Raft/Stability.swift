import FoundationEssentials
import Glibc
import HoldfastController
import HoldfastUtilities

/// Decides whether a controller is stable, which means that it has worked without interruption for long enough since
/// its last crash or stall.
struct Stability {
    /// The longest time between two calls of `observe`, unless the controller stalls.
    static let observationInterval = Duration.milliseconds(250)
    private static let shortestStall = Duration.seconds(1)
    /// How long a controller must work after a crash or stall before it counts as stable.
    private static let recovery = Duration.seconds(6)
    /// If two crashes or stalls happen within this time, they count as a loop. To count as stable again, the controller
    /// must then run without interruption for longer than the time between the two.
    private static let longestLoop = Duration.seconds(60)

    private var lastObservation: Uptime
    /// `end` is when the latest interruption ended. `loop` is the time between the two latest interruptions, or zero if
    /// they do not count as a loop.
    private var interruption: (end: Uptime, loop: Duration)?
    private var wasStalled = false

    /// - Parameter previousStart: when Raft was last started, if it crashed afterwards. Otherwise `nil`.
    init(previousStart: Uptime?, now: Uptime) {
        self.lastObservation = now
        guard let previousStart else { return }
        self.interruption = (previousStart, .zero)
        self.interrupted(now: now)
    }

    var isStable: Bool { self.interruption.map { self.lastObservation >= $0.end + $0.loop + Self.recovery } ?? true }

    /// - Parameter isStalled: whether the controller runs, but cannot serve because of its disk.
    mutating func observe(isStalled: Bool, now: Uptime) {
        if now - self.lastObservation >= Self.shortestStall || isStalled && !self.wasStalled {
            self.interrupted(now: now)
        }
        if isStalled { self.interruption?.end = now }
        self.lastObservation = now
        self.wasStalled = isStalled
    }

    private mutating func interrupted(now: Uptime) {
        let distance = self.interruption.map { max(now - $0.end, .zero) } ?? .zero
        // If the controller has not become stable since an earlier loop of interruptions, keep the length of that loop
        // as a minimum. A new interruption must not shorten the time for which the controller has to run before it
        // counts as stable.
        let earlierLoop = self.isStable ? .zero : self.interruption?.loop ?? .zero
        self.interruption = (now, max(distance <= Self.longestLoop ? distance : .zero, earlierLoop))
    }
}

/// A file that exists while Raft runs. If the file already exists when Raft starts, Raft did not stop normally the last
/// time. The methods block the calling thread.
struct RunMarker {
    private let path: String

    init(in directory: DataDirectory) { self.path = directory.file("raft.running") }

    /// Creates the file. If the file of the previous run still exists, returns the time at which that file was created.
    func create() -> Uptime? {
        let previous = (try? FileManager.default.attributesOfItem(atPath: self.path))?[.modificationDate] as? Date
        self.remove()
        close(open(self.path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600))
        return previous.map { .sinceBoot() - .seconds(Date().timeIntervalSince($0)) }
    }

    func remove() { unlink(self.path) }
}
