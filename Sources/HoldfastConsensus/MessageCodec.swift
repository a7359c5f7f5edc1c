import HoldfastUtilities

/// Limits for Raft messages. They must be the same on all controllers.
package struct MessageLimits: Hashable, Sendable {
    /// The maximum size of one encoded message in bytes. Controllers send the data of a snapshot outside of the encoded
    /// message, so this does not limit the size of snapshots.
    package var maximumBytes: Int
    /// The maximum number of entries in one `AppendEntries`.
    package var maximumEntries: Int

    package init(maximumBytes: Int = 256 << 20, maximumEntries: Int = 65_536) {
        self.maximumBytes = maximumBytes
        self.maximumEntries = maximumEntries
    }
}

/// Why a Raft message or a cluster configuration is not valid.
package enum MessageCodecError: Error, Hashable, Sendable, CustomStringConvertible {
    case truncated
    case trailingBytes(Int)
    case unknownVersion(UInt8)
    case unknownKind(UInt8)
    /// A field has an invalid value.
    case badField(String)
    case tooLarge(bytes: Int, limit: Int)
    case tooManyEntries(Int, limit: Int)
    /// An `AppendEntries` was encoded before `Node` had added its entries. `expected` is the value of the field
    /// `count`, and `found` is the number of entries in the message.
    case notFilled(expected: Int, found: Int)
    case badConfiguration(String)

    package var description: String {
        switch self {
        case .truncated: "the message ends too early"
        case .trailingBytes(let count): "\(count) bytes follow the end of the message"
        case .unknownVersion(let version): "format version \(version) is unknown; upgrade this controller"
        case .unknownKind(let kind): "message kind \(kind) is unknown; upgrade this controller"
        case .badField(let field): "the field \(field) has an invalid value"
        case .tooLarge(let bytes, let limit): "\(bytes) bytes are more than the limit of \(limit)"
        case .tooManyEntries(let count, let limit): "\(count) entries are more than the limit of \(limit)"
        case .notFilled(let expected, let found): "the message has \(found) entries instead of \(expected)"
        case .badConfiguration(let reason): "the cluster configuration is not valid: \(reason)"
        }
    }
}

extension Message {
    /// The number that identifies each kind of message in its encoded form. Never reuse a number for another kind.
    private enum Kind: UInt8 {
        case requestVote = 1
        case requestVoteResult = 2
        case appendEntries = 3
        case appendEntriesResult = 4
        case installSnapshot = 5
        case timeoutNow = 6
    }

    /// Encodes the message. The bytes are the version of the format, the kind of the message, and its fields in order.
    package func encoded(limits: MessageLimits = MessageLimits()) throws(MessageCodecError) -> [UInt8] {
        // Check the size of the payloads before encoding them. This avoids the work and the memory for a message that
        // is too large.
        let size = try self.minimumSize(limits)
        guard size <= limits.maximumBytes else { throw .tooLarge(bytes: size, limit: limits.maximumBytes) }
        var writer = MessageWriter()
        writer.reserve(size)
        writer.write(byte: FormatVersion.raftMessage)
        switch self {
        case .requestVote(let message): writer.write(Kind.requestVote.rawValue, message)
        case .requestVoteResult(let message): writer.write(Kind.requestVoteResult.rawValue, message)
        case .appendEntries(let message): writer.write(Kind.appendEntries.rawValue, message)
        case .appendEntriesResult(let message): writer.write(Kind.appendEntriesResult.rawValue, message)
        case .installSnapshot(let message): writer.write(Kind.installSnapshot.rawValue, message)
        case .timeoutNow(let message): writer.write(Kind.timeoutNow.rawValue, message)
        case .control(let message): writer.write(message.kind.rawValue, message)
        }
        guard writer.bytes.count <= limits.maximumBytes else {
            throw .tooLarge(bytes: writer.bytes.count, limit: limits.maximumBytes)
        }
        return writer.bytes
    }

    /// Decodes a message. Throws if its format is not valid. `RaftCore` checks the terms and indexes later, because it
    /// needs the sender and the current term for this.
    package init(
        decoding bytes: [UInt8],
        limits: MessageLimits = MessageLimits()
    ) throws(MessageCodecError) {
        guard bytes.count <= limits.maximumBytes else {
            throw .tooLarge(bytes: bytes.count, limit: limits.maximumBytes)
        }
        var reader = MessageReader(bytes, limits: limits)
        let version = try reader.byte()
        guard version == FormatVersion.raftMessage else { throw .unknownVersion(version) }
        let kind = try reader.byte()
        switch Kind(rawValue: kind) {
        case .requestVote:
            self = .requestVote(
                try reader.read(RequestVote(term: 0, candidate: ServerID(0), lastIndex: 0, lastTerm: 0))
            )
        case .requestVoteResult:
            self = .requestVoteResult(try reader.read(RequestVoteResult(term: 0, voteGranted: false)))
        case .appendEntries:
            var message = try reader.read(
                AppendEntries(term: 0, previousIndex: 0, previousTerm: 0, leaderCommit: 0)
            )
            message.fill(with: message.entries)
            self = .appendEntries(message)
        case .appendEntriesResult:
            self = .appendEntriesResult(try reader.read(AppendEntriesResult(term: 0, rejectedIndex: 0, lastIndex: 0)))
        case .installSnapshot:
            let message = try reader.read(InstallSnapshot(term: 0, snapshot: .empty))
            try message.snapshot.configuration.validate()
            self = .installSnapshot(message)
        case .timeoutNow:
            self = .timeoutNow(try reader.read(TimeoutNow(term: 0, lastIndex: 0, lastTerm: 0)))
        case nil:
            guard let control = ControlMessage.Kind(rawValue: kind) else { throw .unknownKind(kind) }
            self = .control(try reader.read(ControlMessage(control, term: 0)))
        }
        try reader.finish()
    }

    private func minimumSize(_ limits: MessageLimits) throws(MessageCodecError) -> Int {
        switch self {
        case .appendEntries(let message):
            guard message.count == message.entries.count else {
                throw .notFilled(expected: message.count, found: message.entries.count)
            }
            guard message.count <= limits.maximumEntries else {
                throw .tooManyEntries(message.count, limit: limits.maximumEntries)
            }
            return message.entries.reduce(64) { $0 + $1.payload.count + 12 }
        case .installSnapshot(let message): return message.snapshot.data.count + 64
        case .requestVote, .requestVoteResult, .appendEntriesResult, .timeoutNow, .control: return 64
        }
    }
}

// MARK: Fields

/// Encodes or decodes the fields of a message.
///
/// Each message type has one `code(with:)` method, which lists its fields in order. With a `MessageWriter`, this method
/// encodes the fields. With a `MessageReader`, it decodes them. So encoding and decoding always use the same format.
protocol FieldCoder {
    associatedtype Failure: Error

    mutating func code(_ byte: inout UInt8) throws(Failure)
    mutating func code(_ number: inout UInt64) throws(Failure)
    mutating func code(_ number: inout UInt16, _ field: String) throws(Failure)
    mutating func code(_ flag: inout Bool, _ field: String) throws(Failure)
    mutating func code(_ bytes: inout [UInt8]) throws(Failure)
    mutating func code(_ text: inout String) throws(Failure)
    mutating func code(_ kind: inout Entry.Kind) throws(Failure)
    /// Encodes or decodes the number of elements of an array. A writer encodes `count` and returns it. A reader ignores
    /// `count` and returns the number that it has decoded.
    ///
    /// - Parameters:
    ///   - limit: the largest number that a reader accepts, or nil for `MessageLimits.maximumEntries`.
    ///   - smallest: the smallest possible size of one element in bytes. A reader rejects the number if the remaining
    ///     bytes cannot contain so many elements.
    mutating func code(count: Int, atMost limit: Int?, smallest: Int) throws(Failure) -> Int
}

extension FieldCoder {
    /// Encodes or decodes an array. `body` encodes or decodes the fields of one element. A reader first fills the array
    /// with copies of `blank`, and then replaces their fields.
    mutating func code<Element>(
        _ elements: inout [Element],
        of blank: Element,
        atMost limit: Int?,
        smallest: Int,
        _ body: (inout Element, inout Self) throws(Failure) -> Void
    ) throws(Failure) {
        let count = try self.code(count: elements.count, atMost: limit, smallest: smallest)
        elements += repeatElement(blank, count: count - elements.count)
        for index in elements.indices { try body(&elements[index], &self) }
    }
}

protocol CodedFields {
    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure)
}

extension RequestVote: CodedFields {
    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure) {
        try coder.code(&self.version)
        try coder.code(&self.term)
        try coder.code(&self.candidate.rawValue)
        try coder.code(&self.lastIndex)
        try coder.code(&self.lastTerm)
        try coder.code(&self.disruptLeader, "disruptLeader")
        try coder.code(&self.preVote, "preVote")
    }
}

extension RequestVoteResult: CodedFields {
    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure) {
        try coder.code(&self.version)
        try coder.code(&self.term)
        try coder.code(&self.voteGranted, "voteGranted")
        try coder.code(&self.preVote, "preVote")
        try coder.code(&self.features, "features")
        try coder.code(&self.capacity, "capacity")
    }
}

extension AppendEntries: CodedFields {
    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure) {
        try coder.code(&self.version)
        try coder.code(&self.term)
        try coder.code(&self.previousIndex)
        try coder.code(&self.previousTerm)
        try coder.code(&self.leaderCommit)
        let blank = Entry(term: 0, kind: .command, payload: [])
        try coder.code(&self.entries, of: blank, atMost: nil, smallest: 3) { entry, coder throws(Coder.Failure) in
            try coder.code(&entry.term)
            try coder.code(&entry.kind)
            try coder.code(&entry.payload)
        }
    }
}

extension AppendEntriesResult: CodedFields {
    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure) {
        try coder.code(&self.version)
        try coder.code(&self.term)
        try coder.code(&self.rejectedIndex)
        try coder.code(&self.lastIndex)
        try coder.code(&self.features, "features")
        try coder.code(&self.capacity, "capacity")
    }
}

extension InstallSnapshot: CodedFields {
    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure) {
        try coder.code(&self.version)
        try coder.code(&self.term)
        try coder.code(&self.snapshot.index)
        try coder.code(&self.snapshot.term)
        try coder.code(&self.snapshot.configurationIndex)
        try self.snapshot.configuration.code(with: &coder)
        try coder.code(&self.snapshot.data)
    }
}

extension TimeoutNow: CodedFields {
    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure) {
        try coder.code(&self.version)
        try coder.code(&self.term)
        try coder.code(&self.lastIndex)
        try coder.code(&self.lastTerm)
    }
}

extension ControlMessage: CodedFields {
    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure) {
        try coder.code(&self.term)
        try coder.code(&self.tag)
    }
}
