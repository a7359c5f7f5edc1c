import DependencyEngine
import EngineAgent
import FoundationEssentials
import Glibc
import HoldfastController
import HoldfastManifolds
import HoldfastRPC
import HoldfastSystemd
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix

/// Gets the first data for a controller that has none, before its workers start; see `Enrolment`. Meanwhile, it answers
/// health probes, the queries of other controllers without data, and `holdfastd create`.
struct EmptyController: Sendable {
    /// An operator's order to found a cluster. It is never stored.
    private struct Order: Sendable {
        let backup: Data?
        let tokensAbove: UInt64
        /// Cancelled when the operator's command has ended.
        let cancellation: CancellationToken
        let outcome = FirstResult<Enrolment.Outcome>()
    }

    private static let pause = Duration.milliseconds(500)

    private let settings: ControllerConfiguration
    private let own: ClusterController
    private let secret: ClusterSecret
    private let identity: ControllerIdentity
    private let logger: Logger
    private let process = UUID().uuidString
    private let notifier = ServiceNotifier()
    private let state = Locked(Enrolment.Answer.State.empty)
    private let reason = Locked("it is asking the other controllers")
    /// The orders that wait for the next attempt. Nil when the controller has data.
    private let orders = Locked<[Order]?>([])

    /// If the data directory is empty, returns when it has data. Does nothing if the settings name no cluster secret.
    static func enrolIfNeeded(_ settings: ControllerConfiguration, logger: Logger) async throws {
        let data = FirstData(directory: settings.dataDirectory)
        guard data.isMissing || data.isUnfinished else {
            for warning in settings.membershipWarnings() { logger.warning("\(warning)") }
            return
        }
        guard let file = settings.clusterSecret?.path, let own = settings.ownEntry else { return }
        mkdir(data.directory, 0o700)
        guard access(data.directory, W_OK) == 0 else {
            // The data directory's volume may not be mounted yet. This error ends the process, and systemd then starts
            // the controller again, so the check is repeated.
            throw IdentityError(
                .inaccessible,
                "cannot write to \(data.directory): mount it, and give it to user \(geteuid())"
            )
        }
        try await ProcessLock.acquire(directory: data.directory)
        try await NIOThreadPool.singleton.runIfActive { try data.finish() }
        guard data.isMissing else { return }
        let secret: ClusterSecret
        do { secret = try ClusterSecret(path: file) } catch { throw ConfigurationError("\(error)") }
        let identity = try secret.temporaryIdentity(of: own, now: Date())
        try await Self(settings: settings, own: own, secret: secret, identity: identity, logger: logger).fill(data)
    }

    private var description: Enrolment.Answer {
        let list = self.settings.controllers
        var answer = Enrolment.Answer(address: self.own.address, state: self.state.withLock { $0 }, controllers: list)
        answer.process = self.process
        answer.objection = self.secret.objection(toFounding: list, now: Date())
        return answer
    }

    private func fill(_ data: FirstData) async throws {
        var servers = [try await self.listen(on: self.settings.listen, socket: PassedDescriptor.all.first?.descriptor)]
        for case let address? in [self.settings.peerListen, self.settings.metricsListen] {
            servers.append(try await self.listen(on: address))
        }
        // Tell systemd that the service is ready, although the cluster does not exist yet. `systemctl start` waits for
        // this notification, and the operator may start the other controllers only after that command has returned.
        self.notifier.notify(.ready)
        var known = self.settings.controllers
        while true {
            let order = self.orders.withLock { $0?.isEmpty == false ? $0?.removeFirst() : nil }
            guard let reason = try await self.attempt(toFill: data, asking: &known, order: order) else { break }
            self.state.withLock { $0 = .empty }
            if self.reason.withLock({ exchange(&$0, with: reason) }) != reason {
                self.logger.warning("this controller has no data in \(data.directory), and waits: \(reason)")
                self.notifier.notify(.status("waiting: \(reason)"))
            }
            try await EngineClock.real.sleep(for: Self.pause)
        }
        for order in self.orders.withLock({ $0.take() }) ?? [] { order.outcome.complete(.success(.clusterExists)) }
        // Leave time for the answers to the orders.
        for server in servers { await server.close(grace: .seconds(1)) }
    }

    /// Makes one attempt to join a cluster, or to carry out `order`, which gets its outcome. Returns nil if the
    /// controller has data afterwards, and otherwise the reason to wait.
    private func attempt(toFill data: FirstData, asking known: inout [ClusterController], order: Order?) async throws
        -> String?
    {
        let (asked, list) = (known, self.settings.controllers)
        let (answers, problems) = await self.ask(asked)
        // Also query the cluster members that the other controllers have listed in their answers. If the cluster has
        // grown, its leader can be missing from this controller's settings.
        var seen: Set<String> = []
        known = (list + answers.filter { $0 == $1.address }.values.flatMap(\.members)).filter {
            seen.insert($0.address).inserted
        }
        // The volume may have been mounted in the meantime.
        let hasData = try await NIOThreadPool.singleton.runIfActive {
            try data.finish()
            return !data.isMissing
        }
        if hasData || answers.contains(where: { $0 == $1.address && !$1.members.isEmpty }) {
            order?.outcome.complete(.success(.clusterExists))
        }
        guard !hasData else {
            self.logger.notice("\(data.directory) has data now")
            return nil
        }
        let kind: Enrolment.Order? = order.map { $0.backup == nil ? .newCluster : .restore }
        switch Enrolment.step(of: self.description, order: kind, answers: answers, problems: problems) {
        case .wait(let reason):
            order?.outcome.complete(.success(.notYet(reason: reason)))
            return reason
        case .refuse(let reason):
            order?.outcome.complete(.success(.refused(reason: reason)))
            return reason
        case .found:
            guard let order, !order.cancellation.isCancelled else {
                order?.outcome.complete(.failure(CancellationError()))
                return "'holdfastd create' has exited before the cluster was created"
            }
            self.state.withLock { $0 = .enrolling }
            do {
                try await NIOThreadPool.singleton.runIfActive {
                    try data.write { try self.writeNewCluster(to: $0, for: order) }
                }
            } catch {
                order.outcome.complete(.success(.refused(reason: "\(error)")))
                return "it could not create a cluster: \(error)"
            }
            order.outcome.complete(.success(.founded))
            self.logger.notice("created a new cluster \(order.backup == nil ? "without leases" : "from a backup")")
        case .join(let address, let request):
            self.state.withLock { $0 = .enrolling }
            let files: [String: String]
            do {
                files = try await self.call(
                    .admit,
                    JSONValue(encoding: request),
                    at: asked.first { $0.address == address } ?? self.own
                )
            } catch { return "the leader \(address) has not admitted it: \(error)" }
            try await NIOThreadPool.singleton.runIfActive { try data.write { try Self.write(files, to: $0) } }
            self.logger.notice("joined the cluster\(request.replacedID.map { " in place of controller \($0)" } ?? "")")
        }
        return nil
    }

    private func writeNewCluster(to folder: String, for order: Order) throws -> String {
        var bootstrap = Bootstrap(directory: folder, controllers: [self.own], tokensAbove: order.tokensAbove)
        bootstrap.backup = try order.backup.map { try Backup($0, name: "the backup") }
        try bootstrap.writeControllers(secret: self.secret)
        return "\(folder)/\(self.own.id)/data"
    }

    private static func write(_ files: [String: String], to folder: String) throws -> String {
        try FileManager.default.createDirectory(atPath: "\(folder)/data/identity", withIntermediateDirectories: true)
        for (path, text) in files where !path.contains("..") { try writePrivate(text, to: "\(folder)/\(path)") }
        return "\(folder)/data"
    }

    // MARK: The network

    private func ask(_ controllers: [ClusterController]) async -> (
        answers: [String: Enrolment.Answer], problems: [String: String]
    ) {
        let results = Locked((answers: [String: Enrolment.Answer](), problems: [String: String]()))
        await withDiscardingTaskGroup { group in
            for controller in controllers {
                group.addTask {
                    do {
                        let answer: Enrolment.Answer = try await self.call(.describe, [:], at: controller)
                        results.withLock { $0.answers[controller.address] = answer }
                    } catch {
                        let problem =
                            (error as? RPCConnectError)?.code == .notTrusted
                            ? "\(controller.address) has another secret or a wrong clock: 'holdfastd secret show' prints the secret of a member"
                            : "\(error)"
                        results.withLock { $0.problems[controller.address] = problem }
                    }
                }
            }
        }
        return results.withLock { $0 }
    }

    private func call<Response: Decodable>(
        _ method: Enrolment.Method,
        _ parameters: JSONValue,
        at controller: ClusterController
    )
        async throws -> Response
    {
        self.notifier.notify(.watchdog)
        return try await method.call(parameters, at: controller.peerAddress ?? controller.address, as: self.identity)
    }

    private func listen(on address: HostAndPort, socket: Int32? = nil) async throws -> HTTPServer {
        let handler = EnrolmentHandler {
            self.description
        } found: { backup, tokensAbove, cancellation in
            let order = Order(backup: backup, tokensAbove: tokensAbove, cancellation: cancellation)
            return self.orders.withLock { $0?.append(order) } == nil ? .clusterExists : try await order.outcome.value()
        }
        // Use the external certificate that the operator has configured, even though this controller has no data yet. A
        // client may trust only that certificate, and it must be able to receive the response that sends it to another
        // controller.
        _ = try? self.identity.certificates.apply(self.settings.tls, now: Date())
        return try await HTTPServer.bind(
            host: address.host,
            port: address.port,
            socket: socket,
            group: MultiThreadedEventLoopGroup.singleton,
            tls: { self.identity.clientPortTLS },
            limits: self.settings.apiLimits.server,
            logger: self.logger
        ) { request in
            switch request.path {
            case Enrolment.path: handler.route(request, as: self.identity)
            case Succession.path: .respond(HTTPResponse(reporting: .hasNoData))
            case "/live": .respond(HTTPResponse(.ok, "alive"))
            default:
                .respond(
                    HTTPResponse(.serviceUnavailable, "this controller has no data yet: \(self.reason.withLock { $0 })")
                )
            }
        }
    }
}

extension Enrolment.Answer {
    /// Empty if the responder has no data.
    var members: [ClusterController] { if case .member = self.state { self.controllers } else { [] } }
}
