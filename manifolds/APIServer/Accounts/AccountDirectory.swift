import DependencyEngine
import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import Logging

/// This controller's copy of the accounts, and the clients that are logged in with them. Thread-safe.
final class AccountDirectory: Sendable {
    private struct State {
        var accounts: Accounts
        var clients: [UInt64: (client: APIClient, tokenHash: String, end: @Sendable (_ reason: String) -> Void)] = [:]
        var quotas: [String: AccountQuota] = [:]
        var agentLogins: TokenBucket
        var failedLogins: TokenBucket

        func latest(_ account: APIAccount?) -> APIAccount? { account.map { self.accounts.byName[$0.name] ?? $0 } }
    }

    private let limits: APILimits
    private let shared: SharedQuota
    /// The quota for the other controllers, which log in with a certificate instead of an account.
    private let controllers: AccountQuota
    private let state: Locked<State>

    init(initial: [Account], firstModel: String, limits: APILimits) {
        self.limits = limits
        self.shared = SharedQuota()
        self.controllers = AccountQuota(.controllers, role: .admin, limits, sharing: self.shared)
        let interval = Duration.milliseconds(limits.loginIntervalMilliseconds)
        self.state = Locked(
            State(
                accounts: Accounts(initial: initial, firstModel: .first(uuid: firstModel)),
                agentLogins: TokenBucket(capacity: limits.loginBurst, interval: interval),
                failedLogins: TokenBucket(capacity: limits.loginBurst == 0 ? 10 : limits.loginBurst, interval: interval)
            )
        )
    }

    var current: Accounts { self.state.withLock { $0.accounts } }
    var quotas: [String: AccountQuota] { self.state.withLock { $0.quotas } }

    // MARK: Clients

    /// Checks the credentials of a client, and registers the client. Returns `nil` if the credentials are wrong. Throws
    /// if there are too many log-ins or connections, or if the account cannot use the model.
    ///
    /// - Parameters:
    ///   - controller: the id in the client's certificate, if it has one.
    ///   - name: the model in the path of the connection, if any.
    ///   - end: ends the client's calls and its connection. Called on any thread, for example if the account token is
    ///     revoked.
    func logIn(
        _ login: Login,
        as tag: String,
        on connection: RPCConnectionInfo,
        controller: UInt64?,
        model name: String?,
        end: @escaping @Sendable (_ reason: String) -> Void
    ) throws(RPCFailure) -> APIClient? {
        guard let tag = EntityTag(tag) else { return nil }
        return try self.state.withLock { state throws(RPCFailure) -> APIClient? in
            var (account, quota): (APIAccount?, AccountQuota) = (nil, self.controllers)
            if tag.kind == .controller {
                guard let controller, tag.name == "\(controller)" else { return nil }
            } else {
                let matches = state.accounts.accounts(token: login.token).filter { $0.permitsLogin(as: tag) }
                account = matches.first { state.accounts.model(name, of: $0) != nil } ?? matches.first
                guard let account else { return nil }
                quota =
                    state.quotas[account.name]
                    ?? AccountQuota(
                        AccountID(accountName: account.name),
                        role: account.role,
                        self.limits,
                        sharing: self.shared
                    )
                state.quotas[account.name] = quota
                guard !tag.isAgent || self.limits.loginBurst == 0 || state.agentLogins.take(now: .sinceBoot()) else {
                    throw .tooManyLogins(retryAfter: self.limits.loginIntervalMilliseconds)
                }
            }
            guard let model = state.accounts.model(name, of: account) else {
                throw name.map(RPCFailure.unknownModel)
                    ?? .permissionDenied(
                        "the default model of this account was removed: name another model, or add the account again"
                    )
            }
            // Copy the UUID, so that the threads of different connections do not contend for the reference count of one
            // string.
            let models = ModelAccess(defaultUUID: String(decoding: Array(model.uuid.utf8), as: UTF8.self)) {
                [account] name in
                self.state.withLock { $0.accounts.model(name, of: $0.latest(account)) }
            } all: { [account] in
                self.state.withLock { $0.accounts.models(of: $0.latest(account)).map(\.uuid) }
            }
            try quota.addConnection()
            let client = APIClient(
                tag: tag,
                account: account,
                models: models,
                quota: quota,
                address: connection.address,
                wantsBriefResults: login.wantsBriefResults
            )
            state.clients[connection.id] = (client, Account.hash(of: login.token), end)
            return client
        }
    }

    /// Counts a log-in with wrong credentials, and returns the error for the client. If log-ins fail too often, the
    /// error is "too many log-ins". This limit applies only to wrong credentials. If it also applied to correct ones,
    /// an attacker could lock out all clients.
    ///
    /// - Parameter isCaughtUp: see `APIServices.isCaughtUp`. If it is false, the credentials may be newer than this
    ///   controller's accounts.
    func loginFailed(isCaughtUp: Bool) -> RPCFailure {
        guard self.state.withLock({ $0.failedLogins.take(now: .sinceBoot()) }) else {
            return .tooManyLogins(retryAfter: self.limits.loginIntervalMilliseconds)
        }
        guard !isCaughtUp else { return .wrongCredentials }
        return .tryAgain(
            "this controller does not know the account or its token, but may be out of date",
            retryAfter: nil
        )
    }

    func connectionClosed(_ id: UInt64) {
        self.state.withLock { $0.clients.removeValue(forKey: id) }?.client.quota.removeConnection()
    }

    /// Disconnects the clients that have logged in with a certificate.
    func disconnectControllers() {
        let controllers = self.state.withLock { $0.clients.values.filter { $0.client.account == nil } }
        for controller in controllers { controller.end("a CA or a controller was removed") }
    }

    // MARK: Changes

    /// Replaces the accounts with `table` if it is newer, and disconnects the clients whose log-in would now fail. A
    /// client that has only lost access to an additional model stays connected, but its waiting calls in that model
    /// fail.
    ///
    /// - Parameter initial: the accounts in `cluster.json`, or `nil` if they have not changed.
    func update(_ table: AccountTable, initial: [Account]? = nil) {
        var changed: [APIClient] = []
        let revoked = self.state.withLock { state -> [@Sendable (String) -> Void] in
            let old = state.accounts
            guard table.version > old.table.version || initial != nil else { return [] }
            var accounts = initial.map { Accounts(initial: $0, firstModel: old.firstModel) } ?? old
            accounts.update(table.version > old.table.version ? table : old.table)
            state.accounts = accounts
            let removed = Set(old.modelsByName.values.lazy.filter { accounts.modelsByName[$0.uuid] != $0 }.map(\.uuid))
            state.quotas = state.quotas.filter { accounts.byName[$0.key]?.role == $0.value.role }
            return state.clients.values.filter { client, tokenHash, _ in
                guard let account = client.account else { return false }
                guard let new = accounts.byName[account.name], new.validHashes.contains(tokenHash),
                    new.role == account.role
                else { return true }
                guard new != account || !removed.isEmpty else { return false }
                client.update(new)
                changed.append(client)
                return removed.contains(client.models.defaultUUID)
                    || accounts.model(client.models.defaultUUID, of: new) == nil
            }
            .map(\.end)
        }
        for end in revoked { end("the token was revoked, or the account's models have changed") }
        for client in changed { client.endForbiddenWaits() }
    }

    /// Loads the accounts that `follow` has saved in `file`. The file is needed after a restart, because Raft applies
    /// the latest changes of the accounts only once there is a leader. Until then, the controller would use outdated
    /// accounts and accept tokens that have been revoked.
    func load(from file: String) throws {
        guard !isMissing(path: file) else { return }
        guard let data = FileManager.default.contents(atPath: file) else {
            throw IdentityError(.inaccessible, "cannot read \(file): check the disk, and its owner and permissions")
        }
        do {
            self.update(try JSONDecoder().decode(AccountTable.self, from: data))
        } catch {
            throw IdentityError(
                .malformed,
                "\(file) is damaged: copy it from another controller. A single controller can do without it",
                cause: error
            )
        }
    }

    /// Copies each change of the accounts from the replicated state, and saves the accounts in `file`, until the task
    /// is cancelled. Writing the file blocks the thread.
    func follow(_ raft: Deferred<any RaftService>, savingTo file: String?, logger: Logger) async {
        let (changes, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let saved = self.current.table.version
        async let _ = self.save(changes, to: file, after: saved, logger)
        for await case let raft? in raft.changes() {
            for await _ in raft.statusChanges() {
                self.update(raft.read { $0.accounts })
                continuation.yield()
            }
        }
    }

    private func save(_ changes: AsyncStream<Void>, to file: String?, after version: UInt64, _ logger: Logger) async {
        var saved = version
        for await _ in changes {
            let table = self.current.table
            guard let file, table.version > saved else { continue }
            do {
                try writePrivate(String(decoding: JSONEncoder().encode(table), as: UTF8.self), to: file)
                saved = table.version
            } catch {
                logger.warning(
                    "cannot write \(file), so a restart can bring back old tokens until there is a leader: \(error)"
                )
            }
            // Pause for up to a second, so that adding thousands of accounts does not write the whole file for each
            // one.
            try? await EngineClock.real.sleep(for: .microseconds(100 * table.accounts.count))
        }
    }
}
