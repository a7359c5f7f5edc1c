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

    /// The extensions of a call with more bytes than this share memory; see `OperationListBuilder`. A typical item has 128 bytes.
    private static let smallCallBytes = 128 * OperationListBuilder.fewestToPack

    private var cursor: JSONReader
    private let method: Method
    private let model: String
    private let ids: OperationIDs
    private let packs: Bool
    // The namespace and the holder of the previous item. The next item usually has the same ones, and then shares these
    // strings.
    private var lastNamespace = LeaseCallLimits.defaultNamespace
    private var lastHolder = ""
    private var latestNotAfter = GlobalTime.zero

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
        var reader = BulkFastPath(
            cursor: JSONReader(bytes),
            method: method,
            model: model,
            ids: ids,
            packs: method == .extend && bytes.count > Self.smallCallBytes
        )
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
        // An item usually has at least 64 bytes.
        var operations = OperationListBuilder(
            capacity: min(self.cursor.remainingCount / 64, LeaseCallLimits.itemsPerCall)
        )
        if self.packs { operations.beginGroup(namespace: self.lastNamespace, model: self.model) }
        repeat {
            guard operations.count < LeaseCallLimits.itemsPerCall, self.readItem(into: &operations) else { return nil }
        } while self.cursor.skip(UInt8(ascii: ","))
        return self.cursor.skip(UInt8(ascii: "]")) ? operations.take() : nil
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

    private mutating func readItem(into operations: inout OperationListBuilder) -> Bool {
        guard self.cursor.skip(UInt8(ascii: "{")) else { return false }
        var item = Item()
        repeat {
            guard let key = self.cursor.plainKey(), self.readMember(key, of: &item) else { return false }
        } while self.cursor.skip(UInt8(ascii: ","))
        return self.cursor.skip(UInt8(ascii: "}")) && self.append(item, to: &operations)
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

    private mutating func append(_ item: Item, to operations: inout OperationListBuilder) -> Bool {
        guard let lease = item.lease, let name = item.holder, let duration = item.duration,
            LeaseCallLimits.durationMilliseconds.contains(duration), item.model?.equals(string: self.model) ?? true
        else { return false }
        let id = item.operationID.flatMap { OperationID(hexadecimal: $0) }
        guard (id == nil) == (item.operationID == nil) else { return false }
        var notAfter = GlobalTime.zero
        if let limit = item.notAfter {
            guard id != nil, (1...LeaseCallLimits.largestInteger).contains(limit) else { return false }
            notAfter = GlobalTime(milliseconds: UInt64(limit))
            self.latestNotAfter = max(self.latestNotAfter, notAfter)
        }
        guard item.token.map((1...LeaseCallLimits.largestInteger).contains) ?? true else { return false }
        let token = item.token.map { FencingToken(UInt64($0)) }
        if !(item.namespace?.equals(string: self.lastNamespace)
            ?? (self.lastNamespace == LeaseCallLimits.defaultNamespace))
        {
            self.lastNamespace =
                item.namespace.map { String(decoding: $0, as: UTF8.self) } ?? LeaseCallLimits.defaultNamespace
            if self.packs { operations.beginGroup(namespace: self.lastNamespace, model: self.model) }
        }
        if self.packs {
            operations.appendExtension(
                id: id ?? self.ids.next(),
                notAfter: notAfter,
                name: .init(lease),
                holder: .init(name),
                instance: item.instance.map { .init($0) },
                milliseconds: UInt64(duration),
                token: token
            )
            return true
        }
        let key = LeaseKey(
            namespace: self.lastNamespace,
            model: self.model,
            name: String(decoding: lease, as: UTF8.self)
        )
        if !name.equals(string: self.lastHolder) { self.lastHolder = String(decoding: name, as: UTF8.self) }
        var holder = Holder(text: self.lastHolder)
        if let instance = item.instance {
            holder = Holder(self.lastHolder, instance: String(decoding: instance, as: UTF8.self))
        }
        let operation = LeaseOperation(
            id: id ?? self.ids.next(),
            notAfter: notAfter,
            command: self.method == .claim
                ? .claim(consume key, holder: consume holder, milliseconds: UInt64(duration))
                : .extend(consume key, holder: consume holder, milliseconds: UInt64(duration)),
            token: token
        )
        operations.append(consume operation)
        return true
    }
}
