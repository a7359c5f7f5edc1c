import Foundation
import HoldfastClient
import HoldfastTestSupport
import Testing

@testable import Harness
@testable import HoldfastGuideCode

/// Runs the code blocks in `docs/leases/recipes.md`.
@Suite(.slow, .serialized, .timeLimit(.minutes(5))) struct RecipeTests {
    @Test("the cron job runs once and prints nothing, even if one host is late")
    func cron() async throws {
        try await Shell.with { shell in
            _ = try await shell.run("holdfast account add app --role user --save app.json >/dev/null")
            try shell.addProgram("send-report", "echo sent")
            let crontab = try shell.codeBlock("A cron job on three hosts: at most once", in: "leases/recipes")
                .replacing("--timeout 1m", with: "--timeout 10s")
            try shell.addProgram("host", "set -a\n" + crontab.replacingOccurrences(of: "0 * * * * ", with: ""))
            _ = try await shell.run("env -i ./host & env -i ./host; wait; env -i ./host")
            #expect(shell.text("output") == "sent\n")
        }
    }

    @Test("a second host repeats a cron job that was killed, and a third host does not")
    func repeatedCron() async throws {
        try await Shell.with { shell in
            let script = try shell.codeBlock("A cron job on three hosts: at least once", in: "leases/recipes")
            try shell.addProgram("daily-report", script.replacing("--timeout 6h", with: "--timeout 2m"))
            // The test can run across midnight.
            try shell.addProgram("date", "echo today")
            // The first attempt runs until it is killed. Later attempts succeed.
            try shell.addProgram("send-report", "echo started >>attempts; [ -e job ] || exec work job")
            try await shell.expect(
                """
                holdfast account add app --role user --save app.json
                export HOLDFAST_CONFIG=$PWD/app.json
                daily-report & first=$!
                await [ -s job ]
                daily-report & second=$!
                daily-report & third=$!
                await "holdfast lease check report | grep '2 waiting'"
                kill -KILL $(cat job)
                fails 137 wait $first
                wait $second
                wait $third
                [ $(wc -l <attempts) = 2 ]
                holdfast lease check report-today --holder app/done
                """
            )
        }
    }

    @Test("HAProxy follows a hand-over between two agents, and the lease has the holder's value")
    func proxy() async throws {
        try await Shell.with { shell in
            let (front, ports) = (try reservePort(), try (1...4).map { _ in try reservePort() })
            var configuration = try shell.codeBlock("Find the holder", in: "agents/holdfast-agent")
                .replacing("bind :80", with: "bind 127.0.0.1:\(front)")
            for host in 1...2 {
                let server = "127.0.0.1:\(ports[host - 1]) port \(ports[host + 1])"
                configuration.replace("web\(host):8000", with: server)
            }
            try configuration.write(toFile: shell.path("haproxy.cfg"), atomically: true, encoding: .utf8)
            try await shell.expect(
                """
                trap 'kill $(jobs -p); wait' EXIT
                # Starts the agent $1, with the ports $2 for its server and $3 for its checks, and the further keys $4.
                start() {
                    mkdir $1; echo $1 >$1/index.html
                    echo "web: {command: python3 -m http.server -b 127.0.0.1 $2, probe: curl -fsS 127.0.0.1:$2, lease: web,
                        value: '\\$HOSTNAME:$2', $4}" >$1/holdfast.yaml
                    holdfast-agent --file $1/holdfast.yaml --socket $1/socket --listen $3 2>$1/log &
                }
                serves() { [ "$(curl -fsS 127.0.0.1:\(front))" = $1 ]; }
                start web1 \(ports[0]) \(ports[2])
                echo >>haproxy.cfg; /usr/sbin/haproxy -db -f haproxy.cfg &
                await serves web1
                holdfast-agent status web --socket web1/socket
                start web2 \(ports[1]) \(ports[3]) 'priority: 1, hand-over: true'
                await serves web2
                await 'holdfast-agent status --socket web1/socket | grep "^web  *standby"'
                curl -fsS 127.0.0.1:\(ports[2])/health
                fails 22 curl -fsS 127.0.0.1:\(ports[2])/health/web
                fails 1 holdfast-agent status web --socket web1/socket
                holdfast lease check web | grep -F "$(uname -n):\(ports[1])"
                grep 'web stops: ' web1/log
                """
            )
        }
    }

    @Test(
        "one instance of the service is active, and the other one takes over after a clean stop",
        .enabled("needs root and namespaces") { await canCreateNamespaces() }
    )
    func service() async throws {
        try await Container.run(
            """
            cluster 1
            systemctl start holdfastd@1
            tee /etc/systemd/system/{a,b}.service <<'END'
            \(try Project.codeBlock("A systemd service with one active instance", in: "leases/recipes"))
            END
            mkdir -p /etc/holdfast
            holdfast account add app --role user --save /etc/holdfast/app.json
            override b DynamicUser=yes ReadWritePaths=/starts
            install -m 666 /dev/null /starts
            printf '#!/bin/sh\\necho $HOLDFAST_TOKEN >>/starts; sleep 300' | install /dev/stdin /usr/local/bin/scheduler
            systemctl start a
            await [ -s /starts ]
            systemctl start b
            await "holdfast lease check scheduler | grep '1 waiting'"
            [ $(wc -l </starts) = 1 ]
            systemctl stop a
            [ $(show ActiveState a) = inactive ]
            await '[ $(wc -l </starts) = 2 ]'
            """
        )
    }

    @Test("the steps of a script have one token, and those of two scripts do not alternate")
    func script() async throws {
        try await Shell.with { shell in
            try shell.addProgram(
                "release",
                shell.codeBlock("A script with several steps under one tenure", in: "leases/recipes")
            )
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
            let recipe = try shell.codeBlock("A Swift program that leads", in: "leases/recipes")
            #expect(try Project.text("Tests/Support/GuideCode/Client.swift").contains(recipe))
            let program = Task { [client = shell.client] in try await runScheduler(client: client, address: "host:1") }
            try await eventually { try await shell.client.check("scheduler", timeout: .seconds(60)).value == "host:1" }
            program.cancel()
            try await eventually { try await shell.holder("scheduler") == nil }
        }
    }

    @Test("the storage rejects the token of an earlier holder")
    func storage() async throws {
        try await Shell.with { shell in
            try shell.addProgram("increment", shell.codeBlock("Storage that checks tokens", in: "leases/recipes"))
            let earlier = try await shell.client.withLease("counter") { $0.token }
            for _ in 0..<2 { #expect(try await shell.run("holdfast lease run counter -- increment") == 0) }
            #expect(try await shell.run("HOLDFAST_TOKEN=\(earlier) increment") != 0)
            #expect(try await shell.run("[ $(sqlite3 counter.db 'SELECT count FROM counter') = 2 ]") == 0)
        }
    }
}
