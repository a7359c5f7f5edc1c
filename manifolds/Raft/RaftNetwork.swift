import HoldfastConsensus
import HoldfastController
import Logging

/// Sends and receives Raft's messages over the connections to the other controllers.
struct RaftNetwork: Sendable {
    let links: PeerLinks
    let logger: Logger
    /// Called from any thread, when a snapshot has been sent completely or was dropped.
    let snapshotEnded: @Sendable (_ peer: ServerID, _ isSent: Bool) -> Void

    /// Sends a message without blocking. Messages can be lost, and Raft can handle this.
    func send(_ message: Message, to peer: ServerID) {
        do {
            guard case .installSnapshot(let install) = message else {
                let bytes = try message.encoded()
                // The key is the kind of the message, which is its second byte. While the other controller is not
                // connected, `PeerLinks` stores only the newest message of each kind. It sends them when the controller
                // is connected again.
                self.links.send(OutgoingMessage(bytes, key: bytes[1]), on: .raft, to: peer.rawValue)
                return
            }
            self.logger.info(
                "sending a snapshot",
                metadata: ["peer": "\(peer)", "bytes": "\(install.snapshot.data.count)"]
            )
            let outgoing = OutgoingMessage(install.snapshot.data, trailer: try Self.trailer(of: install)) {
                self.snapshotEnded(peer, $0)
            }
            self.links.send(outgoing, on: .snapshots, to: peer.rawValue)
        } catch {
            self.logger.error("cannot encode a message for another controller: \(error)", metadata: ["peer": "\(peer)"])
            if case .installSnapshot = message { self.snapshotEnded(peer, false) }
        }
    }

    /// Passes all messages from other controllers to `received`, on the event loop of the connection.
    func receive(_ received: @escaping @Sendable ([Message], ServerID) -> Void) {
        self.links.receive(.raft) { messages, peer in
            received(try messages.map { try Self.message($0, from: ServerID(peer)) }, ServerID(peer))
        }
        self.links.receive(.snapshots) { messages, peer in
            received(try messages.map { try Self.snapshot($0) }, ServerID(peer))
        }
    }

    private static func message(_ bytes: [UInt8], from peer: ServerID) throws -> Message {
        let message = try Message(decoding: bytes)
        if case .requestVote(let request) = message, request.candidate != peer {
            throw WrongCandidate(candidate: request.candidate)
        }
        return message
    }

    // MARK: Snapshots

    /// Returns the bytes that are sent after the data of a snapshot: the message without this data, and then the length
    /// of this message as a 32-bit little-endian number. So the data can be sent without copying it into the message.
    static func trailer(of install: InstallSnapshot) throws -> [UInt8] {
        var install = install
        install.snapshot.data = []
        let message = try Message.installSnapshot(install).encoded()
        return message + (0..<4).map { UInt8(truncatingIfNeeded: message.count >> (8 * $0)) }
    }

    /// Decodes a message that consists of the data of a snapshot and the bytes from `trailer(of:)`.
    static func snapshot(_ bytes: [UInt8]) throws -> Message {
        let length = bytes.suffix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
        let end = bytes.count - 4 - length
        guard end >= 0, case .installSnapshot(var install) = try Message(decoding: Array(bytes[end...].dropLast(4))),
            install.snapshot.data.isEmpty
        else { throw InvalidSnapshot() }
        install.snapshot.data = Array(bytes[..<end])
        return .installSnapshot(install)
    }
}

private struct WrongCandidate: Error, CustomStringConvertible {
    var candidate: ServerID

    var description: String { "a request for votes for controller \(self.candidate)" }
}

private struct InvalidSnapshot: Error, CustomStringConvertible {
    var description: String { "an invalid snapshot" }
}
