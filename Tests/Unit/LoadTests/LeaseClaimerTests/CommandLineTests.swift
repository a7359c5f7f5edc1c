import ArgumentParser
import FoundationEssentials
import HoldfastClient
import HoldfastCommandLine
import HoldfastLoadReport
import NIOCore
import Testing

@testable import leaseclaimer

@Suite("The command line")
struct CommandLineTests {
    @Test(
        "durations consist of numbers with units",
        arguments: [
            ("5s", 5_000), ("250ms", 250), ("1m30s", 90_000), ("1h", 3_600_000), ("4.5s", 4_500), ("0.25m", 15_000),
        ]
    )
    func durations(text: String, milliseconds: Int64) {
        #expect(DurationArgument(argument: text)?.milliseconds == milliseconds)
    }

    @Test(
        "invalid durations are rejected",
        arguments: [
            "", "5", "s", "-5s", "5 s", "1.5ms", "1.2.3s", ".5s", "5.s", "0.0005s", "5d", "99999999999h", "9000h",
            "5s5",
        ]
    )
    func noDurations(text: String) { #expect(DurationArgument(argument: text) == nil) }

    @Test("the options of a run with contenders set its plan")
    func acceptance() throws {
        let command = try RunCommand.parse([
            "--leases", "40", "--contenders", "3", "--claim-time", "5s", "--for", "60s",
        ])
        let options = command.options()
        #expect(options.leases == 40)
        #expect(options.contenders == 120)
        #expect(options.duration == .seconds(60))
        #expect(options.sharing == .shared)
        guard case .contend(let plan, contendersPerLease: 3, _) = options.kind else {
            Issue.record("\(options.kind)")
            return
        }
        #expect(plan == LibraryRun.Plan(claimTime: .seconds(5)))
    }

    @Test(
        "invalid options are usage errors",
        arguments: [
            ["--leases", "0"], ["--contenders", "0"], ["--claim-time", "1s"],
            ["--no-obey-hints"], ["--for", "0s"],
            ["--connections", "none"], ["--format", "xml"], ["--prefix", ""], ["--unknown"],
            ["--rate", "0"], ["--rate", "5", "--schedule", "1s:5"], ["--schedule", "1s"], ["--mix", "claim=0"],
            ["--mix", "nothing=1"], ["--bulk", "10"], ["--bulk", "0"], ["--steps", "40,20"], ["--watch-pids", "x"],
            ["--steps", "20", "--leases", "20"], ["--rate", "10", "--leases", "4000"], ["noslash"],
            ["--renewtime", "1s", "--claim-time", "4s"], ["--rate", "500", "--renewtime", "1s"],
            ["--outstanding", "0", "--rate", "5"],
        ]
    )
    func wrongUsage(arguments: [String]) {
        let error = #expect(throws: (any Error).self) { _ = try RunCommand.parse(arguments) }
        #expect(error.map { RunCommand.exitCode(for: $0).rawValue } == 64)
    }

    @Test("with a time for renewals, each contender is a unit with its own connection")
    func juju() throws {
        let options = try RunCommand.parse(["--leases", "2", "--claim-time", "5s", "--renewtime", "4.5s"]).options()
        guard case .juju(let plan) = options.kind else {
            Issue.record("\(options.kind)")
            return
        }
        #expect(plan == .init(unitsPerLease: 3, claimTime: .seconds(5), renewTime: .milliseconds(4_500)))
        #expect(plan.unit(5, prefix: "x") == ("x-app1", "unit-x-app1-2"))
        #expect(options.connectionCount(controllers: 3) == 6)
    }

    @Test("a schedule selects an open loop")
    func open() throws {
        let command = try RunCommand.parse([
            "--schedule", "10s:1000,30s:10000", "--leases", "2000", "--claim-time", "30s", "--mix", "extend=1,claim=1",
            "--outstanding", "9000",
        ])
        let options = command.options()
        guard case .open(let plan) = options.kind else {
            Issue.record("\(options.kind)")
            return
        }
        #expect(options.duration == .seconds(40))
        #expect(plan.schedule.phases.map(\.rate) == [1_000, 10_000])
        #expect(plan.mix.share(of: .extend) == 0.5)
        #expect(plan.outstanding == 9_000)
        #expect(options.connectionCount(controllers: 3) == 18)
    }

    @Test("with several steps, each step starts more leases")
    func steps() throws {
        let command = try RunCommand.parse(["--steps", "20,40,80", "--step-time", "5m"])
        let options = command.options()
        #expect(options.leases == 80)
        #expect(options.duration == .seconds(900))
        guard case .contend(_, _, let steps) = options.kind else {
            Issue.record("\(options.kind)")
            return
        }
        #expect([0, 19, 20, 39, 40, 79].map { steps.delay(ofLease: $0) / .seconds(300) } == [0, 0, 1, 1, 2, 2])
    }

    @Test("the text and the JSON document contain the same result")
    func output() throws {
        let start = Instant(nanoseconds: 1_000_000_000_000)
        var statistics = Statistics(startingAt: start)
        let granted = Statistics.Event.granted(token: 1, safeUntil: start + .seconds(5))
        statistics.record(granted, lease: 0, contender: 0, now: start + .milliseconds(1_420))
        statistics.failures.add("extend: try-again")
        var result = LoadResult()
        result.describe(try RunCommand.parse(["--claim-time", "5s"]).options(), controllers: 3)
        result.add(statistics, start: start)
        let lines = result.text.split(separator: "\n").map { line in
            line.split(separator: " ").joined(separator: " ")
        }
        #expect(lines.contains("held 1"))
        #expect(lines.contains("held by two 0"))
        #expect(lines.contains("longest gap 1.42 s, ended 1.42 s after the start"))
        #expect(lines.contains("extend: try-again 1"))
        let json = String(decoding: try result.json(), as: UTF8.self)
        #expect(json.contains("\"longest-gap-ms\" : 1420"))
        #expect(json.contains("\"held-by-two\" : 0"))
        #expect(json.contains("\"contenders\" : 120"))
        #expect(json.contains("\"extend: try-again\" : 1"))
        #expect(try LoadResult(json: result.json()) == result)
    }
}
