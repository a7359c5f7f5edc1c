import DependencyEngine
import FoundationEssentials

/// What an agent remembers across restarts: its crashes, and the workers that an operator has parked. Also decides
/// which workers have crashed so often that they must be quarantined.
struct FaultRecord: Codable, Equatable, Sendable {
    struct Crash: Codable, Equatable, Sendable {
        /// The sequence number of the crash. It orders the crashes, because the wall clock can go back.
        var number: Int
        var time: Date
        /// The name of the worker, or the name of a plugin that was being loaded.
        var worker: String?
        /// If the crash cannot be attributed to a worker, the plugin whose code was on the call stack.
        var plugin: String?
    }

    private static let crashLimit = 3
    private static let windowSeconds = 600.0

    private var crashes: [Crash] = []
    /// Marks the crashes that no longer count, for each worker or plugin. The value is the number of the last such
    /// crash. It is set when an operator resumes the worker, or when the plugin's file changes.
    private var cleared: [String: Int] = [:]
    private var pluginVersions: [String: UInt64] = [:]
    /// When an operator has parked each worker. A name that ends with a slash stands for all workers whose names begin
    /// with it.
    private var parks: [String: Date] = [:]

    mutating func addCrash(worker: String?, plugin: String?, at time: Date) {
        self.crashes.append(
            Crash(number: (self.crashes.last?.number ?? 0) + 1, time: time, worker: worker, plugin: plugin)
        )
        // To make room, first remove old crashes of the same worker or plugin. If the oldest crashes overall were
        // removed instead, one worker could push out the crashes that keep other workers in quarantine.
        let same = self.crashes.indices.filter {
            self.crashes[$0].worker == worker && self.crashes[$0].plugin == plugin
        }
        if same.count > Self.crashLimit { self.crashes.remove(at: same[0]) }
        self.crashes = self.crashes.suffix(1_000)
    }

    mutating func park(_ worker: String, at time: Date) { self.parks[worker] = time }

    mutating func resume(_ worker: String) {
        (self.parks[worker], self.parks[Self.otherForm(of: worker)]) = (nil, nil)
        self.cleared[worker] = self.crashes.last?.number
    }

    /// Records the checksum of a plugin. Crashes of earlier versions no longer count.
    mutating func setVersion(_ version: UInt64, of plugin: String) {
        if self.pluginVersions.updateValue(version, forKey: plugin) != version {
            self.cleared[plugin] = self.crashes.last?.number
        }
    }

    /// Returns the crashes that count against a worker: its own, and those in its plugin's code that cannot be
    /// attributed to any worker.
    func crashes(of worker: String, plugin: String?) -> [Crash] {
        let cleared = max(self.cleared[worker] ?? 0, plugin.flatMap { self.cleared[$0] } ?? 0)
        return self.crashes.filter { crash in
            let isOwn =
                crash.worker.map { $0 == worker } ?? (plugin != nil && crash.plugin == plugin)
            return isOwn && crash.number > cleared
        }
    }

    func quarantineReason(of worker: String, plugin: String?) -> String? {
        let times = self.crashes(of: worker, plugin: plugin).map(\.time)
        let pair = zip(times, times.dropFirst(Self.crashLimit - 1)).first {
            $1.timeIntervalSince($0) <= Self.windowSeconds
        }
        return pair.map { "quarantined at \($1.formatted(.iso8601)), after \(Self.crashLimit) crashes of the agent" }
    }

    func parkReason(of worker: String, wording: any EngineWording = StandardWording()) -> String? {
        let time = self.parks[worker] ?? self.parks[Self.otherForm(of: worker)]
        return time.map { "\(wording.parkedText) since \($0.formatted(.iso8601))" }
    }

    /// A program becomes a prefix if it gets copies, and a worker again if it loses them. Its park must outlast that.
    private static func otherForm(of name: String) -> String {
        name.hasSuffix("/") ? String(name.dropLast()) : name + "/"
    }
}
