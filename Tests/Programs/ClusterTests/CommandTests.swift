import Foundation
import HoldfastClient
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Testing

@testable import Harness

@Suite(.serialized) struct CommandTests {
    @Test("the exit status of a claim shows whether the lease was granted or has another holder")
    func claim() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        let granted = try await cluster.holdfast(
            "lease",
            "claim",
            "db",
            "--holder",
            "a",
            "--for",
            "30s",
            "--format",
            "json"
        )
        #expect(granted.status == 0)
        let answer = try JSONValue.parse(Array(granted.output.utf8))
        #expect(answer["outcome"] == "applied")
        #expect(answer["holder"] == "a")
        #expect((answer["token"]?.int ?? 0) > 0)
        let held = try await cluster.holdfast("lease", "claim", "db", "--holder", "b")
        #expect(held.status == 3)
        #expect(held.output.contains("held by a"))
        let short = try await cluster.holdfast("lease", "claim", "db", "--holder", "b", "--for", "1s")
        #expect(short.status == 64)
        #expect(short.errors.contains("2s to 24h"))
        // Without --holder, each command uses a different holder.
        for status: Int32 in [0, 3] { #expect(try await cluster.holdfast("lease", "claim", "other").status == status) }
    }

    @Test("the status lists all controllers, including those that are down")
    func status() async throws {
        let cluster = try TestCluster()
        let leader = try await cluster.leader()
        let down = try #require(cluster.controllers.first { $0.id != leader })
        try await cluster.kill9(down.id)
        let status = try await cluster.holdfast("status", "--format", "json")
        #expect(status.status == 0)
        let controllers = try #require(try JSONValue.parse(Array(status.output.utf8))["controllers"]?.array)
        #expect(controllers.count == 3)
        for controller in controllers {
            let keys = Set(controller.object?.keys ?? [])
            #expect(keys.isSuperset(of: ["id", "address", "role", "term", "commit-index", "reachable"]))
        }
        #expect(controllers.count { $0["role"] == "leader" } == 1)
        #expect(controllers.contains { $0["reachable"] == false && $0["id"]?.int == Int64(down.id) })
    }

    @Test("lease run passes the token to its command and returns its exit status")
    func run() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        let result = try await cluster.holdfast(
            "lease",
            "run",
            "db",
            "--holder",
            "a",
            "--",
            "sh",
            "-c",
            "test $HOLDFAST_TOKEN -gt 1700000000000000 && echo token; exit 7"
        )
        #expect(result.status == 7)
        // The command prints "token" only if its fencing token is very large. This is expected, because a new cluster's
        // tokens start at the number of microseconds since 1970.
        #expect(result.output == "token\n")
        #expect(try await cluster.holdfast("lease", "check", "db").output.contains("free"))
        let missing = try await cluster.holdfast("lease", "run", "db", "--holder", "a", "--", "no-such-command")
        #expect(missing.status == 127)
        #expect(missing.errors.contains("no-such-command"))
    }

    @Test("lease run keeps its command running while it renews the lease")
    func quietCommand() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        let result = try await cluster.holdfast(
            "lease",
            "run",
            "db",
            "--holder",
            "a",
            "--for",
            "12s",
            "--",
            "sh",
            "-c",
            "sleep 14; echo done"
        )
        #expect(result.status == 0)
        #expect(result.output == "done\n")
    }

    @Test("lease run --no-wait fails immediately if another holder has the lease")
    func noWait() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        #expect(try await cluster.holdfast("lease", "claim", "db", "--holder", "b").status == 0)
        let result = try await cluster.holdfast("lease", "run", "db", "--holder", "a", "--no-wait", "--", "true")
        #expect(result.status == 3)
        #expect(result.errors.contains("held by b"))
    }

    @Test("a wrong holder cannot revoke a lease, and the history shows who held it")
    func history() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        #expect(try await cluster.holdfast("lease", "claim", "db", "--holder", "a").status == 0)
        let wrong = try await cluster.holdfast("lease", "revoke", "db", "--holder", "b")
        #expect(wrong.status == 3)
        #expect(wrong.errors.contains("this holder does not have the lease"))
        #expect(try await cluster.holdfast("lease", "revoke", "db", "--holder", "a").status == 0)
        _ = try await cluster.holdfast("lease", "claim", "requested", "--for", "1h")
        #expect(try await cluster.holdfast("lease", "revoke", "requested").status == 0)
        #expect(try await cluster.holdfast("lease", "check", "requested").output.contains(" left, revoked"))
        #expect(try await cluster.holdfast("lease", "list", "--prefix", "requested").output.contains(", revoked"))
        _ = try await cluster.holdfast("lease", "revoke", "requested", "--force")
        let history = try await cluster.holdfast("lease", "history", "db", "--format", "json")
        #expect(history.status == 0)
        let tenures = try JSONValue.parse(Array(history.output.utf8))["tenures"]?.array
        #expect(tenures?.count == 1)
        #expect(tenures?.first?["holder"] == "a")
        #expect(tenures?.first?["reason"] == "revoked")
    }

    @Test("lease watch begins with the current state, and can continue after each of its lines")
    func watch() async throws {
        try await Shell.with { shell in
            func watch(_ arguments: String, lines count: Int) async throws -> (events: [String], cursors: [String]) {
                let file = UUID().uuidString
                try shell.start("exec holdfast lease watch --format json \(arguments) >\(file)")
                try await eventually { shell.text(file).count { $0 == "\n" } >= count }
                let lines = try shell.text(file).split(separator: "\n").map { try JSONValue.parse(Array($0.utf8)) }
                let events = lines.map { line in
                    ["kind", "lease", "value"].compactMap { line[$0]?.string }.joined(separator: " ")
                }
                return (events, try lines.map { try #require($0["cursor"]?.string) })
            }
            #expect(try await shell.run("for n in a b; do holdfast lease claim $n --for 1h --value v$n; done") == 0)
            let state = try await watch("", lines: 2)
            #expect(state.events == ["held a va", "held b vb"])
            #expect(try await shell.run("holdfast lease claim c --for 1h && holdfast lease revoke a --force") == 0)
            let changes = try await watch("--after \(state.cursors[1])", lines: 2)
            #expect(changes.events == ["claimed c", "revoked a va"])
            #expect(try await watch("--after \(changes.cursors[0])", lines: 1).events == ["revoked a va"])
            #expect(try await watch("--after \(state.cursors[0])", lines: 3).events == ["gap", "held b vb", "held c"])
            #expect(try await watch("a", lines: 1).events == ["free a"])
            #expect(try await watch("a --after 999999.0", lines: 2).events == ["gap", "free a"])
        }
    }

    @Test("the options that `lease list` suggests show the next page")
    func nextPage() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                for name in first second; do holdfast lease claim $name --for 1h; done
                holdfast lease list --limit 1 $(holdfast lease list --limit 1 | grep -o -e '--.*') | grep second
                """
            )
        }
    }

    @Test("a signal ends a waiting lease run, which then is no candidate any more")
    func interruptedWait() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        #expect(try await cluster.holdfast("lease", "claim", "db", "--holder", "a", "--for", "10m").status == 0)
        let waiting = Process()
        waiting.executableURL = URL(filePath: "/bin/sh")
        // The process ignores SIGHUP, as after `nohup`.
        let command = "trap '' HUP; exec \(program("holdfast").path) lease run db --holder b -- true"
        waiting.arguments = ["-c", command]
        waiting.environment = ["HOLDFAST_CONFIG": cluster.clientFile]
        try waiting.run()
        func candidates() async throws -> Int64? {
            let check = try await cluster.holdfast("lease", "check", "db", "--format", "json")
            return try JSONValue.parse(Array(check.output.utf8))["candidates"]?.int
        }
        try await eventually("the command waits") { try await candidates() == 1 }
        kill(waiting.processIdentifier, SIGHUP)
        kill(waiting.processIdentifier, SIGTERM)
        #expect(try await waiting.status() == -SIGTERM)
        #expect(try await candidates() == 0)
        let both = try await cluster.holdfast(
            ["lease", "run", "db", "--holder", "b", "--priority", "1", "--hand-over", "--no-wait", "--", "true"]
        )
        #expect(both.status == 64)
    }

    @Test("the impact, graph and timeline of the engine are available as text, JSON and SVG")
    func pictures() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        let impact = try await cluster.holdfast("engine", "impact", "raft")
        #expect(impact.status == 0)
        #expect(impact.output.contains("a bounce of raft stops"))
        #expect(impact.output.contains("continue to run, with an empty handle meanwhile: apiserver"))
        #expect(try await cluster.holdfast("engine", "impact", "nobody").errors.contains("nobody"))
        let file = "\(cluster.directory)/picture.svg"
        for arguments in [["graph"], ["timeline"], ["timeline", "--window", "30s"], ["timeline", "--window", "last"]] {
            let picture = try await cluster.holdfast(["engine"] + arguments + ["--format", "svg", "--output", file])
            #expect(picture.status == 0)
            #expect(picture.output.isEmpty)
            let text = try String(contentsOfFile: file, encoding: .utf8)
            #expect(text.hasPrefix("<svg "))
            #expect(text.hasSuffix("</svg>\n"))
        }
        let timeline = try await cluster.holdfast("engine", "timeline", "--window", "whole", "--format", "json")
        let rows = try #require(try JSONValue.parse(Array(timeline.output.utf8))["rows"]?.array)
        #expect(rows.contains { $0["name"] == "raft" && $0["state"] == "ready" })
        #expect(try await cluster.holdfast("engine", "timeline").output.contains("critical chain: "))
        #expect(try await cluster.holdfast("engine", "timeline", "--window", "never").status == 64)
    }
}
