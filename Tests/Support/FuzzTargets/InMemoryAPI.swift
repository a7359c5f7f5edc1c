import HoldfastUtilities
import HoldfastWire

#if DEBUG
    import DependencyEngine
    import Dispatch
    @testable import HoldfastManifolds
    import HoldfastLeases
    @testable import HoldfastRPC
    @testable import HoldfastController
    import NIOCore
    import NIOPosix

    /// Runs the API's methods with a lease state in memory.
    final class InMemoryAPI: LeaseService, EngineAccess {
        static let identity: ControllerIdentity = {
            let controllers = (1...3).map { ClusterController(id: $0, address: "127.0.0.1:\($0)") }
            guard let identity = try? ClusterBootstrap(controllers: controllers).identities()[0] else {
                fatalError("cannot create keys")
            }
            return identity
        }()

        /// Handles each line of the input as a request of a new connection. The only account is `user-admin` with the
        /// token `t`.
        static func run(_ input: [UInt8]) {
            let (api, loop) = (InMemoryAPI(), MultiThreadedEventLoopGroup.singleton.any())
            let services = APIServices(
                currentIdentity: CurrentIdentity(Self.identity, from: Deferred.standalone().handle),
                leases: Deferred<any LeaseService>.standalone(api).handle,
                raft: Deferred<any RaftService>.standalone(InMemoryRaft(api: api)).handle,
                operations: Deferred.standalone().handle,
                metrics: Deferred.standalone().handle,
                engine: api,
                faultInjection: true,
                version: "",
                accounts: AccountDirectory(
                    initial: [Account(name: "user-admin", tokenHash: Account.hash(of: "t"))],
                    firstModel: Self.identity.model,
                    limits: APILimits()
                ),
                audit: AuditLog(logger: FuzzTarget.logger)
            )
            var limits = SessionLimits()
            limits.failedLoginDelay = .zero
            let connection = RPCConnectionInfo(
                id: 1,
                address: "",
                peerCertificate: nil,
                eventLoop: loop,
                close: { _ in },
                logIn: { _ in }
            )
            let session = APISession(
                connection: connection,
                route: .controller,
                services: services,
                registry: .all,
                limits: limits
            )
            let answered = DispatchSemaphore(value: 0)
            let responses = EventLoopQueue<RPCSession.Response>(eventLoop: loop) { responses in
                for response in responses {
                    var text = ByteBuffer()
                    text.writeJSON {
                        $0.writeMessage(answering: response.id, with: response.result)
                    }
                    precondition((try? JSONValue.parse(text)) != nil, "a response is not valid JSON")
                    answered.signal()
                }
            }
            let dispatcher = RPCDispatcher(connection: 1, handler: session, responses: responses, limits: JSONLimits())
            for line in input.split(separator: UInt8(ascii: "\n")) {
                switch dispatcher.handle(ByteBuffer(bytes: line), isDraining: false, isAlone: true) {
                case .invalid: continue
                case .notStarted(let message, let kind): dispatcher.start(message, as: kind, bytes: 0)
                case .started, .answeredWithError: break
                }
                // Wait only briefly for the response, because some API methods never answer.
                _ = answered.wait(timeout: .now() + .milliseconds(50))
            }
            loop.execute { session.connectionClosed() }
        }

        private let state = Locked(LeaseState())

        func performTogether(_ call: LeaseCall) -> Bool { false }

        func perform(_ call: LeaseCall) {
            let entry = LeaseBatch(clock: .zero, operations: call.operations.map { Self.withTimeLimit($0) }).encoded()
            guard let results = try? self.state.withLock({ try $0.apply(entry: entry).results }) else {
                preconditionFailure("the API has accepted operations that cannot be decoded")
            }
            call.completion(call.operations, results.map { .applied($0, index: 1) })
        }

        private static func withTimeLimit(_ operation: LeaseOperation) -> LeaseOperation {
            var operation = operation
            operation.notAfter = max(operation.notAfter, GlobalTime(milliseconds: 1))
            return operation
        }

        func check(_ keys: [LeaseKey], timeout: Duration) -> [LeaseRecord?] {
            self.read { state in
                keys.map { key in state.lease(key).map { LeaseRecord(key: key, grant: $0.grant, isPinned: $0.isPinned) }
                }
            }
        }

        func list(_ query: LeaseQuery, timeout: Duration) -> [LeaseRecord] {
            self.read {
                $0.list(namespace: query.namespace, prefix: query.prefix, after: query.after, limit: query.limit)
            }
            .map { LeaseRecord(key: $0, grant: $1.grant, isPinned: $1.isPinned) }
        }

        func history(_ key: LeaseKey, timeout: Duration) -> [Tenure] {
            self.read { $0.history.tenures(of: key, current: $0.lease(key)) }
        }

        func whenFree(
            _ key: LeaseKey,
            or condition: WaitCondition,
            timeout: Duration?,
            cancellation: CancellationToken?,
            _ completion: @escaping @Sendable (Result<WaitOutcome, LeaseServiceError>) -> Void
        ) { completion(.success(.free)) }

        func watch(_ query: WatchQuery, timeout: Duration) -> WatchAnswer {
            WatchAnswer(changes: [], cursor: query.after ?? WatchCursor(index: 0, offset: 0), gap: false)
        }

        func call(_ method: String, parameters: [UInt8]) -> [UInt8] { parameters }

        func read<Value>(_ body: (borrowing LeaseState) throws -> Value) rethrows -> Value {
            try self.state.withLock { try body($0) }
        }

        var statistics: LeaseStatistics { LeaseStatistics() }
    }

    private struct InMemoryRaft: RaftService {
        let api: InMemoryAPI
        let status = RaftStatus(
            id: 1,
            role: .leader,
            term: 1,
            commitIndex: 1,
            appliedIndex: 1,
            leader: nil,
            isServing: true
        )
        let globalTime = GlobalTime.zero

        var statistics: RaftStatistics { RaftStatistics(status: self.status) }
        func read<Value>(_ body: (borrowing LeaseState) throws -> Value) rethrows -> Value { try self.api.read(body) }
        func statusChanges() -> AsyncStream<RaftStatus> { AsyncStream { $0.finish() } }
        func events(handleDirectly: @escaping @Sendable (LeaseEvents) -> Bool) -> AsyncStream<LeaseEvents> {
            AsyncStream { $0.finish() }
        }
        func whenApplied(_ index: UInt64, deadline: Duration, _ completion: @escaping @Sendable (Bool) -> Void) {
            completion(true)
        }
        func tickClock() {}
        func ping() {}
    }
#endif
