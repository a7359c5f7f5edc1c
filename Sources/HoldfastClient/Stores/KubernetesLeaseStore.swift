import FoundationEssentials
import HoldfastExternalPrograms
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOHTTP1
import NIOSSL

/// Keeps leases in Kubernetes, as objects of the kind `Lease` in the namespace of this pod. Thread-safe.
///
/// The pod's service account needs the verbs `get`, `watch`, `create` and `update` for `leases` in the group
/// `coordination.k8s.io`. A program that uses client-go's leader election can compete for the same lease.
public final class KubernetesLeaseStore: LeaseStore {
    /// The limit of a response, or of one event of a watch. Kubernetes allows 256 KiB of annotations.
    static let mostBytes = 1 << 20
    private static let mostKnownObjects = 4_096
    /// The verbs that have worked, by the directory of their account. An API server that has just started can refuse
    /// them for a moment. A leadership creates a new store for each tenure, so all stores share this knowledge.
    private static let permitted = Locked<[String: Set<String>]>([:])

    private let client: HTTPSClient
    private let directory: String
    private let namespace: String
    /// The latest object of each name, so that a write needs no read to keep the fields of others.
    private let known = Locked<[String: KubernetesLease]>([:])

    /// Returns a store that uses the pod's service account. It reads the account's token again for each request.
    ///
    /// - Throws: `LeaseClientError` with the code `configuration` outside a pod, or without a service account.
    public static func inCluster() throws(LeaseClientError) -> KubernetesLeaseStore {
        let environment = ProcessInfo.processInfo.environment
        guard let host = environment["KUBERNETES_SERVICE_HOST"], !host.isEmpty,
            let port = environment["KUBERNETES_SERVICE_PORT"].flatMap({ UInt16($0) })
        else {
            throw LeaseClientError(
                .configuration,
                "leases in Kubernetes work only in a pod, which has KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT"
            )
        }
        let address = HostAndPort(host: host, port: Int(port))
        return try KubernetesLeaseStore(address, account: "/var/run/secrets/kubernetes.io/serviceaccount")
    }

    /// - Parameter directory: has the files `namespace`, `token` and `ca.crt`.
    init(_ address: HostAndPort, account directory: String) throws(LeaseClientError) {
        self.directory = directory
        self.namespace = try Self.word(inFile: "namespace", of: directory)
        let makeTLS = { @Sendable () throws(LeaseClientError) -> NIOSSLContext in
            do {
                return try .client(
                    trusting: NIOSSLCertificate.fromPEMFile("\(directory)/ca.crt")
                )
            } catch {
                throw Self.missingFile("ca.crt", of: directory)
            }
        }
        _ = (try makeTLS(), try Self.word(inFile: "token", of: directory))
        self.client = HTTPSClient(address, on: HoldingContext.withoutClient.loop.eventLoop, makeTLS: makeTLS)
    }

    private static func word(inFile name: String, of directory: String) throws(LeaseClientError) -> String {
        let text = try? String(contentsOfFile: "\(directory)/\(name)", encoding: .utf8)
        guard let words = text?.split(whereSeparator: \.isWhitespace), words.count == 1 else {
            throw Self.missingFile(name, of: directory)
        }
        return String(words[0])
    }

    private static func missingFile(_ name: String, of directory: String) -> LeaseClientError {
        LeaseClientError(
            .configuration,
            "\(directory)/\(name) is missing, unreadable or invalid: give the pod a service account, with automountServiceAccountToken: true"
        )
    }

    /// Returns the record of a Lease, or nil if the Lease does not exist.
    ///
    /// - Throws: `LeaseClientError` or `CancellationError`.
    public func read(_ name: String) async throws -> LeaseRecord? { try await self.object(name)?.record }

    /// Creates or replaces a Lease, and keeps the fields and annotations of others.
    ///
    /// - Throws: `LeaseClientError` or `CancellationError`.
    public func write(_ record: LeaseRecord, to name: String) async throws -> String? {
        var old: KubernetesLease? =
            record.version == nil ? KubernetesLease(name: name) : self.known.withLock { $0[name] }
        if old?.version != record.version { old = try await self.object(name) }
        guard let old, old.version == record.version else { return nil }
        // A PUT could create a deleted Lease again, but not with the `uid` that this object contains.
        let (verb, method, path) = old.version == nil ? ("create", HTTPMethod.POST, "") : ("update", .PUT, "/\(name)")
        let stored = try await self.request(verb, name, method, path, body: old.storing(record, now: Date()).json)
        return try stored.map { try self.remember($0, as: name) }?.version
    }

    /// Reports each change at once, until the API server ends the watch.
    ///
    /// - Throws: `LeaseClientError` or `CancellationError`.
    public func watch(_ name: String, onChange: @escaping @Sendable (LeaseRecord?) -> Void) async throws {
        // Without a `resourceVersion`, the watch begins with the current object, and no version can be too old.
        _ = try await self.request("watch", name, .GET, "?watch=true&fieldSelector=metadata.name%3D\(name)") { event in
            switch (event["type"]?.string, event["object"]) {
            case ("ADDED", let object?), ("MODIFIED", let object?): onChange(try self.remember(object, as: name).record)
            case ("DELETED", _): onChange(nil)
            case ("ERROR", let status):
                throw LeaseClientError(.unreachable, status?["message"]?.string ?? "the watch has failed")
            default: break
            }
        }
    }

    private func object(_ name: String) async throws -> KubernetesLease? {
        try await self.request("get", name, .GET, "/\(name)").map { try self.remember($0, as: name) }
    }

    private func remember(_ json: JSONValue, as name: String) throws -> KubernetesLease {
        let object = KubernetesLease(json)
        guard object.version != nil else { throw LeaseClientError(.unknownReply, "the API server has sent no Lease") }
        self.known.withLock { known in
            if known.count >= Self.mostKnownObjects { known.removeAll() }
            known[name] = object
        }
        return object
    }

    // MARK: Requests

    /// Returns the response, or nil if the Lease is missing or has another version.
    ///
    /// - Parameter onLine: receives each line of a successful response, which is then not returned.
    private func request(
        _ verb: String,
        _ name: String,
        _ method: HTTPMethod,
        _ path: String,
        body: JSONValue? = nil,
        onLine: ((JSONValue) throws -> Void)? = nil
    ) async throws -> JSONValue? {
        try Self.check(name)
        var request = HTTPRequestHead(
            version: .http1_1,
            method: method,
            uri: "/apis/coordination.k8s.io/v1/namespaces/\(self.namespace)/leases\(path)",
            headers: ["Accept": "application/json", "Content-Type": "application/json", "User-Agent": "holdfast"]
        )
        var received: [UInt8] = []
        let response: HTTPResponseHead
        do {
            let token = try Self.word(inFile: "token", of: self.directory)
            request.headers.add(name: "Authorization", value: "Bearer \(token)")
            response = try await self.client.send(request, body: body?.serialized) { response, bytes in
                received += bytes.readableBytesView
                guard received.count <= Self.mostBytes else {
                    throw LeaseClientError(.unknownReply, "the API server has sent more than 1 MiB")
                }
                guard let onLine, response.status == .ok else { return }
                self.permit(verb)
                while let end = received.firstIndex(of: UInt8(ascii: "\n")) {
                    try onLine(try Self.parse(Array(received[..<end])))
                    received.removeSubrange(...end)
                }
            }
        } catch let error as LeaseClientError where error.code == .configuration {
            // The files were readable at first, so they are probably being replaced.
            throw LeaseClientError(.unreachable, error.message)
        } catch let error where !(error is LeaseClientError || error is CancellationError) {
            let problem = RPCConnectError(
                connecting: self.client.address.description,
                cause: error,
                server: "API server"
            )
            let distrust =
                "the certificate of the API server \(self.client.address) is not trusted: check \(self.directory)/ca.crt, and the clock"
            throw LeaseClientError(.unreachable, problem.code == .notTrusted ? distrust : problem.message, cause: error)
        }
        guard !(200...299).contains(response.status.code) else {
            self.permit(verb)
            return onLine == nil ? try Self.parse(received) : nil
        }
        let status = try? Self.parse(received)
        if response.status == .conflict || response.status == .notFound && status?["details"]?["kind"] == "leases" {
            self.permit(verb)
            return nil
        }
        throw self.error(for: response, message: status?["message"]?.string, verb: verb)
    }

    private func permit(_ verb: String) { Self.permitted.withLock { _ = $0[self.directory, default: []].insert(verb) } }

    private static func parse(_ bytes: [UInt8]) throws -> JSONValue {
        do { return try JSONValue.parse(bytes) } catch {
            throw LeaseClientError(.unknownReply, "the API server has sent no valid JSON")
        }
    }

    private func error(for response: HTTPResponseHead, message: String?, verb: String) -> LeaseClientError {
        let text =
            "Kubernetes has answered \(response.status.code): \((message ?? response.status.reasonPhrase).prefix(400))"
        let hasWorked = Self.permitted.withLock { $0[self.directory]?.contains(verb) == true }
        var error =
            switch response.status {
            // Admission also answers 403, for example while the namespace is being deleted.
            case .forbidden where message?.contains(" cannot \(verb) ") == false:
                LeaseClientError(hasWorked ? .unreachable : .unauthorized, text)
            case .forbidden:
                LeaseClientError(
                    hasWorked ? .unreachable : .unauthorized,
                    "\(text); bind the pod's service account to a Role with the verbs get, watch, create and update for leases in coordination.k8s.io. If the Role has resourceNames, they must include this lease"
                )
            case .unauthorized: LeaseClientError(.unreachable, "\(text); the pod's token is not accepted")
            case .unprocessableEntity: LeaseClientError(.notValid, text)
            default: LeaseClientError(.unreachable, text)
            }
        error.retryAfter = response.headers.first(name: "Retry-After").flatMap { Int($0) }.map {
            Duration.seconds(min(max($0, 0), 60))
        }
        return error
    }

    static func check(_ name: String) throws(LeaseClientError) {
        guard let problem = ServiceLease.problem(ofKubernetesName: name) else { return }
        throw LeaseClientError(.notValid, "\(String(name.prefix(300)).quotedForShell) \(problem)")
    }
}
