import FoundationEssentials
import HoldfastConsensus
package import HoldfastLeases
package import HoldfastWire

/// An encoded `LeaseState`, with the index and the term of the last entry that it includes.
package struct StateBackup: Sendable {
    package let snapshot: [UInt8]
    package let origin: BackupOrigin?
    package let index: UInt64
    package let term: UInt64

    /// Encodes a state, which can take long.
    package init(_ state: FrozenState, members: [ClusterController], index: UInt64, term: UInt64) {
        (self.snapshot, self.index, self.term) = (state.encodedSnapshot(), index, term)
        self.origin = BackupOrigin(of: state, members: members)
    }
}

extension BackupOrigin {
    /// Sets `authorities` from certificates in PEM format.
    package mutating func name(authorities pem: String) {
        guard let all: [Certificate] = try? Certificate.all(in: pem), !all.isEmpty else { return }
        self.authorities = Dictionary(
            all.map { ($0.fingerprint, UInt64(max($0.notBefore.timeIntervalSince1970, 0))) },
            uniquingKeysWith: max
        )
    }

    /// Returns nil if the state has the formats whose backups have no origin.
    package init?(of state: FrozenState, members: [ClusterController]) {
        guard state.formats.snapshot >= 9 else { return nil }
        self.init(
            position: Position(cluster: "\(state.cursorBase)", time: state.globalTime.milliseconds),
            members: members.map { MemberAddress(id: $0.id, address: $0.address, peerAddress: $0.peerAddress) },
            source: state.restoration.map {
                Source(
                    position: Position(cluster: "\($0.sourceCluster)", time: $0.sourceTime.milliseconds),
                    seconds: $0.sourceDate,
                    opened: $0.grantsBegin != nil
                )
            }
        )
    }
}
