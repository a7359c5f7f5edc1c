package import DependencyEngine
import FoundationEssentials
package import HoldfastController
import HoldfastRPC
import HoldfastUtilities
import Logging

extension Manifold {
    /// Provides this controller's identity: its certificate, the list of all controllers in the cluster, and the
    /// accounts of the first administrators. Renews the certificate, and reloads the certificate files when they
    /// change.
    ///
    /// At its first start, the worker retries while a file cannot be read. It also retries while a certificate is not
    /// valid at the current time, because the clock can be wrong after a boot. Any other problem with the files shuts
    /// down the engine. If the worker restarts later and finds a problem, it keeps the previous identity.
    package static func identity(last: LastIdentity, tls: @escaping @Sendable () -> TLSSettings) -> Manifold {
        Manifold(.identity, needs: .dataDirectory) { directory in
            let identity = try last.load(from: directory)
            // Apply the TLS settings now, but ignore an error. The worker applies them again when it runs, and logs the
            // error then.
            _ = try? identity.certificates.apply(tls(), now: Date())
            let file = directory.file("addresses.json")
            try? HostResolver.shared.remember(
                JSONDecoder().decode([String: [String]].self, from: Data(contentsOf: URL(filePath: file)))
            )
            return IdentityWorker(
                identity: identity,
                tls: tls,
                files: IdentityFiles(directory: directory.file("identity")),
                addressFile: file
            )
        } provides: {
            $0.identity
        }
        .classifying {
            if let error = $0 as? IdentityError, ![.expired, .inaccessible].contains(error.code) {
                .fatal(error)
            } else {
                nil
            }
        }
        .restart(RestartPolicy(maximumDelay: .seconds(5)))
    }
}

/// Keeps the last valid identity across restarts of the worker `identity`. Create only one instance per controller
/// process.
package final class LastIdentity: Sendable {
    private let identity = Locked<ControllerIdentity?>(nil)

    package init() {}

    func load(from directory: DataDirectory) throws -> ControllerIdentity {
        try self.identity.withLock { last in
            let files = IdentityFiles(directory: directory.file("identity"))
            do {
                var identity = try files.load()
                identity.starts = try last?.starts ?? StartHistory(path: directory.file("starts.json"))
                if let last { identity.certificates.inherit(from: last.certificates) }
                last = identity
                return identity
            } catch {
                files.deleteAuthorityKeys(ifRemoved: error)
                guard let last else { throw error }
                Logger.current.logInvalidIdentity(error)
                return last
            }
        }
    }
}

struct IdentityWorker: Worker {
    let identity: ControllerIdentity
    let tls: @Sendable () -> TLSSettings
    let files: IdentityFiles
    let addressFile: String

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { try await self.saveStarts(context.logger) }
                group.addTask { try await self.followCertificates(context) }
                group.addTask { try await self.saveAddresses(context) }
            }
        }
    }

    /// Writes the `StartHistory`, which records the latest start of each controller, to the disk whenever it changes.
    /// Throws if this controller must stop, for example because it was removed, or its disk is an old copy.
    private func saveStarts(_ logger: Logger) async throws {
        guard let starts = self.identity.starts else { return }
        defer { try? starts.save() }
        for await _ in starts.changes() {
            do throws(IdentityError) { try starts.save() } catch {
                self.files.deleteAuthorityKeys(ifRemoved: error)
                if case .refused = error.code { throw error }
                logger.warning("\(error)")
            }
        }
    }

    /// Keeps the IP addresses of all controllers in a file, so that a restart does not need DNS.
    private func saveAddresses(_ context: WorkerContext) async throws {
        var saved: [String: [String]] = [:]
        while true {
            try await context.clock.sleepUntilPoll()
            let known = HostResolver.shared.known
            guard known != saved else { continue }
            if (try? writePrivate(String(decoding: JSONEncoder().encode(known), as: UTF8.self), to: self.addressFile))
                != nil
            {
                saved = known
            }
        }
    }

    private func followCertificates(_ context: WorkerContext) async throws {
        let store = self.identity.certificates
        var logged = store.current
        var problem: String?
        while true {
            var isReplaced = false
            do throws(IdentityError) {
                try store.refresh(now: Date())
                isReplaced = try store.apply(self.tls(), now: Date())
                problem = nil
            } catch {
                if exchange(&problem, with: error.message) != error.message {
                    context.logger.logInvalidIdentity(error)
                }
            }
            let current = store.current
            if isReplaced || current.own != logged.own || current.authorities != logged.authorities {
                logged = current
                context.logger.notice(
                    "new connections use new certificates, which are valid until \(current.expiry.formatted(.iso8601))",
                    metadata: ["event": "certificate-changed"]
                )
            }
            try await context.clock.sleepUntilPoll()
        }
    }
}

extension Logger {
    fileprivate func logInvalidIdentity(_ error: any Error) {
        self.error("keeping the current identity: \(error)", metadata: ["event": "identity-invalid"])
    }
}
