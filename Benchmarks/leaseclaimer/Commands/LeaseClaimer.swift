import ArgumentParser
import FoundationEssentials
import HoldfastCommandLine
import HoldfastLoadReport
import HoldfastUtilities

/// `leaseclaimer` generates load on a cluster's leases, and checks the results, for example that no lease is lost.
@main
struct LeaseClaimer: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "leaseclaimer",
        abstract: "Claim and extend leases with many contenders, and report problems.",
        discussion: "'leaseclaimer help run' lists the options for the load.",
        version: programVersion,
        subcommands: [RunCommand.self],
        defaultSubcommand: RunCommand.self
    )
}

/// The options that choose how the results of a run are printed and stored.
struct OutputFlags: ParsableArguments {
    enum Format: String, Sendable, CaseIterable, ExpressibleByArgument {
        case text, json
    }

    @Option(help: "The format of the printed result: text or json.")
    var format = Format.text

    @Option(name: .shortAndLong, help: "Also write the result to this JSON file.")
    var output: String?

    @Option(help: "The run's name in tables and charts.")
    var label = ""

    @Option(help: "Also measure the memory, CPU time and disk writes of these processes, such as 123,124,125.")
    var watchPids: ProcessList?

    /// Prints the result, and writes the file that `--output` names.
    func write(_ result: LoadResult) throws {
        let json = try result.json()
        if let output = self.output { try json.write(to: URL(filePath: output), options: .atomic) }
        switch self.format {
        case .text: print(result.text)
        case .json: print(String(decoding: json, as: UTF8.self))
        }
    }
}

/// Up to 64 process ids, separated by commas.
struct ProcessList: ExpressibleByArgument, Sendable, Hashable {
    var pids: [Int]

    init?(argument: String) {
        let parts = argument.split(separator: ",", omittingEmptySubsequences: false)
        self.pids = parts.compactMap { Int($0) }.filter { (1...Int(Int32.max)).contains($0) }
        guard self.pids.count == parts.count, parts.count <= 64 else { return nil }
    }
}

extension LoadResult {
    /// The result as tables for the terminal.
    var text: String {
        let tables = [
            self.countsTable, self.classesTable, self.failuresTable, self.latenciesTable,
            self.processesTable,
        ]
        let texts = tables.filter { !$0.rows.isEmpty }.map { Terminal.table($0.columns, $0.rows) }
        return ([self.summary] + texts).joined(separator: "\n\n")
    }
}

extension LoadResult.Second {
    var progressLine: String {
        var text = "\(Int(self.at))s  held \(self.held)  connections \(self.connections)"
        if self.waiting > 0 { text += "  waiting \(self.waiting)" }
        for (name, counts) in self.classes.sorted(by: { $0.key < $1.key }) where name != "wait" {
            text += "  \(name) \(counts.granted)/s"
            if counts.offered > counts.granted { text += " of \(counts.offered)" }
            if counts.rejections > 0 { text += " (\(counts.rejections) refused)" }
            if let p99 = counts.p99 { text += " p99 \(Quantity.milliseconds.text(p99))" }
        }
        if self.lost > 0 { text += "  lost \(self.lost)" }
        return text
    }
}
