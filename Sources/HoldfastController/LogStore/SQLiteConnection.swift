import HoldfastCSQLite

/// An error of SQLite, with its primary result code.
struct SQLiteError: Error, CustomStringConvertible {
    var code: Int32
    var message: String

    var description: String { "SQLite error \(self.code): \(self.message)" }
}

/// An open SQLite database. Use it from one thread at a time.
///
/// This class calls SQLite's C interface directly. The Swift libraries for SQLite import all of Foundation, which would
/// increase the memory of a newly started controller by a quarter.
final class SQLiteConnection {
    /// The value for a `?` in a statement.
    enum Argument {
        /// SQLite has only signed integers, so this is stored as the `Int64` with the same bit pattern.
        case number(UInt64?)
        case text(String)
        case bytes([UInt8])
    }

    /// The current row of a query. Its methods throw if a value has the wrong type, which can happen in a damaged file.
    struct Row {
        fileprivate let statement: OpaquePointer

        func optionalNumber(at column: Int32) throws -> UInt64? {
            sqlite3_column_type(self.statement, column) == SQLITE_NULL ? nil : try self.number(at: column)
        }

        func number(at column: Int32) throws -> UInt64 {
            try self.require(SQLITE_INTEGER, at: column)
            return UInt64(bitPattern: sqlite3_column_int64(self.statement, column))
        }

        func text(at column: Int32) throws -> String {
            String(decoding: try self.bytes(SQLITE_TEXT, column), as: UTF8.self)
        }

        func bytes(at column: Int32) throws -> [UInt8] { try self.bytes(SQLITE_BLOB, column) }

        private func bytes(_ type: Int32, _ column: Int32) throws -> [UInt8] {
            try self.require(type, at: column)
            guard let start = sqlite3_column_blob(self.statement, column) else { return [] }
            return Array(UnsafeRawBufferPointer(start: start, count: Int(sqlite3_column_bytes(self.statement, column))))
        }

        private func require(_ type: Int32, at column: Int32) throws {
            guard sqlite3_column_type(self.statement, column) == type else {
                throw SQLiteError(code: SQLITE_MISMATCH, message: "column \(column) has a value of the wrong type")
            }
        }
    }

    private var handle: OpaquePointer?
    /// The compiled statements, by their text.
    private var statements: [String: OpaquePointer] = [:]

    /// Opens the file, and creates it if it does not exist.
    init(path: String) throws {
        try self.check(
            sqlite3_open_v2(path, &self.handle, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, nil)
        )
    }

    deinit { try? self.close() }

    /// Closes the file. After this, all other methods throw.
    ///
    /// If this connection has changed nothing, this method turns off SQLite's final checkpoint, so the files stay as
    /// they are. The checkpoint would delete the write-ahead log (WAL), even a damaged one.
    func close() throws {
        if let handle {
            try self.check(holdfast_sqlite_checkpoint_on_close(handle, sqlite3_total_changes64(handle) > 0 ? 1 : 0))
        }
        for statement in exchange(&self.statements, with: [:]).values { sqlite3_finalize(statement) }
        try self.check(sqlite3_close(self.handle.take()))
    }

    /// Whether the system has failed to read or write one of the files since they were opened.
    var hasFileError: Bool { self.handle.map { holdfast_sqlite_file_error($0) != 0 } ?? false }

    /// Runs one or more statements without arguments. Each call compiles them again.
    func execute(_ sql: String) throws { try self.check(sqlite3_exec(self.handle, sql, nil, nil, nil)) }

    /// Runs one statement, and calls `read` for each row of its result.
    func run(_ sql: String, _ arguments: [Argument] = [], read: (Row) throws -> Void = { _ in }) throws {
        var statement = self.statements[sql]
        if statement == nil {
            try self.check(sqlite3_prepare_v2(self.handle, sql, -1, &statement, nil))
            self.statements[sql] = statement
        }
        guard let statement else { return }
        defer {
            sqlite3_reset(statement)
            sqlite3_clear_bindings(statement)
        }
        try self.bind(arguments[...], to: statement) {
            while try self.check(sqlite3_step(statement)) == SQLITE_ROW { try read(Row(statement: statement)) }
        }
    }

    /// Runs a query that has at most one row, and returns what `read` returns for it.
    func fetch<Value>(_ sql: String, _ read: (Row) throws -> Value?) throws -> Value? {
        var value: Value?
        try self.run(sql) { value = try read($0) }
        return value
    }

    func fetchNumber(_ sql: String) throws -> UInt64? { try self.fetch(sql) { try $0.optionalNumber(at: 0) } }

    /// Reads a blob directly into an array. A query would need more memory, because SQLite would first make its own
    /// copy of the blob.
    func readBlob(table: String, column: String, row: Int64) throws -> [UInt8] {
        var blob: OpaquePointer?
        try self.check(sqlite3_blob_open(self.handle, "main", table, column, row, 0, &blob))
        defer { sqlite3_blob_close(blob) }
        var bytes = [UInt8](repeating: 0, count: Int(sqlite3_blob_bytes(blob)))
        try self.check(sqlite3_blob_read(blob, &bytes, sqlite3_blob_bytes(blob), 0))
        return bytes
    }

    /// Overwrites a blob that already has the size of `bytes`. Call this in a transaction.
    func overwriteBlob(table: String, column: String, row: Int64, with bytes: [UInt8]) throws {
        var blob: OpaquePointer?
        try self.check(sqlite3_blob_open(self.handle, "main", table, column, row, 1, &blob))
        defer { sqlite3_blob_close(blob) }
        try self.check(sqlite3_blob_write(blob, bytes, Int32(bytes.count), 0))
    }

    /// Commits all changes that `body` makes, or none of them if it throws.
    func inTransaction(_ body: () throws -> Void) throws {
        try self.run("BEGIN IMMEDIATE")
        do {
            try body()
            try self.run("COMMIT")
        } catch {
            // This fails if SQLite has already rolled the transaction back, for example because the disk is full.
            try? self.run("ROLLBACK")
            throw error
        }
    }

    /// Calls `body` while the arguments are bound. Binding does not copy them.
    private func bind(_ arguments: ArraySlice<Argument>, to statement: OpaquePointer, _ body: () throws -> Void) throws
    {
        let position = Int32(arguments.startIndex + 1)
        func bindRest(after result: Int32) throws {
            try self.check(result)
            try self.bind(arguments.dropFirst(), to: statement, body)
        }
        switch arguments.first {
        case nil: try body()
        case .number(nil): try bindRest(after: sqlite3_bind_null(statement, position))
        case .number(let number?):
            try bindRest(after: sqlite3_bind_int64(statement, position, Int64(bitPattern: number)))
        case .text(let text):
            try text.withCString { try bindRest(after: sqlite3_bind_text(statement, position, $0, -1, nil)) }
        case .bytes([]): try bindRest(after: sqlite3_bind_zeroblob(statement, position, 0))
        case .bytes(let bytes):
            try bytes.withUnsafeBytes {
                try bindRest(after: sqlite3_bind_blob64(statement, position, $0.baseAddress, UInt64($0.count), nil))
            }
        }
    }

    @discardableResult
    private func check(_ result: Int32) throws -> Int32 {
        guard result != SQLITE_OK, result != SQLITE_ROW, result != SQLITE_DONE else { return result }
        let message = self.handle == nil ? sqlite3_errstr(result) : sqlite3_errmsg(self.handle)
        throw SQLiteError(code: result, message: message.map { String(cString: $0) } ?? "")
    }
}
