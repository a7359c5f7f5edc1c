import Foundation
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests the program `shop`, which is built on the library `EngineAgent`.
@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() }) struct AgentTests {
    private func run(_ script: String, with files: [String] = []) async throws {
        let install = """
            dpkg-deb --extract holdfast.deb /package
            export LD_LIBRARY_PATH=/package/usr/lib/holdfast
            install holdfast-shop /usr/local/bin/shop
            get() { exec 4<>/dev/tcp/127.0.0.1/9100; printf 'GET %s HTTP/1.1\\r\\n\\r\\n' "$1" >&4; cat <&4; }
            """
        try await Container.run("\(install)\n\(script)", with: ["holdfast-shop"] + files)
    }

    @Test("an agent runs one job, shows its periodic work, and keeps the time limit of its shutdown")
    func selection() async throws {
        try await self.run(
            #"""
            export SHOP_MIGRATION_STATUS=0
            shop run migrate 2>log
            grep saved log
            fails 1 grep 'greeting with\|reporting' log
            SHOP_MIGRATION_STATUS=9 fails 9 shop run migrate
            fails 78 shop run migrat
            fails 64 shop migrate
            fails 64 shop --listen 9100 migrate
            shop unit --shutdown-timeout 25s | grep '^ExecStart=.* --shutdown-timeout 25s'
            SHOP_SAVING_SECONDS=9 shop run report database --listen 9100 --shutdown-timeout 1s 2>log & agent=$!
            await 'shop status | grep "report .*last-run .* ago; next-run in \(1d\|23h\)"'
            get /metrics | grep 'engine_last_success_timestamp_seconds{manifold="report"} [1-9]'
            fails 1 grep 'greeting with' log
            shop stop report 2>&1 | grep 'lasts until the .* restarts'
            shop restart report
            await '[ $(grep -c reporting log) = 2 ]'
            shop start tenants/web
            fails 1 shop run migrate 2>refusal
            grep "start migrate" refusal
            kill $agent
            fails 1 wait $agent
            grep 'database.*did not stop in time' log
            fails 1 grep saved log
            """#
        )
    }

    @Test("the guide's drop-in runs a job in the unit's environment, and its failure keeps the service from starting")
    func jobInUnit() async throws {
        let dropIn = try Project.text("docs/agents/agents.md").split(separator: "\n").filter {
            $0.hasPrefix("    ExecStartPre=") || $0.hasPrefix("    TimeoutStartSec=")
        }
        .map { "'\($0.dropFirst(4).replacing("hello", with: "shop"))'" }.joined(separator: " ")
        try await self.run(
            #"""
            shop unit >/etc/systemd/system/shop.service
            override shop Environment=LD_LIBRARY_PATH=$LD_LIBRARY_PATH Environment=SHOP_MIGRATION_STATUS=0 \#(dropIn)
            systemctl start shop
            logged saved
            shop status
            override shop Environment=LD_LIBRARY_PATH=$LD_LIBRARY_PATH Environment=SHOP_MIGRATION_STATUS=9 Restart=no \#(dropIn)
            fails 1 systemctl restart shop
            """#
        )
    }

    @Test("an agent runs with its own unit, reloads, explains itself, and gets the time that its workers need to stop")
    func service() async throws {
        try await self.run(
            #"""
            shop unit --listen 9100 >/etc/systemd/system/shop.service
            shop catalog >/usr/lib/systemd/catalog/shop.catalog
            journalctl --update-catalog
            override shop Environment=LD_LIBRARY_PATH=$LD_LIBRARY_PATH TimeoutStopSec=3 WatchdogSec=5
            [ -z "$(systemd-analyze verify shop.service 2>&1)" ]
            systemd-analyze security --offline=true --threshold=15 shop.service | tail -n 1
            systemctl start shop
            await 'show StatusText shop | grep "2 of 2 workers are ready"'
            echo '{"greeting": "hi"}' >/etc/shop.json
            systemctl reload shop
            logged 'greeting with hi' WORKER=tenants/web
            logged 'its settings changed' EVENT=bounced WORKER=tenants/web
            shop engine report | grep 'database  *ready  *1 '
            echo '{"greeting": 1}' >/etc/shop.json
            fails 1 systemctl reload shop
            logged '/etc/shop.json: "greeting" must be a string' EVENT=reload-failed
            shop engine bounce tenants/web
            await 'shop engine history tenants/web | grep "generation 3.*ready"'
            get /metrics | grep 'engine_starts_total{manifold="tenants/web"} 3'
            get '/?worker=tenants/' | grep '>tenants/web</a>'
            get /health | grep '200 OK'
            shop engine park database
            await 'shop engine why tenants/web | head -n 1 | grep "^database: parked"'
            get /health | grep 503
            await 'journalctl -x EVENT=parked | grep "shop start database"'
            # The park would outlast the restart below.
            shop start database
            echo '{"savingSeconds": 5}' >/etc/shop.json
            kill -STOP $(show MainPID shop)
            await '[ $(show NRestarts shop) = 1 ] && systemctl is-active shop'
            systemctl stop shop
            [ $(show Result shop) = success ]
            logged stopped EVENT=agent-stopped
            shop logs | grep -i watchdog
            fails 1 journalctl --grep "thread priority"
            """#
        )
    }

    @Test(
        "without systemd, an agent logs to standard error, and its exit status shows a failed stop or invalid settings"
    )
    func terminal() async throws {
        try await self.run(
            #"""
            echo '{"canSave": false, "regions": ["north"]}' >settings.json
            shop --config settings.json 2>log &
            await 'shop engine why database | grep ready'
            fails 1 shop logs databse 2>error
            grep 'did you mean database' error
            shop engine graph --reduce --fold --focus database | grep tenants
            sed -i s/north/south/ settings.json
            kill -HUP $!
            await 'grep "added south; removed north" log'
            await 'shop engine why south | grep ready'
            kill $!
            fails 1 wait $!
            grep 'error .*database stopped.*the disk is full' log
            tail -n 1 log | grep agent-failed
            echo '{"cansave": false}' >settings.json
            for command in run check; do [ $(shop $command --config settings.json || echo $?) = 78 ]; done
            """#
        )
    }

    @Test("a secret from a credential or a variable reaches its worker, but no log, page or program")
    func secrets() async throws {
        try await self.run(
            #"""
            echo swordfish >/root/password
            shop unit --listen 9100 --credential password=/root/password >/etc/systemd/system/shop.service
            override shop Environment=LD_LIBRARY_PATH=$LD_LIBRARY_PATH
            systemctl start shop
            logged 'the password has 9 letters'
            logged 'using <secret>' WORKER=cache
            systemctl reload shop
            logged 'nothing that runs has changed' EVENT=reloaded
            get '/?worker=cache' | grep 'cache: ready.*Recent events'
            fails 1 journalctl --unit shop --grep 'swordfish|CREDENTIALS'
            fails 1 shop 2>log
            grep "process $(show MainPID shop)" log
            fails 1 shop --socket /other --listen 9100 2>log
            grep 'cannot listen on 127.0.0.1:9100' log
            systemctl stop shop

            SHOP_PASSWORD=swordfish shop check --show | grep 'password = <secret> (variable SHOP_PASSWORD)'
            SHOP_PASSWORD=swordfish shop &>log &
            await 'grep "using <secret>" log'
            kill -HUP $!
            await 'grep "nothing that runs has changed" log'
            pkill -KILL -f '^sleep 999'
            await 'shop engine report | grep "using <secret>"'
            fails 1 grep 'swordfish\|SHOP_PASSWORD' log
            """#
        )
    }

    @Test("an agent runs only once, restores its socket, ends with its terminal, and works as process 1")
    func process() async throws {
        try await self.run(
            #"""
            runs() { await "shop engine why database $* | grep ready"; }
            refused() { fails 1 shop "$@" 2>log; grep "another agent (process $!)" log; fails 1 grep database log; }
            shop --state state --socket /sockets/a 2>/dev/null &
            runs --socket /sockets/a
            refused --socket /sockets/a
            refused --state state
            rm -r /sockets
            runs --socket /sockets/a
            refused --socket /sockets/a
            kill $!; wait $!

            for prefix in nohup ''; do
                script --quiet --command "exec $prefix shop --socket /sockets/t$prefix 2>log$prefix" /dev/null < <(sleep 998) &
                runs --socket /sockets/t$prefix
                kill -KILL $!
            done
            await 'grep agent-stopped log'
            runs --socket /sockets/tnohup

            SHOP_PASSWORD=swordfish SHOP_SAVING_SECONDS=1 unshare --fork --pid --mount-proc shop &>log &
            await 'grep "using <secret>" log'
            inside() { nsenter --target $(pgrep --parent $!) --pid --mount sh -c "$1"; }
            orphan=$(inside 'sleep 0.2 & echo $!')
            await "! inside 'test -e /proc/$orphan'"
            inside 'kill -TERM -1 1'
            wait $!
            """#
        )
    }

    @Test(
        "the template for plugins gets its settings, can use a library with C modules, and only a controller loads it"
    )
    func plugin() async throws {
        let folder = program("plugin-\(UUID())")
        defer { try? FileManager.default.removeItem(at: folder) }
        let build = """
            Scripts/plugin-sdk --build "${0%/*}" --output "$0/first" --modules NIOPosix
            mv "$0/first" "$0/sdk"
            echo 'import NIOPosix; public func group() -> Any { MultiThreadedEventLoopGroup.singleton }' >"$0/Group.swift"
            Examples/PluginTemplate/build --sdk "$0/sdk" --output "${0%/*}" --debug -- "$0/Group.swift"
            """
        let arguments = ["--chdir", Project.root.path, "sh", "-ec", build, folder.path]
        try #require(await Process.run(URL(filePath: "/usr/bin/env"), arguments: arguments).status() == 0)
        try await self.run(
            #"""
            install -D Greeter.so /plugins/Greeter.so
            cluster 1
            setting '"plugin-directory": "\/plugins", "plugins": {"Greeter": {"name": "Ada"}}'
            systemctl start holdfastd@1
            logged 'Hello, Ada'
            sed -i s/Ada/Bob/ 1/holdfastd.json
            systemctl reload holdfastd@1
            logged 'Hello, Bob'
            """#,
            with: ["Greeter.so"]
        )
    }

    @Test("a controller's reload fails for a key that needs a restart, and for a program that only looks like a holder")
    func controllerReload() async throws {
        try await self.run(
            #"""
            install -d /plugins
            cluster 1
            setting '"plugin-directory": "\/plugins", "log-level": "info", "metrics-public": true'
            systemctl start holdfastd@1
            sed -i 's/"info"/"notice"/; s/"metrics-public": true/"metrics-public": false/' 1/holdfastd.json
            fails 1 systemctl reload holdfastd@1
            logged 'changed log-level' EVENT=reloaded
            fails 1 holdfastd reload --config 1/holdfastd.json 2>said
            grep 'only after a restart of the agent: metrics-public' said
            systemctl restart holdfastd@1
            echo 'job: {command: sleep 999, needs: [leadership]}' >/plugins/holdfast.yaml
            fails 1 holdfastd reload --config 1/holdfastd.json 2>said
            grep 'which is no lease.*"lease"' said
            echo 'job: {command: sleep 999, needs: [leadership], lease: job}' >/plugins/holdfast.yaml
            systemctl reload holdfastd@1
            echo '{' >1/holdfastd.json
            fails 78 holdfastd reload --config 1/holdfastd.json
            """#
        )
    }

    @Test("a reload adds and removes instances of a plugin, and one that keeps crashing is quarantined alone")
    func instances() async throws {
        try await self.run(
            #"""
            printf 'eleven long' >/etc/shop.password
            shop unit --credential plugins.Queue/eu.password=/etc/shop.password >/etc/systemd/system/shop.service
            override shop Environment=LD_LIBRARY_PATH=$LD_LIBRARY_PATH Environment=SWIFT_BACKTRACE=enable=no
            with() { echo "{\"plugins\": {\"Queue/eu\": {}, $1}}" >/etc/shop.json; }
            with '"Queue/us": {"password": "swordfish"}'
            systemctl start shop
            logged 'the password has 11 letters' WORKER=Queue/eu/consumer
            with '"Queue/za": {"password": "swordfish"}'
            systemctl reload shop
            await 'shop engine plugins | grep "^Queue/za  *linked  *ready"'
            await '! shop engine report | grep Queue/us'
            [ $(journalctl -q WORKER=Queue/eu/consumer | grep -c 'has 11 letters') = 1 ]
            with '"Queue/za": {"password": "swordfish", "traps": true}'
            systemctl reload shop || true
            await 'shop engine plugins | grep "^Queue/za  *linked  *quarantined"'
            await 'shop engine plugins | grep "^Queue/eu  *linked  *ready"'
            [ $(show NRestarts shop) = 3 ]
            """#
        )
    }

    @Test("each stop of a worker fails while its abandoned instance still runs")
    func stopOfAbandoned() async throws {
        try await self.run(
            #"""
            echo '{"hangs": true}' >/etc/shop.json
            shop >log 2>&1 &
            await shop status
            for _ in 1 2; do fails 1 shop stop stuck 2>error; done
            grep 'stuck has not stopped' error
            """#
        )
    }

    @Test("an agent's own backends get its metrics and metadata, follow the log level, and see no secrets")
    func backends() async throws {
        try await self.run(
            #"""
            echo '{"password": "swordfish"}' >/etc/shop.json
            OWN_BACKENDS=1 shop >json 2>log &
            await 'grep "using <secret>" json | grep trace...42'
            await 'grep "cache ready" log | grep trace=42'
            await 'grep "counter engine_starts" json'
            echo '{"log-level": "notice"}' >/etc/shop.json
            kill -HUP $!
            await 'grep event...reloaded json'
            kill $!
            wait $!
            grep agent-stopped json
            fails 1 grep -e swordfish -e message...saved json
            """#
        )
    }

    @Test("a worker that keeps crashing is quarantined, and programs end with a killed agent")
    func faults() async throws {
        try await self.run(
            #"""
            echo '{"traps": true}' >/etc/shop.json
            for _ in 1 2 3; do SWIFT_BACKTRACE=enable=no fails '13[23]' shop --state state 2>log; done
            grep 'the worker import has crashed' log
            mkdir /plugins
            echo 'job: {command: setsid sleep 999 & echo $! >/daemon; wait, probe: test -s /daemon}' >/plugins/holdfast.yaml
            shop --state state --plugins /plugins 2>log &
            await 'shop engine why job | grep ": ready"'
            shop engine why import | grep quarantined
            await 'grep agent-ready log'
            kill -KILL $!
            await '! kill -0 $(cat /daemon)'
            """#
        )
    }
}
