import Dispatch
import FoundationEssentials
import Glibc
import HoldfastUtilities

/// A file next to the log that counts the log's committed transactions. Thread-safe. All functions block the calling
/// thread.
///
/// The count detects lost data, which SQLite does not report: it treats the first damaged frame of its write-ahead log
/// (WAL) as the end of that file. If the log has fewer transactions than the count in this file, it has lost data.
///
/// The file has three slots in separate disk blocks, each with a count and a checksum. New counts are written to one
/// slot while a second slot is being synced. The third slot was synced earlier and is not being written, so a power cut
/// cannot damage it.
final class CommitCountFile: Sendable {
    private struct State {
        var slot: Int
        /// Whether a count was written to `slot` and has not been synced to the disk yet.
        var isDirty = false
        var failure: LogStoreError?
    }

    private static let slots = 3
    private static let slotBytes = 4_096
    private static let syncDelay = DispatchTimeInterval.milliseconds(500)

    /// The largest valid count that the file had when it was opened.
    let initialCount: UInt64
    private let path: String
    private let descriptor: Int32
    private let state: Locked<State>
    private let queue = DispatchQueue(label: "commit-count")

    static func path(of log: String) -> String { log + ".count" }

    /// Creates the file with the count 0, and returns when it is on the disk.
    static func create(of log: String) throws(LogStoreError) {
        let path = Self.path(of: log)
        var bytes = Self.encode(0)
        bytes += repeatElement(0, count: Self.slots * Self.slotBytes - bytes.count)
        do { try Data(bytes).write(to: URL(filePath: path + ".new")) } catch { throw .unwritable(path, cause: error) }
        try LogFile.publish(path + ".new", as: path)
    }

    /// Opens the file. Throws if it is missing or has no valid slot.
    init(of log: String) throws(LogStoreError) {
        let path = Self.path(of: log)
        let descriptor = open(path, O_RDWR | O_CLOEXEC)
        guard descriptor >= 0 else { throw errno == ENOENT ? .corrupt(log, "\(path) is missing") : .permission(path) }
        var hasFailedRead = false
        let counts = (0..<Self.slots).compactMap { slot -> (count: UInt64, slot: Int)? in
            var bytes = Self.encode(0)
            let length = pread(descriptor, &bytes, bytes.count, slot * Self.slotBytes)
            if length < 0 { hasFailedRead = true }
            let count = bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
            return length == bytes.count && bytes == Self.encode(count) ? (count, slot) : nil
        }
        // Sync the file before relying on its newest count. If the previous process has crashed, that count may not be
        // on the disk yet.
        guard let newest = counts.max(by: <), fdatasync(descriptor) == 0 else {
            close(descriptor)
            guard counts.isEmpty else { throw .unwritable(path) }
            throw hasFailedRead ? .unreadable(path) : .corrupt(log, "\(path) is not valid")
        }
        (self.path, self.descriptor, self.initialCount) = (path, descriptor, newest.count)
        self.state = Locked(State(slot: (newest.slot + 1) % Self.slots))
    }

    deinit { close(self.descriptor) }

    private static func encode(_ count: UInt64) -> [UInt8] {
        [count, crc32(of: [count])].flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
    }

    /// Writes the new number of transactions, after the latest transaction has reached the disk. The count then
    /// survives a crash of the process. It survives a power cut only after the next sync, which runs in the background.
    /// Throws if this write or an earlier sync has failed.
    ///
    /// - Parameter isUrgent: whether to begin the sync now.
    func record(_ count: UInt64, isUrgent: Bool) throws(LogStoreError) {
        let bytes = Self.encode(count)
        let wasDirty = try self.state.withLock { state throws(LogStoreError) in
            if let failure = state.failure { throw failure }
            guard pwrite(self.descriptor, bytes, bytes.count, state.slot * Self.slotBytes) == bytes.count else {
                throw .unwritable(self.path)
            }
            return exchange(&state.isDirty, with: true)
        }
        guard isUrgent || !wasDirty else { return }
        self.queue.asyncAfter(deadline: isUrgent ? .now() : .now() + Self.syncDelay) { [weak self] in self?.sync() }
    }

    /// Syncs the latest count now, and waits until the sync has ended.
    func flush() { self.queue.sync(execute: self.sync) }

    private func sync() {
        let wasDirty = self.state.withLock { state in
            if state.isDirty { state.slot = (state.slot + 1) % Self.slots }
            return exchange(&state.isDirty, with: false)
        }
        if wasDirty, fdatasync(self.descriptor) != 0 { self.state.withLock { $0.failure = .unwritable(self.path) } }
    }
}
