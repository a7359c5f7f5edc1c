import Dispatch
import Glibc
import HoldfastCommandLineSupport
import HoldfastProcesses
import HoldfastUtilities

/// Tells a command when it will be killed at the latest, for `--deadline-file`. The command deletes the file when it has cleaned up.
struct DeadlineFile {
    private let descriptor: Int32
    /// What /proc/uptime shows, minus this process's uptime. They differ in some containers.
    private let offset: Duration
    private var latest: Uptime
    /// The guard must not wait for a disk.
    private let queue = DispatchQueue(label: "deadline file")

    init(path: String, deadline: Uptime) throws {
        let uptime = open("/proc/uptime", O_RDONLY | O_CLOEXEC)
        defer { close(uptime) }
        guard let text = readBytes(from: uptime) else { throw CommandError("cannot read /proc/uptime", errno: errno) }
        self.offset = .seconds(atof(String(decoding: text, as: UTF8.self))) - .sinceBoot()
        self.latest = deadline
        self.descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0o644)
        guard self.descriptor >= 0, self.write() else { throw CommandError("cannot write \(path)", errno: errno) }
    }

    static func exists(_ path: String?) -> Bool { path.map { access($0, F_OK) == 0 } ?? false }

    var isDeleted: Bool {
        var status = stat()
        return fstat(self.descriptor, &status) == 0 && status.st_nlink == 0
    }

    mutating func update(_ deadline: Uptime) {
        if exchange(&self.latest, with: deadline) != deadline { self.queue.async { [self] in _ = self.write() } }
    }

    /// Overwrites the file with a line of constant length, so that a reader never finds it empty.
    private func write() -> Bool {
        let number = "\((self.latest + self.offset).wholeMilliseconds)"
        let line = String(repeating: " ", count: 20 - number.count) + number + "\n"
        return pwrite(self.descriptor, line, line.count, 0) == line.count
    }
}
