import HoldfastResources
import Leases
import NIOCore
import Utilities

/// Operations and reads that a controller sends to the leader.
///
/// A request without items asks whether the leader is still working on the earlier request with the same id. If it is,
/// it does not respond now, because it sends the outcomes of the earlier request later. If it is not, it sends a
/// response without outcomes.
struct LeaseRequest: Hashable, Sendable {
    /// Consecutive operations with the same deadline, or one linearizable read. The leader queues the operations as one bulk
    /// submission if it can.
    struct Item: Hashable, Sendable {
        /// The operations to apply. Empty for a read.
        var operations: ArraySlice<LeaseOperation>
        /// The time from sending the request to the deadline of this item. The deadline itself is not sent, because the
        /// clocks of the controllers differ.
        var remainingMilliseconds: UInt32

        /// The number of operations, or 1 for a read.
        var count: Int { max(self.operations.count, 1) }
    }

    /// The maximum number of operations and reads in one request.
    static let countLimit = 1_024

    /// The id of the request. It is unique among the requests of one controller.
    var id: UInt64
    var items: [Item]

    /// The number of operations and reads.
    var count: Int { self.items.reduce(0) { $0 + $1.count } }
}

/// Outcomes of some operations and reads of a request, sent as soon as they are known.
struct LeaseResponse: Hashable, Sendable {
    /// The id of the request.
    var id: UInt64
    /// Each outcome contains the position of its operation or read in the request. If the list is empty, the leader is not working
    /// on the request, for example because it never arrived or all its outcomes were sent before.
    var outcomes: [IndexedOutcome]
    /// Which operations the leader accepts at present, and which it rejects because of overload.
    var load = OperationLoad()
}

/// The error for bytes that are not a valid lease message.
struct LeaseMessageError: Error, Hashable, CustomStringConvertible {
    var description: String { "an invalid lease message: make sure that all controllers run the same version" }
}

// MARK: As bytes

extension LeaseRequest {
    private enum Kind: UInt8 {
        case operation = 1
        case read = 2
    }

    /// The request as bytes: first a header, and then the operations in the format of a log entry.
    ///
    /// The header contains the kind, the remaining time and the count of each item.
    var encoded: [UInt8] {
        var header = ByteBuffer()
        header.writeMultipleIntegers(FormatVersion.leaseMessage.written, self.id, UInt16(self.count))
        for item in self.items {
            let kind = item.operations.isEmpty ? Kind.read : .operation
            header.writeMultipleIntegers(kind.rawValue, item.remainingMilliseconds, UInt16(item.count))
        }
        var bytes = Array(header.readableBytesView)
        bytes.reserveCapacity(bytes.count + 96 * self.count)
        var writer = OperationWriter()
        for item in self.items { writer.write(item.operations, to: &bytes) }
        return bytes
    }

    init(decoding bytes: [UInt8]) throws {
        var header = ByteBuffer(bytes: bytes)
        guard let (version, id, count) = header.readMultipleIntegers(as: (UInt8, UInt64, UInt16).self),
            FormatVersion.leaseMessage.readable.contains(version), count <= Self.countLimit
        else { throw LeaseMessageError() }
        var records: [(kind: Kind, remaining: UInt32, count: Int)] = []
        var missing = count
        while missing > 0 {
            guard let (kind, remaining, run) = header.readMultipleIntegers(as: (UInt8, UInt32, UInt16).self),
                let kind = Kind(rawValue: kind), (1...missing).contains(run)
            else { throw LeaseMessageError() }
            records.append((kind, remaining, Int(run)))
            missing -= run
        }
        let counts = records.map { $0.kind == .operation ? $0.count : 0 }
        let lists = try LeaseOperation.lists(decoding: bytes, from: header.readerIndex, counts: counts)
        self.init(id: id, items: [])
        for (record, operations) in zip(records, lists) {
            let item = Item(operations: operations[...], remainingMilliseconds: record.remaining)
            // Earlier versions send one record for several reads.
            self.items += repeatElement(item, count: record.kind == .read ? record.count : 1)
        }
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
    var encoded: [UInt8] {
        var header = ByteBuffer()
        header.writeMultipleIntegers(
            FormatVersion.leaseMessage.written,
            self.id,
            self.load.claimRetryAfterMilliseconds ?? .max,
            self.load.admittedBuckets,
            self.load.durationPercent,
            UInt16(self.outcomes.count)
        )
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

    init(decoding bytes: [UInt8]) throws {
        var header = ByteBuffer(bytes: bytes)
        guard
            let (version, id, claimRetryAfter, buckets, percent, count) = header.readMultipleIntegers(
                as: (UInt8, UInt64, UInt32, UInt8, UInt16, UInt16).self
            ), FormatVersion.leaseMessage.readable.contains(version), count <= LeaseRequest.countLimit
        else { throw LeaseMessageError() }
        let load = OperationLoad(
            claimRetryAfterMilliseconds: claimRetryAfter == .max ? nil : claimRetryAfter,
            admittedBuckets: buckets,
            durationPercent: percent
        )
        self.init(id: id, outcomes: [], load: load)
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
