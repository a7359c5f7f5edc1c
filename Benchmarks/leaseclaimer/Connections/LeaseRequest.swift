import HoldfastRPC
import HoldfastWire
import NIOCore

/// Writes calls to the `Lease` facade (a named group of API methods) as JSON, directly into a buffer.
///
/// This program often runs on the same processors as the cluster, so it must use little processor time. Therefore, it
/// does not create a string or a JSON value for each operation.
struct LeaseRequestWriter: Sendable {
    /// What all operations of a call have in common.
    struct Terms: Sendable, Hashable {
        /// A letter before the number in the lease's name. For example, `OpenWorkload` uses `c` for new leases and `x`
        /// for leases that it extends, so both can have the same numbers. Empty for no letter.
        var group = ""
        var duration: TimeAmount
    }

    /// The constant parts of the JSON text for one operation. This is a class, so that using a template retains one
    /// object instead of each part.
    private final class Template: Sendable {
        let terms: Terms
        /// The text before the number in the lease's name.
        let start: [UInt8]
        /// The text between the number in the lease's name and the same number in the holder's name.
        let middle: [UInt8]
        /// The text after the number in the holder's name, without the closing brace.
        let end: [UInt8]

        init(terms: Terms, start: String, middle: String, end: String) {
            self.terms = terms
            (self.start, self.middle, self.end) = (Array(start.utf8), Array(middle.utf8), Array(end.utf8))
        }
    }

    /// The most recently used template for each kind of operation, indexed by `LoadOperation.rawValue`.
    private var templates: [Template?] = LoadOperation.allCases.map { _ in nil }
    private let account: String
    private let prefix: String
    private let runID: String
    private let namespace: String

    /// Creates a writer for the calls of one run.
    ///
    /// - Parameters:
    ///   - account: the account's name. Every holder's name begins with it, because controllers require that from
    ///     accounts with the role `user`.
    ///   - prefix: the start of every lease's name.
    ///   - runID: a part of every holder's name, so that the holders of different runs have different names.
    ///   - namespace: the namespace of the leases, or an empty string for the controllers' default. Not used for
    ///     `critical` claims.
    init(account: String, prefix: String, runID: String, namespace: String) {
        self.account = Self.escaped(account)
        self.prefix = Self.escaped(prefix)
        self.runID = Self.escaped(runID)
        self.namespace = Self.escaped(namespace)
    }

    /// Appends the request for a call to `buffer`.
    ///
    /// - Parameter lease: receives the `Call.owner` of one operation, and returns the number to put into the name of
    ///   that operation's lease.
    mutating func write(
        _ call: Call,
        _ terms: Terms,
        id: UInt32,
        to buffer: inout JSONWriter,
        lease: (_ owner: Int32) -> Int
    ) {
        buffer.writeStaticString("{\"request-id\":")
        buffer.writeDecimal(UInt64(id))
        buffer.writeStaticString(",\"type\":\"Lease\",\"version\":1,\"request\":\"")
        buffer.writeStaticString(Self.method(call.operation))
        buffer.writeStaticString("\",\"params\":{\"leases\":[")
        let template = self.template(call.operation, terms)
        for index in 0..<call.count {
            if index > 0 { buffer.writeStaticString(",") }
            Self.write(lease(call.owner(index)), template, to: &buffer)
        }
        buffer.writeStaticString("],\"timeout-ms\":")
        // Send a timeout that ends slightly before this program's own deadline for the call. If the controller cannot
        // complete the call in time, its response then usually still arrives before that deadline.
        let timeout = call.deadline - call.sent
        buffer.writeDecimal(max(max(timeout - .milliseconds(100), timeout * 0.5).wholeMilliseconds, 1))
        buffer.writeStaticString("}}")
    }

    private static func method(_ operation: LoadOperation) -> StaticString {
        switch operation {
        case .claim, .critical: "Claim"
        case .extend: "Extend"
        case .wait, .login, .ping: preconditionFailure("an open loop sends only claims and extensions")
        }
    }

    private mutating func template(_ operation: LoadOperation, _ terms: Terms) -> Template {
        if let template = self.templates[operation.rawValue], template.terms == terms { return template }
        let name = "\(self.prefix)-\(terms.group)"
        let namespace = operation == .critical ? "singular-controller" : self.namespace
        let afterName = namespace.isEmpty ? "\"" : #"","namespace":"\#(namespace)""#
        let middle = #"\#(afterName),"holder":"\#(self.account)/\#(name)"#
        let end = #"@\#(self.runID)","duration-ms":\#(max(terms.duration.wholeMilliseconds, 1))"#
        let start = #"{"lease":"\#(name)"#
        let template = Template(terms: terms, start: start, middle: middle, end: end)
        self.templates[operation.rawValue] = template
        return template
    }

    private static func write(_ lease: Int, _ template: Template, to buffer: inout JSONWriter) {
        template.start.withUnsafeBytes { buffer.writeBytes($0) }
        buffer.writeDecimal(UInt64(lease))
        template.middle.withUnsafeBytes { buffer.writeBytes($0) }
        buffer.writeDecimal(UInt64(lease))
        template.end.withUnsafeBytes { buffer.writeBytes($0) }
        buffer.writeStaticString("}")
    }

    /// Returns the text as the content of a JSON string, without the quotes. Control characters below U+0020 are
    /// removed, because controllers reject them.
    private static func escaped(_ text: String) -> String {
        var buffer = ByteBuffer()
        buffer.writeJSON(.string(String(text.unicodeScalars.filter { $0.value >= 0x20 })))
        return String(decoding: buffer.readableBytesView.dropFirst().dropLast(), as: UTF8.self)
    }
}
