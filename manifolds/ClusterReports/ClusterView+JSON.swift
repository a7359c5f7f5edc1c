import HoldfastController
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

// The response of `Overview.Next`; see docs/leases/api.md.

extension ClusterView {
    var cursor: Int64 { self.now.wholeMilliseconds }

    /// Returns the view as JSON. The result contains the activity of the last hour only if the activity has changed
    /// since `cursor`.
    func json(after cursor: Int64?, showsErrors: Bool, showsModel: (String) -> Bool = { _ in true }) -> JSONValue {
        let alarms = self.visibleAlarms(showsErrors: showsErrors, showsModel: showsModel)
        let monitored = self.monitoredLeases.map(\.setting).filter { showsModel($0.model) }
        var json: JSONObject = [
            "cursor": .int(self.cursor), "id": .number(self.id), "leader": .number(self.leader?.id),
            "workers-version": .int(Int64(self.workersVersion)), "controllers": .array(self.controllers.map(self.json)),
            "alarms": .array(alarms.map(self.json)),
            "monitored": .array(monitored.map(\.json)),
            "leaders": .array(
                self.history.leaders.map {
                    ["leader": .number($0.leader), "term": .number($0.term), "age-ms": self.age($0.time)]
                }
            ),
        ]
        if cursor.map({ $0 < self.historyChanged.wholeMilliseconds }) ?? true {
            json["activity"] = [
                "period-ms": .int(History.period.wholeMilliseconds), "age-ms": self.age(self.history.currentStart),
                "periods": .array(self.history.periods.map(\.json)),
            ]
        }
        return .object(json)
    }

    private func age(_ time: Uptime) -> JSONValue { .int((self.now - time).wholeMilliseconds) }

    private func json(_ controller: Controller) -> JSONValue {
        let report = self.report(of: controller)
        let lag = controller.id == self.leader?.id ? 0 : self.leader?.report?.lags[controller.id]
        return [
            "id": .number(controller.id), "address": .string(controller.address), "role": .text(report?.role),
            "term": .number(report?.term), "lag": .number(lag), "leases": .number(report?.leases),
            "available-bytes": .number(report?.availableBytes), "version": .text(controller.report?.version),
            "certificate-expiry-ms": report?.certificateExpiry.map { .double(($0 * 1_000).rounded()) } ?? .null,
        ]
    }

    private func json(_ alarm: Alarm) -> JSONValue {
        [
            "alert": .string(alarm.alert), "critical": .bool(alarm.isCritical), "controller": .number(alarm.controller),
            "worker": .text(alarm.worker), "lease": alarm.lease?.json ?? .null, "text": .string(alarm.text),
            "detail": .text(alarm.detail),
            "remedy": .string(alarm.remedy), "age-ms": self.age(alarm.since),
        ]
    }
}

extension MonitoredLease {
    fileprivate var json: JSONValue {
        ["model": .string(self.model), "namespace": .string(self.namespace), "lease": .string(self.lease)]
    }
}

extension Activity {
    fileprivate var json: JSONValue {
        func rate(_ count: Double) -> JSONValue { .double(count / History.period.inSeconds) }
        func milliseconds(_ percentile: Double) -> JSONValue {
            self.latency(percentile: percentile).map { .double(($0 * 10_000).rounded() / 10) } ?? .null
        }
        return [
            "claims": rate(self.claims), "extensions": rate(self.extensions), "p50-ms": milliseconds(50),
            "p99-ms": milliseconds(99),
            "rejected-claims": rate(self.rejectedClaims), "rejected-extensions": rate(self.rejectedExtensions),
            "rejected-critical": rate(self.rejectedCritical),
        ]
    }
}

extension JSONValue {
    fileprivate static func number(_ number: (some BinaryInteger)?) -> JSONValue {
        number.map { .int(Int64(clamping: $0)) } ?? .null
    }
    fileprivate static func text(_ text: String?) -> JSONValue { text.map(JSONValue.string) ?? .null }
}
