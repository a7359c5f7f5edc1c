import HoldfastRPC
import HoldfastWire

/// An error of the lease client. If the user can fix the problem, the message explains how.
public struct LeaseClientError: Error, Sendable, CustomStringConvertible {
    /// The kind of failure. Later versions can add cases.
    @nonexhaustive public enum Code: String, Sendable, Hashable {
        /// The configuration is missing, unreadable or wrong.
        case configuration
        /// No controller answers, the connection was lost, or the cluster has no leader.
        case unreachable
        /// The TLS handshake failed, usually because the CA in the configuration has not issued the controller's
        /// certificate.
        case notTrusted
        /// The account or its token is wrong, or the account lacks the permission.
        case unauthorized
        /// The request is not valid.
        case notValid
        /// A controller answered with an error that no other case describes. `protocolCode` contains the error's code.
        case refused
        /// The response has an unexpected form. The versions of client and controller may be incompatible.
        case unknownReply
        /// The lease was lost, or could not be extended in time.
        case leaseLost
        /// Another holder has the lease, and the time to wait for it is over.
        case leaseHeld
        /// The call did not complete within its time limit.
        case timedOut
        /// The client was closed.
        case closed
    }

    /// The kind of failure.
    public var code: Code
    /// A description of the problem for users, in one sentence.
    public var message: String
    /// The controller's own error code, such as `not implemented`.
    public var protocolCode: String?
    /// The original error, if there is one.
    public var cause: (any Error)?
    /// The time to wait before another attempt.
    var retryAfter: Duration?
    /// Whether a log-in has failed although an earlier log-in has worked. A configuration with a new account token or
    /// CA certificate can fix the error.
    var needsNewConfiguration = false
    /// Whether the client has given up a claim that the cluster may have granted.
    package var mayBeGranted = false

    /// Creates an error.
    public init(_ code: Code, _ message: String, protocolCode: String? = nil, cause: (any Error)? = nil) {
        self.code = code
        self.message = message
        self.protocolCode = protocolCode
        self.cause = cause
    }

    /// The message.
    public var description: String { self.message }
}

extension LeaseClientError {
    init(_ failure: RPCFailure) {
        let code: Code =
            switch failure.code {
            case "unauthorized access", "forbidden": .unauthorized
            case "not valid": .notValid
            default: .refused
            }
        self.init(code, failure.message, protocolCode: failure.code, cause: failure)
        self.retryAfter = failure.info?["retry-after-ms"]?.int.map { .milliseconds($0) }
    }

    init(_ error: RPCConnectError) {
        let isUntrusted = if case .notTrusted = error.code { true } else { false }
        self.init(isUntrusted ? .notTrusted : .unreachable, error.message, cause: error)
    }

    static let clientClosed = LeaseClientError(.closed, "the client is closed")

    static func unknownReply(_ problem: String) -> LeaseClientError {
        LeaseClientError(.unknownReply, "unexpected response from the controller: \(problem)")
    }

    /// Whether the account has reached its limit of leases or pins.
    package var isOverQuota: Bool { self.protocolCode == "quota limit exceeded" }

    /// Whether another attempt can succeed, at this controller or at another one.
    package var isTransient: Bool {
        switch self.code {
        case .unreachable, .timedOut: true
        case .refused: ["try again", "not leader", "stopped"].contains(self.protocolCode)
        default: false
        }
    }

    /// Whether the client should try another controller after this error. False if the error has a `retryAfter`,
    /// because the controller is then only busy. Also false for a time-out. After a time-out,
    /// `ControllerConnection.isUsable` decides whether the client switches.
    var needsAnotherController: Bool { self.isTransient && self.retryAfter == nil && self.code != .timedOut }

    /// Whether the cause of this error may go away. If so, a call that waits for a lease or for changes keeps trying.
    var mayEndLater: Bool { self.isTransient || self.needsNewConfiguration }

    /// Whether a controller answered that it rejects the whole call, so that none of its operations was applied. After
    /// any other error, some operations may have been applied.
    var isRejection: Bool { self.protocolCode.map { !$0.isEmpty } ?? false }
}
