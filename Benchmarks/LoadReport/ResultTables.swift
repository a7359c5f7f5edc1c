/// A table of text.
package struct Table: Sendable, Hashable {
    /// The titles of the columns. Empty for a table without a header.
    package var columns: [String]
    package var rows: [[String]]

    package init(_ columns: [String], _ rows: [[String]]) {
        self.columns = columns
        self.rows = rows
    }
}

extension LoadResult {
    /// A table of the problems and totals.
    package var countsTable: Table {
        let (gap, gapEnd) = (
            Double(self.longestGapMilliseconds) / 1_000, Double(self.longestGapEndedMilliseconds) / 1_000
        )
        let granted = self.classes.values.reduce(0) { $0 + $1.granted }
        return Table(
            [],
            [
                ["held", "\(self.held)"], ["lost", "\(self.lost)"], ["failed extends", "\(self.failedExtends)"],
                ["held by two", "\(self.heldByTwo)"], ["tokens out of order", "\(self.tokensOutOfOrder)"],
                ["longest gap", "\(gap) s, ended \(gapEnd) s after the start"],
                ["claims granted", "\(self.claimsGranted)"], ["claims denied", "\(self.claimsDenied)"],
                ["extends granted", "\(self.extendsGranted)"],
                [
                    "granted per second",
                    Quantity.count.text(Double(granted) * 1_000 / Double(self.elapsedMilliseconds)),
                ],
                [
                    "CPU time of the load per operation",
                    Quantity.milliseconds.text((self.cost.microsecondsPerOperation ?? .nan) / 1_000),
                ],
            ]
        )
    }

    /// One sentence that describes the load of the run.
    package var summary: String {
        let loop = self.settings["in-flight"] == nil ? "Open" : "Closed"
        let load =
            self.mode == .open
            ? "\(loop) loop, \(self.leases) leases held" : "\(self.contenders) contenders for \(self.leases) leases"
        let duration = Quantity.seconds.text((Double(self.elapsedMilliseconds) / 1_000).rounded())
        let settings = self.settings.sorted { $0.key < $1.key }.map { "; \($0.key) \($0.value)" }.joined()
        return "\(load), \(self.controllers) controllers, \(self.connections) connections, \(duration)\(settings)."
    }

    package var classesTable: Table {
        Table(
            ["class", "offered", "started", "not sent", "granted", "denied", "refused", "unknown"],
            self.classes.sorted { $0.key < $1.key }.map { name, counts in
                let numbers = [
                    counts.offered, counts.started, counts.notSent, counts.granted, counts.denied, counts.rejections,
                    counts.unknown,
                ]
                // Show a dash for "offered", "started" and "not sent" if the run has used the client library (the mode
                // `closed`). The library does not report how many operations it sends.
                return [name] + numbers.enumerated().map { self.mode == .closed && $0 < 3 ? "–" : "\($1)" }
            }
        )
    }

    package var latenciesTable: Table {
        Table(
            ["operation", "outcome", "count", "p50", "p90", "p99", "p99.9", "max"],
            self.latencies.map { row in
                [row.operation, row.outcome, "\(row.count)"]
                    + [row.p50, row.p90, row.p99, row.p999, row.max].map { Quantity.milliseconds.text($0) }
            }
        )
    }

    package var processesTable: Table {
        Table(
            ["process", "most memory", "CPU time", "waited for a core", "written to disk"],
            self.processes.map { process in
                [
                    process.title, Quantity.bytes.text(Double(process.residentMaximumBytes)),
                    Quantity.seconds.text(process.cpuSeconds), Quantity.seconds.text(process.coreWaitSeconds),
                    Quantity.bytes.text(Double(process.writtenBytes)),
                ]
            }
        )
    }

    /// The 40 most frequent reasons in `failures`.
    package var failuresTable: Table {
        let failures = self.failures.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
        return Table(["failed attempts", "count"], failures.prefix(40).map { [$0.key, "\($0.value)"] })
    }
}

extension LoadResult.ProcessTotals {
    var title: String { self.isSelf ? "the load" : "\(self.name) \(self.pid)" }
}
