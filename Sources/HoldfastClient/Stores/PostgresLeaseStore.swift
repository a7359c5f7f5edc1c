import Dispatch
import HoldfastExternalPrograms
import HoldfastUtilities

/// Keeps leases in the table `public.holdfast_leases` of PostgreSQL, and creates that table if it is missing. Thread-safe.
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
    /// Changes whenever writes may have been lost: after a restart, a failover, or a restore of the table.
    private static let epoch: String =
        "(extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint || '/' || '\(table)'::regclass::oid"
    /// `xmin` is the transaction that has written the row. With the epoch, a standby's wait begins again on another server.
    private static let version: String = "\(epoch) || '/' || xmin::text"
    private static let missingTable: String = "42P01"

    /// The connection, which only `queue` uses. That makes it safe to send.
    private final class Session: @unchecked Sendable {
        var connection: PostgresConnection?
        var hasLoggedIn: Bool = false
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
    ///   `PGPASSFILE`, apply too.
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

    /// Returns the row of a lease. A release from before a restart or a failover does not count as one.
    public func read(_ name: String) async throws -> LeaseRecord? {
        let query: String = """
            SELECT holder, instance, token, CASE WHEN holder IS NULL AND epoch <> \(Self.epoch) THEN 0 ELSE milliseconds END,
                value, \(Self.version) FROM \(Self.table) WHERE name = $1
            """
        guard let row: PostgresConnection.Row = try await self.run(query, on: name) else { return nil }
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
        let (columns, row): (String, String) = (
            "holder, instance, token, milliseconds, value, epoch", "$2, $3, $4, $5, $6, \(Self.epoch)"
        )
        if let version: String = record.version {
            let update: String =
                "UPDATE \(Self.table) SET (\(columns)) = (\(row)) WHERE name = $1 AND \(Self.version) = $7"
            return try await self.run("\(update) RETURNING \(Self.version)", on: name, values + [version])?[0]
        }
        let insert: String = "INSERT INTO \(Self.table) (name, \(columns)) VALUES ($1, \(row)) ON CONFLICT DO NOTHING"
        return try await self.run("\(insert) RETURNING \(Self.version)", on: name, values, createsTable: true)?[0]
    }

    /// Runs a statement whose first parameter is the name of a lease. Returns nil if it finds no row or no table.
    private func run(_ statement: String, on name: String, _ values: [String?] = [], createsTable: Bool = false)
        async throws -> PostgresConnection.Row?
    {
        guard name.utf8.count <= 512, name.utf8.allSatisfy({ $0 >= 0x20 }) else {
            throw LeaseClientError(
                .notValid,
                "the name of a lease can have at most 512 bytes, and no control characters"
            )
        }
        let (result, cancellation): (FirstResult<PostgresConnection.Row?>, CancellationToken) = (.init(), .init())
        self.queue.async {
            guard !cancellation.isCancelled else { return }
            result.complete(Result { try self.runNow(statement, [name] + values, createsTable: createsTable) })
        }
        do { return try await result.valueUnlessCancelled() } catch is CancellationError {
            cancellation.cancel()
            self.cancellations.withLock { $0 += 1 }
            throw CancellationError()
        }
    }

    private func runNow(_ statement: String, _ parameters: [String?], createsTable: Bool) throws -> PostgresConnection
        .Row?
    {
        do {
            do { return try self.firstRow(of: statement, parameters) } catch let refusal as PostgresConnection.Refusal
                where refusal.state == Self.missingTable
            {
                guard createsTable else { return nil }
                // These codes mean that another host has just created the table.
                do { _ = try self.firstRow(of: Self.creation, []) } catch let refusal as PostgresConnection.Refusal
                    where ["23505", "42P07", "42710"].contains(refusal.state)
                {}
                return try self.firstRow(of: statement, parameters)
            }
        } catch let refusal as PostgresConnection.Refusal {
            let problem: String = "PostgreSQL has refused a statement (\(refusal.message))"
            // The role lacks a privilege, or the schema is missing.
            guard ["42501", "3F000"].contains(refusal.state) else { throw LeaseClientError(.refused, problem) }
            let grant: String = "GRANT SELECT, INSERT, UPDATE ON \(Self.table) TO your_role"
            throw LeaseClientError(.unauthorized, "\(problem): as an administrator, run: \(Self.creation); \(grant);")
        }
    }

    private func firstRow(of statement: String, _ parameters: [String?]) throws -> PostgresConnection.Row? {
        do {
            let connection = try self.session.connection ?? PostgresConnection(url: self.url, library: self.library)
            (self.session.connection, self.session.hasLoggedIn) = (connection, true)
            let (start, cancellations): (Uptime, Int) = (.sinceBoot(), self.cancellations.withLock { $0 })
            // A dead connection delays all leases. So give it up early if the caller of any of them has lost patience.
            return try connection.firstRow(of: statement, parameters) {
                .sinceBoot() - start > .seconds(self.cancellations.withLock { $0 } == cancellations ? 10 : 1.5)
            }
        } catch var error as LeaseClientError {
            self.session.connection = nil
            // A standby keeps waiting while its password is being replaced.
            if error.code == .unauthorized, self.session.hasLoggedIn { error.code = .refused }
            throw error
        }
    }
}
