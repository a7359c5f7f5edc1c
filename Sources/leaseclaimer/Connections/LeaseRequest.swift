import NIOCore
import RPC

/// Writes calls to the `Lease` facade (a named group of API methods) as JSON, directly into a buffer.
///
/// This program often runs on the same processors as the cluster, so it must use little processor time. Therefore, it
/// does not create a string or a JSON value for each operation.
struct LeaseRequestWriter: Sendable {
    /// One operation of a call.
    struct Item: Sendable, Hashable {
        /// A letter before the number in the lease's name. For example, `OpenWorkload` uses `c` for new leases and `x`
        /// for leases that it extends, so both can have the same numbers. `nil` for no letter.
        var group: UInt8?
        /// The number in the lease's name.
        var lease: Int
        /// Which of the lease's contenders this is, counted from 0.
        var contender: Int
        var duration: TimeAmount
        /// The token of the tenure to extend, or `nil` to send none.
        var token: UInt64?
    }

    private let prefix: [UInt8]
    private let runID: [UInt8]
    private let namespace: [UInt8]
    private let areCandidates: Bool

    /// Creates a writer for the calls of one run.
    ///
    /// - Parameters:
    ///   - prefix: the start of every lease's name.
    ///   - runID: a part of every holder's name, so that the holders of different runs have different names.
    ///   - namespace: the namespace of the leases, or an empty string for the controllers' default. Not used for
    ///     `critical` claims.
    ///   - areCandidates: whether claims make the contender a candidate if the lease is held. A wait then also ends when the
    ///     contender has got the lease.
    init(prefix: String, runID: String, namespace: String, areCandidates: Bool) {
        self.prefix = Self.escaped(prefix)
        self.runID = Self.escaped(runID)
        self.namespace = Self.escaped(namespace)
        self.areCandidates = areCandidates
    }

    /// Appends the request for a call to `buffer`.
    ///
    /// - Parameter item: called for each operation of the call, to get its details. `owner` is explained at
    ///   `Call.owner`.
    func write(_ call: Call, id: UInt32, to buffer: inout JSONWriter, item: (_ owner: Int32) -> Item) {
        buffer.writeStaticString("{\"request-id\":")
        buffer.writeDecimal(UInt64(id))
        buffer.writeStaticString(",\"type\":\"Lease\",\"version\":1,\"request\":\"")
        buffer.writeStaticString(Self.method(call.operation))
        buffer.writeStaticString("\",\"params\":{\"leases\":[")
        for index in 0..<call.count {
            if index > 0 { buffer.writeStaticString(",") }
            self.write(item(call.owner(index)), call.operation, to: &buffer)
        }
        buffer.writeStaticString("],\"timeout-ms\":")
        // Give the controller slightly less time than the call has. So if the controller cannot complete the call in
        // time, its response usually still arrives before the call's deadline.
        let timeout = call.deadline - call.sent
        buffer.writeDecimal(max(max(timeout - .milliseconds(100), timeout * 0.5).wholeMilliseconds, 1))
        buffer.writeStaticString("}}")
    }

    private static func method(_ operation: LoadOperation) -> StaticString {
        switch operation {
        case .claim, .critical: "Claim"
        case .extend: "Extend"
        case .wait: "Wait"
        case .revoke: "Revoke"
        case .login, .ping: preconditionFailure("logins and pings are not calls of the Lease facade")
        }
    }

    private func write(_ item: Item, _ operation: LoadOperation, to buffer: inout JSONWriter) {
        buffer.writeStaticString("{\"lease\":\"")
        self.writeName(item, to: &buffer)
        if operation == .critical {
            buffer.writeStaticString("\",\"namespace\":\"singular-controller")
        } else if !self.namespace.isEmpty {
            buffer.writeStaticString("\",\"namespace\":\"")
            self.namespace.withUnsafeBytes { buffer.writeBytes($0) }
        }
        if operation != .wait || self.areCandidates {
            buffer.writeStaticString("\",\"holder\":\"")
            self.writeName(item, to: &buffer)
            buffer.writeStaticString("/")
            buffer.writeDecimal(item.contender)
            buffer.writeStaticString("@")
            self.runID.withUnsafeBytes { buffer.writeBytes($0) }
        }
        buffer.writeStaticString("\"")
        if operation == .claim || operation == .extend || operation == .critical {
            buffer.writeStaticString(",\"duration-ms\":")
            buffer.writeDecimal(max(item.duration.wholeMilliseconds, 1))
        }
        if let token = item.token {
            buffer.writeStaticString(",\"token\":")
            buffer.writeDecimal(token)
        }
        if operation == .claim, self.areCandidates { buffer.writeStaticString(",\"priority\":0") }
        buffer.writeStaticString("}")
    }

    private func writeName(_ item: Item, to buffer: inout JSONWriter) {
        self.prefix.withUnsafeBytes { buffer.writeBytes($0) }
        buffer.writeStaticString("-")
        if let group = item.group { withUnsafeBytes(of: group) { buffer.writeBytes($0) } }
        buffer.writeDecimal(item.lease)
    }

    /// Returns the text as the content of a JSON string, without the quotes. Control characters below U+0020 are
    /// removed, because controllers reject them.
    private static func escaped(_ text: String) -> [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeJSON(.string(String(text.unicodeScalars.filter { $0.value >= 0x20 })))
        return Array(buffer.readableBytesView.dropFirst().dropLast())
    }
}
