import Foundation
import HoldfastClient
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Testing

@testable import Harness

@Suite(.slow, .serialized, .timeLimit(.minutes(5))) struct LeaseRunTests {
    /// The start of a `lease run` command. Its lease lasts an hour, so it never expires during a test.
    private let run = "holdfast lease run db --holder a --for 1h --status-file status"
    /// A shell command that starts two processes: a daemon that ignores SIGTERM, and an ordinary process.
    private let daemon = #"sh -c '(trap "" TERM; setsid -f work daemon); echo $PPID >guard; work main'"#

    private func exists(_ process: pid_t) -> Bool { kill(process, 0) == 0 }
    private func status(_ shell: Shell) throws -> JSONValue { try JSONValue.parse(Array(shell.text("status").utf8)) }

    // MARK: Processes

    @Test(
        "the lease is held until the last process has ended",
        arguments: ["work job &", "setsid -f work job;", "holdfast lease run inner -- work job &"]
    )
    func lastProcess(job: String) async throws {
        try await Shell.with { shell throws in
            let run = try shell.start("exec \(self.run) -- sh -c '\(job) echo $$ >main; exit 75'")
            let (main, _) = (try await shell.process("main"), try await shell.process("job"))
            try await eventually { !self.exists(main) }
            #expect(try await shell.run("holdfast lease run db --holder a --no-wait -- true") == 3)
            let instance = try #require(try await shell.client.check("db").instance)
            try shell.remove("job")
            #expect(try await run.status() == 75)
            #expect(try await shell.holder() == nil)
            #expect(try self.status(shell)["state"] == "released")
            #expect(shell.text("status").contains("\"\(instance)\""), "the private part must stay out of the file")
            #expect(try self.status(shell)["command-status"] == 75)
        }
    }

    @Test(
        "after a SIGKILL, no process is left and the next run gets a larger token",
        arguments: ["run", "group", "guard"]
    )
    func killed(target: String) async throws {
        try await Shell.with { shell throws in
            try shell.start("setsid \(self.run) -- \(self.daemon) & echo $! >run; echo -$! >group; wait")
            let processes = [try await shell.process("daemon"), try await shell.process("main")]
            let token = try #require(try await shell.client.check("db", timeout: .seconds(60)).token)
            kill(try await shell.process(target), SIGKILL)
            let next = try await shell.client.hold("db", as: Contender(holder: "a"))
            #expect(next.token > token && !processes.contains(where: self.exists))
        }
    }

    @Test(
        "the leases of a killed run and of a nested run are revoked, also if the command has ended first",
        arguments: [false, true]
    )
    func killedWithNestedRun(commandEndsFirst: Bool) async throws {
        try await Shell.with { shell in
            let run = try shell.start("exec \(self.run) -- holdfast lease run inner --for 1h -- work main")
            try await shell.process("main")
            if commandEndsFirst {
                kill(run.processIdentifier, SIGSTOP)
                try shell.remove("main")
                _ = try await shell.client.hold("inner").release()
            }
            kill(run.processIdentifier, SIGKILL)
            try await eventually { try await shell.client.list().leases.isEmpty }
        }
    }

    @Test("guarantee 2: all processes end if the lease is lost", arguments: ["outage", "stop", "revoke"])
    func lost(fault: String) async throws {
        try await Shell.with { shell throws in
            let run = try shell.start("exec \(self.run) \(fault == "revoke" ? "" : "--for 6s") -- \(self.daemon)")
            let processes = [try await shell.process("daemon"), try await shell.process("main")]
            switch fault {
            case "outage": try await shell.cluster.kill9(1)
            case "revoke": _ = try await shell.client.revoke("db", force: true)
            default:
                kill(run.processIdentifier, SIGSTOP)
                _ = try await shell.client.hold("db")
                #expect(!processes.contains(where: self.exists))
                kill(run.processIdentifier, SIGCONT)
            }
            try await eventually { try self.status(shell)["state"] == "lost" }
            #expect(!processes.contains(where: self.exists))
            if fault == "outage" {
                // `lease run` has stopped its command. But the cluster expires no leases during an outage, so
                // `lease run` keeps waiting until it can release the lease.
                try await shell.waitForOutput("to release the lease db")
                try shell.cluster.start(1)
            }
            #expect(try await run.status() == 75)
            if fault == "outage" { #expect(try await shell.holder() == nil) }
        }
    }

    @Test("a signal ends a run that tries to release a lost lease")
    func signalAfterLoss() async throws {
        try await Shell.with { shell throws in
            let run = try shell.start("exec \(self.run) --for 6s -- work main")
            try await shell.process("main")
            try await shell.cluster.kill9(1)
            try await shell.waitForOutput("to release the lease db")
            kill(run.processIdentifier, SIGTERM)
            #expect(try await run.status() == -SIGTERM)
            #expect(try self.status(shell)["state"] == "lost")
        }
    }

    @Test(
        "a process that cannot be killed is reported, and its lease is extended until it ends",
        .enabled(if: getuid() == 0, "needs root")
    )
    func otherUser() async throws {
        try await Shell.with { shell throws in
            // Without capabilities, even root cannot kill a program that belongs to another user and has the
            // set-user-ID bit.
            try await shell.expect("install -o 65534 -m 4755 /usr/bin/setpriv become; chmod 711 .")
            let command = "sh -c 'echo $$ >other; exec ./become --reuid 65534 sleep 300'"
            let run = try shell.start(
                "exec setpriv --bounding-set -kill,-setuid \(self.run) second --for 8s --allow-new-privileges -- \(command)"
            )
            let other = try await shell.process("other")
            try await shell.waitForOutput("cannot send signals to")
            _ = try await shell.client.revoke("second", force: true)
            try await shell.waitForOutput("the lease second was lost, but a process of the command is still running")
            kill(run.processIdentifier, SIGKILL)
            #expect(try await shell.client.wait("db", timeout: .seconds(10)) == false)
            kill(other, SIGKILL)
            #expect(try await shell.client.wait("db"))
        }
    }

    @Test(
        "as process 1, lease run passes SIGTERM to all processes",
        .enabled("needs root and namespaces") { await canCreateNamespaces() },
        arguments: ["--mount-proc", ""]
    )
    func container(option: String) async throws {
        try await Shell.with { shell throws in
            let command = "sh -c 'setsid -f sleep 300; kill 1; sleep 300'"
            #expect(try await shell.run("unshare --pid --kill-child \(option) \(self.run) -- \(command)") == 143)
            #expect(try await shell.holder() == nil)
        }
    }

    @Test("the command inherits the user's descriptors, ignored signals and arguments, and nothing else")
    func inheritance() async throws {
        try await Shell.with { shell throws in
            try shell.addProgram(
                "show",
                #"ls /proc/self/fd; echo "$1" | od; exec env --list-signal-handling true 2>&1"#
            )
            let script =
                #"trap '' HUP; exec 7</dev/null; show $'\xff' >direct; \#(self.run) -- show $'\xff' | diff - direct"#
            #expect(try await shell.run(script) == 0, "\(shell.text("output"))")
        }
    }

    @Test("the status is appended to a stream, so that a log keeps its lines")
    func statusStream() async throws {
        try await Shell.with { shell throws in
            #expect(try await shell.run("echo earlier; holdfast lease run db --status-file /dev/stderr -- true") == 0)
            #expect(shell.text("output").hasPrefix("earlier") && shell.text("output").contains("released"))
        }
    }

    @Test("the status of a waiting run has a reason until the cluster has named the holder")
    func statusOfStandby() async throws {
        try await Shell.with { shell in
            let other = try await shell.client.hold("db")
            try await shell.expect(
                """
                (umask 077; sed -E 's/:[0-9]+"/:1"/g' "$HOLDFAST_CONFIG" >unreachable.json)
                HOLDFAST_CONFIG=unreachable.json \(self.run) --quiet -- true &
                trap 'kill $!' EXIT
                await 'grep reason.*127.0.0.1:1 status'
                cat "$HOLDFAST_CONFIG" >unreachable.json
                await 'grep -v reason status | grep waiting'
                """
            )
            await other.release()
        }
    }

    // MARK: Signals and terminals

    @Test("SIGUSR1, SIGUSR2 and SIGHUP reach only the first process, and SIGTERM ends all")
    func signals() async throws {
        try await Shell.with { shell throws in
            try shell.addProgram(
                "server",
                "for s in USR1 USR2 HUP; do trap \"echo got $s\" $s; done; work job & until wait; do :; done"
            )
            let run = try shell.start("exec \(self.run) -- server")
            let job = try await shell.process("job")
            for (number, name) in [(SIGUSR1, "USR1"), (SIGUSR2, "USR2"), (SIGHUP, "HUP")] {
                kill(run.processIdentifier, number)
                try await shell.waitForOutput("got \(name)")
            }
            #expect(self.exists(job))
            kill(run.processIdentifier, SIGTERM)
            #expect(try await run.status() == -SIGTERM)
            #expect(!self.exists(job))
        }
    }

    @Test(
        "a signal ends a script that handles it and leaves a job, and a script that is stopped",
        arguments: [
            (SIGINT, "trap 'exit 9' INT; work job & wait"),
            (SIGTERM, "trap 'exit 9' TERM; (kill -STOP $$; work job) & wait"),
        ]
    )
    func handledSignal(number: Int32, script: String) async throws {
        try await Shell.with { shell in
            try shell.addProgram("steps", script)
            let run = try shell.start("exec \(self.run) -- steps")
            try await shell.process("job")
            kill(run.processIdentifier, number)
            #expect(try await run.status() == 9)
        }
    }

    @Test("Ctrl-Z and fg work, and both sides of a pipe can read from the terminal")
    func jobControl() async throws {
        try await Shell.with { shell throws in
            let type = try shell.openTerminal()
            try shell.addProgram("ask", "echo $$ >asks; read a </dev/tty; echo $a; work main")
            try shell.addProgram("pager", "read a; read b </dev/tty; echo $a-$b")
            type("\(self.run) -- ask | pager\n")
            let reader = try await shell.process("asks")
            type("\u{1A}")
            try await shell.waitForOutput("Stopped")
            // Wait until the program `ask` has stopped too. Before that, it could read input that is meant for the
            // shell.
            try await eventually { try await shell.run("grep -q stopped /proc/\(reader)/status") == 0 }
            type("fg\none\ntwo\n")
            try await shell.waitForOutput("one-two")
            #expect(try await shell.holder() == "a")
        }
    }

    @Test("a job that stays suspended loses its lease, and does not continue after fg")
    func suspended() async throws {
        try await Shell.with { shell throws in
            let type = try shell.openTerminal()
            type("\(self.run) --for 6s -- sh -c 'setsid -f work daemon; echo $$ >main; read line'\n")
            let processes = [try await shell.process("daemon"), try await shell.process("main")]
            type("\u{1A}")
            _ = try await shell.client.hold("db")
            #expect(!processes.contains(where: self.exists))
            type("fg; echo status $?\n")
            try await shell.waitForOutput("status 75")
        }
    }

    @Test("Ctrl-C ends the command, its background jobs and the loop around lease run")
    func interrupt() async throws {
        try await Shell.with { shell throws in
            let type = try shell.openTerminal()
            try shell.addProgram("steps", "work job & work main")
            type("bash -c 'while :; do \(self.run) -- steps; done'\n")
            let processes = [try await shell.process("job"), try await shell.process("main")]
            type("\u{03}")
            try await eventually { try await shell.holder() == nil }
            type("echo status $?\n")
            try await shell.waitForOutput("status 130")
            #expect(!processes.contains(where: self.exists))
        }
    }

    @Test("the modes of the terminal are restored if the command was ended")
    func terminalModes() async throws {
        try await Shell.with { shell in
            let type = try shell.openTerminal()
            type(
                "old=$(stty -g); \(self.run) -- sh -c 'stty -echo; work main'; [ $(stty -g) = $old ]; echo status $?\n"
            )
            try await shell.process("main")
            _ = try await shell.client.revoke("db", force: true)
            try await shell.waitForOutput("status 0")
        }
    }

    @Test(
        "a revoke or a hand-over stops the command at once, and leaves it time to finish",
        arguments: ["holdfast lease revoke db", "holdfast lease run db --priority 1 --hand-over -- true"]
    )
    func handOver(request: String) async throws {
        try await Shell.with { shell throws in
            try shell.addProgram("server", "trap 'work cleanup; exit 0' USR2; work job & wait")
            let run = try shell.start("exec \(self.run) --stop-signal SIGUSR2 -- server")
            let job = try await shell.process("job")
            try shell.start(request)
            try await shell.process("cleanup")
            #expect(try await shell.holder() == "a" && self.exists(job))
            try shell.remove("cleanup")
            #expect(try await run.status() == 75)
            #expect(try self.status(shell)["command-status"] == 0)
        }
    }

    // MARK: Waiting

    @Test(
        "a run keeps its priority with other options",
        arguments: ["--no-wait", "--timeout 0s", "--slots 2", "--slots 2 --no-wait", "second"]
    )
    func priority(options: String) async throws {
        try await Shell.with { shell throws in
            try shell.start("exec \(self.run) --priority 90 \(options) -- work job")
            try await shell.process("job")
            #expect(try await shell.run("holdfast lease run db --priority 1 --hand-over --timeout 2s -- true") == 3)
            #expect(try self.status(shell)["state"] == "held")
        }
    }

    @Test("a run that waits for a pinned lease says so")
    func pinned() async throws {
        try await Shell.with { shell throws in
            try shell.start(
                "holdfast lease pin db; holdfast lease claim db --holder b --for 2s; exec \(self.run) -- true"
            )
            try await shell.waitForOutput("waiting for the lease db: pinned to b")
        }
    }

    @Test("a waiting run and a watch continue while their token is replaced")
    func newToken() async throws {
        try await Shell.with { shell throws in
            let held = try await shell.client.hold("db")
            try await shell.expect("holdfast account add app --role user --save app.json")
            try shell.start("HOLDFAST_CONFIG=app.json exec holdfast lease run db -- work main")
            try shell.start("HOLDFAST_CONFIG=app.json exec holdfast lease watch db")
            try await shell.waitForOutput("waiting for the lease db: held by")
            try await shell.waitForOutput("lease/db: held by")
            try await shell.expect("holdfast account rotate app --save new.json")
            try await shell.waitForOutput("waiting for the lease db: the login as user-app failed")
            try await shell.waitForOutput("disconnected")
            try await shell.expect("mv new.json app.json")
            await held.release()
            try await shell.process("main")
            try await shell.waitForOutput("claimed by app/")
        }
    }

    @Test("a run that loses its lease because its account token has ended names the failed log-in")
    func lossAfterRotation() async throws {
        try await Shell.with { shell in
            try await shell.expect("holdfast account add app --role user --save app.json")
            try shell.start(
                "HOLDFAST_CONFIG=app.json exec holdfast lease run db --for 10s -- sh -c 'echo working; exec sleep 600'"
            )
            try await shell.waitForOutput("working")
            try await shell.expect("holdfast account rotate app --save new.json")
            try await shell.waitForOutput("could not be extended in time, because the login as user-app failed")
        }
    }

    @Test("a run that cannot withdraw its claim says so")
    func failedWithdrawal() async throws {
        try await Shell.with { shell throws in
            _ = try await shell.client.claim("db", holder: "b", for: .seconds(600))
            let run = try shell.start("exec \(self.run) -- true")
            try await eventually { try await shell.client.check("db", timeout: .seconds(60)).candidates == 1 }
            try await shell.cluster.kill9(1)
            kill(run.processIdentifier, SIGTERM)
            try await shell.waitForOutput("could not withdraw the claim of the lease db")
        }
    }

    @Test("a waiting run names the holder, and --timeout ends the wait")
    func waiting() async throws {
        try await Shell.with { shell throws in
            _ = try await shell.client.hold("db", as: Contender(holder: "other"))
            #expect(try await shell.run("\(self.run) --quiet --timeout 5s -- true") == 3)
            #expect(shell.text("output").isEmpty)
            #expect(try self.status(shell)["state"] == "busy")
            try shell.start("exec \(self.run) -- true")
            try await shell.waitForOutput("waiting for the lease db: held by other since 2")
            try await shell.cluster.kill9(1)
            #expect(try await shell.run("\(self.run) --timeout 1s -- true") == 1)
        }
    }

    @Test("a run that is killed while it waits does not block the lease")
    func killedCandidate() async throws {
        try await Shell.with { shell throws in
            let held = try await shell.client.hold("db")
            let run = try shell.start("exec \(self.run) -- true")
            try await eventually { try await shell.client.check("db", timeout: .seconds(60)).candidates == 1 }
            kill(run.processIdentifier, SIGKILL)
            await held.release()
            try await eventually { try await shell.holder() == nil }
        }
    }

    @Test("runs with the same names in another order do not wait for each other forever")
    func severalNames() async throws {
        try await Shell.with { shell throws in
            let held = [try await shell.client.hold("x"), try await shell.client.hold("y")]
            try shell.addProgram(
                "check",
                "for t in $HOLDFAST_TOKENS; do holdfast lease check $1 --token $t || exit; shift; done; exit $#"
            )
            let runs = try ["x y", "y x"].map { try shell.start("exec holdfast lease run \($0) -- check \($0)") }
            try await eventually { try await shell.client.check("x", timeout: .seconds(60)).candidates == 2 }
            for lease in held { await lease.release() }
            for run in runs { #expect(try await run.status() == 0) }
            #expect(
                try await shell.run(
                    "holdfast lease run x -- holdfast lease run y -- holdfast lease run x --timeout 1h -- true"
                ) == 3
            )
        }
    }

    @Test("with --slots 2, a third run waits until any slot is free")
    func slots() async throws {
        try await Shell.with { shell throws in
            for name in ["first", "second", "third"] {
                try shell.start(
                    "exec holdfast lease run db --slots 2 --holder \(name) -- sh -c 'work \(name)-$HOLDFAST_SLOT'"
                )
                if name != "third" { try await shell.process(name == "first" ? "first-1" : "second-2") }
            }
            try await shell.waitForOutput("waiting for one of the 2 slots")
            #expect(try await shell.run("holdfast lease run db --slots 2 --no-wait -- true") == 3)
            #expect(try await shell.run("holdfast lease check db --slots 2 --holder second") == 0)
            try shell.remove("second-2")
            try await shell.process("third-2")
        }
    }

    @Test("names, slots and the grace period have limits, and the status file must be writable")
    func limits() async throws {
        try await Shell.with { shell throws in
            let expected: KeyValuePairs<String, Int32> = [
                "$(seq 64)": 0, "$(seq 65)": 64, "db db": 64, "db --slots 64": 0, "db --slots 65": 64,
                "db --stop-signal SIGRTMIN+30": 0, "db --stop-signal SIGRTMIN+31": 64, "db --start-timeout 1s": 64,
                "db --for 40s --grace 10s": 0, "db --for 40s --grace 10001ms": 64, "db --status-file missing/file": 1,
            ]
            for (arguments, status) in expected {
                #expect(try await shell.run("holdfast lease run \(arguments) -- true") == status, "\(arguments)")
            }
        }
    }

    @Test("a program fails instead of waiting for the lease under which its own agent runs")
    func nestedAgent() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                echo 'web: {command: sleep 999, lease: db}' >holdfast.yaml
                holdfast lease run db -- holdfast-agent --socket agent.socket 2>errors &
                await "grep 'web failed.*has started this process' errors"
                kill $!
                wait
                """
            )
        }
    }

    @Test("guarantee 4: a standby that cannot confirm its grant does not keep a pinned lease")
    func deadStandby() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                holdfast lease claim db --holder first --for 1h
                holdfast lease pin db
                holdfast lease run db --holder dead -- true &
                trap "kill -KILL $!" EXIT
                await 'holdfast lease check db | grep waiting'
                kill -STOP $!
                holdfast lease revoke db --holder first
                holdfast lease history db | grep dead
                await holdfast lease claim db --holder next
                """
            )
        }
    }

    @Test(
        "a command whose probe fails or hangs is stopped, and its lease is released",
        arguments: ["false", "work probe"]
    )
    func probe(failure: String) async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                \(self.run) --probe 'if [ -e sick ]; then \(failure); else echo $HOLDFAST_LEASE >>probed; fi' --stop-timeout 1s -- \(self.daemon) &
                await '[ -s daemon -a "$(grep -c db probed)" -ge 2 ]'
                touch sick
                fails 69 wait $!
                grep 'liveness probe fails.*unhealthy' status
                await '! kill -0 $(cat daemon probe)'
                holdfast lease check db | grep free
                fails 69 \(self.run) --probe false --start-timeout 1s -- work main
                grep 'not ready within' status
                """
            )
        }
    }

    @Test("a probe gets the number of its slot, and its failure frees only that slot")
    func probeWithSlots() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                holdfast lease claim db --slots 2 --holder b --for 1h
                \(self.run) --slots 2 --probe 'echo $HOLDFAST_SLOT >>probed; [ ! -e sick-$HOLDFAST_SLOT ]' -- work main &
                await '[ "$(grep -c "[12]" probed)" -ge 2 ]'
                touch sick-$(head -1 probed)
                fails 69 wait $!
                grep unhealthy status
                holdfast lease claim db --slots 2 --holder c --for 1h
                fails 3 holdfast lease claim db --slots 2 --holder d --for 1h
                """
            )
        }
    }

    @Test(
        "a preferred host leaves the holder alone if its program is missing, or its last run has failed or was killed"
    )
    func brokenPreferredHost() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                for _ in 1 2 3 4; do fails 1 holdfast lease run db --priority 1 --holder broken -- false; done
                for signal in KILL TERM; do
                    holdfast lease run db --priority 1 --holder $signal -- work $signal &
                    await "holdfast lease list --namespace failures | grep $signal"
                    kill -$signal $!
                    wait $! || true
                done
                \(self.run) -- work main &
                await '[ -s main ]'
                preferred='holdfast lease run db --priority 1 --hand-over --holder'
                [ $($preferred new -- missing || echo $?) = 127 ]
                [ $($preferred broken --timeout 5s -- true 2>errors || echo $?) = 3 ]
                grep 'ignoring --priority for 1[12][0-9]' errors
                [ $($preferred KILL --timeout 2s -- true || echo $?) = 3 ]
                grep '"state":"held"' status
                $preferred TERM -- true 2>errors
                fails 1 grep ignoring errors
                """
            )
        }
    }
}
