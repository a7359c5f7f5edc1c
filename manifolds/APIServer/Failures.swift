import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire

// Errors that clients distinguish by their code. The codes are the same as in Juju, and so are the messages that Juju's
// clients compare.
extension RPCFailure {
    static func notImplemented(facade: String, version: Int, method: String) -> RPCFailure {
        RPCFailure(
            code: "not implemented",
            message: "no such request - method \(facade.excerpt)(\(version)).\(method.excerpt) is not implemented"
        )
    }

    static let notLoggedIn = RPCFailure(
        code: "unauthorized access",
        message: "not logged in: call Admin version 3 Login first"
    )

    /// The error for both an unknown name and a wrong token, so that clients cannot find out which names exist.
    static let wrongCredentials = RPCFailure(
        code: "unauthorized access",
        message: "invalid entity name or password"
    )

    static let permissionDenied = RPCFailure(code: "unauthorized access", message: "permission denied")

    static func permissionDenied(_ reason: String) -> RPCFailure {
        RPCFailure(code: Self.permissionDenied.code, message: "permission denied: \(reason)")
    }

    static func timeLimitTooLate(now: GlobalTime) -> RPCFailure {
        .notValid(
            "\"not-after-ms\" must be at most \(LeaseLimits.notAfterHorizonMilliseconds) milliseconds after the global time \(now.milliseconds)"
        )
    }

    static let quotaCode = "quota limit exceeded"

    static func quotaExceeded(_ limit: Int, _ unit: String, setting: String) -> RPCFailure {
        RPCFailure(
            code: Self.quotaCode,
            message:
                "the account has reached its limit of \(limit) \(unit): release some, or raise \"limits.\(setting)\""
        )
    }

    static func stateIsFull(_ problem: String) -> RPCFailure {
        RPCFailure(
            code: Self.quotaCode,
            message: "\(problem) for the size of the state: release leases or pins, or raise \"limits.state-bytes\""
        )
    }

    static func tooManyLogins(retryAfter: Int) -> RPCFailure { .tryAgain("too many logins", retryAfter: retryAfter) }

    /// - Parameter retryAfter: how long the client should wait, in milliseconds.
    static func tryAgain(_ problem: String, retryAfter: Int?) -> RPCFailure {
        RPCFailure(
            code: "try again",
            message: "try again: \(problem)",
            info: retryAfter.map { ["retry-after-ms": .int(Int64($0))] }
        )
    }

    /// The error for a second log-in on the same connection. Juju has no code for it.
    static let alreadyLoggedIn = RPCFailure(code: "", message: "already logged in")

    static func unknownModel(_ model: String) -> RPCFailure {
        RPCFailure(code: "model not found", message: "unknown model: \"\(model.excerpt)\"")
    }

    static let stopping = RPCFailure(
        code: "try again",
        message: "try again: this controller is stopping, ask another one"
    )

    static func tryAgain(_ rejection: Rejection) -> RPCFailure {
        let problem =
            switch rejection.reason {
            case .stopping: "this controller is stopping"
            case .overloaded: "too many calls are waiting"
            case .notLeader, .tryAgain, .deadlineExceeded, .abandoned: "no leader can be reached"
            }
        return .tryAgain(problem, retryAfter: rejection.retryAfterMilliseconds.map { Int(clamping: $0) })
    }

    /// The error of a follower for operations that only the leader accepts. Juju's clients then connect to the address
    /// in `info`. This is the leader's address, or an empty string if `leader` is `nil`.
    static func notLeader(_ leader: Leader?) -> RPCFailure {
        RPCFailure(
            code: "not leader",
            message: "not leader",
            info: [
                "server-address": .string(leader?.address ?? ""), "server-id": .string(leader.map { "\($0.id)" } ?? ""),
            ]
        )
    }

    /// A method throws this error if it would reject a call, but newer log entries could change that decision. The
    /// client never receives the error. Instead, the session brings the replica up to date, and then calls the method
    /// again. See `FacadeCall.replicaDelay`.
    static let needsCurrentReplica = RPCFailure.tryAgain("this controller may be out of date", retryAfter: nil)

    var isTemporary: Bool { self.code == "try again" }

    /// The error of calls that are ended because their connection is closing.
    static let cancelled = RPCFailure(code: "stopped", message: "the connection is closing")

    /// This error in the JSON form that reports the failure of a single item, in a call with several items.
    var asItem: JSONObject {
        var error: JSONObject = ["message": .string(self.message), "code": .string(self.code)]
        error["info"] = self.info
        return ["error": .object(error)]
    }
}

extension String {
    /// The text, shortened to 64 characters. Use it in error messages, so that they do not repeat everything that a
    /// client sent.
    var excerpt: String {
        let excerpt = self.prefix(64)
        return excerpt.endIndex < self.endIndex ? "\(excerpt)…" : self
    }
}
