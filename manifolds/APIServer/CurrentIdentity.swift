import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Logging

/// Stores this controller's latest identity, including the certificate for new connections. The identity stays
/// available here while the worker `identity` is not running. Thread-safe.
final class CurrentIdentity: Sendable {
    private let source: Deferred<ControllerIdentity>
    private let newest: Locked<ControllerIdentity>

    /// Starts with `first`. `follow` then receives later identities from `source`.
    init(_ first: ControllerIdentity, from source: Deferred<ControllerIdentity>) {
        self.source = source
        self.newest = Locked(first)
    }

    /// Starts with the current identity of `source`. Throws `Verdict.park` if `source` has no identity yet. The
    /// engine then waits for an identity before it starts the API server.
    convenience init(from source: Deferred<ControllerIdentity>) throws(Verdict) {
        guard let first = source.current else { throw .park("it has no identity yet") }
        self.init(first, from: source)
    }

    var value: ControllerIdentity { self.newest.withLock { $0 } }

    /// The largest controller id that the cluster has used. When it grows, clients can tell that a controller was
    /// added. Cheap to read.
    var lastID: UInt64? { self.newest.withLock { $0.members }.current.lastID }

    /// Receives new identities until the task is cancelled, and passes their accounts to `accounts`.
    func follow(updating accounts: AccountDirectory, _ logger: Logger) async {
        for await case let identity? in self.source.changes() {
            // Skip an identity that is already in use. The first element of `changes()` can be such an identity.
            guard identity.certificates !== self.value.certificates else { continue }
            accounts.update(AccountTable(), initial: identity.accounts)
            self.newest.withLock { $0 = identity }
            logger.info("loaded a new identity, which new connections will use")
        }
    }
}
