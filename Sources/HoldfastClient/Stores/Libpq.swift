import Glibc

/// The functions of PostgreSQL's client library. It is loaded on first use, so other programs neither need it nor wait
/// for it.
struct Libpq: Sendable {
    typealias Handle = OpaquePointer?
    typealias Text = UnsafePointer<CChar>?
    typealias Receiver = @convention(c) (UnsafeMutableRawPointer?, Handle) -> Void

    // The values of `ExecStatusType`, and the codes of `PQresultErrorField`.
    static let fatalError: Int32 = 7
    static let pipelineSync: Int32 = 10
    static let stateField: Int32 = .init(UInt8(ascii: "C"))
    static let messageField: Int32 = .init(UInt8(ascii: "M"))
    static let severityField: Int32 = .init(UInt8(ascii: "V"))

    static let shared: Result<Libpq, LeaseClientError> = Result { () throws(LeaseClientError) in try Libpq() }

    let parse: @Sendable @convention(c) (Text, Handle) -> Handle
    let freeOptions: @Sendable @convention(c) (Handle) -> Void
    let connect: @Sendable @convention(c) (UnsafePointer<Text>, UnsafePointer<Text>, Int32) -> Handle
    let finish: @Sendable @convention(c) (Handle) -> Void
    let status: @Sendable @convention(c) (Handle) -> Int32
    let errorMessage: @Sendable @convention(c) (Handle) -> Text
    let needsPassword: @Sendable @convention(c) (Handle) -> Int32
    let socket: @Sendable @convention(c) (Handle) -> Int32
    let setNoticeReceiver: @Sendable @convention(c) (Handle, Receiver, UnsafeMutableRawPointer?) -> Handle
    let enterPipelineMode: @Sendable @convention(c) (Handle) -> Int32
    let send:
        @Sendable @convention(c) (Handle, Text, Int32, Handle, UnsafePointer<Text>, Handle, Handle, Int32) -> Int32
    let sync: @Sendable @convention(c) (Handle) -> Int32
    let consumeInput: @Sendable @convention(c) (Handle) -> Int32
    let isBusy: @Sendable @convention(c) (Handle) -> Int32
    let nextResult: @Sendable @convention(c) (Handle) -> Handle
    let resultStatus: @Sendable @convention(c) (Handle) -> Int32
    let errorField: @Sendable @convention(c) (Handle, Int32) -> Text
    let rowCount: @Sendable @convention(c) (Handle) -> Int32
    let columnCount: @Sendable @convention(c) (Handle) -> Int32
    let isNull: @Sendable @convention(c) (Handle, Int32, Int32) -> Int32
    let value: @Sendable @convention(c) (Handle, Int32, Int32) -> Text
    let clear: @Sendable @convention(c) (Handle) -> Void

    private init() throws(LeaseClientError) {
        guard let library: UnsafeMutableRawPointer = dlopen("libpq.so.5", RTLD_NOW) else {
            throw LeaseClientError(
                .configuration,
                dlerror().map { "leases in PostgreSQL need libpq: install the package libpq5 (\(String(cString: $0)))" }
                    ?? "the static program cannot load libpq: for leases in PostgreSQL, use Holdfast's Debian package or archive"
            )
        }
        func load<Function>(_ name: String) throws(LeaseClientError) -> Function {
            guard let address: UnsafeMutableRawPointer = dlsym(library, name) else {
                throw LeaseClientError(.configuration, "leases in PostgreSQL need libpq 14 or newer: upgrade libpq5")
            }
            return unsafeBitCast(address, to: Function.self)
        }
        // OpenSSL must not free its state when the process exits, because a call may still use it.
        let initializeOpenSSL: (@convention(c) (UInt64, Handle) -> Int32)? = dlsym(library, "OPENSSL_init_crypto").map {
            unsafeBitCast($0, to: (@convention(c) (UInt64, Handle) -> Int32).self)
        }
        let noAtExit: UInt64 = 0x80000
        _ = initializeOpenSSL?(noAtExit, nil)
        self.parse = try load("PQconninfoParse")
        self.freeOptions = try load("PQconninfoFree")
        self.connect = try load("PQconnectdbParams")
        self.finish = try load("PQfinish")
        self.status = try load("PQstatus")
        self.errorMessage = try load("PQerrorMessage")
        self.needsPassword = try load("PQconnectionNeedsPassword")
        self.socket = try load("PQsocket")
        self.setNoticeReceiver = try load("PQsetNoticeReceiver")
        self.enterPipelineMode = try load("PQenterPipelineMode")
        self.send = try load("PQsendQueryParams")
        self.sync = try load("PQpipelineSync")
        self.consumeInput = try load("PQconsumeInput")
        self.isBusy = try load("PQisBusy")
        self.nextResult = try load("PQgetResult")
        self.resultStatus = try load("PQresultStatus")
        self.errorField = try load("PQresultErrorField")
        self.rowCount = try load("PQntuples")
        self.columnCount = try load("PQnfields")
        self.isNull = try load("PQgetisnull")
        self.value = try load("PQgetvalue")
        self.clear = try load("PQclear")
    }
}

/// Calls `body` with an array of C strings that ends with a null pointer.
func withCStrings<Value>(_ texts: [String?], _ body: ([Libpq.Text]) -> Value) -> Value {
    let copies: [UnsafeMutablePointer<CChar>?] = texts.map { $0.flatMap { strdup($0) } }
    defer { for copy in copies { free(copy) } }
    return body(copies.map { UnsafePointer($0) } + [nil])
}
