import Leases
import RPC

/// A fast parser for ordinary calls of `Lease.Claim` and `Lease.Extend`. It reads operations directly from the bytes of
/// a message.
///
/// It does not support unusual parameters, and returns `nil` for them and for invalid values. The general parser
/// (`BulkParameters` and `LeaseItem`) then reads the whole call again, and reports an error for each invalid item. A
/// test checks that both parsers read the same operations.
struct BulkFastPath {
    enum Method {
        case claim, extend

        /// Returns `nil` for all other calls.
        init?(_ call: RPCCallName) {
            guard call.facade == "Lease", call.version == 1, call.method == "Extend" || call.method == "Claim" else {
                return nil
            }
            self = call.method == "Extend" ? .extend : .claim
        }

        var name: RPCCallName { RPCCallName(facade: "Lease", version: 1, method: self == .extend ? "Extend" : "Claim") }
    }

    /// In calls with more bytes than this, `read` copies the name of the model, so that threads do not contend for the
    /// reference count of one string.
    private static let smallCallBytes = 1_024

    private var cursor: JSONReader
    private let method: Method
    private let model: String
    private let ids: OperationIDs
    // The namespace and the holder of the previous item. The next item usually has the same ones, and then shares these
    // strings.
    private var lastNamespace = LeaseCallLimits.defaultNamespace
    private var lastHolder = ""
    private var latestNotAfter = GlobalTime.zero

    /// During an overload, calls of `Claim` with more bytes than this are rejected without parsing them.
    static let largeCallBytes = 4 << 10

    /// Counts the items of a call without parsing them. Returns `nil` if there are none or too many, or if the call may name the
    /// namespace of the controllers' own leases. A name with escapes could be that namespace.
    static func countOrdinaryItems(_ bytes: UnsafeBufferPointer<UInt8>) -> Int? {
        var (objects, index) = (0, 0)
        while index < bytes.count {
            if bytes[index] == UInt8(ascii: "{") { objects += 1 }
            if bytes[index] == UInt8(ascii: "\"") {
                let start = index + 1
                repeat {
                    index = bytes.endOfPlainText(from: index + 1)
                    guard index < bytes.count, bytes[index] != UInt8(ascii: "\\") else { return nil }
                } while bytes[index] != UInt8(ascii: "\"")
                if UnsafeBufferPointer(rebasing: bytes[start..<index]).equals("singular-controller") { return nil }
            }
            index += 1
        }
        return (1...LeaseCallLimits.itemsPerCall).contains(objects - 1) ? objects - 1 : nil
    }

    /// Reads the parameters of a call. Returns `nil` if the general parser must read them.
    ///
    /// - Parameters:
    ///   - model: the cluster's only model. The result is `nil` if an item names another model.
    ///   - now: the global time, to check that `not-after-ms` is not too far in the future. `nil` while Raft is not
    ///     running. Then only the replicas check this.
    static func read(
        _ method: Method,
        _ bytes: UnsafeBufferPointer<UInt8>,
        model: String,
        now: @autoclosure () -> GlobalTime?,
        ids: OperationIDs
    ) -> (operations: [LeaseOperation], timeout: Duration)? {
        // In large calls, many operations refer to the name of the model. Copy the name, because otherwise all threads
        // contend for the reference count of one string.
        let model = bytes.count > Self.smallCallBytes ? String(decoding: Array(model.utf8), as: UTF8.self) : model
        var reader = BulkFastPath(cursor: JSONReader(bytes), method: method, model: model, ids: ids)
        guard let call = reader.readCall() else { return nil }
        guard reader.latestNotAfter > .zero, let now = now() else { return call }
        return reader.latestNotAfter > now.advanced(byMilliseconds: LeaseLimits.notAfterHorizonMilliseconds)
            ? nil : call
    }

    private mutating func readCall() -> (operations: [LeaseOperation], timeout: Duration)? {
        guard self.cursor.skip(UInt8(ascii: "{")) else { return nil }
        var operations: [LeaseOperation]?
        var timeout: Int64?
        repeat {
            guard let key = self.cursor.plainKey() else { return nil }
            if key.equals("leases"), operations == nil {
                operations = self.readItems()
                if operations == nil { return nil }
            } else if key.equals("timeout-ms"), timeout == nil {
                timeout = self.cursor.wholeNumber()
                guard let timeout, LeaseCallLimits.timeoutMilliseconds.contains(timeout) else { return nil }
            } else {
                return nil
            }
        } while self.cursor.skip(UInt8(ascii: ","))
        guard self.cursor.skip(UInt8(ascii: "}")), self.cursor.isAtEnd(), let operations else { return nil }
        return (operations, .milliseconds(timeout ?? LeaseCallLimits.defaultTimeoutMilliseconds))
    }

    private mutating func readItems() -> [LeaseOperation]? {
        guard self.cursor.skip(UInt8(ascii: "[")) else { return nil }
        var operations: [LeaseOperation] = []
        // An item usually has at least 64 bytes.
        operations.reserveCapacity(min(self.cursor.remainingCount / 64, LeaseCallLimits.itemsPerCall))
        repeat {
            guard operations.count < LeaseCallLimits.itemsPerCall, let operation = self.readItem() else { return nil }
            operations.append(operation)
        } while self.cursor.skip(UInt8(ascii: ","))
        return self.cursor.skip(UInt8(ascii: "]")) ? operations : nil
    }

    private struct Item {
        var lease: UnsafeBufferPointer<UInt8>?
        var namespace: UnsafeBufferPointer<UInt8>?
        var model: UnsafeBufferPointer<UInt8>?
        var holder: UnsafeBufferPointer<UInt8>?
        var instance: UnsafeBufferPointer<UInt8>?
        var token: Int64?
        var duration: Int64?
        var operationID: UnsafeBufferPointer<UInt8>?
        var notAfter: Int64?
    }

    private mutating func readItem() -> LeaseOperation? {
        guard self.cursor.skip(UInt8(ascii: "{")) else { return nil }
        var item = Item()
        repeat {
            guard let key = self.cursor.plainKey(), self.readMember(key, of: &item) else { return nil }
        } while self.cursor.skip(UInt8(ascii: ","))
        return self.cursor.skip(UInt8(ascii: "}")) ? self.operation(item) : nil
    }

    private mutating func readMember(_ key: UnsafeBufferPointer<UInt8>, of item: inout Item) -> Bool {
        if key.equals("lease") { return self.readName(&item.lease) }
        if key.equals("holder") { return self.readName(&item.holder) }
        if key.equals("instance") { return self.readName(&item.instance) }
        if key.equals("token"), self.method == .extend { return self.readNumber(&item.token) }
        if key.equals("duration-ms") { return self.readNumber(&item.duration) }
        if key.equals("operation-id") { return self.readName(&item.operationID) }
        if key.equals("not-after-ms") { return self.readNumber(&item.notAfter) }
        if key.equals("namespace") { return self.readName(&item.namespace) }
        if key.equals("model") { return self.readName(&item.model) }
        return false
    }

    private mutating func readName(_ name: inout UnsafeBufferPointer<UInt8>?) -> Bool {
        guard name == nil, let bytes = self.cursor.plainString(), LeaseCallLimits.nameBytes.contains(bytes.count) else {
            return false
        }
        name = bytes
        return true
    }

    private mutating func readNumber(_ number: inout Int64?) -> Bool {
        guard number == nil, let value = self.cursor.wholeNumber() else { return false }
        number = value
        return true
    }

    private mutating func operation(_ item: Item) -> LeaseOperation? {
        guard let lease = item.lease, let name = item.holder, let duration = item.duration,
            LeaseCallLimits.durationMilliseconds.contains(duration), item.model?.equals(string: self.model) ?? true
        else { return nil }
        let id = item.operationID.flatMap { OperationID(hexadecimal: $0) }
        guard (id == nil) == (item.operationID == nil) else { return nil }
        var notAfter = GlobalTime.zero
        if let limit = item.notAfter {
            guard id != nil, (1...LeaseCallLimits.largestInteger).contains(limit) else { return nil }
            notAfter = GlobalTime(milliseconds: UInt64(limit))
            self.latestNotAfter = max(self.latestNotAfter, notAfter)
        }
        guard item.token.map((1...LeaseCallLimits.largestInteger).contains) ?? true else { return nil }
        let namespace = item.namespace.map { Self.string($0, last: &self.lastNamespace) }
        let key = LeaseKey(
            namespace: namespace ?? LeaseCallLimits.defaultNamespace,
            model: self.model,
            name: String(decoding: lease, as: UTF8.self)
        )
        var holder = Holder(text: Self.string(name, last: &self.lastHolder))
        if let instance = item.instance {
            holder = Holder(self.lastHolder, instance: String(decoding: instance, as: UTF8.self))
        }
        return LeaseOperation(
            id: id ?? self.ids.next(),
            notAfter: notAfter,
            command: self.method == .claim
                ? .claim(consume key, holder: consume holder, milliseconds: UInt64(duration))
                : .extend(consume key, holder: consume holder, milliseconds: UInt64(duration)),
            token: item.token.map { FencingToken(UInt64($0)) }
        )
    }

    private static func string(_ bytes: UnsafeBufferPointer<UInt8>, last: inout String) -> String {
        if !bytes.equals(string: last) { last = String(decoding: bytes, as: UTF8.self) }
        return last
    }
}
