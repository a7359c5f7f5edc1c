import FoundationEssentials
import Glibc

extension LoadResult {
    /// The memory, processor time and disk writes of a process during one second.
    package struct ProcessSample: Codable, Sendable, Hashable {
        package var pid: Int
        package var residentBytes: Int
        /// The processor time in percent of one core.
        package var cpuPercent: Double
        /// How much the process has written to disks since the previous sample.
        package var writtenBytes: Int

        package enum CodingKeys: String, CodingKey {
            case pid
            case residentBytes = "rss-bytes"
            case cpuPercent = "cpu-percent"
            case writtenBytes = "written-bytes"
        }
    }

    /// The memory, processor time and disk writes of a process during the whole run.
    package struct ProcessTotals: Codable, Sendable, Hashable {
        package var pid: Int
        package var name: String
        /// Whether this is the `leaseclaimer` process, which generates the load.
        package var isSelf: Bool
        package var residentMaximumBytes = 0
        package var cpuSeconds = 0.0
        /// How long the threads of the process were ready to run but had to wait for a free core, summed over all
        /// threads.
        package var coreWaitSeconds = 0.0
        package var writtenBytes = 0

        package enum CodingKeys: String, CodingKey {
            case pid, name
            case isSelf = "self"
            case residentMaximumBytes = "rss-max-bytes"
            case cpuSeconds = "cpu-s"
            case coreWaitSeconds = "core-wait-s"
            case writtenBytes = "written-bytes"
        }
    }
}

/// Measures the memory and processor time of this process and of others.
package struct ProcessSampler {
    fileprivate struct Watched {
        var totals: LoadResult.ProcessTotals
        var last: (usage: ProcessUsage, at: ContinuousClock.Instant)?
    }

    private var watched: [Watched]

    package init(pids: [Int]) {
        let own = Int(getpid())
        self.watched = ([own] + pids.filter { $0 != own }).map { pid in
            Watched(totals: LoadResult.ProcessTotals(pid: pid, name: ProcessUsage.name(of: pid), isSelf: pid == own))
        }
    }

    /// Returns the current memory of each process, and its processor time since the previous call. Processes that have
    /// ended are omitted.
    package mutating func sample() -> [LoadResult.ProcessSample] {
        self.watched.indices.compactMap { index in self.watched[index].sample() }
    }

    /// For each process, the processor time since the first call of `sample()`, and the highest memory that any call
    /// has measured. The first element is for this process.
    package var totals: [LoadResult.ProcessTotals] { self.watched.map(\.totals) }
}

extension ProcessSampler.Watched {
    fileprivate mutating func sample() -> LoadResult.ProcessSample? {
        guard let usage = ProcessUsage(of: self.totals.pid) else { return nil }
        let now = ContinuousClock.now
        var (percent, written) = (0.0, 0)
        if let last = self.last, now > last.at {
            let used = usage.cpuSeconds - last.usage.cpuSeconds
            percent = used / ((now - last.at) / .seconds(1)) * 100
            written = usage.writtenBytes - last.usage.writtenBytes
            self.totals.cpuSeconds += used
            self.totals.coreWaitSeconds += max(usage.coreWaitSeconds - last.usage.coreWaitSeconds, 0)
            self.totals.writtenBytes += written
        }
        self.last = (usage, now)
        self.totals.residentMaximumBytes = max(self.totals.residentMaximumBytes, usage.residentBytes)
        return LoadResult.ProcessSample(
            pid: self.totals.pid,
            residentBytes: usage.residentBytes,
            cpuPercent: (percent * 10).rounded() / 10,
            writtenBytes: written
        )
    }
}

/// The current memory of a process, and its processor time since it started. Linux reports these values in `/proc`.
package struct ProcessUsage: Sendable, Hashable {
    package var residentBytes: Int
    /// The resident memory that only this process uses. Shared memory and mapped files do not count, because several
    /// processes can use the same copy of them. For example, two `holdfastd` processes share the memory for their
    /// program file.
    package var privateBytes: Int
    /// The processor time in user and system mode together.
    package var cpuSeconds: Double
    /// How long the existing threads were ready to run but had to wait for a free core, summed over all threads. 0 if
    /// the kernel does not measure this time.
    package var coreWaitSeconds = 0.0
    /// How much the process has written to disks. 0 for a process of another user, because Linux does not reveal it.
    package var writtenBytes: Int

    /// Reads the values of the process `pid`. Returns `nil` if that fails, for example because there is no such
    /// process.
    package init?(of pid: Int) {
        guard let memory = Self.read("/proc/\(pid)/statm")?.split(separator: " "), memory.count > 2,
            let pages = Int(memory[1]), let shared = Int(memory[2]), let status = Self.read("/proc/\(pid)/stat"),
            // Find the end of the process's name, because the other fields follow it. The name is in parentheses, and
            // can itself contain spaces and parentheses.
            let nameEnd = status.lastIndex(of: ")")
        else { return nil }
        let fields = status[nameEnd...].split(separator: " ")
        guard fields.count > 13, let user = Double(fields[12]), let system = Double(fields[13]) else { return nil }
        self.residentBytes = pages * Int(getpagesize())
        self.privateBytes = (pages - shared) * Int(getpagesize())
        self.cpuSeconds = (user + system) / Double(sysconf(Int32(_SC_CLK_TCK)))
        for thread in (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/task")) ?? [] {
            let nanoseconds = Self.read("/proc/\(pid)/task/\(thread)/schedstat")?.split(separator: " ").dropFirst()
                .first
            self.coreWaitSeconds += (nanoseconds.flatMap { Double($0) } ?? 0) / 1e9
        }
        let line = Self.read("/proc/\(pid)/io")?.split(separator: "\n").first { $0.hasPrefix("write_bytes:") }
        self.writtenBytes = line?.split(separator: " ").last.flatMap { Int($0) } ?? 0
    }

    /// Returns the name of the process, which usually consists of the first 15 characters of its program's name.
    /// Returns `process` if the name cannot be read.
    package static func name(of pid: Int) -> String {
        String((Self.read("/proc/\(pid)/comm") ?? "process").prefix { $0 != "\n" })
    }

    private static func read(_ path: String) -> String? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { _ = close(descriptor) }
        var bytes = [UInt8](repeating: 0, count: 4_096)
        let count = Glibc.read(descriptor, &bytes, bytes.count)
        return count > 0 ? String(decoding: bytes.prefix(count), as: UTF8.self) : nil
    }
}
