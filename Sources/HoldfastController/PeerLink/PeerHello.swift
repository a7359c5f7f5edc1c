import HoldfastConsensus
import HoldfastUtilities
import NIOCore

/// The first message that a controller sends on a new connection to another controller. It contains the sender's
/// cluster, id and supported versions. The other controller answers with its own hello if it uses the connection.
struct PeerHello: Hashable, Sendable {
    private static let textLimit = 512

    var versions = FormatVersion.peerProtocols
    var clusterID: String
    var sender: UInt64
    /// The id of the controller that the sender wants to reach. It is used to detect wrong addresses.
    var receiver: UInt64
    /// The record of the latest times that the sender was started, with which the receiver detects an outdated disk.
    /// Nil if the sender's disk was too full to save any record.
    var starts: Starts?
    /// The index of the last committed log entry that the receiver of this message has earlier reported as stored. With
    /// it, the receiver can detect that its log has lost entries.
    var acknowledged: UInt64 = 0

    /// The newest version that both controllers support, or `nil` if they have no version in common.
    func commonVersion(with other: ClosedRange<UInt16> = FormatVersion.peerProtocols) -> UInt16? {
        self.versions.overlaps(other) ? min(self.versions.upperBound, other.upperBound) : nil
    }

    /// Checks the hello of another controller. Returns `nil` if it is correct, and otherwise the reason why the
    /// connection must be closed.
    ///
    /// - Parameters:
    ///   - peer: the id in the certificate of the other controller.
    ///   - own: the hello that this controller sends to the other one.
    func objection(from peer: UInt64, own: PeerHello) -> String? {
        if self.clusterID != own.clusterID {
            return "controller \(peer) belongs to cluster \(self.clusterID) and controller \(own.sender) to cluster "
                + "\(own.clusterID): correct the address of controller \(self.receiver)"
        }
        if self.sender != peer {
            return "the certificate names controller \(peer) and the hello controller \(self.sender): give each "
                + "controller its own certificate"
        }
        if self.receiver != own.sender {
            return "controller \(peer) tried to connect to controller \(self.receiver) but reached controller "
                + "\(own.sender): correct the address of controller \(self.receiver)"
        }
        return nil
    }
}

// MARK: As bytes

extension PeerHello {
    func write(to buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(
            self.versions.lowerBound,
            self.versions.upperBound,
            self.sender,
            self.receiver,
            UInt16(min(self.clusterID.utf8.count, Self.textLimit))
        )
        buffer.writeBytes(self.clusterID.utf8.prefix(Self.textLimit))
        let starts = self.starts ?? Starts()
        buffer.writeMultipleIntegers(self.acknowledged, starts.count, UInt8(starts.ids.count))
        for id in starts.ids { buffer.writeInteger(id) }
    }

    /// Reads a hello. It always begins with the range of supported versions. What follows can differ in future
    /// versions, so the range is checked first.
    init(reading buffer: inout ByteBuffer) throws(PeerHelloError) {
        guard let (oldest, newest) = buffer.readMultipleIntegers(as: (UInt16, UInt16).self), oldest <= newest else {
            throw .malformed
        }
        guard FormatVersion.peerProtocols.overlaps(oldest...newest) else { throw .noCommonVersion(oldest...newest) }
        guard let (sender, receiver, length) = buffer.readMultipleIntegers(as: (UInt64, UInt64, UInt16).self),
            length <= Self.textLimit, let clusterID = try? buffer.readUTF8ValidatedString(length: Int(length))
        else { throw .malformed }
        self.init(versions: oldest...newest, clusterID: clusterID, sender: sender, receiver: receiver)
        guard let (acknowledged, count, idCount) = buffer.readMultipleIntegers(as: (UInt64, UInt64, UInt8).self) else {
            throw .malformed
        }
        let ids = (0..<idCount).compactMap { _ in buffer.readInteger(as: UInt64.self) }
        guard ids.count == idCount, ids.count <= Starts.limit else { throw .malformed }
        self.starts = ids.isEmpty ? nil : Starts(count: count, ids: ids)
        self.acknowledged = acknowledged
    }
}

/// The reason why the first message of a connection is not a valid hello.
enum PeerHelloError: Error, Hashable, CustomStringConvertible {
    case malformed
    case noCommonVersion(ClosedRange<UInt16>)

    var description: String {
        switch self {
        case .malformed: "a first message that is not a hello"
        case .noCommonVersion(let versions):
            "a hello with versions \(versions.lowerBound) to \(versions.upperBound) of the peer protocol, but this "
                + "controller supports versions \(FormatVersion.peerProtocols.lowerBound) to "
                + "\(FormatVersion.peerProtocols.upperBound): upgrade the older of the two"
        }
    }
}
