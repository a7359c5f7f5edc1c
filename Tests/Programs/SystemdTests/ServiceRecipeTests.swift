import HoldfastTestSupport
import Testing

@testable import Harness

/// Runs services under `lease run` on the hosts `a`, `b` and `c`, which are network namespaces. The services listen on
/// `eth0`, and the hosts reach the controller through `eth1`.
@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct ServiceRecipeTests {
    /// Installs `unit` for all hosts, and runs the script.
    private func run(unit: String, _ script: String) async throws {
        try await Container.run(
            #"""
            for bridge in lan back; do ip link add $bridge up type bridge; done
            ip address add 198.51.100.1/24 dev back
            ip address add 2001:db8::1/64 dev lan nodad
            ip address add 192.0.2.1/24 dev lan
            dpkg -i holdfast.deb
            holdfastd bootstrap --directory /var/lib/holdfast --controller 1=198.51.100.1:17070
            systemctl start holdfastd@1
            mkdir -p /etc/holdfast
            holdfast account add app --role user --save /etc/holdfast/app.json
            for host in a b c; do
                ip netns add $host
                ip link add lan-$host up master lan type veth peer name eth0 netns $host
                ip link add to-$host up master back type veth peer name eth1 netns $host
                ip -n $host address add 198.51.100.$((0x$host))/24 dev eth1
                ip -n $host address add 2001:db8::$host/64 dev eth0 nodad
                ip -n $host address add 192.0.2.$((0x$host))/24 dev eth0
                for device in lo eth0 eth1; do ip -n $host link set $device up; done
                override $host NetworkNamespacePath=/run/netns/$host
                sed s/%H/$host/g >/etc/systemd/system/$host.service <<'END'
            \#(unit)
            END
            done
            # Stopping this service disconnects the host a, at the same point of a shutdown as ifupdown does.
            systemd-run --unit network-of-a --remain-after-exit -p Before=network.target -p Wants=network.target \
                -p 'ExecStop=ip link set to-a down' true
            # Moves the lease $1 between the hosts. The command $2 succeeds if the host in its argument is active.
            failovers() {
                only() { await "$2 $3 && ! $2 $4"; }
                standby() { await "holdfast lease check $1 | grep '1 waiting'"; }
                systemctl start a; only $1 $2 a b
                systemctl start b; standby $1

                systemctl stop a network.target network-of-a
                [ $(show Result a) = success ]
                fails 3 holdfast lease check $1 --holder app/a
                only $1 $2 b a
                ip link set to-a up; systemctl start a; standby $1

                systemctl kill --signal KILL b
                await $2 a
                fails 1 $2 b
                standby $1

                ip link set to-a down
                await $2 b
                fails 1 $2 a
            }
            \#(script)
            """#
        )
    }

    @Test("a packaged service moves after a shutdown, SIGKILL and a partition, and an unhealthy host claims nothing")
    func packagedService() async throws {
        try await self.run(
            unit: Project.codeBlock("A packaged service with one active instance", in: "leases/recipes"),
            #"""
            for host in a b; do
                mv /etc/systemd/system/$host.service{,.d/lease.conf}
                cp /lib/systemd/system/haproxy.service /etc/systemd/system/$host.service
            done
            [ -e /dev/log ] || touch /dev/log
            echo nonsense >/etc/haproxy/haproxy.cfg
            systemctl daemon-reload
            fails 1 systemctl start a
            systemctl stop a
            holdfast lease history haproxy | fails 1 grep app/a
            printf '%s\n' 'frontend web' 'mode http' 'bind :80' 'http-request return status 200' >/etc/haproxy/haproxy.cfg
            serves() { [ $(ip netns exec $1 curl -so /dev/null -w '%{http_code}' 127.0.0.1) = 200 ]; }
            failovers haproxy serves
            systemctl reload b
            await serves b
            """#
        )
    }

    @Test(
        "an address and its service return on a healthy host after each fault, and no two hosts ever have the address",
        .onlyInSuite("network"),
        arguments: [
            ("192.0.2.100", "stop kill_run kill_guard partition failed_link deleted hung"),
            ("192.0.2.100", "freeze partition_and_freeze broken_preferred"),
            ("2001:db8::100", "stop deleted deaf freeze"),
        ]
    )
    func floatingAddress(address: String, faults: String) async throws {
        // Disable the unit's `ExecStopPost` clean-up, to check that the address is removed even without it.
        let unit = try Project.codeBlock("A floating address", in: "leases/recipes").replacing(
            "ExecStopPost",
            with: "#"
        )
        try await self.run(
            unit: unit.replacing("192.0.2.100", with: address),
            """
            address=\(address) faults='\(faults)' preference='\(Project.codeBlock("A preferred host", in: "leases/recipes"))'
            \(Project.text("Tests/Programs/Services/address-faults.sh"))
            """
        )
    }

    @Test("an IPv6 address with a prefix length leaves the host's own route to that network unchanged")
    func routeOfHost() async throws {
        try await Container.run(
            #"""
            cluster 1
            systemctl start holdfastd@1
            ip link add eth0 type veth peer name eth1
            for device in eth0 eth1; do ip link set $device up; done
            # An address from router advertisements has a lifetime too.
            ip address add 2001:db8::5/64 dev eth0 nodad valid_lft 86400 preferred_lft 86400
            await 'ip link show eth0 | grep "state UP"'
            holdfast lease run address --address 2001:db8::100/64 --device eth0 -- \
                sh -c 'ip -6 monitor address | grep -m 2 2001:db8::100'
            ip -6 route show 2001:db8::/64 | grep -E 'metric 256 expires [0-9]{5}sec'
            """#
        )
    }

    @Test("a stack keeps its address on the preferred host, and moves it after faults")
    func floatingAddressOfStack() async throws {
        try await self.run(
            unit: """
                [Service]
                Environment=HOLDFAST_CONFIG=/etc/holdfast/app.json
                ExecStart=unshare --uts sh -c 'hostname %H; exec holdfast-agent --socket /run/%N.socket'
                KillMode=mixed
                """,
            """
            dpkg -i holdfast-agent.deb
            cd /etc/holdfast-agent
            echo '\(Project.codeBlock("On one of several hosts", in: "agents/holdfast-agent").replacing("web1", with: "b"))' >holdfast.yaml
            printf '%s\\n' 'frontend web' 'mode http' 'bind :8080' 'http-request return status 200' >haproxy.cfg
            address=192.0.2.100 faults=
            \(["address-faults", "preferred-stack"].map { try Project.text("Tests/Programs/Services/\($0).sh") }.joined())
            """
        )
    }

    @Test("a standby is ready and answers the watchdog, and a command that never becomes ready gives up the lease")
    func standby() async throws {
        try await self.run(
            unit: """
                [Service]
                Type=notify
                WatchdogSec=3
                KillMode=mixed
                Environment=HOLDFAST_CONFIG=/etc/holdfast/app.json
                ExecStart=holdfast lease run db --holder app/%H --quiet --start-timeout 5s -- sh /%H.sh
                ExecReload=kill -HUP $MAINPID
                """,
            #"""
            echo 'systemd-notify --ready; while systemd-notify WATCHDOG=1; do echo >>/pings; sleep 0.5; done' >/a.sh
            echo 'sleep 4; touch /outlasted-watchdog; sleep 300' >/b.sh
            systemctl start a
            systemctl start b
            show StatusText b | grep 'held by app/a'
            systemctl reload b
            : >/pings
            await '[ $(wc -l </pings) -ge 12 ]'
            [ $(show ActiveState a)-$(show ActiveState b) = active-active ]
            holdfast lease revoke db
            await '[ $(show ActiveState b) = failed ]'
            [ $(show ExecMainStatus a)-$(show Result b) = 75-watchdog -a -e /outlasted-watchdog ]
            holdfast lease check db | grep free
            """#
        )
    }

    @Test("a command gets the sockets of its unit, and a run stops cleanly as process 1")
    func sockets() async throws {
        try await Container.run(
            #"""
            cluster 1
            systemctl start holdfastd@1
            echo 'import ctypes, socket
            assert ctypes.CDLL("libsystemd.so.0").sd_listen_fds(0) == 1
            socket.socket(fileno=3).accept()[0].sendall(b"served")' >/serve.py
            systemd-run --socket-property ListenStream=127.0.0.1:80 holdfast lease run web -- /usr/bin/python3 /serve.py
            timeout 60 grep served </dev/tcp/127.0.0.1/80
            SYSTEMD_EXEC_PID=4321 unshare --fork --pid --mount-proc holdfast lease run db -- sh -c 'kill 1; exec sleep 99'
            """#
        )
    }
}
