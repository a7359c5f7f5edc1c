import HoldfastResources
import NIOConcurrencyHelpers
import RPC
import Synchronization
import Utilities

/// Counts the connections and calls of the API server. Thread-safe.
///
/// All calls of unknown methods are counted together. Otherwise clients could create any number of metrics by calling
/// methods that do not exist.
final class APIMeter: Sendable {
    private final class Method: Sendable {
        let name: RPCCallName
        let succeeded = Atomic<UInt64>(0)
        /// The number of failed calls for each error code. Errors without a code are counted as `error`.
        let failed = NIOLockedValueBox<[String: UInt64]>([:])

        /// The durations of successful and failed calls, in seconds.
        let durations = NIOLockedValueBox(Distribution(bounds: Distribution.callSeconds))

        init(_ name: RPCCallName) { self.name = name }

        func ended(_ result: Result<RPCResult, RPCFailure>, after time: Duration) {
            self.durations.withLockedValue { $0.record(time.inSeconds) }
            switch result {
            case .success: self.succeeded.wrappingAdd(1, ordering: .relaxed)
            case .failure(let failure):
                self.failed.withLockedValue { $0[failure.code.isEmpty ? "error" : failure.code, default: 0] += 1 }
            }
        }
    }

    private final class Endpoint: Sendable {
        let open = Atomic<Int>(0)
        let opened = Atomic<UInt64>(0)
    }

    private let methods: [RPCCallName: Method]
    /// The counters for `Claim` and `Extend`, the most frequent calls. Searching this array is faster than a lookup in `methods`.
    private let frequent: [Method]
    private let other = Method(RPCCallName(facade: "other", version: 0, method: "other"))
    private let controller = Endpoint()
    private let model = Endpoint()
    private let http = Endpoint()
    private let inFlight = Atomic<Int>(0)

    init(_ registry: FacadeRegistry) {
        let names = registry.list.flatMap { facade in
            facade.methods.keys.map { RPCCallName(facade: facade.name, version: facade.version, method: $0) }
        }
        self.methods = Dictionary(uniqueKeysWithValues: names.map { ($0, Method($0)) })
        self.frequent = self.methods.values.filter { BulkFastPath.Method($0.name) != nil }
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
        let method = self.frequent.first { $0.name == name } ?? self.methods[name] ?? self.other
        self.inFlight.wrappingAdd(1, ordering: .relaxed)
        let begun = Uptime.sinceBoot()
        return RPCReply { result in
            self.inFlight.wrappingSubtract(1, ordering: .relaxed)
            method.ended(result, after: .sinceBoot() - begun)
            reply.complete(result)
        }
    }

    var statistics: APIStatistics {
        var statistics = APIStatistics()
        statistics.connections = [("controller", self.controller), ("model", self.model), ("http", self.http)].map {
            name,
            endpoint in
            .init(
                endpoint: name,
                open: endpoint.open.load(ordering: .relaxed),
                opened: endpoint.opened.load(ordering: .relaxed)
            )
        }
        statistics.callsInFlight = self.inFlight.load(ordering: .relaxed)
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
            // Report only results that have occurred, and durations only for methods that have replied to a call.
            let succeeded = method.succeeded.load(ordering: .relaxed)
            if succeeded > 0 { add("", succeeded) }
            for (code, count) in method.failed.withLockedValue({ $0 }) { add(code, count) }
            let times = method.durations.withLockedValue { $0 }
            guard times.count > 0 else { continue }
            let name = method.name
            statistics.times.append(
                .init(facade: name.facade, version: name.version, method: name.method, seconds: times)
            )
        }
        statistics.times.sort { ($0.facade, $0.version, $0.method) < ($1.facade, $1.version, $1.method) }
        statistics.calls.sort {
            ($0.facade, $0.version, $0.method, $0.errorCode) < ($1.facade, $1.version, $1.method, $1.errorCode)
        }
        return statistics
    }
}
