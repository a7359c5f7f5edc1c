import Foundation
import HoldfastClient
import TestSupport
import Testing

func runScheduler(client: LeaseClient, address: String) async throws {
    let election = Election("scheduler", client: client, as: Contender(for: .seconds(15), value: address))
    try await election.run { lease in
        while true {
            print("scheduling with token \(lease.token)")
            try await Task.sleep(for: .seconds(10))
        }
    } onEvent: { event in
        switch event {
        case .startedLeading: print("this program leads")
        case .stoppedLeading(let reason): print("this program no longer leads: \(reason)")
        case .leader(let status): print("the leader's address is \(status.value ?? "unknown")")
        }
    }
}

/// Runs the code blocks in `docs/recipes.md`.
@Suite(.serialized, .timeLimit(.minutes(5))) struct RecipeTests {
    private let root = URL(filePath: #filePath).appending(path: "../../..").standardized

    /// Returns the first code block after a heading. Only its paths are changed, to the directory of the shell.
    private func recipe(_ heading: String, _ shell: Shell) throws -> String {
        try FileManager.default.createSymbolicLink(
            atPath: shell.path("holdfast"),
            withDestinationPath: program("holdfast").path
        )
        let lines = try String(contentsOf: self.root.appending(path: "docs/recipes.md"), encoding: .utf8).components(
            separatedBy: "\n"
        )
        let block = lines.drop { $0 != "## \(heading)" }.drop { !$0.hasPrefix("```") }.dropFirst().prefix {
            $0 != "```"
        }
        try #require(!block.isEmpty)
        return block.joined(separator: "\n").replacingOccurrences(of: "/etc/holdfast", with: shell.cluster.directory)
            .replacingOccurrences(of: "/usr/local/bin", with: shell.cluster.directory)
    }

    @Test("the cron job runs once and prints nothing, even if one host is late")
    func cron() async throws {
        try await Shell.with { shell in
            try shell.addProgram("send-report", "echo sent")
            let crontab = try self.recipe("A cron job on three hosts", shell)
            try shell.addProgram("host", "set -a\n" + crontab.replacingOccurrences(of: "0 * * * * ", with: ""))
            _ = try await shell.run("env -i ./host & env -i ./host; wait; env -i ./host")
            #expect(shell.text("output") == "sent\n")
        }
    }

    @Test(
        "one instance of the service is active, and the other one takes over after a clean stop",
        .enabled(if: canCreateNamespaces)
    )
    func service() async throws {
        try await Shell.with { shell in
            let unit = try self.recipe("A systemd service with one active instance", shell)
            for name in ["a", "b"] {
                try unit.write(toFile: shell.path("\(name).service"), atomically: true, encoding: .utf8)
            }
            try shell.addProgram("scheduler", "echo $HOLDFAST_TOKEN >>\(shell.path("starts")); sleep 300")
            try shell.addProgram(
                "steps",
                """
                set -ex
                systemctl --user start a
                until [ -s starts ]; do sleep 0.05; done
                systemctl --user start b
                until holdfast lease check scheduler | grep '1 waiting'; do sleep 0.05; done
                [ $(wc -l <starts) = 1 ]
                systemctl --user stop a
                [ $(systemctl --user is-active a) = inactive ]
                until [ $(wc -l <starts) = 2 ]; do sleep 0.05; done
                """
            )
            let status = try await shell.run("exec '\(self.root.path)/Scripts/with-systemd' $PWD steps")
            #expect(status == 0, "\(shell.text("output"))")
        }
    }

    @Test("the steps of a script have one token, and those of two scripts do not alternate")
    func script() async throws {
        try await Shell.with { shell in
            try shell.addProgram("release", self.recipe("A script with several steps under one tenure", shell))
            try shell.addProgram("deploy", "echo $3 >>tokens")
            _ = try await shell.run("release & release; wait")
            let tokens = shell.text("tokens").split(separator: "\n")
            try #require(tokens.count == 4)
            #expect(tokens[0] == tokens[1] && tokens[1] < tokens[2] && tokens[2] == tokens[3])
        }
    }

    @Test("the Swift program publishes its address while it leads")
    func swiftProgram() async throws {
        try await Shell.with { shell in
            let recipe = try self.recipe("A Swift program that leads", shell)
            #expect(try String(contentsOfFile: #filePath, encoding: .utf8).contains(recipe))
            let program = Task { [client = shell.client] in try await runScheduler(client: client, address: "host:1") }
            try await eventually { try await shell.client.check("scheduler").value == "host:1" }
            program.cancel()
            try await eventually { try await shell.holder("scheduler") == nil }
        }
    }

    @Test("the storage rejects the token of an earlier holder")
    func storage() async throws {
        try await Shell.with { shell in
            try shell.addProgram("increment", self.recipe("Storage that checks tokens", shell))
            let earlier = try await shell.client.withLease("counter") { $0.token }
            for _ in 0..<2 { #expect(try await shell.run("holdfast lease run counter -- increment") == 0) }
            #expect(try await shell.run("HOLDFAST_TOKEN=\(earlier) increment") != 0)
            #expect(try await shell.run("[ $(sqlite3 counter.db 'SELECT count FROM counter') = 2 ]") == 0)
        }
    }
}
