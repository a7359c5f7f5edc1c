import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import HoldfastWire

// Metrics of the health monitor, the API server, the lease manager, the operation queue and the lease transport.

enum HealthMetrics {
    static func families(_ health: Health?, raft: RaftStatus?) -> [MetricFamily] {
        let build = FamilyBuilder(prefix: "holdfast_", statistics: health)
        return [
            build.family("disk_available_bytes", .gauge, "The space that is left for the data directory.") {
                $0.availableBytes.map { [MetricSample(count: $0)] } ?? []
            },
            build.family("certificate_expiry_seconds", .gauge, "The expiry of the certificate, in seconds since 1970.")
            {
                $0.certificateExpiry.map { [MetricSample(real: $0.timeIntervalSince1970)] } ?? []
            },
            build.counter("log_dropped_lines", "Lines that the log did not accept.") { $0.droppedLogLines },
            build.gauge("plugins_rejected", "Plugins that were rejected.") { $0.rejectedPlugins.count },
            build.gauge("workers_down", "Workers whose outage keeps this controller from serving.") {
                ControllerHealth(raft: raft, outages: $0.outages).outages.count
            },
        ]
    }
}

enum APIMetrics {
    static func families(_ statistics: APIStatistics?) -> [MetricFamily] {
        let build = FamilyBuilder(prefix: "holdfast_api_", statistics: statistics)
        return [
            build.family("connections", .gauge, "Open client connections.") {
                $0.connections.map { MetricSample(["endpoint": $0.endpoint], count: $0.open) }
            },
            build.family("connections_opened", .counter, "Client connections since the start.") {
                $0.connections.map { MetricSample(["endpoint": $0.endpoint], count: $0.opened) }
            },
            build.family("calls", .counter, "Answered calls, by error code.") {
                $0.calls.map { calls in
                    MetricSample(
                        [
                            "facade": calls.facade, "version": "\(calls.version)", "method": calls.method,
                            "error_code": calls.errorCode,
                        ],
                        count: calls.count
                    )
                }
            },
            build.counter("delayed_calls", "Calls that were read after more than a second of backlog.") {
                $0.delayedCalls
            },
            build.family("call_seconds", .histogram, "The time from reading a call to its response.") {
                $0.times.map { times in
                    MetricSample(
                        ["facade": times.facade, "version": "\(times.version)", "method": times.method],
                        distribution: times.seconds
                    )
                }
            },
            build.family("link_broken", .gauge, "1 if this other controller runs, but there is no link to it.") { all in
                all.links.map {
                    MetricSample(
                        ["peer": "\($0.id)", "address": $0.address],
                        count: all.brokenLinks.contains($0) ? 1 : 0
                    )
                }
            },
            build.gauge("calls_in_flight", "Calls that are not answered yet.") { $0.callsInFlight },
            build.family("audit_events", .counter, "Audit events, including those that were omitted from the log.") {
                $0.auditEvents.sorted { $0.key < $1.key }.map { MetricSample(["event": $0.key], count: $0.value) }
            },
        ] + self.families(of: statistics?.monitoredLeases)
    }

    private static func families(of leases: [MonitoredLease.Status]?) -> [MetricFamily] {
        func gauge(_ name: String, _ help: String, _ value: (MonitoredLease.Status) -> Double?) -> MetricFamily {
            FamilyBuilder(prefix: "holdfast_monitored_", statistics: leases).family(name, .gauge, help) {
                $0.compactMap { status in
                    let setting = status.setting
                    return value(status).map {
                        MetricSample(
                            ["model": setting.model, "namespace": setting.namespace, "lease": setting.lease],
                            real: $0
                        )
                    }
                }
            }
        }
        return [
            gauge("held", "1 if the lease has a holder.") { $0.tenureSeconds == nil ? 0 : 1 },
            gauge("needs_holder", "1 if the lease should always have a holder.") { $0.setting.needsHolder ? 1 : 0 },
            gauge("candidates", "Clients that wait for the lease.") { Double($0.candidates) },
            gauge("tenure_seconds", "How long the holder has had the lease.") { $0.tenureSeconds },
            gauge("longest_tenure_seconds", "How long a holder should have the lease at most.") {
                $0.setting.longestTenure?.inSeconds
            },
        ]
    }
}

enum LeaseMetrics {
    static func families(_ statistics: LeaseStatistics?) -> [MetricFamily] {
        let build = FamilyBuilder(prefix: "holdfast_", statistics: statistics)
        return [
            build.family("operations", .counter, "Operations requested from this controller, by result.") {
                statistics in
                OperationKind.allCases.flatMap { kind in
                    LeaseStatistics.Outcome.allCases.map { outcome in
                        MetricSample(
                            ["operation": MetricLabel.value(of: kind), "result": MetricLabel.value(of: outcome)],
                            count: statistics[kind, outcome]
                        )
                    }
                }
            },
            build.counter("lease_calls", "Calls to the lease manager. Each can have many operations.") { $0.calls },
            build.gauge("lease_calls_open", "Calls to the lease manager that are not answered yet.") { $0.openCalls },
            build.gauge(
                "lease_extensions_waiting",
                "Due renewals that wait in this controller's outbox."
            ) {
                $0.waitingExtensions
            },
            build.counter("lease_held_locally", "Claims that this controller's replica answered as held.") {
                $0.heldLocally
            },
            build.counter("lease_refused_at_door", "Operations that this controller rejected because of overload.") {
                $0.rejectedLocally
            },
            build.counter("lease_retries", "Retries of operations.") { $0.retries },
            build.counter("lease_barriers", "Read indexes requested from the leader.") { $0.readIndexRequests },
            build.counter("lease_barrier_reads", "Reads that these read indexes served.") { $0.linearizableReads },
            build.gauge("lease_waiters", "Clients that wait for a lease to become free.") { $0.waiters },
            build.gauge("lease_awaited", "Leases for which clients wait.") { $0.awaitedLeases },
            build.counter("lease_wake_ups", "Notifications to waiting clients that their lease is free or theirs.") {
                $0.wakeUps
            },
            build.gauge("lease_watchers", "Clients that watch changes of holders.") { $0.watchers },
            build.gauge("lease_kept_changes", "Changes of holders stored for them.") { $0.storedChanges },
        ]
    }
}

enum QueueMetrics {
    private struct Statistics {
        var queue: OperationStatistics
        var load: OperationLoad
    }

    static func families(_ operations: (any OperationHub)?) -> [MetricFamily] {
        let statistics = operations.map { Statistics(queue: $0.statistics, load: $0.load) }
        let build = FamilyBuilder(prefix: "holdfast_", statistics: statistics)
        func byClass(
            _ name: String,
            _ kind: MetricFamily.Kind,
            _ help: String,
            _ sample: (KeyValuePairs<String, String>, OperationStatistics.Class) -> MetricSample
        ) -> MetricFamily {
            build.family(name, kind, help) { statistics in
                OperationClass.allCases.map { sample(["class": MetricLabel.value(of: $0)], statistics.queue[$0]) }
            }
        }
        return [
            byClass("queue_operations", .gauge, "Queued operations.") { MetricSample($0, count: $1.queued) },
            byClass("queue_bytes", .gauge, "The size of the queued operations.") {
                MetricSample($0, count: $1.queuedBytes)
            },
            byClass("queue_admitted", .counter, "Accepted operations.") { MetricSample($0, count: $1.accepted) },
            byClass("queue_sealed", .counter, "Operations proposed in log entries.") {
                MetricSample($0, count: $1.proposed)
            },
            build.family("shed", .counter, "Operations rejected before they were in a log entry.", self.shed),
            byClass("queue_wait_seconds", .histogram, "The time that operations were queued.") {
                MetricSample($0, distribution: $1.waits)
            },
            build.counter("queue_seals", "Log entries created from the queue.") { $0.queue.batches },
            build.seconds("queue_cycle_seconds", "The smoothed time between two log entries.") {
                $0.queue.commitInterval
            },
            build.family("admission_level", .gauge, "The share of leases whose extensions are accepted.") {
                [MetricSample(["class": "extend"], real: Double($0.load.admittedBuckets) / 128)]
            },
            build.family("retry_after_seconds", .gauge, "The recommended delay before a rejected claim is repeated.") {
                [MetricSample(["class": "claim"], real: Double($0.load.claimRetryAfterMilliseconds ?? 0) / 1_000)]
            },
            build.family("stretch_ratio", .gauge, "The granted duration of extensions, divided by the requested one.") {
                [MetricSample(real: Double($0.load.durationPercent) / 100)]
            },
        ]
    }

    private static func shed(_ statistics: Statistics) -> [MetricSample] {
        OperationClass.allCases.flatMap { operationClass in
            QueueRejection.Reason.allCases.map { reason in
                MetricSample(
                    ["class": MetricLabel.value(of: operationClass), "reason": Self.label(of: reason)],
                    count: statistics.queue[operationClass].rejected(reason)
                )
            }
        }
    }

    /// Returns the value of the label `reason`. Dashboards use these values, so keep them when a case gets a new name.
    private static func label(of reason: QueueRejection.Reason) -> String {
        switch reason {
        case .full: "full"
        case .late: "late"
        case .unfair: "unfair"
        case .shed: "sacrificed"
        case .queuedTooLong: "sloughed"
        case .expired: "expired"
        case .cancelled: "abandoned"
        }
    }
}

enum TransportMetrics {
    static func families(_ statistics: LeaseTransportStatistics?) -> [MetricFamily] {
        let build = FamilyBuilder(prefix: "holdfast_transport_", statistics: statistics)
        func byResult(
            _ name: String,
            _ help: String,
            _ sample: (KeyValuePairs<String, String>, LeaseTransportStatistics.Ends) -> MetricSample
        ) -> MetricFamily {
            build.family(name, .counter, help) { statistics in
                LeaseTransportStatistics.Operation.allCases.flatMap { operation in
                    LeaseTransportStatistics.Result.allCases.map { result in
                        sample(
                            ["operation": MetricLabel.value(of: operation), "result": Self.label(of: result)],
                            statistics[operation, result]
                        )
                    }
                }
            }
        }
        return [
            byResult("operations", "Operations forwarded to the leader, by result.") {
                MetricSample($0, count: $1.count)
            },
            byResult("operation_seconds", "The total time that these operations were in flight.") {
                MetricSample($0, real: Double($1.milliseconds) / 1_000)
            },
            build.counter("requests", "Requests to leaders. Each can have many operations.") { $0.requests },
            build.counter("sent_operations", "Operations in these requests.") { $0.sentOperations },
            build.counter("repeats", "Questions to the leader about requests that took long.") { $0.questions },
            build.counter("reconnects", "Connections to other controllers after the first one to each.") {
                $0.reconnects
            },
            build.counter("stray_answers", "Responses that matched no request in flight.") { $0.strayResponses },
            build.gauge("queued", "Operations that are not sent yet.") { $0.queued },
            build.gauge("in_flight", "Operations that are sent but not answered yet.") { $0.inFlight },
        ]
    }

    /// Returns the value of the label `result`. Dashboards use these values, so keep them when a case gets a new name.
    private static func label(of result: LeaseTransportStatistics.Result) -> String {
        switch result {
        case .success: "success"
        case .rejectedByLeader: "failure"
        case .rejectedLocallyOrUnknown: "error"
        case .deliveryTimeout: "delivery_timeout"
        case .responseTimeout: "response_timeout"
        }
    }
}
