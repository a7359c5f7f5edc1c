import FoundationEssentials
import Glibc
import HoldfastUtilities

/// Metrics of this process, such as its memory and processor time. They have the names that Prometheus recommends for
/// all programs.
package struct ProcessMetrics: Sendable {
    /// The start of the process, in seconds since 1970.
    private let startTime = Self.startedAt()
    private let descriptors = OpenDescriptors()

    package init() {}

    package var families: [MetricFamily] {
        let memory = Self.memory()
        let build = FamilyBuilder(prefix: "process_", statistics: ())
        return [
            build.family("cpu_seconds", .counter, "CPU time used in user and kernel mode.") {
                [MetricSample(real: Self.processorSeconds())]
            },
            build.family("resident_memory_bytes", .gauge, "Physical memory in use.") {
                memory.map { [MetricSample(count: $0.resident)] } ?? []
            },
            build.family("virtual_memory_bytes", .gauge, "Address space in use.") {
                memory.map { [MetricSample(count: $0.virtual)] } ?? []
            },
            build.family("open_fds", .gauge, "Open file descriptors.") {
                self.descriptors.count(now: .sinceBoot()).map { [MetricSample(count: $0)] } ?? []
            },
            build.family("max_fds", .gauge, "The maximum number of open file descriptors.") {
                Self.descriptorLimit().map { [MetricSample(real: $0)] } ?? []
            },
            build.seconds("start_time_seconds", "The start of the process, in seconds since 1970.") { self.startTime },
        ]
    }

    private static func processorSeconds() -> Double {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    }

    private static func memory() -> (virtual: Int, resident: Int)? {
        let fields = Self.text(of: "/proc/self/statm").split(separator: " ")
        guard fields.count > 1, let virtual = Int(fields[0]), let resident = Int(fields[1]) else { return nil }
        return (virtual * Int(getpagesize()), resident * Int(getpagesize()))
    }

    private static func descriptorLimit() -> Double? {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return nil }
        return Double(limit.rlim_cur)
    }

    private static func startedAt() -> Double {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        let seconds = Double(now.tv_sec) + Double(now.tv_nsec) / 1e9
        // In `/proc/self/stat`, field 22 is the start time, in clock ticks since boot. Field 2 is the program's name in
        // brackets, which can contain spaces. So split only the text after the last bracket. `fields` then begins with
        // field 3, and field 22 has the index 19.
        let status = Self.text(of: "/proc/self/stat")
        let fields = (status.lastIndex(of: ")").map { status[status.index(after: $0)...] } ?? "").split(separator: " ")
        guard fields.count > 19, let ticks = Double(fields[19]) else { return seconds }
        let age = Duration.sinceBoot() - .seconds(ticks / Double(sysconf(Int32(_SC_CLK_TCK))))
        return seconds - Double(age.wholeMilliseconds) / 1_000
    }

    /// The text of a file in `/proc`, or an empty string if it cannot be read.
    private static func text(of path: String) -> String {
        String(decoding: FileManager.default.contents(atPath: path) ?? Data(), as: UTF8.self)
    }
}
