import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests the installed package and the commands in `docs/cluster`.
@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() }) struct PackageTests {
    private func documented(_ heading: String, in page: String) throws -> String {
        try Project.codeBlock(heading, in: "cluster/\(page)")
    }

    @Test("the package is installed, upgraded without losing a lease, and removed without losing data")
    func lifeCycle() async throws {
        try await Container.run(
            #"""
            \#(try self.documented("A first cluster", in: "operations"))
            await holdfast status
            \#(try self.documented("Find a fault", in: "monitoring"))
            \#(try self.documented("Keep the port open during a restart", in: "maintenance"))
            [ -z "$(systemd-analyze verify --man=no holdfastd@1.service holdfastd@1.socket 2>&1)" ]
            systemd-analyze security --offline=true --threshold=15 holdfastd@1.service | tail -n 1
            [ $(stat -c %U /proc/$(show MainPID)) = holdfast ]
            fails 1 grep /lib/swift/ /proc/$(show MainPID)/maps
            dpkg -L holdfast | grep man1/holdfast.lease.run.1.gz
            bash -c '. /usr/share/bash-completion/completions/holdfast; complete -p holdfast'
            logged 'is the leader of term' EVENT=leader-changed
            await holdfast lease claim db --holder a --for 1h
            old=$(show MainPID)
            systemctl stop holdfastd@3
            # A change that needs a restart must not keep the package from restarting the controller.
            sed -i '1s/{/{"metrics-public": true,/' /var/lib/holdfast/1/holdfastd.json
            fails 1 systemctl reload holdfastd@1
            dpkg -i holdfast.deb
            [ $(show MainPID) != $old -a $(show ActiveState holdfastd@3) = inactive ]
            await holdfast lease check db --holder a
            dpkg --remove holdfast
            [ -z "$(systemctl list-units --no-legend 'holdfastd@*')" ]
            fails 1 pgrep -x holdfastd
            rm -r /etc/systemd/system/holdfastd@2.socket.d
            dpkg --purge holdfast
            [ -z "$(find /etc/systemd /usr/{bin,lib,share} -maxdepth 3 -name '*holdfast*')" ]
            [ -s /var/lib/holdfast/1/data/identity/controller.key ]
            """#
        )
    }

    @Test("the programs of the archive run under their units, and read the host's journal")
    func archive() async throws {
        try await Container.run(
            #"""
            ./archive holdfast.deb holdfast.tar.gz
            \#(try self.documented("Get the package", in: "operations"))
            holdfastd bootstrap --directory /var/lib/holdfast --controller 1=127.0.0.1:17070
            mkdir /etc/holdfast-agent
            echo 'web: {command: echo leading; sleep 600, lease: web}' >/etc/holdfast-agent/holdfast.yaml
            systemctl start holdfastd@1 holdfast-agent
            fails 1 grep /lib/swift/ /proc/$(show MainPID)/maps
            await 'holdfast logs | grep "is the leader of term"'
            await 'holdfast-agent logs web | grep leading'
            """#,
            files: ["Packaging/archive"]
        )
    }

    @Test("a reload with an invalid file fails and changes nothing, and a start with it is not repeated")
    func reload() async throws {
        try await Container.run(
            #"""
            cluster 1
            setting '"log-level": "warning"'
            systemctl start holdfastd@1
            sed -i s/warning/info/ 1/holdfastd.json
            systemctl reload holdfastd@1
            logged 'reloaded the configuration' EVENT=reloaded
            [ -z "$(journalctl -q _SYSTEMD_UNIT=holdfastd@1.service _TRANSPORT=syslog _TRANSPORT=stdout)" ]
            cp 1/holdfastd.json valid
            sed -i s/info/critical/ 1/holdfastd.json
            setting '"colour": 1'
            fails 1 systemctl reload holdfastd@1
            await 'show StatusText | grep "leader of term.*reload failed.*colour"'
            logged colour EVENT=reload-failed
            holdfast engine bounce metrics
            logged 'bounced on request' EVENT=bounced WORKER=metrics
            cat valid >1/holdfastd.json
            systemctl reload holdfastd@1
            await '! show StatusText | grep failed'
            setting '"colour": 1'
            kill -9 $(show MainPID)
            await '[ $(show SubState) = failed ]'
            [ $(show ExecMainStatus) = 78 -a $(show NRestarts) = 1 ]
            show StatusText | grep 'failed: .*colour'
            logged colour EVENT=agent-failed
            systemctl start holdfastd@1.socket
            fails 1 holdfast status
            await systemctl is-failed holdfastd@1.socket
            """#
        )
    }

    @Test("the service waits for its data directory, and warns about a small disk and a certificate that is due")
    func waiting() async throws {
        try await Container.run(
            #"""
            cluster 1
            certificate=1/data/identity/controller.pem
            openssl x509 -x509toreq -in $certificate -key ${certificate%.pem}.key -copy_extensions copy |
                openssl x509 -req -CA authority/ca.pem -CAkey authority/ca.key -copy_extensions copy -days 29 -out due.pem
            cat due.pem >$certificate
            rm 1/data/identity/ca.key
            mount --mkdir -t tmpfs -o size=100M none /disk
            mv 1/data/* /disk
            chown -R holdfast: /disk
            systemctl start --no-block holdfastd@1
            await 'show StatusText | grep "waiting: .*mount it"'
            kill -HUP $(show MainPID)
            logged reloaded
            [ $(show ActiveState) = activating ]
            mount --bind /disk 1/data
            await systemctl is-active holdfastd@1
            [ $(show NRestarts) = 0 ]
            logged 'only 9. MiB are left' EVENT=disk-low
            logged 'valid only until' EVENT=certificate-due
            \#(try self.documented("Certificates", in: "maintenance"))
            await openssl x509 -in $certificate -checkend 30000000
            holdfast lease run db -- true
            """#
        )
    }

    @Test("the service does not start while the file system of its data cannot be mounted")
    func mounting() async throws {
        try await Container.run(
            #"""
            cluster 1
            mv 1/data /disk
            chown -R holdfast: /disk
            echo '/disk /var/lib/holdfast/1/data no-such-type nofail' >/etc/fstab
            systemctl daemon-reload
            systemctl start --no-block holdfastd@1
            logged 'Dependency failed for .*Holdfast controller'
            [ $(show ExecMainPID) = 0 ]
            echo '/disk /var/lib/holdfast/1/data none bind,nofail' >/etc/fstab
            systemctl daemon-reload
            systemctl start holdfastd@1
            holdfast lease run db -- true
            """#
        )
    }

    @Test("the port stays open after kill -9, and the events of both processes can be read")
    func events() async throws {
        try await Container.run(
            #"""
            cluster 1
            fails 1 holdfast logs
            systemctl start holdfastd@1.socket holdfastd@1
            holdfast logs metrics --follow >followed &
            await holdfast engine fail metrics
            logged 'metrics ready' GENERATION=2
            kill -9 $(show MainPID)
            openssl s_client -connect 127.0.0.1:17070 -brief
            for command in 'bounce apiserver' 'park metrics'; do await holdfast engine $command --socket 1/data/engine.socket; done
            holdfast lease run db -- true
            await grep "'metrics parked'" followed
            fails 1 grep raft followed
            systemctl stop holdfastd@1.socket holdfastd@1
            holdfast engine history metrics --format json >history
            grep '"event":"backing-off","message-id":.*"worker":"metrics","generation":1,"attempt":2,"reason":.*"next-try"' history
            [ $(grep -o '"pid":[0-9]*' history | sort -u | wc -l) = 2 ]
            holdfast logs --since 1h --controller 1 | grep status=9/KILL
            holdfast logs apiserver --since '2001-02-03 04:05' | grep 'apiserver: listening .*:17070'
            [ -z "$(holdfast logs --since 2200-01-01)" ]
            fails 64 holdfast logs --since soon
            fails 1 holdfast logs --controller 2
            fails 1 holdfast engine history metrix
            journalctl -x EVENT=parked | grep 'holdfast engine resume metrics'
            [ -z "$(journalctl -q _COMM=holdfastd _TRANSPORT=syslog _TRANSPORT=stdout)" ]
            """#
        )
    }

    @Test(
        "the watchdog ends only agents whose engine, event loop or disk is blocked, with backtraces of the other threads"
    )
    func watchdog() async throws {
        try await Container.run(
            #"""
            cluster 5
            override holdfastd@ WatchdogSec=6 Restart=no
            systemctl start holdfastd@{1..5}
            threads=('' engine NIO-SGLTN NIO-ELT TP-)
            for n in 1 2 3 4; do
                # Stop these threads as a debugger would, until the process has ended. All thread pools have the same name.
                python3 - $(grep -l "^${threads[n]}" /proc/$(show MainPID holdfastd@$n)/task/*/comm | cut -d/ -f5 | sort -n) <<END &
            import ctypes, os, sys
            threads, SEIZE, INTERRUPT = [int(id) for id in sys.argv[1:]], 0x4206, 0x4207
            for thread in threads:
                for request in SEIZE, INTERRUPT: assert ctypes.CDLL(None).ptrace(request, thread, 0, 0) == 0
            while os.WIFSTOPPED(os.waitpid(threads[0], 0)[1]): pass
            END
            done
            for n in 1 2 3 4; do
                await systemctl is-failed -q holdfastd@$n
                [ $(show Result holdfastd@$n) = watchdog ]
                logged 'killed by SIGABRT' -u holdfastd@$n
            done
            logged 'thread engine:'
            logged '^/usr/bin/holdfastd('
            last=$(show WatchdogTimestampMonotonic holdfastd@5)
            await '[ $(show WatchdogTimestampMonotonic holdfastd@5) -gt $last ]'
            """#
        )
    }

    @Test("the agent serves while journald is stopped, and reports the dropped lines")
    func stoppedJournal() async throws {
        try await Container.run(
            #"""
            cluster 1
            setting '"metrics-public": true'
            systemctl start holdfastd@1
            # systemd 257 would keep standard error open for journald, and a few lines would then wait in its buffer.
            [ "$(show FileDescriptorStorePreserve systemd-journald)" != yes ] || override systemd-journald FileDescriptorStorePreserve=no
            systemctl stop 'systemd-journald*'
            await holdfast engine bounce raft
            holdfast lease run db -- true
            metrics() { python3 -c 'import ssl, urllib.request as u
            print(u.urlopen("https://127.0.0.1:17070/metrics", context=ssl._create_unverified_context()).read())'; }
            await 'metrics | grep -o "holdfast_log_dropped_lines_total [1-9]"'
            systemctl start systemd-journald
            logged 'log lines were dropped' EVENT=lines-dropped
            [ $(show NRestarts) = 0 ]
            """#
        )
    }

    @Test("the client's package works alone, with a controller that listens under Debian's name for its host")
    func client() async throws {
        try await Container.run(
            #"""
            dpkg -i holdfast-client.deb
            fails 1 type holdfastd
            holdfast status 2>&1 | grep /etc/holdfast/client.json
            dpkg -i holdfast.deb
            echo 127.0.1.1 host1 >>/etc/hosts
            holdfastd bootstrap --directory /var/lib/holdfast --controller 1=host1:17070
            systemctl start holdfastd@1
            holdfast account add app --role user --save /etc/holdfast/client.json
            sed -i s/host1:/127.0.0.2:/ /etc/holdfast/client.json
            holdfast lease claim db | grep 'granted to app/'
            : </dev/tcp/127.0.0.2/17170
            """#
        )
    }
}
