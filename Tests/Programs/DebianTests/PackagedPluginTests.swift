import Foundation
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests plugins on a system that has only the Debian packages and the compiler. The controller runs under its hardened
/// systemd unit.
@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct PackagedPluginTests {
    private func run(controllers: Int, _ script: String) async throws {
        try await Container.run(
            #"""
            cluster \#(controllers)
            dpkg -i /test/holdfast-sdk.deb
            export PATH="$PATH:\#(ProcessInfo.processInfo.environment["PATH"] ?? "")" HOME=/root
            mkdir /plugins
            sed -i 's|}$|, "plugin-directory": "/plugins"}|' */holdfastd.json
            cp -r /usr/share/holdfast/plugin-template /template
            rm /template/Sources/*
            # Builds /template/Audit.so, whose worker on the leader runs the code $1. $2 runs when the plugin is loaded.
            build() {
                cat >/template/Sources/Plugin.swift <<END
            import ControllerServices; import DependencyEngine; import Glibc
            func recurse(_ depth: Int) -> Int { depth < 0 ? 0 : recurse(depth + 1) + 1 }
            enum Plugin: EnginePlugin {
                static func graph(_ settings: Setting<NoSettings>) -> Graph {
                    let _ = ($2)
                    Manifold("audit", needs: .leadership) { _ in ClosureWorker { context in $1; await context.stop.wait() } }
                }
            }
            END
                /template/build --name Audit --debug
            }
            why() { await "holdfast engine why $1 --controller 1 | grep '$2'"; }
            systemctl start $(seq -f holdfastd@%g \#(controllers))
            \#(script)
            """#
        )
    }

    @Test("the guide's plugin in Swift compiles, and works under its lease")
    func guide() async throws {
        try await self.run(
            controllers: 1,
            #"""
            cat >/template/Sources/Plugin.swift <<'END'
            \#(try Project.codeBlock("Shared objects", in: "agents/plugins"))
            func writeReportsUntilCancelled(fencingToken: UInt64) async throws { try await Task.sleep(for: .seconds(999)) }
            END
            /template/build --name Report --debug
            cp /template/Report.so /plugins
            systemctl reload holdfastd@1
            await 'holdfast lease list | grep report'
            """#
        )
    }

    @Test("a plugin that always traps on the leader crashes each controller at most three times, and no lease is lost")
    func trapOnLeader() async throws {
        try await self.run(
            controllers: 3,
            #"""
            build '_ = Int("x")!'
            holdfast lease run db --for 30s -- sh -c 'touch /held; while [ -e /held ]; do sleep 0.1; done' &
            await '[ -e /held ]'
            cp /template/Audit.so /plugins
            systemctl kill --signal HUP holdfastd@{1,2,3}
            await 'holdfast engine why audit | grep quarantined'
            holdfast engine why audit | grep 'audit last crashed the agent'
            logged 'the worker audit has crashed'
            await 'holdfast engine history audit | grep "audit crashed the agent"'
            for id in 1 2 3; do [ $(show NRestarts holdfastd@$id) -le 3 ]; done
            rm /held
            wait $!
            """#
        )
    }

    @Test("crashes in other tasks, on a full stack and during the load also end, and a new version runs again")
    func otherCrashes() async throws {
        try await self.run(
            controllers: 1,
            #"""
            override holdfastd@1 RestartSec=0
            deploy() { build "$@"; cp /template/Audit.so /plugins; systemctl stop holdfastd@1; systemctl start --no-block holdfastd@1; }
            deploy 'Task.detached { _ = Int("x")! }'
            await 'holdfast engine plugins | grep quarantined'
            logged 'the plugin Audit.so has crashed'
            deploy '_ = recurse(0)'
            why audit quarantined
            logged 'audit crashed the agent.*Segmentation'
            deploy 'exit(1)'
            why audit quarantined
            deploy '_ = 1' 'Int("x")!'
            await 'holdfast engine plugins | grep "outside its workers"'
            deploy '_ = 1'
            why audit ': ready'
            """#
        )
    }

    @Test("a program with a lease returns at once after a restart, and ends while its controller is frozen")
    func lease() async throws {
        try await self.run(
            controllers: 1,
            #"""
            echo 'setsid -f sleep 777; echo "<3>token $HOLDFAST_TOKEN"; exec sleep 777' >/plugins/job.sh
            job() { echo 'job: {"command": ["sh", "job.sh"], "lease": "db", "lease-duration": '$1's}' >/plugins/holdfast.yaml; }
            runs() { await '[ $(pgrep -cfx "sleep 777") = 2 ]'; }
            job 86400
            systemctl reload holdfastd@1
            runs
            logged '^token [0-9]' -t job PRIORITY=3
            holdfast lease check db --holder controller-1
            systemctl restart holdfastd@1
            runs
            systemctl stop holdfastd@1
            job 5
            systemctl start holdfastd@1
            runs
            old=$(pgrep -ofx 'sleep 777')
            pkill -KILL -f '^guard-starter'
            await "[ ! -e /proc/$old ]"
            runs
            kill -STOP $(show MainPID)
            await '! pgrep -fx "sleep 777"'
            kill -CONT $(show MainPID)
            runs
            [ $(show NRestarts) = 0 ]
            """#
        )
    }

    @Test("a program sees the machine, gets the unit's umask and file limit, and follows a changed link")
    func environment() async throws {
        try await self.run(
            controllers: 1,
            #"""
            override holdfastd@1 UMask=0027 LimitNOFILE=900:2000
            mkdir /one /two
            ln -s one /current
            echo 'free && grep -q . /proc/cpuinfo && ip address && echo $(umask) $(ulimit -n) $(pwd -P); sleep 999' >/plugins/job.sh
            echo 'job: {"command": ["sh", "/plugins/job.sh"], "directory": "../current"}' >/plugins/holdfast.yaml
            systemctl restart holdfastd@1
            logged '0027 900 /one'
            # As under systemd, the permissions of the working directory do not matter.
            chmod 777 /two
            ln -sfn two /current
            await holdfast engine bounce job
            logged '0027 900 /two'
            """#
        )
    }

    @Test("reloads add, reject and remove plugins without a restart, and a park survives one")
    func lifeCycle() async throws {
        try await self.run(
            controllers: 1,
            #"""
            build '_ = 1'
            cp /template/Audit.so /plugins
            cat >/plugins/job.sh <<'END'
            trap 'echo saved; exit' TERM
            systemd-notify --ready
            for _ in 1 2 3; do systemd-notify WATCHDOG=1; sleep 1; done
            echo "stuck despite $WATCHDOG_USEC"
            sleep 999 & wait
            END
            echo 'job: {"command": ["sh", "job.sh"], "needs": ["audit"], "notify": true, "watchdog": "2s"}' >/plugins/holdfast.yaml
            systemctl reload holdfastd@1
            for line in 'job ready' 'stuck despite 2000000' 'no heartbeat' saved; do logged "$line" WORKER=job; done
            rm /plugins/{job.sh,holdfast.yaml}

            : >/plugins/Audit.so
            fails 1 systemctl reload holdfastd@1
            logged 'Audit.so cannot be used' EVENT=plugin-rejected
            holdfast engine bounce audit
            why audit ': ready'
            rm /plugins/Audit.so
            systemctl reload holdfastd@1
            await '! holdfast engine report | grep "audit\|job"'
            cp /template/Audit.so /plugins
            systemctl reload holdfastd@1
            why audit ': ready'
            echo >>/plugins/Audit.so
            fails 1 systemctl reload holdfastd@1
            await 'holdfast engine plugins | grep "needs a restart"'
            [ $(show NRestarts) = 0 ]

            for worker in audit cluster-reports; do holdfast engine park $worker; done
            systemctl restart holdfastd@1
            logged 'audit does not start until it is resumed'
            why audit 'parked on request since'
            why cluster-reports 'cluster-reports: ready'
            holdfast engine resume audit --controller 1
            systemctl restart holdfastd@1
            why audit ': ready'
            """#
        )
    }
}
