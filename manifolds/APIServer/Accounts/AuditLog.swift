import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import Logging

/// Logs which client did what. Thread-safe.
///
/// Changes by operators and administrators are always logged. Log-ins, rejected calls and the actions of all other
/// accounts are rate-limited, so that a client cannot flood the journal with them.
final class AuditLog: Sendable {
    enum Event: String, CaseIterable {
        case login
        case loginFailed = "login-failed"
        case rejected = "request-rejected"
        case throttled = "account-throttled"
        case leaseChanged = "lease-changed"
        case workerChanged = "worker-changed"
        case accountChanged = "account-changed"
        case certificatesRequested = "certificates-requested"
        case membersRequested = "members-requested"
        case backupTaken = "backup-taken"
    }

    private struct Source: Hashable {
        var event: Event
        var account: String?
    }

    /// How many rate-limited events are logged for each kind of event and each account, between two calls of
    /// `summarize`.
    static let limit = 20

    private let logger: Logger
    private let counts = Locked<(recent: [Source: Int], total: [Event: UInt64])>(([:], [:]))

    init(logger: Logger) { self.logger = logger }

    /// How often each kind of event has occurred since this object was created. The keys are the names of the events.
    var totals: [String: UInt64] {
        let total = self.counts.withLock { $0.total }
        return Dictionary(uniqueKeysWithValues: Event.allCases.map { ($0.rawValue, total[$0] ?? 0) })
    }

    /// Logs an action of a client. `action` continues a sentence that begins with the client's name.
    func record(_ event: Event, _ client: APIClient, _ action: @autoclosure () -> String) {
        let account = client.account?.name ?? client.tag.description
        let name = account == client.tag.description ? account : "\(account) as \(client.tag)"
        self.record(
            event,
            account: account,
            address: client.address,
            isLimited: !client.role.includes(.operator),
            "\(name) from \(client.address) \(action())"
        )
    }

    /// - Parameter account: the name of an existing account, or `nil`. If a client has sent an unknown name, put that
    ///   name in `message` instead.
    func record(
        _ event: Event,
        account: String?,
        address: String? = nil,
        isLimited: Bool = false,
        _ message: @autoclosure () -> String
    ) {
        let count = self.counts.withLock { counts in
            counts.total[event, default: 0] += 1
            guard isLimited || [.login, .loginFailed, .rejected].contains(event) else { return 0 }
            counts.recent[Source(event: event, account: account), default: 0] += 1
            return counts.recent[Source(event: event, account: account)] ?? 0
        }
        if count <= Self.limit { self.log(Source(event: event, account: account), address: address, message()) }
    }

    /// Logs a call that was rejected because of the client's role or quota. Ignores other failures.
    func record(_ failure: RPCFailure, _ client: APIClient, method: String) {
        guard [RPCFailure.permissionDenied.code, RPCFailure.quotaCode].contains(failure.code) else { return }
        self.record(.rejected, client, "cannot call \(method): \(failure.message)")
    }

    /// Whether `record` logs this operation.
    static func includes(_ operation: LeaseOperation) -> Bool {
        switch operation.command {
        case .revoke(_, nil, _), .pin, .unpin: true
        case .claim, .candidate, .extend, .revoke, .resolve, .changeAccount, .rotateToken, .changeModel,
            .changeRestoration, .replaceRecord:
            false
        }
    }

    /// Logs pins, and revokes that do not come from the holder. Ignores other operations.
    func record(_ operations: [LeaseOperation], _ outcomes: [OperationOutcome], _ client: APIClient) {
        for (operation, outcome) in zip(operations, outcomes) {
            let action: String
            switch operation.command {
            case .revoke(_, nil, let force): action = force ? "a forced revocation" : "a revocation"
            case .pin(_, let entity): action = "a pin for \(entity)"
            case .unpin(_, let entity): action = "the removal of " + (entity.map { "the pin for \($0)" } ?? "all pins")
            case .claim, .candidate, .extend, .revoke, .resolve, .changeAccount, .rotateToken, .changeModel,
                .changeRestoration, .replaceRecord:
                continue
            }
            let result =
                switch outcome {
                case .applied(.revoked, _), .applied(.revoking, _), .applied(.pinned, _): "applied"
                case .unknown, .applied(.resolved, _): "outcome unknown"
                case .applied, .rejected: "not applied"
                }
            guard let key = operation.command.key else { continue }
            let model =
                client.models.find(key.model).flatMap { $0.number == 0 ? nil : " in the model \($0.name)" } ?? ""
            self.record(.leaseChanged, client, "requested \(action) on \(key.namespace)/\(key.name)\(model): \(result)")
        }
    }

    /// Logs how many events were omitted since the last call.
    func summarize() {
        for (source, count) in self.counts.withLock({ exchange(&$0.recent, with: [:]) }) where count > Self.limit {
            self.log(
                source,
                "omitted \(count - Self.limit) more events \(source.event.rawValue)\(source.account.map { " of \($0)" } ?? "")"
            )
        }
    }

    private func log(_ source: Source, address: String? = nil, _ message: String) {
        var metadata: Logger.Metadata = ["event": "\(source.event.rawValue)"]
        metadata["account"] = source.account.map { "\($0)" }
        metadata["address"] = address.map { "\($0)" }
        let level: Logger.Level =
            switch source.event {
            case .login: .info
            case .loginFailed, .rejected, .throttled: .warning
            case .leaseChanged, .workerChanged, .accountChanged, .certificatesRequested, .membersRequested,
                .backupTaken:
                .notice
            }
        self.logger.log(level: level, "\(message)", metadata: metadata)
    }
}
