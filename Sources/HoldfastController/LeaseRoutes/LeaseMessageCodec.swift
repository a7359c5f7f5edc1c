import HoldfastConsensus
package import HoldfastLeases
import HoldfastUtilities
import NIOCore

/// The error for bytes that are not a valid lease message.
package struct LeaseMessageError: Error, Hashable, CustomStringConvertible {
    package var description: String { "an invalid lease message: make sure that all controllers run the same version" }
}

extension LeaseRequest {
    private enum Kind: UInt8 {
        case operation = 1
        case read = 2
    }

    /// The request as bytes: first a header, and then the operations in the format of a log entry.
    ///
    /// Consecutive items with the same kind, remaining time and account share one record in the header.
    package var encoded: [UInt8] {
        func record(_ item: Item) -> (kind: Kind, remaining: UInt32, account: AccountID) {
            (item.operation == nil ? .read : .operation, item.remainingMilliseconds, item.account)
        }
        var header = ByteBuffer()
        header.writeMultipleIntegers(FormatVersion.leaseMessage, self.id, UInt16(self.items.count))
        var rest = self.items[...]
        while let first = rest.first.map(record) {
            let count = rest.prefix { record($0) == first }.count
            header.writeMultipleIntegers(first.kind.rawValue, first.remaining, UInt16(count), first.account)
            rest.removeFirst(count)
        }

        var bytes = Array(header.readableBytesView)
        bytes.reserveCapacity(bytes.count + 96 * self.items.count)
        for item in self.items { item.operation?.encode(into: &bytes) }
        return bytes
    }

    package init(decoding bytes: [UInt8]) throws {
        var header = ByteBuffer(bytes: bytes)
        guard let (version, id, count) = header.readMultipleIntegers(as: (UInt8, UInt64, UInt16).self),
            version == FormatVersion.leaseMessage, count <= Self.countLimit
        else { throw LeaseMessageError() }

        var items: [Item] = []
        var positions: [Int] = []
        while items.count < count {
            guard
                let (kind, remaining, run, account) = header.readMultipleIntegers(
                    as: (UInt8, UInt32, UInt16, UInt64).self
                ),
                let kind = Kind(rawValue: kind), (1...Int(count) - items.count).contains(Int(run))
            else { throw LeaseMessageError() }
            if kind == .operation { positions += items.count..<items.count + Int(run) }
            let item = Item(operation: nil, account: account, remainingMilliseconds: remaining)
            items += repeatElement(item, count: Int(run))
        }
        let operations = try [LeaseOperation](decoding: bytes, from: header.readerIndex, count: positions.count)
        for (position, operation) in zip(positions, operations) { items[position].operation = operation }
        self.init(id: id, items: items)
    }
}

extension LeaseResponse {
    private enum Kind: UInt8 {
        case read = 1
        case operation = 2
        case rejected = 3
        case unknown = 4
    }

    /// The response as bytes: first a header with the kind of each outcome, and then the results of all applied
    /// operations.
    package var encoded: [UInt8] {
        var header = ByteBuffer()
        header.writeMultipleIntegers(FormatVersion.leaseMessage, self.id, UInt16(self.outcomes.count))
        var results: [OperationResult] = []
        for outcome in self.outcomes {
            header.writeInteger(UInt16(outcome.index))
            switch outcome.outcome {
            case .applied(let result, let index):
                header.writeMultipleIntegers((result == nil ? Kind.read : .operation).rawValue, index)
                if let result { results.append(result) }
            case .rejected(let rejection): header.write(rejection, Kind.rejected.rawValue)
            case .unknown(let rejection): header.write(rejection, Kind.unknown.rawValue)
            }
        }
        var bytes = Array(header.readableBytesView)
        for result in results { result.encoded(into: &bytes) }
        return bytes
    }

    package init(decoding bytes: [UInt8]) throws {
        var header = ByteBuffer(bytes: bytes)
        guard let (version, id, count) = header.readMultipleIntegers(as: (UInt8, UInt64, UInt16).self),
            version == FormatVersion.leaseMessage, count <= LeaseRequest.countLimit
        else { throw LeaseMessageError() }
        self.init(id: id, outcomes: [])
        self.outcomes.reserveCapacity(Int(count))
        var applied: [(position: Int, index: UInt64)] = []
        for position in 0..<Int(count) {
            guard let (index, kind) = header.readMultipleIntegers(as: (UInt16, UInt8).self) else {
                throw LeaseMessageError()
            }
            let outcome: OperationOutcome
            switch Kind(rawValue: kind) {
            case .read: outcome = .applied(nil, index: try header.readLogIndex())
            case .operation:
                applied.append((position, try header.readLogIndex()))
                outcome = .applied(nil, index: 0)
            case .rejected: outcome = .rejected(try header.readRejection())
            case .unknown: outcome = .unknown(try header.readRejection())
            case nil: throw LeaseMessageError()
            }
            self.outcomes.append(IndexedOutcome(index: Int(index), outcome: outcome))
        }
        let results = try [OperationResult](decoding: bytes, from: header.readerIndex, count: applied.count)
        for (place, result) in zip(applied, results) {
            self.outcomes[place.position].outcome = .applied(result, index: place.index)
        }
    }
}

extension ByteBuffer {
    fileprivate mutating func write(_ rejection: Rejection, _ kind: UInt8) {
        // If the leader is unknown, write the id 0, which no controller has.
        self.writeMultipleIntegers(kind, rejection.retryAfterMilliseconds ?? .max, rejection.leader?.id ?? 0)
        for text in [rejection.reason.rawValue, rejection.leader?.address ?? ""] {
            self.writeInteger(UInt16(text.utf8.count))
            self.writeString(text)
        }
    }

    fileprivate mutating func readRejection() throws(LeaseMessageError) -> Rejection {
        guard let (retryAfter, leader) = self.readMultipleIntegers(as: (UInt64, UInt64).self),
            let reason = Rejection.Reason(rawValue: try self.readText())
        else { throw LeaseMessageError() }
        let address = try self.readText()
        return Rejection(
            reason,
            retryAfterMilliseconds: retryAfter == .max ? nil : retryAfter,
            leader: leader == 0 ? nil : Leader(id: leader, address: address)
        )
    }

    private mutating func readText() throws(LeaseMessageError) -> String {
        guard let length = self.readInteger(as: UInt16.self),
            let text = try? self.readUTF8ValidatedString(length: Int(length))
        else { throw LeaseMessageError() }
        return text
    }

    fileprivate mutating func readLogIndex() throws(LeaseMessageError) -> UInt64 {
        guard let index = self.readInteger(as: UInt64.self) else { throw LeaseMessageError() }
        return index
    }
}
