import Foundation
import HoldfastClient
import HoldfastController
import HoldfastTestSupport
import Testing

@testable import Harness

@Suite(.slow) struct BackupTests {
    /// Functions for a controller in the folder `main`, which has a secret. The cluster of the `Shell` is not used.
    private func functions() throws -> String {
        """
        addresses=\(try TestCluster.newAddresses())
        export HOLDFAST_CONFIG=$PWD/main/client.json
        umask 077
        holdfastd secret create --directory main $addresses
        echo '{"controllers": ["'$addresses'"], "address": "'${addresses%,*}'", "listen": "'${addresses%,*}'",
            "peer-listen": "'${addresses#*,}'", "cluster-secret": "main/secret.json", "data-directory": "main/data"}' >main.json
        trap 'kill $controller' EXIT
        run() { holdfastd run --config main.json 2>main/log & controller=$!; }
        start() { run; holdfastd create --config main.json; await holdfastd health --config main.json; }
        stop() { kill $controller; wait $controller; }
        restore() { stop; rm -r main/data; run; holdfastd create --config main.json --from $1; holdfast cluster open --wait 0s; }
        show_secret() { holdfastd secret show --config main.json; }
        renew() { show_secret >renewed; mv renewed main/secret.json; }
        works() { HOLDFAST_CONFIG=$1 holdfast account list; }
        is_revoked() { await "works $1 2>&1 | grep -q 'login as'"; }

        """
    }

    @Test("a restore keeps the revocations of the backup or the secret, whichever is newer")
    func revokedAdministrators() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                self.functions() + """
                    start
                    holdfast account add bob --role admin --save bob.json
                    await 'show_secret | grep user-bob'
                    renew
                    holdfast backup earlier
                    cp main/client.json old.json
                    holdfast account remove bob 2>&1 | grep 'secret show'
                    holdfast account rotate admin --save main/client.json 2>&1 | grep 'secret show'
                    holdfast backup later
                    await 'grep user-admin main/data/accounts.json'
                    show_secret >later.json
                    stop; start
                    grep 'warning.*other administrators' main/log

                    restore later
                    works main/client.json; is_revoked old.json; is_revoked bob.json

                    mv later.json main/secret.json
                    restore earlier
                    works main/client.json; is_revoked old.json; is_revoked bob.json
                    await 'test -e main/data/accounts.json'
                    stop; start
                    fails 1 grep 'other administrators' main/log
                    """
            )
        }
    }

    @Test("a token that was revoked after one restore stays revoked at the restore of a later backup")
    func revokedBetweenRestores() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                self.functions() + """
                    start
                    renew
                    holdfast backup earlier
                    for name in a b c; do holdfast account add $name --role user --save $name.json; done
                    holdfast backup later

                    restore earlier
                    cp main/client.json old.json
                    holdfast account rotate admin --save main/client.json
                    await 'grep user-admin main/data/accounts.json'
                    renew

                    restore later
                    works main/client.json; is_revoked old.json
                    """
            )
        }
    }

    @Test("a cluster's secret restores its backups from before a new authority, but not those of another cluster")
    func otherAuthority() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                "holdfast backup staging\n" + self.functions() + """
                    start
                    holdfast backup earlier
                    holdfast cluster certificates rotate-authority
                    holdfast cluster certificates rotate-authority --finish
                    renew
                    stop; rm -r main/data; run
                    fails 1 holdfastd create --config main.json --from staging 2>errors
                    grep 'belongs to another cluster' errors
                    holdfastd create --config main.json --from earlier
                    works main/client.json
                    """
            )
        }
    }

    @Test("a controller restores the backup of a cluster whose tokens were ahead of the clock")
    func largeTokens() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                self.functions() + """
                    token() { holdfast lease claim $1 --format json | grep -o '"token":[0-9]*' | cut -d : -f 2; }
                    rm -r main
                    holdfastd bootstrap --directory main --tokens-above 4000000000000000 --controller 1=$addresses
                    mv main/1/data main
                    renew
                    start
                    holdfast backup backup
                    last=$(token a)
                    for lease in b c; do
                        restore backup
                        next=$(token $lease)
                        [ $next -gt $last ]
                        last=$next
                    done
                    restore 'backup --tokens-above 9000000000000000'
                    [ $(token d) -gt 9000000000000000 ]
                    fails 1 holdfastd create --config main.json --tokens-above 9000000000000001
                    fails 64 holdfastd create --config main.json --tokens-above $((1 << 53))
                    """
            )
        }
    }

    @Test("a holder that lives through a restore is told so, and releases its restored lease")
    func holderDuringRestore() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                self.functions() + """
                    start
                    holdfast lease run job --for 1h -- sh -c ': >working; exec sleep 999' 2>holder.log & holder=$!
                    await 'test -e working'
                    holdfast backup backup
                    restore backup
                    wait $holder || true
                    grep 'was restored from a backup' holder.log
                    holdfast lease claim job
                    """
            )
        }
    }

    @Test("the guide's test of a backup shows its leases, and leaves the running cluster alone")
    func practice() async throws {
        try await Shell.with { shell in
            let commands = try shell.codeBlock("Test a backup", in: "cluster/backups")
                .replacing("127.0.0.1:18070", with: TestCluster.newAddresses())
            try await shell.expect(
                """
                holdfast lease claim db --holder before-the-backup --for 1h >/dev/null
                holdfast backup FILE
                \(commands)
                holdfast status
                """
            )
            #expect(shell.text("output").contains(/db +before-the-backup/))
        }
    }

    @Test("a pipe gets a whole backup, and no command writes a file called -")
    func standardOutput() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                holdfast lease claim db --holder in-the-pipe --for 1h
                holdfast backup - --format json | gzip | gzip -d >piped
                grep -c in-the-pipe piped
                holdfastd restore piped --directory new --controller 1=h:1
                fails 1 holdfast backup - >/dev/full
                fails 64 holdfast cluster recover -
                fails 64 holdfast account add app --role user --save -
                fails 64 holdfast cluster certificates rotate-authority --ca-file -
                fails 64 holdfast engine graph --output -
                fails 64 holdfast lease run job --status-file - -- true
                fails 64 holdfastd salvage -
                [ ! -e ./- ]

                echo text >notes
                fails 1 holdfast backup notes
                [ "$(cat notes)" = text ]
                grep -c in-the-pipe notes.new-*

                # Another command is saving a backup in the folder.
                mkdir busy; exec 9<busy; flock 9
                holdfast backup busy/file 9<&- & command=$!
                await "grep -e '-> FLOCK .* $command ' /proc/locks"
                echo text >busy/file; exec 9<&-
                fails 1 wait $command
                """
            )
        }
    }

    @Test("account list shows until when an old token is valid, and only an administrator needs a new secret")
    func oldTokens() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                holdfast account add app --role user --save app.json
                holdfast account rotate app --keep-old-for 1h --save app.json 2>errors
                [ ! -s errors ]
                left=$(($(date +%s -d "$(holdfast account list | awk '/user-app/ { print $4 }')") - $(date +%s)))
                [[ $left -gt 3000 && $left -le 3600 ]]
                holdfast account list --format json | grep old-token-remaining-ms
                holdfast account rotate app
                holdfast account list --format json | fails 1 grep old-token
                """
            )
        }
    }

    @Test("an invalid backup is refused without a copy in memory, and so is one above the size limit")
    func largeFile() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                holdfast backup backup
                restore() { prlimit --data=$((200 << 20)) holdfastd restore backup --yes --directory new --controller 1=h:1; }
                truncate -s 256M backup
                if restore 2>errors; then false; fi
                grep 'use another backup' errors
                truncate -s $(((1 << 30) + 1)) backup
                if restore 2>errors; then false; fi
                grep 'is not a backup' errors
                """
            )
        }
    }
}
