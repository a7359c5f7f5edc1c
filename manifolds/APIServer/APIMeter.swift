import HoldfastController
import HoldfastRPC
import HoldfastUtilities
import Synchronization

/// Counts the connections and calls of the API server. Thread-safe.
///
/// All calls of unknown methods are counted together. Otherwise clients could create any number of metrics by calling
/// methods that do not exist.
final class APIMeter: Sendable {
    fileprivate struct Counts {
        var inFlight = 0
        var succeeded: UInt64 = 0
        /// The number of failed calls for each error code. Errors without a code are counted as `error`.
        var failed: [String: UInt64] = [:]
        /// The durations of successful and failed calls, in seconds.
        var durations = Distribution(bounds: Distribution.callSeconds)
    }

    fileprivate final class Method: Sendable {
        let name: RPCCallName
        let counts = Locked(Counts())

        init(_ name: RPCCallName) { self.name = name }
    }

    private final class Endpoint: Sendable {
        let open = Atomic<Int>(0)
        let opened = Atomic<UInt64>(0)
    }

    private let methods: [RPCCallName: Method]
    private let other = Method(RPCCallName(facade: "other", version: 0, method: "other"))
    private let controller = Endpoint()
    private let model = Endpoint()
    private let http = Endpoint()
    private let delayedCalls = Atomic<UInt64>(0)

    init(_ registry: FacadeRegistry) {
        let names = registry.list.flatMap { facade in
            facade.methods.keys.map { RPCCallName(facade: facade.name, version: facade.version, method: $0) }
        }
        self.methods = Dictionary(uniqueKeysWithValues: names.map { ($0, Method($0)) })
    }

    // MARK: Connections

    func opened(_ route: APIRoute) {
        let endpoint = self.endpoint(of: route)
        endpoint.open.wrappingAdd(1, ordering: .relaxed)
        endpoint.opened.wrappingAdd(1, ordering: .relaxed)
    }

    func closed(_ route: APIRoute) { self.endpoint(of: route).open.wrappingSubtract(1, ordering: .relaxed) }

    private func endpoint(of route: APIRoute) -> Endpoint {
        switch route {
        case .controller: self.controller
        case .model: self.model
        case .http: self.http
        }
    }

    // MARK: Calls

    /// Counts a new call. The method must send its result to the returned `RPCReply`, which counts the result and
    /// passes it on to `reply`.
    func counting(_ name: RPCCallName, _ reply: RPCReply) -> RPCReply {
        let (method, begun) = (self.methods[name] ?? self.other, Uptime.sinceBoot())
        method.counts.withLock { $0.inFlight += 1 }
        return RPCReply { result in
            let seconds = (Uptime.sinceBoot() - begun).inSeconds
            method.counts.withLock { counts in
                counts.inFlight -= 1
                counts.durations.record(seconds)
                guard case .failure(let failure) = result else { return counts.succeeded += 1 }
                counts.failed[failure.code.isEmpty ? "error" : failure.code, default: 0] += 1
            }
            reply.complete(result)
        }
    }

    func countDelayedCall() { self.delayedCalls.wrappingAdd(1, ordering: .relaxed) }

    var statistics: APIStatistics {
        var statistics = APIStatistics()
        statistics.delayedCalls = self.delayedCalls.load(ordering: .relaxed)
        statistics.connections = [("controller", self.controller), ("model", self.model), ("http", self.http)].map {
            name,
            endpoint in
            .init(
                endpoint: name,
                open: endpoint.open.load(ordering: .relaxed),
                opened: endpoint.opened.load(ordering: .relaxed)
            )
        }
        for method in Array(self.methods.values) + [self.other] {
            func add(_ code: String, _ count: UInt64) {
                let name = method.name
                statistics.calls.append(
                    .init(
                        facade: name.facade,
                        version: name.version,
                        method: name.method,
                        errorCode: code,
                        count: count
                    )
                )
            }
            let counts = method.counts.withLock { $0 }
            statistics.callsInFlight += counts.inFlight
            // Report only results that have occurred, and durations only for methods that have replied to a call.
            if counts.succeeded > 0 { add("", counts.succeeded) }
            for (code, count) in counts.failed { add(code, count) }
            guard counts.durations.count > 0 else { continue }
            let name = method.name
            statistics.times.append(
                .init(facade: name.facade, version: name.version, method: name.method, seconds: counts.durations)
            )
        }
        statistics.times.sort { ($0.facade, $0.version, $0.method) < ($1.facade, $1.version, $1.method) }
        statistics.calls.sort {
            ($0.facade, $0.version, $0.method, $0.errorCode) < ($1.facade, $1.version, $1.method, $1.errorCode)
        }
        return statistics
    }
}
