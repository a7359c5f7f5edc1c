import FoundationEssentials
import Glibc
import HoldfastSystemd
import Logging

// Executes one command of the Systemd library for each line of standard input. `SystemdLibraryTests` runs this as a
// service.

let notifier = ServiceNotifier()
let sink = LogSink(identifier: "probe", destination: .journal)
let logger = Logger(label: "probe") { ServiceLogHandler(label: $0, sink: sink) }

func output(_ value: Any) {
    let line = "\(value)\n"
    write(STDOUT_FILENO, line, line.utf8.count)
}

func printJournal(from start: JournalQuery.Start, follow: Bool = false) async throws {
    try await JournalQuery(matching: [["COLOUR": "red"], ["COLOUR": "blue", "SIZE": "1"]], from: start).read(
        follow: follow
    ) {
        output(
            "\($0["MESSAGE"] ?? "") \($0.fields["COLOUR"]?.sorted().joined(separator: ",") ?? "") \($0.cursor) \($0.time.timeIntervalSince1970)"
        )
    }
}

var follower: Task<Void, any Error>?
while let line = readLine() {
    let command = line.prefix { $0 != " " }
    let argument = String(line.dropFirst(command.count + 1))
    do {
        switch command {
        case "raw": notifier.forward(argument.replacing(" ", with: "\n"))
        case "ready": notifier.notify(.ready, .status(argument))
        case "flush": output(notifier.flush())
        case "watchdog": output(notifier.watchdogTimeout.map { "\($0.components.seconds)" } ?? "none")
        case "stopping": notifier.notify(.stopping)
        case "extend": notifier.notify(.extendTimeout(.seconds(600)))
        case "reload": try await notifier.reloading { throw CancellationError() }
        case "store": try notifier.store(socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0), as: argument)
        case "remove": try notifier.removeStored(argument)
        case "passed": output(PassedDescriptor.all.map(\.name).joined(separator: ","))
        case "named": output(PassedDescriptor.named(argument).map(\.isTCPListener))
        case "credential": output(String(decoding: try CurrentUnit.credential(argument), as: UTF8.self))
        case "unit": output(CurrentUnit.name ?? "none")
        case "log": logger.info("\(argument)")
        case "flood":
            for _ in 0..<20_000 { logger.info("flood") }
            output(sink.droppedLines)
        case "read": try await printJournal(from: .beginning)
        case "after": try await printJournal(from: .after(cursor: argument))
        case "since": try await printJournal(from: .time(Date(timeIntervalSince1970: Double(argument) ?? 0)))
        case "follow": follower = Task.detached { try await printJournal(from: .end, follow: true) }
        case "cancel":
            follower?.cancel()
            try await follower?.value
        default: output("unknown command")
        }
    } catch { output("error: \(error)") }
    notifier.flush()
    output("done")
}
