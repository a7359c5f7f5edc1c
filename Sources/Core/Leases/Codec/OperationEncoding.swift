/// Describes how a sequence of operations is encoded.
///
/// The first byte of an operation contains the kind of the command in its lower three bits. The other five bits are
/// flags. Most of them show that a value is left out because the reader can derive it from the previous operations. For
/// example, consecutive operations often have the same duration.
///
/// Each pair of namespace and model is written once, and later operations refer to it by a number. Each sequence of
/// operations has exactly one encoding.
enum OperationEncoding {
    enum Kind: UInt8, Sendable {
        case account = 0
        case claim = 1
        case extend = 2
        case revoke = 3
        case pin = 4
        case unpin = 5
        case resolve = 6
        case candidate = 7
    }

    static let kindBits: UInt8 = 0b0000_0111
    /// Set if the operation id is the previous operation's id plus 1. The id is then left out.
    static let hasNextID: UInt8 = 0b0000_1000
    /// Set if `notAfter` is the same as in the previous operation. `notAfter` is then left out.
    static let hasSameNotAfter: UInt8 = 0b0001_0000
    /// Set if the duration is the same as in the previous claim or extension. The duration is then left out.
    static let hasSameDuration: UInt8 = 0b0010_0000
    /// Set if this extension replaces other extensions. Their ids are then written at the end of the operation; see
    /// `LeaseOperation.covers`.
    static let hasCovers: UInt8 = 0b0100_0000
    /// Set if the operation is only for the tenure with a certain fencing token; see `LeaseOperation.token`. The token
    /// then follows after the key.
    static let hasToken: UInt8 = 0b1000_0000

    /// Set if a revoke has the `force` flag. This bit and `hasHolder` are in a separate byte, which only revokes have.
    static let isForced: UInt8 = 1
    /// Set in the byte with a candidate's priority if the holder must hand over the lease.
    static let requestsHandover: UInt8 = 0x80
    /// Set if a revoke names the holder.
    static let hasHolder: UInt8 = 2

    /// The size of the shortest encoded operation, in bytes. The reader uses it to check whether the data is long
    /// enough for the stated number of operations.
    static let shortest = 4

    /// The values that the next operation probably has, derived from the operations before it. A value is written only
    /// if it is different.
    struct Previous: Sendable {
        var nextID: OperationID?
        var notAfter: UInt64?
        var duration: UInt64?
    }
}

extension OperationID {
    /// This id plus 1. The operations of one call can have consecutive ids.
    var next: OperationID { OperationID(high: self.high, low: self.low &+ 1) }
}

/// Encodes operations one after the other. The caller must also store how many operations there are, because the reader
/// needs this count.
package struct OperationWriter {
    private var previous = OperationEncoding.Previous()
    private var groups = NamespaceModelTable()

    package init() {}

    package mutating func write(_ operation: LeaseOperation, to bytes: inout [UInt8]) {
        switch operation.command {
        case .claim(let key, let holder, let milliseconds):
            self.writeStart(of: operation, .claim, key, duration: milliseconds, to: &bytes)
            bytes.append(text: holder.text)
        case .extend(let key, let holder, let milliseconds):
            self.writeStart(of: operation, .extend, key, duration: milliseconds, to: &bytes)
            bytes.append(text: holder.text)
            guard !operation.covers.isEmpty else { return }
            bytes.append(UInt8(truncatingIfNeeded: min(operation.covers.count, LeaseLimits.coveredOperations)))
            for id in operation.covers.prefix(LeaseLimits.coveredOperations) { bytes.append(id) }
        case .candidate(let key, let holder, let milliseconds, let priority, let requestsHandover):
            self.writeStart(of: operation, .candidate, key, duration: milliseconds, to: &bytes)
            bytes.append(text: holder.text)
            bytes.append(priority & 0x7F | (requestsHandover ? OperationEncoding.requestsHandover : 0))
        case .revoke(let key, let holder, let force):
            self.writeStart(of: operation, .revoke, key, to: &bytes)
            bytes.append((force ? OperationEncoding.isForced : 0) | (holder == nil ? 0 : OperationEncoding.hasHolder))
            if let holder { bytes.append(text: holder.text) }
        case .pin(let key, let entity):
            self.writeStart(of: operation, .pin, key, to: &bytes)
            bytes.append(text: entity)
        case .unpin(let key, let text), .account(let key, let text):
            self.writeStart(of: operation, operation.kind == .unpin ? .unpin : .account, key, to: &bytes)
            bytes.append(flag: text != nil)
            if let text { bytes.append(text: text) }
        case .resolve(let key, let id, let notAfter):
            self.writeStart(of: operation, .resolve, key, to: &bytes)
            bytes.append(id)
            bytes.append(varint: notAfter.milliseconds)
        }
    }

    /// Writes the fields that all kinds of commands have in common.
    private mutating func writeStart(
        of operation: borrowing LeaseOperation,
        _ kind: OperationEncoding.Kind,
        _ key: LeaseKey,
        duration: UInt64? = nil,
        to bytes: inout [UInt8]
    ) {
        self.writeHeader(of: operation, kind, duration: duration, to: &bytes)
        self.writeGroup(of: key, to: &bytes)
        bytes.append(text: key.name)
        if let token = operation.token { bytes.append(varint: token.rawValue) }
    }

    /// Writes the fields before the key.
    private mutating func writeHeader(
        of operation: borrowing LeaseOperation,
        _ kind: OperationEncoding.Kind,
        duration: UInt64?,
        to bytes: inout [UInt8]
    ) {
        let notAfter = operation.notAfter.milliseconds
        let hasCovers = !operation.covers.isEmpty && kind == .extend
        let hasNextID = operation.id == self.previous.nextID
        let hasSameNotAfter = notAfter == self.previous.notAfter
        let hasSameDuration = duration != nil && duration == self.previous.duration
        bytes.append(
            kind.rawValue
                | (hasNextID ? OperationEncoding.hasNextID : 0)
                | (hasSameNotAfter ? OperationEncoding.hasSameNotAfter : 0)
                | (hasSameDuration ? OperationEncoding.hasSameDuration : 0)
                | (hasCovers ? OperationEncoding.hasCovers : 0)
                | (operation.token == nil ? 0 : OperationEncoding.hasToken)
        )
        if !hasNextID { bytes.append(operation.id) }
        if !hasSameNotAfter { bytes.append(varint: notAfter) }
        if let duration, !hasSameDuration { bytes.append(varint: duration) }
        self.previous.nextID = operation.id.next
        self.previous.notAfter = notAfter
        self.previous.duration = duration ?? self.previous.duration
    }

    /// Writes the namespace and the model of a key.
    private mutating func writeGroup(of key: LeaseKey, to bytes: inout [UInt8]) {
        if let number = self.groups.number(of: key) {
            return bytes.append(varint: UInt64(number))
        }
        // Cut texts that are too long before looking up the number of this pair. Two different pairs can be the same
        // after the cut. If they had different numbers, the reader would find the same pair twice and reject the data.
        let group = LeaseKey(namespace: key.namespace.cutToLongestText, model: key.model.cutToLongestText, name: "")
        let (number, isNew) = self.groups.insert(group)
        bytes.append(varint: UInt64(number))
        if isNew {
            bytes.append(text: group.namespace)
            bytes.append(text: group.model)
        }
    }
}
