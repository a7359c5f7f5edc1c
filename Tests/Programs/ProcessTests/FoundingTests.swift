import Foundation
import HoldfastTestSupport
import Testing

@testable import Harness

/// Founds, restores and opens clusters of real controllers that have a secret.
@Suite(.slow) struct FoundingTests {
    /// Runs a script with the controllers 1 to 6, of which 1 to 3 have a secret. The cluster of the `Shell` is not
    /// used.
    private func expect(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let addresses = try (1...6).map { _ in try TestCluster.newAddresses() }.joined(separator: " ")
        let functions = #"""
            addresses=(none \#(addresses))
            mkdir founding; cd founding; umask 077
            export HOLDFAST_CONFIG=$PWD/client.json
            holdfastd secret create --directory . ${addresses[@]:1:3}
            trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT
            # Starts controllers that list each other.
            start() {
                local n list=$(for n; do printf '"%s",' ${addresses[n]}; done)
                for n; do
                    echo '{"controllers": ['${list%,}'], "address": "'${addresses[n]%,*}'", "listen": "'${addresses[n]%,*}'",
                        "peer-listen": "'${addresses[n]#*,}'", "cluster-secret": "secret.json", "data-directory": "'$n'"}' >$n.json
                done
                restart "$@"
            }
            restart() { local n; for n; do holdfastd run --config $n.json 2>$n.log & pids[n]=$!; done; }
            stop() { local n; for n; do kill ${pids[n]}; wait ${pids[n]} || true; done; }
            # Makes the client use only the controller $1.
            use() { python3 -c "import json; f = json.load(open('client.json')); f['controllers'] = ['${addresses[$1]%,*}']; json.dump(f, open('client.json', 'w'))"; }
            token() { holdfast lease claim "$@" --format json | grep -oP '"token":\K[0-9]+'; }
            # Expects that a command exits with the status $1, and prints a text that matches $2.
            says() { fails $1 "${@:3}" >said 2>&1; grep -- "$2" said; }

            """#
        try await Shell.with { try await $0.expect(functions + script, sourceLocation: sourceLocation) }
    }

    @Test("empty controllers found a cluster only on an order, which lapses, and they notice a late volume")
    func orders() async throws {
        try await self.expect(
            """
            start 1 2 3; await 'grep waits 3.log'; stop 3
            holdfastd create --config 1.json 2>create.log & order=$!
            await 'grep "needs all controllers" create.log'
            kill $order; wait $order || true
            restart 3
            says 1 'run this beside' holdfastd create --config 2.json
            await 'holdfastd health --config 1.json | grep "no cluster answers[.] .*volume is mounted.*create --from"'
            says 1 'standard input is not a backup' holdfastd create --config 1.json --from - </dev/null
            says 1 'missing (No such file or directory): check the path' holdfastd create --config 1.json --from missing
            says 1 'cannot read [.] as a file' holdfastd create --config 1.json --from .
            [ ! -e 1/identity ]

            says 0 'created a cluster' holdfastd create --config 1.json
            holdfast lease claim db --holder a --for 1h
            holdfast backup backup
            says 0 unchanged holdfastd create --config 1.json
            says 1 'nothing was restored.*move their data' holdfastd create --config 1.json --from backup
            says 1 'cannot read missing' holdfastd create --config 1.json --from missing
            says 0 unchanged holdfast cluster open --wait 1h

            stop 1 2 3
            for n in 1 2 3; do mv $n volume-$n; done
            restart 1 2 3
            for n in 1 2 3; do await "grep 'no cluster answers[.] ' $n.log"; done
            for n in 1 2 3; do mv $n hidden-$n; ln -s volume-$n $n; done
            await 'holdfast status'
            await 'grep ":$(stat -c %i volume-1/agent.lock) " /proc/locks'
            fails 3 holdfast lease claim db --holder b
            """
        )
    }

    @Test("a restored cluster is closed and ends nobody; once opened, it ends the old controllers at other addresses")
    func succession() async throws {
        try await self.expect(
            """
            start 1 2 3
            holdfastd create --config 1.json
            holdfast backup backup
            old=$(token db --holder a --for 1h)
            start 4
            says 0 'cluster open' holdfastd create --config 4.json --from - <backup
            cp client.json old.json; use 4

            holdfastd health --config 4.json
            holdfast account list
            says 1 'cluster open' holdfast lease claim db --holder b
            says 1 'cluster open' holdfast status
            await 'holdfast status --format json | grep ClusterClosed'
            says 0 'another cluster, which is now in .*backup.old-' holdfast backup backup
            holdfast lease run db -- sh -c 'echo $HOLDFAST_TOKEN >new' 2>standby.log & standby=$!
            await 'grep "cluster open" standby.log'
            says 1 'still has a leader' holdfast cluster open --wait 0s --yes
            HOLDFAST_CONFIG=old.json holdfast lease extend db --holder a

            stop 1 2 3
            says 1 "no controller answers at .*${addresses[2]%,*}.*--yes" holdfast cluster open --wait 0s
            says 64 'at most 24 h' holdfast cluster open --wait 1441m --yes
            holdfast cluster open --wait 24h --yes
            says 1 'grants leases in 86[34]' holdfast status
            [ ! -e new ]
            holdfast cluster open --wait 0s
            wait $standby
            [ $(cat new) -gt $old ]
            holdfast status
            holdfast backup backup

            for n in 2 3; do restart $n; fails 78 wait ${pids[n]}; grep 'a restored cluster has replaced' $n.log; done
            restart 2; fails 78 wait ${pids[2]}
            await 'grep -o "has shut down the old controller at [^ ]*" 4.log | sort -u | wc -l | grep 2'
            holdfastd salvage salvaged --config 3.json | grep 'leases: 1'
            """
        )
    }

    @Test("an opened drill closes when it meets the serving cluster, and only --force ends that one")
    func drill() async throws {
        try await self.expect(
            """
            HOLDFASTD_FAULT_INJECTION=true start 1 2 3
            holdfastd create --config 1.json
            holdfast backup backup
            cp client.json real.json; use 4
            stop 1 2 3
            start 4
            holdfastd create --config 4.json --from backup
            holdfast cluster open --wait 0s --force
            holdfast lease claim db --holder drill --for 1h
            stop 4

            # With fault injection, a new cluster's global time begins at 50 days, so it counts as serving at once.
            restart 1 2 3
            HOLDFAST_CONFIG=real.json await 'holdfast lease claim db --holder real --for 1h'
            restart 4
            await 'grep "is closed, because the one at" 4.log'
            says 1 'grants the same leases' holdfast lease claim other
            says 1 'stop one of them' holdfast status
            says 1 'still has a leader' holdfast cluster open --wait 0s --yes
            stop 1; restart 1
            HOLDFAST_CONFIG=real.json await 'holdfast status'
            HOLDFAST_CONFIG=real.json holdfast lease extend db --holder real

            holdfast cluster open --wait 0s --force
            await '[ $(cat [123].log | grep -c "a restored cluster has replaced") -ge 2 ]'
            holdfast lease claim other
            """
        )
    }

    @Test("a controller without a leader lets nobody change its workers, except to resume Raft or through its socket")
    func cutOffController() async throws {
        try await self.expect(
            """
            start 1 2 3
            holdfastd create --config 1.json
            use 1
            holdfast engine park raft --controller 1
            holdfast engine resume raft --controller 1
            stop 2 3
            await 'holdfast engine why raft --socket 1/engine.socket'
            says 1 'no leader has confirmed' holdfast engine park raft --controller 1
            holdfast engine park raft --socket 1/engine.socket
            """
        )
    }

    @Test("a removed controller deletes the authority's key, also if it was removed before an upgrade")
    func removedController() async throws {
        try await self.expect(
            """
            start 1 2 3
            holdfastd create --config 1.json
            holdfastd secret show --config 3.json | grep -q ca-key
            id=$(grep -oP '"controller-id" *: *\\K[0-9]+' 3/identity/cluster.json)
            await "holdfast cluster remove $id --force"
            fails 78 wait ${pids[3]}
            fails 1 holdfastd secret show --config 3.json
            cp 1/identity/ca.key 3/identity
            restart 3; fails 78 wait ${pids[3]}
            fails 1 holdfastd secret show --config 3.json
            """
        )
    }

    @Test("a closed cluster at the address of an old member ends nobody, until it is opened")
    func reusedAddress() async throws {
        try await self.expect(
            """
            start 1 2 3
            holdfastd create --config 1.json
            holdfast backup backup
            stop 1; mv 1 old-1; start 1
            holdfastd create --config 1.json --from backup
            for n in 2 3; do await "grep 'but this is' $n.log"; done
            cp client.json all.json; use 2
            await 'holdfast lease claim db'
            use 1
            holdfast cluster open --wait 0s --force
            for n in 2 3; do fails 78 wait ${pids[n]}; done
            """
        )
    }
}
