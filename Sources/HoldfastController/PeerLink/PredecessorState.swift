import HoldfastRPC
import HoldfastUtilities
import NIOCore
import NIOHTTP1
import NIOPosix

/// What a restored cluster finds when it calls a member of its backup's cluster; see `Succession`.
package enum PredecessorState: Sendable, Hashable, CaseIterable {
    case hasLeader
    /// Also the state of a controller that is too busy to answer, or is stopping.
    case hasNoLeader
    case hasNoData
    case hasEnded
    /// A controller of the caller's own cluster has answered.
    case isOwn
    /// A controller has answered that the caller can neither ask nor end: it has another authority or an older release.
    case isUnknown
    case isSilent

    /// The HTTP status with which a controller reports this state.
    fileprivate var status: HTTPResponseStatus? {
        switch self {
        case .hasLeader: .conflict
        case .hasNoLeader: .serviceUnavailable
        case .hasNoData: .failedDependency
        case .hasEnded: .gone
        case .isOwn: .misdirectedRequest
        case .isUnknown, .isSilent: nil
        }
    }
}

extension HTTPResponse {
    package init(reporting state: PredecessorState) { self.init(state.status ?? .internalServerError, "\(state)") }
}

extension ControllerIdentity {
    /// Calls the controller at the peer address of an old member.
    ///
    /// - Parameter ends: whether to tell it that this cluster has replaced its own. Otherwise the call has no effect.
    package func callPredecessor(at peerAddress: String, ends: Bool) async -> PredecessorState {
        guard let address = try? HostAndPort(peerAddress) else { return .isSilent }
        let introduction = ends ? self.introduction(for: [peerAddress])?.text : nil
        let result = FirstResult<PredecessorState>()
        // The controller answers without upgrading the connection.
        UpgradeClient.connect(
            host: address.host,
            port: address.port,
            path: Succession.path,
            protocolName: PeerLinks.protocolName,
            headers: introduction.map { [(Succession.Introduction.header, $0)] } ?? [],
            tls: self.peerTLS,
            group: MultiThreadedEventLoopGroup.singleton,
            timeout: .seconds(3)
        ) { $0.eventLoop.makeFailedFuture(ChannelError.operationUnsupported) }
        .whenFailure { error in
            let state: PredecessorState =
                switch (error as? RPCConnectError)?.code {
                case .refused(let status):
                    PredecessorState.allCases.first { $0.status?.code == status.code } ?? .isUnknown
                case .notTrusted: .isUnknown
                default: .isSilent
                }
            result.complete(.success(state))
        }
        return (try? await result.valueUnlessCancelled()) ?? .isSilent
    }
}
