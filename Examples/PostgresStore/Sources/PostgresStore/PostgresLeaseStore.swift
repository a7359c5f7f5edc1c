import CLibpq
import Glibc
import HoldfastClient
import Synchronization

/// Keeps leases in a table of PostgreSQL 13 or newer. Its calls block, which a `LeaseStore` may do.
public final class PostgresLeaseStore: LeaseStore {
    /// An error of the server or the connection.
    public struct Failure: Error, CustomStringConvertible {
        /// The message of libpq.
        public let description: String
    }

    /// A version is a random UUID, so it never repeats, even after a deletion.
    public static let schema = """
        CREATE TABLE IF NOT EXISTS leases (
            name text PRIMARY KEY, holder text, instance text NOT NULL, token numeric(20) NOT NULL,
            milliseconds bigint NOT NULL, value text, version uuid NOT NULL DEFAULT gen_random_uuid())
        """

    private let conninfo: String
    /// A connection that no call uses now. Each connection is used by one call at a time.
    private let idle = Mutex<Connection?>(nil)

    /// - Parameter conninfo: a connection string of libpq, such as `host=db dbname=shop`.
    public init(_ conninfo: String) { self.conninfo = conninfo }

    /// Returns the row of a lease.
    public func read(_ name: String) throws -> LeaseRecord? {
        let query = "SELECT holder, instance, token, milliseconds, value, version FROM leases WHERE name = $1"
        guard let row = try self.firstRow(query, [name]) else { return nil }
        guard let instance = row[1], let token = row[2].flatMap({ UInt64($0) }),
            let milliseconds = row[3].flatMap({ Int64($0) })
        else { throw Failure(description: "the row of the lease \(name) is not valid") }
        return LeaseRecord(
            holder: row[0],
            instance: instance,
            token: token,
            duration: .milliseconds(milliseconds),
            value: row[4],
            version: row[5]
        )
    }

    /// Inserts the row of a lease, or updates it if its version is unchanged.
    public func write(_ record: LeaseRecord, to name: String) throws -> String? {
        let milliseconds = Int64((record.duration / .milliseconds(1)).rounded(.up))
        let values = [name, record.holder, record.instance, "\(record.token)", "\(milliseconds)", record.value]
        guard let version = record.version else {
            let insert = "INSERT INTO leases VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING RETURNING version"
            return try self.firstRow(insert, values)?[0]
        }
        let update = """
            UPDATE leases SET holder = $2, instance = $3, token = $4, milliseconds = $5, value = $6, version = DEFAULT
            WHERE name = $1 AND version = $7 RETURNING version
            """
        return try self.firstRow(update, values + [version])?[0]
    }

    /// Runs one statement, and returns its first row.
    @discardableResult
    public func firstRow(_ statement: String, _ parameters: [String?] = []) throws -> [String?]? {
        let connection = try self.idle.withLock { $0.take() } ?? Connection(self.conninfo)
        let row = try connection.firstRow(statement, parameters)
        self.idle.withLock { $0 = connection }
        return row
    }
}

/// This is safe to send, because the store gives a connection to only one thread at a time.
private final class Connection: @unchecked Sendable {
    private let handle: OpaquePointer?

    init(_ conninfo: String) throws {
        // The limits end the calls that hang. Later keys take precedence, so `conninfo` can change them.
        let settings = [
            ("connect_timeout", "5"), ("tcp_user_timeout", "10000"), ("keepalives_idle", "5"), ("dbname", conninfo),
        ]
        self.handle = withCStrings(settings.map(\.0)) { keys in
            withCStrings(settings.map(\.1)) { PQconnectdbParams(keys, $0, 1) }
        }
        guard PQstatus(self.handle) == CONNECTION_OK else { throw self.failure }
        // A confirmed write must survive a crash, even if the database's default is faster.
        _ = try self.firstRow(
            "SELECT set_config('synchronous_commit', 'on', false), set_config('statement_timeout', '5s', false)",
            []
        )
    }

    deinit { PQfinish(self.handle) }

    private var failure: PostgresLeaseStore.Failure {
        .init(description: String(cString: PQerrorMessage(self.handle)).split(separator: "\n").joined(separator: " "))
    }

    func firstRow(_ statement: String, _ parameters: [String?]) throws -> [String?]? {
        let result = withCStrings(parameters) {
            PQexecParams(self.handle, statement, Int32(parameters.count), nil, $0, nil, nil, 0)
        }
        defer { PQclear(result) }
        guard [PGRES_TUPLES_OK, PGRES_COMMAND_OK].contains(PQresultStatus(result)) else { throw self.failure }
        guard PQntuples(result) > 0 else { return nil }
        return (0..<PQnfields(result)).map {
            PQgetisnull(result, 0, $0) == 1 ? nil : String(cString: PQgetvalue(result, 0, $0))
        }
    }
}

/// Calls `body` with an array of C strings that ends with a null pointer.
private func withCStrings<Result>(_ texts: [String?], _ body: ([UnsafePointer<CChar>?]) -> Result) -> Result {
    let copies = texts.map { $0.flatMap { strdup($0) } }
    defer { for copy in copies { free(copy) } }
    return body(copies.map { UnsafePointer($0) } + [nil])
}
