import Foundation
import Testing

/// Tests the package `holdfast-agent`.
@Suite(.serialized, .enabled { await canCreateNamespaces() }) struct SupervisorTests {
    private func run(_ script: String) async throws {
        try await Container.run(
            #"""
            dpkg -i holdfast-agent.deb
            # Declares the program $1 with the script $2, and the further keys $3.
            program() {
                echo "$2" >/etc/holdfast-agent/$1.sh
                echo "{\"command\": [\"sh\", \"$1.sh\"]${3:+, $3}}" >/etc/holdfast-agent/$1.program.json
            }
            engine() { holdfast-agent engine "$@"; }
            # Waits until the worker $1 is ready after $2 starts.
            started() { await "engine report | grep '^$1 .* ready  *$2 '"; }
            \#(script)
            """#
        )
    }

    @Test("the example's stack explains a killed database, recovers, and stops in order")
    func stack() async throws {
        let files = try FileManager.default.contentsOfDirectory(atPath: "\(Project.root.path)/Examples/Stack")
            .filter { $0 == "start" || [".json", ".py", ".sh"].contains(where: $0.hasSuffix) }
        let copies = try files.map { "cat >/stack/\($0) <<'END'\n\(try Project.text("Examples/Stack/\($0)"))END" }
        try await self.run(
            #"""
            mkdir /stack
            \#(copies.joined(separator: "\n"))
            engine() { holdfast-agent engine "$@" --socket /tmp/socket; }
            (cd /; exec setpriv --reuid nobody bash /stack/start --socket /tmp/socket) 2>log &
            started web 1
            engine signal postgres KILL
            await 'grep "postgres failed.*status 137" log'
            started web 2; started queue 1; started migration 1
            curl -X POST 127.0.0.1:8000
            await 'curl 127.0.0.1:8000 | grep "1 of 1"'
            fails engine signal migration HUP
            fails engine signal web NOTHING
            pkill -x holdfast-agent
            wait $!
            grep -oE '(web|queue|postgres) stopped' log | tail -n 1 | grep postgres
            """#
        )
    }

    @Test("a job runs on three agents in turn, and a service on one of them")
    func leases() async throws {
        try await self.run(
            #"""
            cluster 1
            systemctl start holdfastd@1
            await holdfast account add app --role user --save /etc/holdfast/client.json
            program migration 'flock -n /migration sleep 1 || touch /overlap; echo >>/migrated' '"job": true, "lease": "migration"'
            program scheduler 'exec 9>/scheduler; flock -n 9 || touch /overlap; echo $HOST >>/hosts; exec sleep 999' \
                '"needs": ["migration"], "lease": "scheduler", "lease-seconds": 10, "essential": true'
            for host in a b c; do systemd-run --unit $host --service-type notify -E HOST=$host holdfast-agent --socket /run/$host & done
            wait
            [ $(wc -l </migrated) = 3 ]
            holdfast lease check migration | grep free
            await '[ -s /hosts ]'
            systemctl stop $(tail -n 1 /hosts)
            await '[ $(sort -u /hosts | wc -l) = 2 ]'
            kill -STOP $(show MainPID $(tail -n 1 /hosts))
            await '[ $(sort -u /hosts | wc -l) = 3 ]'
            [ ! -e /overlap ]
            """#
        )
    }

    @Test("an essential program delays the start, a batch is no failure, and a reload can reverse a dependency")
    func keys() async throws {
        try await self.run(
            #"""
            program a 'exec sleep 999'
            program b 'exec sleep 999' '"essential": true, "colour": 1'
            program batch 'sleep 1'
            systemctl start --no-block holdfast-agent
            await 'show StatusText holdfast-agent | grep "b: not installed"'
            program b 'exec sleep 999' '"essential": true, "needs": ["a"]'
            [ $(show ActiveState holdfast-agent) = activating ]
            kill -HUP $(show MainPID holdfast-agent)
            await systemctl is-active holdfast-agent
            program a 'exec sleep 999' '"needs": ["b"]'
            program b 'exec sleep 999'
            program cycle true '"needs": ["cycle"]'
            cp /etc/holdfast-agent/{a.program,misnamed}.json
            fails systemctl reload holdfast-agent
            logged "ignoring misnamed.json"
            logged 'a ready' GENERATION=2
            logged "changed a.program.json, b.program.json" EVENT=reloaded
            [ $(engine plugins | grep -c refused) = 1 ]
            logged 'batch ready' GENERATION=3 ATTEMPT=1
            [ -z "$(journalctl -q EVENT=backing-off)" ]
            """#
        )
    }

    @Test("output ignores the log level and displaces no event, and can stay unchanged without a journal")
    func output() async throws {
        try await self.run(
            #"""
            echo '{"log-level": "notice"}' >/etc/holdfast-agent.json
            program noise 'until [ -e /go ]; do sleep 0.1; done; seq -f %0100g 50000; touch /done; exec sleep 999' '"log-lines-per-second": 10000'
            program json 'echo "{\"a\": 1}"; exec sleep 999' '"raw-output": true'
            systemctl start holdfast-agent
            logged '^{"a": 1}$' -t json
            kill -STOP $(show MainPID systemd-journald)
            touch /go
            await '[ -e /done ]'
            engine bounce json
            kill -CONT $(show MainPID systemd-journald)
            logged 'bounce the worker json'
            logged dropped EVENT=lines-dropped
            systemctl stop holdfast-agent
            rm /etc/holdfast-agent/noise.*
            unshare --fork --pid --mount-proc holdfast-agent 2>log &
            await "grep -x '{.a.: 1}' log"
            pkill --parent $!
            wait $!
            """#
        )
    }

    @Test(
        "units work for root with a sandbox, in a namespace of the journal and for a user, and logs finds their lines"
    )
    func units() async throws {
        try await self.run(
            #"""
            program web 'echo first; echo "$RUN as $(id -un)"; exec sleep 999' '"user": "nobody", "essential": true'
            holdfast-agent unit --user root >/etc/systemd/system/holdfast-agent.service
            override holdfast-agent Environment=RUN=system LogNamespace=agent
            systemctl start holdfast-agent
            systemctl reload holdfast-agent
            await 'holdfast-agent logs web | grep "web: system as nobody"'
            [ $(holdfast-agent logs web -n 2 | wc -l) = 2 ]
            await 'engine history web -n 1 | grep "web ready"'
            [ -z "$(journalctl -q --namespace agent -p warning -u holdfast-agent)" ]
            kill -ABRT $(show MainPID holdfast-agent)
            await 'holdfast-agent logs | grep "error: ended by SIGABRT"'
            systemctl stop holdfast-agent

            useradd --create-home --uid 4321 ada
            program web 'echo "user unit of $(id -un)"; exec sleep 999'
            holdfast-agent unit --user-unit | install -D -m 644 /dev/stdin /etc/systemd/user/mine.service
            install -d -o ada /run/ada
            override user@4321 PAMName= Environment=XDG_RUNTIME_DIR=/run/ada
            override user-runtime-dir@4321 ExecStart= ExecStart=true
            systemctl start user@4321
            for verb in start reload; do XDG_RUNTIME_DIR=/run/ada setpriv --reuid ada systemctl --user $verb mine; done
            await 'holdfast-agent logs --unit mine | grep "web: user unit of ada"'
            await 'holdfast-agent logs --unit mine | grep "mine(user 4321).systemd.*Started"'
            """#
        )
    }

    /// systemd ignores the setting before version 257. `make test-debian` has newer ones.
    @Test("an agent starts, reloads, crashes and stops with PrivatePIDs=yes")
    func privateProcessIDs() async throws {
        try await self.run(
            #"""
            program web 'exec sleep 999' '"essential": true'
            override holdfast-agent PrivatePIDs=yes WatchdogSec=8
            systemctl start holdfast-agent
            systemctl reload holdfast-agent
            logged reloaded EVENT=reloaded
            last=$(show WatchdogTimestampMonotonic holdfast-agent)
            await '[ $(show WatchdogTimestampMonotonic holdfast-agent) -gt $last ]'
            [ $(show NRestarts holdfast-agent) = 0 ]
            kill -ABRT $(show MainPID holdfast-agent)
            await '[ $(show NRestarts holdfast-agent) = 1 ] && systemctl is-active holdfast-agent'
            systemctl stop holdfast-agent
            [ $(show Result holdfast-agent) = success ]
            """#
        )
    }

    @Test("an interrupted job runs again, and its users stop before its inputs")
    func interruptedJob() async throws {
        try await self.run(
            #"""
            program db 'exec sleep 999'
            program job '[ ! -e /begun ] || exit 0; trap "exit 0" TERM; touch /begun; sleep 999 & wait' '"job": true, "after": ["db"]'
            program web 'trap "sleep 1; exit 0" TERM; touch /serves; sleep 999 & wait' '"needs": ["job"]'
            holdfast-agent 2>log &
            await '[ -e /begun ]'
            pkill -KILL -f '^guard-starter'
            started job 2; started db 2
            await '[ -e /serves ]'
            kill $!
            wait $!
            grep -oE '(web|db) stopped' log | tail -n 1 | grep db
            """#
        )
    }
}
