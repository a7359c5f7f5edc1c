import HoldfastResources
import RPC
import Synchronization
import Utilities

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

    /// Measures calls of one method that began at the same time.
    struct Measurement: Sendable {
        fileprivate let method: Method
        fileprivate let begun = Uptime.sinceBoot()

        /// Counts the results of this many calls. They were successful if `errorCode` is `nil`.
        func end(calls: Int = 1, errorCode: String? = nil) {
            let seconds = (Uptime.sinceBoot() - self.begun).inSeconds
            self.method.counts.withLock { counts in
                counts.inFlight -= calls
                counts.durations.record(seconds, times: UInt64(calls))
                if let errorCode {
                    counts.failed[errorCode.isEmpty ? "error" : errorCode, default: 0] += UInt64(calls)
                } else {
                    counts.succeeded += UInt64(calls)
                }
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

    /// Counts new calls. The caller must report the end of each one to the returned value.
    func begin(_ name: RPCCallName, calls: Int = 1) -> Measurement {
        let method = self.frequent.first { $0.name == name } ?? self.methods[name] ?? self.other
        method.counts.withLock { $0.inFlight += calls }
        return Measurement(method: method)
    }

    /// Counts a new call. The method must send its result to the returned `RPCReply`, which counts the result and
    /// passes it on to `reply`.
    func counting(_ name: RPCCallName, _ reply: RPCReply) -> RPCReply {
        let measurement = self.begin(name)
        return RPCReply { result in
            if case .failure(let failure) = result {
                measurement.end(errorCode: failure.code)
            } else {
                measurement.end()
            }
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
