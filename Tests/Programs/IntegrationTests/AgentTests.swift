import Testing

/// Tests the program `shop`, which is built on the library `EngineAgent`.
@Suite(.serialized, .enabled(if: canCreateNamespaces)) struct AgentTests {
    private func run(_ script: String) async throws {
        let install = """
            dpkg-deb --extract holdfast.deb /package
            export LD_LIBRARY_PATH=/package/usr/lib/holdfast
            install shop /usr/local/bin
            get() { exec 4<>/dev/tcp/127.0.0.1/9100; printf 'GET %s HTTP/1.1\\r\\n\\r\\n' "$1" >&4; cat <&4; }
            """
        try await Container.run("\(install)\n\(script)", with: ["shop"])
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
            show StatusText shop | grep '4 of 4 workers are ready'
            echo '{"greeting": "hi"}' >/etc/shop.json
            systemctl reload shop
            logged 'greeting with hi' WORKER=tenants/web
            logged 'its settings changed' EVENT=bounced WORKER=tenants/web
            shop engine report | grep 'database  *ready  *1 '
            echo '{"greeting": 1}' >/etc/shop.json
            fails systemctl reload shop
            logged '/etc/shop.json: "greeting" must be a text' EVENT=reload-failed
            shop engine bounce tenants/web
            await 'shop engine history tenants/web | grep "generation 3.*ready"'
            get /metrics | grep 'engine_starts_total{manifold="tenants/web"} 3'
            get '/?worker=tenants' | grep '>tenants/web</a>'
            get /health | grep '200 OK'
            shop engine park database
            await 'shop engine why tenants/web | head -n 1 | grep "^database: parked"'
            get /health | grep 503
            await 'journalctl -x EVENT=parked | grep "shop engine resume database"'
            echo '{"savingSeconds": 5}' >/etc/shop.json
            kill -STOP $(show MainPID shop)
            await '[ $(show NRestarts shop) = 1 ] && systemctl is-active shop'
            systemctl stop shop
            [ $(show Result shop) = success ]
            logged stopped EVENT=agent-stopped
            shop logs | grep -i watchdog
            fails journalctl --grep "thread priority"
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
            shop engine graph --reduce --fold --focus database | grep tenants
            sed -i s/north/south/ settings.json
            kill -HUP $!
            await 'grep "added south; removed north" log'
            await 'shop engine why south | grep ready'
            kill $!
            fails wait $!
            grep 'error .*database stopped.*the disk is full' log
            tail -n 1 log | grep agent-failed
            echo '{"cansave": false}' >settings.json
            for command in run check; do [ $(shop $command --config settings.json || echo $?) = 78 ]; done
            """#
        )
    }

    @Test("a worker that keeps crashing is quarantined, and programs end with a killed agent")
    func faults() async throws {
        try await self.run(
            #"""
            echo '{"traps": true}' >/etc/shop.json
            for _ in 1 2 3; do SWIFT_BACKTRACE=enable=no fails shop --state state 2>log; done
            grep 'the worker import has crashed' log
            mkdir /plugins
            echo '{"command": ["sh", "-c", "setsid sleep 999 & echo $! >/daemon; wait"], "probe": ["test", "-s", "/daemon"]}' >/plugins/job.program.json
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
