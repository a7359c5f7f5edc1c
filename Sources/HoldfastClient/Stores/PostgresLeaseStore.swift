import Dispatch
import HoldfastExternalPrograms
import HoldfastUtilities

/// Keeps leases in the table `public.holdfast_leases` of PostgreSQL, which it creates if necessary. Thread-safe.
///
/// The store loads libpq 14 or newer when it is created, so building needs no further package. All leases of one store
/// share one connection, which may go through PgBouncer in transaction mode. `docs/leases/stores.md` is the guide.
public final class PostgresLeaseStore: LeaseStore {
    // The name has its schema, because hosts with different search paths would otherwise use different tables.
    private static let table: String = "public.holdfast_leases"
    private static let creation: String = """
        CREATE TABLE IF NOT EXISTS \(table) (name text PRIMARY KEY, holder text, instance text NOT NULL, \
        token numeric(20) NOT NULL, milliseconds bigint NOT NULL, value text, epoch text NOT NULL)
        """
    /// Changes whenever writes may have been lost: after a restart, a failover, or a restore of a whole table.
    private static let epoch: String =
        "(extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint || '/' || '\(table)'::regclass::oid"
    /// `xmin` is the transaction that has written the row. A new epoch makes each standby begin its wait again.
    private static let version: String = "\(epoch) || '/' || xmin::text"
    private static let missingTable: String = "42P01"
    /// The errors with which the creation of the table fails if another host is faster.
    private static let createdByOther: [String] = ["23505", "42P07", "42710"]

    private typealias Row = PostgresConnection.Row
    private typealias Refusal = PostgresConnection.Refusal

    private enum Kind { case read, insertion, update }

    /// The connection, which only `queue` uses. That makes it safe to send.
    private final class Session: @unchecked Sendable {
        var connection: PostgresConnection?
        var hasUsedTable: Bool = false
    }

    private let url: String
    private let library: Libpq
    private let queue: DispatchQueue = .init(label: "postgres")
    private let session: Session = .init()
    /// How many callers have stopped waiting.
    private let cancellations: Locked<Int> = .init(0)

    /// Creates a store without connecting.
    ///
    /// - Parameter url: a URL of libpq, such as `postgres://holdfast@db.example/shop`. libpq's variables, such as
    ///   `PGPASSFILE`, apply too. Only the URL can change `connect_timeout` and `target_session_attrs`.
    /// - Throws: `LeaseClientError` with the code `configuration` if the URL is not valid, or libpq is missing.
    public init(url: String) throws(LeaseClientError) {
        let library: Libpq = try Libpq.shared.get()
        let options: Libpq.Handle = PostgresURL(url)?.isUnambiguous == true ? library.parse(url, nil) : nil
        // Show neither the URL nor libpq's error, because both can contain the password.
        guard options != nil else {
            throw LeaseClientError(
                .configuration,
                "the URL of PostgreSQL is not valid: write postgres://USER@HOST:PORT/DATABASE with parameters that libpq knows, "
                    + "and percent-encode special characters, such as %40 for @ and %2F for /"
            )
        }
        library.freeOptions(options)
        (self.url, self.library) = (url, library)
    }

    /// Returns the row of a lease. The release of a tenure that began before a restart or a failover does not count.
    public func read(_ name: String) async throws -> LeaseRecord? {
        // With the duration 0, a record is not released, and each contender waits for its own duration.
        let query: String = """
            SELECT holder, instance, token, CASE WHEN holder IS NULL AND epoch <> \(Self.epoch) THEN 0 ELSE milliseconds END,
                value, \(Self.version) FROM \(Self.table) WHERE name = $1
            """
        guard let row: Row = try await self.run(query, on: name, as: .read) else { return nil }
        guard let instance: String = row[1], let token: UInt64 = row[2].flatMap({ UInt64($0) }),
            let milliseconds: Int64 = row[3].flatMap({ Int64($0) })
        else {
            throw LeaseClientError(
                .unknownReply,
                "the row of the lease \(name) is not valid: delete it from \(Self.table)"
            )
        }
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
    public func write(_ record: LeaseRecord, to name: String) async throws -> String? {
        let milliseconds: Int64 = .init((record.duration / .milliseconds(1)).rounded(.up))
        let values: [String?] = [record.holder, record.instance, "\(record.token)", "\(milliseconds)", record.value]
        let columns: String = "holder, instance, token, milliseconds, value, epoch"
        guard let version: String = record.version else {
            let insert: String = """
                INSERT INTO \(Self.table) (name, \(columns)) VALUES ($1, $2, $3, $4, $5, $6, \(Self.epoch))
                ON CONFLICT DO NOTHING RETURNING \(Self.version)
                """
            return try await self.run(insert, on: name, values, as: .insertion)?[0]
        }
        // A renewal keeps the epoch of its claim. Otherwise it would make a lease from before a failover look new,
        // although the old server may have granted that lease to another holder since.
        let update: String = """
            UPDATE \(Self.table) SET (\(columns)) = ($2, $3, $4, $5, $6, CASE WHEN token = $4 THEN epoch ELSE \(Self.epoch) END)
            WHERE name = $1 AND \(Self.version) = $7 RETURNING \(Self.version)
            """
        return try await self.run(update, on: name, values + [version], as: .update)?[0]
    }

    /// Runs a statement whose first parameter is the name of a lease. Returns nil if it finds no row or no table.
    private func run(_ statement: String, on name: String, _ values: [String?] = [], as kind: Kind)
        async throws -> Row?
    {
        guard name.utf8.count <= 512, name.utf8.allSatisfy({ $0 >= 0x20 }) else {
            throw LeaseClientError(
                .notValid,
                "the name of a lease can have at most 512 bytes, and no control characters"
            )
        }
        let (result, cancellation): (FirstResult<Row?>, CancellationToken) = (.init(), .init())
        self.queue.async {
            guard !cancellation.isCancelled else { return }
            let cancellations: Int = self.cancellations.withLock { $0 }
            // All leases share the connection, and a standby's read has no time limit. So a read gives up when any
            // caller is cancelled, or it could block them all on a dead connection.
            let isWanted: () -> Bool = {
                kind == .read ? self.cancellations.withLock { $0 } == cancellations : !cancellation.isCancelled
            }
            result.complete(Result { try self.runNow(statement, [name] + values, as: kind, isWanted) })
        }
        do { return try await result.valueUnlessCancelled() } catch is CancellationError {
            cancellation.cancel()
            self.cancellations.withLock { $0 += 1 }
            throw CancellationError()
        }
    }

    private func runNow(_ statement: String, _ parameters: [String?], as kind: Kind, _ isWanted: () -> Bool) throws
        -> Row?
    {
        do {
            let connection = try self.session.connection ?? PostgresConnection(url: self.url, library: self.library)
            self.session.connection = connection
            let start: Uptime = .sinceBoot()
            return try self.firstRow(of: statement, parameters, as: kind) {
                try connection.firstRow(of: $0, $1) { .sinceBoot() - start > .seconds(isWanted() ? 10 : 1.5) }
            }
        } catch let refusal as Refusal {
            let problem: String = "PostgreSQL has refused a statement (\(refusal.message))"
            // The role lacks a privilege, or the schema is missing.
            guard ["42501", "3F000"].contains(refusal.state) else { throw LeaseClientError(.refused, problem) }
            let grant: String = "GRANT SELECT, INSERT, UPDATE ON \(Self.table) TO your_role"
            throw self.softened(
                .init(.unauthorized, "\(problem): as an administrator, run: \(Self.creation); \(grant);")
            )
        } catch let error as LeaseClientError {
            self.session.connection = nil
            throw self.softened(error)
        }
    }

    /// Runs a statement through `run`, and creates the table if an insertion needs it.
    private func firstRow(
        of statement: String,
        _ parameters: [String?],
        as kind: Kind,
        _ run: (String, [String?]) throws -> Row?
    ) throws -> Row? {
        do {
            let row: Row? = try run(statement, parameters)
            self.session.hasUsedTable = true
            return row
        } catch let refusal as Refusal where refusal.state == Self.missingTable {
            guard kind == .insertion else { return nil }
            do { _ = try run(Self.creation, []) } catch let refusal as Refusal
                where Self.createdByOther.contains(refusal.state)
            {}
            return try run(statement, parameters)
        }
    }

    /// Lets a standby keep waiting while an administrator replaces its password, or restores its database.
    private func softened(_ error: LeaseClientError) -> LeaseClientError {
        error.endsWaitForStore && self.session.hasUsedTable ? LeaseClientError(.refused, error.message) : error
    }
}
