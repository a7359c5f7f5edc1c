extension [LoadResult] {
    /// The name of each result in tables and charts: its label or, if the label is empty, `Run 1`, `Run 2` and so on.
    package var names: [String] { self.enumerated().map { $1.label.isEmpty ? "Run \($0 + 1)" : $1.label } }

    /// Returns a page with a section for each result. If there are several results, the page begins with a section that
    /// compares them.
    package func page(title: String) -> Page {
        let comparison = Page.Section("Comparison", [.table(self.countsTable), .charts(self)])
        let sections = zip(self.names, self).map { name, result in
            let verdict =
                result.verdict.isClean
                ? "No problems were found." : result.verdict.problems.joined(separator: " ")
            let tables = [result.classesTable, result.latenciesTable, result.processesTable, result.failuresTable]
            return Page.Section(
                name,
                [
                    .text(result.summary), .verdict(verdict, isGood: result.verdict.isClean),
                    .table([result].countsTable), .charts([result]),
                ] + tables.filter { !$0.rows.isEmpty }.map { .table($0) }
            )
        }
        return Page(title, sections: (self.count > 1 ? [comparison] : []) + sections)
    }

    /// A table of the problems and totals, with a column for each result.
    package var countsTable: Table {
        func row(_ name: String, _ value: (LoadResult) -> String) -> [String] { [name] + self.map(value) }
        return Table(
            [""] + self.names,
            [
                row("held") { "\($0.held)" }, row("lost") { "\($0.lost)" },
                row("failed extends") { "\($0.failedExtends)" }, row("held by two") { "\($0.heldByTwo)" },
                row("tokens out of order") { "\($0.tokensOutOfOrder)" },
                row("longest gap") { result in
                    let (length, end) = (result.longestGapMilliseconds, result.longestGapEndedMilliseconds)
                    return "\(Double(length) / 1_000) s, ended \(Double(end) / 1_000) s after the start"
                },
                row("claims granted") { "\($0.claimsGranted)" }, row("claims denied") { "\($0.claimsDenied)" },
                row("extends granted") { "\($0.extendsGranted)" }, row("extends retried") { "\($0.extendsRetried)" },
                row("granted per second") { result in
                    let granted = result.classes.values.reduce(0) { $0 + $1.granted }
                    return Quantity.count.text(Double(granted) * 1_000 / Double(result.elapsedMilliseconds))
                },
                row("most memory of the watched processes") { result in
                    let loads = Set(result.processes.filter(\.isSelf).map(\.pid))
                    let peak = result.seconds.map { second in
                        second.processes.reduce(0) { loads.contains($1.pid) ? $0 : $0 + $1.residentBytes }
                    }.max()
                    return peak.map { $0 > 0 ? Quantity.bytes.text(Double($0)) : "–" } ?? "–"
                },
                row("processor time of the load per operation") {
                    Quantity.milliseconds.text(($0.cost.microsecondsPerOperation ?? .nan) / 1_000)
                },
            ]
        )
    }
}

extension LoadResult {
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
                return [name] + numbers.map { "\($0)" }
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
            ["process", "most memory", "processor time"],
            self.processes.map { process in
                [
                    process.title, Quantity.bytes.text(Double(process.residentMaximumBytes)),
                    Quantity.seconds.text(process.cpuSeconds),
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
