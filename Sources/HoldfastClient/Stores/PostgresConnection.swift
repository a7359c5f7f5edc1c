import Glibc
import HoldfastUtilities

/// One connection to PostgreSQL. Its calls block, and only one thread at a time may use it.
///
/// It sets nothing for the session, because a pooler can run each transaction in another one.
final class PostgresConnection {
    typealias Row = [String?]

    /// An error that the server has reported for a statement. The connection can still be used.
    struct Refusal: Error {
        /// The SQLSTATE.
        let state: String
        let message: String
    }

    /// The first statement of each transaction. It turns `synchronous_commit` on, so that a confirmed write survives a
    /// crash even if the database has turned that setting off.
    private static let preamble: String = """
        SELECT pg_is_in_recovery() OR current_setting('transaction_read_only')::boolean,
            set_config('lock_timeout', '100ms', true), set_config('synchronous_commit', 'on', true),
            set_config('client_min_messages', 'warning', true)
        """
    private static let readOnlyRemedy: String = "name the primary in the URL, or all servers separated by commas"

    /// Whether the default path of the client certificate is inaccessible, as with `ProtectHome=yes`. libpq would then
    /// fail, or silently connect without TLS. It has no such problem with a path that does not exist.
    private static var isHomeHidden: Bool {
        guard getenv("PGSSLCERT") == nil, let home: String = getenv("HOME").map({ String(cString: $0) }) else {
            return false
        }
        return access("\(home)/.postgresql/postgresql.crt", F_OK) != 0 && errno == EACCES
    }

    private let library: Libpq
    private let handle: Libpq.Handle
    private var warning: String?

    init(url: String, library: Libpq) throws(LeaseClientError) {
        // Later keys take precedence, so the URL can change these.
        let settings: KeyValuePairs<String, String?> = [
            "connect_timeout": "3", "target_session_attrs": "read-write", "fallback_application_name": "holdfast",
            "sslcert": Self.isHomeHidden ? "/dev/null/none" : nil, "dbname": url, "client_encoding": "UTF8",
        ]
        self.library = library
        self.handle = withCStrings(settings.map(\.key)) { keys in
            withCStrings(settings.map(\.value)) { library.connect(keys, $0, 1) }
        }
        guard library.status(self.handle) == 0, library.enterPipelineMode(self.handle) == 1 else { throw self.failure }
        let receiver: Libpq.Receiver = { connection, notice in
            connection.map { Unmanaged<PostgresConnection>.fromOpaque($0) }?.takeUnretainedValue().receive(notice)
        }
        _ = library.setNoticeReceiver(self.handle, receiver, Unmanaged.passUnretained(self).toOpaque())
    }

    deinit { self.library.finish(self.handle) }

    /// libpq's latest error, with a remedy. It has no code for an error before the first statement.
    private var failure: LeaseClientError {
        let text: String = (self.library.errorMessage(self.handle).map { String(cString: $0) } ?? "")
            .split(whereSeparator: \.isWhitespace).joined(separator: " ")
        if self.library.needsPassword(self.handle) == 1 || text.contains("authentication failed") {
            let remedy: String =
                "check the user, and the password in the URL or in PGPASSFILE, which this user must own, with the mode 0600"
            return LeaseClientError(.unauthorized, "PostgreSQL has refused the login: \(remedy) (\(text))")
        }
        let remedy: String =
            text.contains("read-only") ? Self.readOnlyRemedy : "check the URL, the password and the server"
        let isMistake: Bool = ["pg_hba.conf", "does not exist", "no such database", " value: "].contains {
            text.contains($0)
        }
        return LeaseClientError(
            isMistake ? .configuration : .unreachable,
            "PostgreSQL is not available: \(remedy) (\(text))"
        )
    }

    private func field(_ code: Int32, of result: Libpq.Handle) -> String? {
        self.library.errorField(result, code).map { String(cString: $0) }
    }

    private func receive(_ notice: Libpq.Handle) {
        guard self.field(Libpq.severityField, of: notice) == "WARNING" else { return }
        self.warning = self.field(Libpq.messageField, of: notice)
    }

    /// Runs one statement in a transaction of its own, in one round trip. Returns its first row.
    ///
    /// - Parameter isOverdue: asked several times a second while the server does not answer.
    /// - Throws: `Refusal`, or a `LeaseClientError`, after which the connection is useless.
    func firstRow(of statement: String, _ parameters: [String?], isOverdue: () -> Bool) throws -> Row? {
        self.warning = nil
        for (text, values) in [(Self.preamble, []), (statement, parameters)] {
            let isSent: Bool = withCStrings(values) {
                self.library.send(self.handle, text, Int32(values.count), nil, $0, nil, nil, 0) == 1
            }
            guard isSent else { throw self.failure }
        }
        guard self.library.sync(self.handle) == 1 else { throw self.failure }

        var (rows, refusal): ([Row?], Refusal?) = ([], nil)
        while true {
            // A null result ends each statement.
            guard let result: OpaquePointer = try self.nextResult(isOverdue: isOverdue) else { continue }
            defer { self.library.clear(result) }
            let status: Int32 = self.library.resultStatus(result)
            if status == Libpq.pipelineSync { break }
            rows.append(self.firstRow(of: result))
            guard status == Libpq.fatalError, refusal == nil else { continue }
            guard let state: String = self.field(Libpq.stateField, of: result) else { throw self.failure }
            refusal = Refusal(state: state, message: self.field(Libpq.messageField, of: result) ?? "")
        }
        // A promotion keeps a replica's start time, so not even a read may come from a replica.
        if rows.first??.first == "t" {
            throw LeaseClientError(.unreachable, "the server of PostgreSQL is read-only: \(Self.readOnlyRemedy)")
        }
        if let refusal { throw refusal }
        // If the wait for a synchronous replica is cancelled, the commit succeeds with only a warning.
        if let warning: String = self.warning { throw Refusal(state: "01000", message: warning) }
        return rows.last ?? nil
    }

    private func nextResult(isOverdue: () -> Bool) throws(LeaseClientError) -> Libpq.Handle {
        while self.library.isBusy(self.handle) == 1 {
            guard !isOverdue() else { throw LeaseClientError(.timedOut, "PostgreSQL has not answered in time") }
            var socket: pollfd = .init(fd: self.library.socket(self.handle), events: Int16(POLLIN), revents: 0)
            poll(&socket, 1, 100)
            guard self.library.consumeInput(self.handle) == 1 else { throw self.failure }
        }
        guard self.library.status(self.handle) == 0 else { throw self.failure }
        return self.library.nextResult(self.handle)
    }

    private func firstRow(of result: Libpq.Handle) -> Row? {
        guard self.library.rowCount(result) > 0 else { return nil }
        return (0..<self.library.columnCount(result)).map { column in
            self.library.isNull(result, 0, column) == 1
                ? nil : self.library.value(result, 0, column).map { String(cString: $0) }
        }
    }
}
