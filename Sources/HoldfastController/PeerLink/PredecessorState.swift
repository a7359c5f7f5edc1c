import HoldfastRPC
import HoldfastUtilities
import NIOCore
import NIOHTTP1
import NIOPosix

/// What a controller finds when it calls a member of another cluster; see `Succession`.
///
/// If the two addresses of a member give different answers, the earlier case counts.
package enum PredecessorState: Sendable, Hashable, Comparable, CaseIterable {
    case hasLeader
    /// Also the state of a controller that is too busy to answer, is catching up, or is stopping.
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
    package init(reporting state: PredecessorState, _ introduction: Succession.Introduction? = nil) {
        self.init(state.status ?? .internalServerError, "\(state)", headers: HTTPHeaders(introduction.headers))
    }
}

extension Succession.Introduction? {
    package var headers: [(String, String)] { self?.text.map { [(Succession.Introduction.header, $0)] } ?? [] }
}

extension ControllerIdentity {
    /// Calls the controller at an address for peers or for clients.
    ///
    /// - Parameter introduction: without one, the call has no effect.
    package func callPredecessor(at address: String, as introduction: Succession.Introduction? = nil) async -> (
        state: PredecessorState, introduction: Succession.Introduction?
    ) {
        guard let address = try? HostAndPort(address) else { return (.isSilent, nil) }
        let result = FirstResult<(PredecessorState, Succession.Introduction?)>()
        // The controller answers without upgrading the connection.
        UpgradeClient.connect(
            host: address.host,
            port: address.port,
            path: Succession.path,
            protocolName: PeerLinks.protocolName,
            headers: introduction.headers,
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
            let text: String? = (error as? RPCConnectError)?.headers.first(name: Succession.Introduction.header)
            result.complete(.success((state, text.flatMap(Succession.Introduction.init))))
        }
        return (try? await result.valueUnlessCancelled()) ?? (.isSilent, nil)
    }
}
