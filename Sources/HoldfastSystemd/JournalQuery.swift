internal import Dispatch
public import FoundationEssentials
import Glibc
internal import HoldfastCSystemd
import HoldfastUtilities
import Synchronization

/// One record of the journal.
public struct JournalEntry: Sendable, Hashable {
    /// The position of this entry, for `JournalQuery.Start.after(cursor:)`. It stays valid after a restart.
    public var cursor: String
    /// When the journal received the entry.
    public var time: Date
    /// The values of each field, cut to 64 KiB. A field can be repeated. Its values are a set, because the journal
    /// keeps neither their order nor duplicates.
    public var fields: [String: Set<String>]

    /// The value of a field such as `MESSAGE`, or the smallest value if there are several.
    public subscript(field: String) -> String? { self.fields[field].flatMap { $0.count == 1 ? $0.first : $0.min() } }
}

/// Selects entries by field, cursor and time from the journal of this machine, in all namespaces.
///
/// ```swift
/// let query = JournalQuery(matching: [["_SYSTEMD_UNIT": "web.service"]], from: .end)
/// try await query.read(follow: true) { print($0["MESSAGE"] ?? "") }
/// ```
///
/// Entries that the user may not read are omitted without an error. Members of the group `systemd-journal` can read
/// all.
public struct JournalQuery: Sendable, Hashable {
    /// The first entry to read.
    @nonexhaustive public enum Start: Sendable, Hashable {
        /// The oldest entry.
        case beginning
        /// The next entry that will be written.
        ///
        /// From systemd 254 on, a reader at the end of the journal finds new entries only after it has moved back by
        /// one entry. The query takes this step for you.
        case end
        /// The first entry at or after this time.
        case time(Date)
        /// The first entry after a `JournalEntry.cursor`, even if the entry at the cursor was deleted.
        case after(cursor: String)
    }

    private let alternatives: [[String: String]]
    private let start: Start
    private var isNewestFirst = false
    /// The fields that the entries get, or nil for all. Leaving out fields makes reading faster.
    package var selectedFields: [String]?

    /// Creates a query. Each dictionary in `alternatives` maps field names to values, and an entry is selected if it
    /// has all the values of at least one dictionary. If `alternatives` is empty, the query selects all entries.
    public init(matching alternatives: [[String: String]] = [], from start: Start = .beginning) {
        self.alternatives = alternatives.contains([:]) ? [] : alternatives
        self.start = start
    }

    /// Calls `body` with each entry, oldest first. With `follow`, then waits for new entries until the task is
    /// cancelled.
    ///
    /// `body` runs on a separate thread, and may block it.
    ///
    /// - Throws: `SystemdError`, `CancellationError`, or the error of `body`.
    public func read(follow: Bool = false, _ body: @escaping @Sendable (JournalEntry) throws -> Void) async throws {
        let reader = Reader()
        try await withTaskCancellationHandler {
            try await Self.withJournal { try reader.read(self, from: $0, follow: follow, body) }
        } onCancel: {
            reader.isCancelled.store(true, ordering: .relaxed)
        }
    }

    /// Whether any entry of the journal has a value of `field` that begins with `prefix`. This reads only an index.
    package static func hasValue(of field: String, beginningWith prefix: String) async throws -> Bool {
        try await Self.withJournal { journal in
            try check(holdfast_sd_journal_query_unique(journal, field))
            let wanted = Array("\(field)=\(prefix)".utf8)
            var (data, count): (UnsafeRawPointer?, Int) = (nil, 0)
            while try check(holdfast_sd_journal_enumerate_available_unique(journal, &data, &count)) > 0 {
                if UnsafeRawBufferPointer(start: data, count: count).starts(with: wanted) { return true }
            }
            return false
        }
    }

    /// Opens the journal, and calls `body` on a separate thread. libsystemd allows only one thread to use an open
    /// journal.
    private static func withJournal<Value: Sendable>(_ body: @escaping @Sendable (OpaquePointer?) throws -> Value)
        async throws -> Value
    {
        try await withCheckedThrowingContinuation { done in
            DispatchQueue(label: "journal reader").async {
                let result = Result {
                    var journal: OpaquePointer?
                    let flags = Int32(SD_JOURNAL_LOCAL_ONLY | SD_JOURNAL_ALL_NAMESPACES)
                    try check(holdfast_sd_journal_open_namespace(&journal, nil, flags))
                    defer { holdfast_sd_journal_close(journal) }
                    return try body(journal)
                }
                done.resume(with: result)
            }
        }
    }

    /// Returns the last `count` entries that `isIncluded` accepts, oldest first. Does not read earlier entries.
    package func last(_ count: Int, where isIncluded: @escaping @Sendable (JournalEntry) -> Bool = { _ in true })
        async throws -> [JournalEntry]
    {
        struct Complete: Error {}
        var query = JournalQuery(matching: self.alternatives)
        (query.isNewestFirst, query.selectedFields) = (true, self.selectedFields)
        let entries = Locked<[JournalEntry]>([])
        do {
            try await query.read { entry in
                if case .time(let start) = self.start, entry.time < start { throw Complete() }
                guard entries.withLock({ $0.count }) < count else { throw Complete() }
                if isIncluded(entry) { entries.withLock { $0.append(entry) } }
            }
        } catch is Complete {}
        return entries.withLock { $0.reversed() }
    }

    private final class Reader: Sendable {
        let isCancelled = Atomic(false)

        func read(
            _ query: JournalQuery,
            from journal: OpaquePointer?,
            follow: Bool,
            _ body: (JournalEntry) throws -> Void
        ) throws {
            let fields = query.selectedFields?.map { (name: $0, bytes: Array($0.utf8)) }
            // Asking for the descriptor makes libsystemd watch the journal's files. Do this before reading, so that the
            // reader notices if journald switches to a new file.
            if follow { try check(holdfast_sd_journal_get_fd(journal)) }
            try query.seek(journal)
            if query.isNewestFirst { try check(holdfast_sd_journal_seek_tail(journal)) }
            while !self.isCancelled.load(ordering: .relaxed) {
                if try check(
                    query.isNewestFirst ? holdfast_sd_journal_previous(journal) : holdfast_sd_journal_next(journal)
                ) > 0 {
                    if case .after(let cursor) = query.start, holdfast_sd_journal_test_cursor(journal, cursor) > 0 {
                        continue
                    }
                    try body(JournalEntry(currentIn: journal, selecting: fields))
                } else if follow {
                    try check(holdfast_sd_journal_wait(journal, 250_000))
                } else {
                    return
                }
            }
            throw CancellationError()
        }
    }

    private func seek(_ journal: OpaquePointer?) throws(SystemdError) {
        switch self.start {
        case .beginning: break
        case .end:
            // From systemd 254 on, a reader finds new entries only if it has first moved back to the last one. Move
            // back before adding the filters below, because the journal may not contain a matching entry yet.
            try check(holdfast_sd_journal_seek_tail(journal))
            if try check(holdfast_sd_journal_previous(journal)) == 0 {
                try check(holdfast_sd_journal_seek_head(journal))
            }
        case .time(let time):
            let seconds = time.timeIntervalSince1970
            try check(
                holdfast_sd_journal_seek_realtime_usec(
                    journal,
                    seconds > 0 ? UInt64((min(seconds, 1e12) * 1e6).rounded()) : 0
                )
            )
        case .after(let cursor):
            try check(holdfast_sd_journal_seek_cursor(journal, cursor), remedy: "use the cursor of a JournalEntry")
        }
        for fields in self.alternatives {
            for (name, value) in fields {
                let match = Array("\(name)=\(value)".utf8)
                try check(
                    holdfast_sd_journal_add_match(journal, match, match.count),
                    remedy: "use only A-Z, 0-9 and _ in the name of a field"
                )
            }
            try check(holdfast_sd_journal_add_disjunction(journal))
        }
    }
}

extension JournalEntry {
    fileprivate init(currentIn journal: OpaquePointer?, selecting selected: [(name: String, bytes: [UInt8])]?)
        throws(SystemdError)
    {
        var cursor: UnsafeMutablePointer<CChar>?
        defer { free(cursor) }
        var microseconds: UInt64 = 0
        try check(holdfast_sd_journal_get_cursor(journal, &cursor))
        try check(holdfast_sd_journal_get_realtime_usec(journal, &microseconds))
        self.init(
            cursor: cursor.map { String(cString: $0) } ?? "",
            time: Date(timeIntervalSince1970: Double(microseconds) / 1e6),
            fields: Dictionary(minimumCapacity: 12)
        )
        var (data, count): (UnsafeRawPointer?, Int) = (nil, 0)
        while holdfast_sd_journal_enumerate_available_data(journal, &data, &count) > 0 {
            let bytes = UnsafeRawBufferPointer(start: data, count: min(count, 64 << 10))
            let name = bytes.prefix { $0 != UInt8(ascii: "=") }
            let key =
                if let selected {
                    selected.first { $0.bytes.count == name.count && $0.bytes.elementsEqual(name) }?.name
                } else {
                    String(decoding: name, as: UTF8.self) as String?
                }
            guard let key else { continue }
            let value = UnsafeRawBufferPointer(rebasing: bytes.dropFirst(name.count + 1))
            self.fields[key, default: []].insert(String(decoding: value, as: UTF8.self))
        }
    }
}

private let missingLibraryRemedy =
    "install libsystemd, which is in Debian's package libsystemd0. The static programs of the image cannot load it, so use a package or the archive"

/// Returns the result of a call to libsystemd, or throws if it is negative.
@discardableResult
private func check(_ result: Int32, remedy: String = "check it with 'journalctl --verify'") throws(SystemdError)
    -> Int32
{
    guard result < 0 else { return result }
    let remedy = result == -ELIBACC ? missingLibraryRemedy : remedy
    throw SystemdError("cannot read the journal (\(String(cString: strerror(-result)))): \(remedy)", code: -result)
}
