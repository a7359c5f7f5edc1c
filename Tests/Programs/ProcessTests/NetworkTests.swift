import Foundation
import HoldfastController
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests what `docs/cluster/accounts.md` describes.
@Suite(.slow, .serialized, .timeLimit(.minutes(10))) struct NetworkTests {
    @Test(
        "behind one address, status shows all controllers, and a frozen one ends no lease",
        .onlyInSuite("network"),
        .enabled("needs root and namespaces") { await canCreateNamespaces() },
        arguments: ["HAProxy", "nginx", "DNS"]
    )
    func sharedAddress(kind: String) async throws {
        let configuration = kind == "DNS" ? "" : try Project.codeBlock(kind, in: "cluster/accounts")
        try await Container.run(
            #"""
            dpkg -i holdfast.deb
            cd /var/lib/holdfast
            holdfastd bootstrap --directory . $(for n in 1 2 3; do echo --controller $n=127.0.1.$n:17070; done)
            sed -i 's/}$/, "trusted-proxies": ["127.0.0.1"]}/' */holdfastd.json
            override holdfastd@ WatchdogSec=0
            systemctl start holdfastd@{1..3}
            await holdfast status
            sed 's/10\.0\.0\./127.0.1./; s|/etc/|/var/lib/|' >balancer <<'END'
            \#(configuration)
            END
            case \#(kind) in
                HAProxy) haproxy -D -f balancer ;;
                nginx) echo 'events {}' >>balancer; nginx -c $PWD/balancer -g 'load_module /usr/lib/nginx/modules/ngx_stream_module.so;' ;;
            esac
            echo 'multi on' >/etc/host.conf
            printf '127.0.1.%s leases.test\n' \#(kind == "DNS" ? "1 2 3" : "9") >>/etc/hosts
            sed -zi 's/"controllers"[^]]*]/"controllers": ["leases.test:17070"]/' client.json
            await '[ $(holdfast status | grep -c "leader\|follower") = 3 ]'
            curl -sk --interface 127.0.0.77 --user nobody:wrong -d {} https://leases.test:17070/lease/check
            logged 'from 127.0.0.77 failed'
            await holdfast cluster transfer 1

            for n in {1..6}; do
                holdfast lease run job$n --for 10s -- sh -c "touch held$n; while [ -e held$n ]; do sleep 0.2; done" & runs+=($!)
                await [ -e held$n ]
            done
            kill -STOP $(show MainPID holdfastd@2)
            fails 3 holdfast cluster can-stop 1 --timeout 0s
            holdfast cluster can-stop 2
            # The holders must have extended their leases by the time this one ends.
            await holdfast lease claim timer --holder a --for 10s
            holdfast lease wait timer
            rm held*
            for run in "${runs[@]}"; do wait $run; done
            kill -KILL $(show MainPID holdfastd@2)
            """#
        )
    }

    @Test(
        "controllers elect a leader after a restart without DNS",
        .enabled("needs root and namespaces") { await canCreateNamespaces() }
    )
    func absentDNS() async throws {
        try await Container.run(
            #"""
            dpkg -i holdfast.deb
            cd /var/lib/holdfast
            holdfastd bootstrap --directory . $(for n in 1 2 3; do echo --controller $n=host$n.test:1707$n; done)
            echo 127.0.0.1 host{1..3}.test >>/etc/hosts
            systemctl start holdfastd@{1..3}
            await '[ $(cat */data/addresses.json | grep -o host | wc -l) -ge 6 ]'
            : >/etc/hosts
            holdfast lease list 2>&1 | grep DNS
            systemctl restart holdfastd@{1..3}
            sed -i 's/host.\.test/127.0.0.1/g' client.json
            await holdfast status
            """#
        )
    }

    @Test(
        "a company's certificate is used and replaced while other clients continue, and an invalid one changes nothing"
    )
    func certificates() async throws {
        try await Shell.with { shell in
            let port = shell.cluster.controllers[0].address.split(separator: ":")[1]
            let functions = #"""
                new() { openssl req -x509 -newkey rsa:2048 -nodes -keyout $1.key -out $1.pem -subj /CN=$1 "${@:2}" 2>/dev/null; }
                issue() { new server -CA middle.pem -CAkey middle.key -addext subjectAltName=DNS:$1; cat middle.pem >>server.pem; }
                get() { curl -sf --cacert $1 --resolve $2:\#(port):127.0.0.1 https://$2:\#(port)/health; }
                """#
            try shell.cluster.configure(1, ["tls-names": ["leases.test"]])
            shell.cluster.reload(1)
            try await shell.expect(
                "\(functions)\nawait get authority/ca.pem leases.test; new company; new middle -CA company.pem -CAkey company.key; issue localhost"
            )
            try shell.cluster.configure(1, ["tls-certificate": "../server.pem", "tls-key": "../server.key"])
            shell.cluster.reload(1)
            try await shell.expect(
                #"""
                \#(functions)
                await get company.pem localhost
                holdfast lease list
                cp client.json company.json
                sed -i "s/127.0.0.1/localhost/; s|-----BEGIN.*\"|$(sed 's/$/\\\\n/' company.pem | tr -d '\n')\"|" company.json
                export HOLDFAST_CONFIG=company.json
                holdfast lease run db -- work a &
                await [ -e a ]
                : >server.key
                await 'grep "identity-invalid.*tls-key\|tls-key.*identity-invalid" 1/log'
                fails 78 holdfastd check --config 1/holdfastd.json
                holdfast lease list
                issue other.test
                await get company.pem other.test
                holdfast lease list 2>&1 | grep 'for another host'
                rm a
                wait $!
                HOLDFAST_CONFIG=client.json holdfast lease list | fails 1 grep db
                """#
            )
        }
    }

    @Test("each certificate that passes the check works, and a host name must be among its DNS names")
    func kindsOfCertificates() async throws {
        try await Shell.with { shell in
            let port = shell.cluster.controllers[0].address.split(separator: ":")[1]
            try shell.cluster.configure(1, ["tls-certificate": "../server.pem", "tls-key": "../server.key"])
            shell.cluster.reload(1)
            try await shell.expect(
                #"""
                new() { openssl req -x509 -newkey $key -nodes -keyout $1.key -out $1.pem -subj /CN=$1 "${@:2}" 2>/dev/null; }
                issue() { new company; new server -CA company.pem -CAkey company.key -addext subjectAltName="$@"; }
                check() { holdfastd check --config 1/holdfastd.json; }
                connect() {
                    await curl -sf --cacert company.pem https://127.0.0.1:\#(port)/health
                    cp client.json company.json
                    sed -i "s/127.0.0.1/$1/; s|-----BEGIN.*\"|$(sed 's/$/\\\\n/' company.pem | tr -d '\n')\"|" company.json
                    HOLDFAST_CONFIG=company.json holdfast lease list 2>&1
                }
                for key in rsa:1024 rsa-pss ed448 'ec -pkeyopt group:'{P-224,secp256k1}; do issue DNS:localhost; fails 78 check; done
                for key in rsa:2048 ed25519 'ec -pkeyopt group:'P-{521,384,256}; do issue IP:127.0.0.1,DNS:LocalHost; check; connect localhost; done
                issue DNS:localhost -addext extendedKeyUsage=clientAuth
                fails 78 check
                issue IP:127.0.0.1,DNS:other.test
                connect 127.0.0.1
                connect localhost | grep 'for another host'
                rm 1/data/identity/ca.key
                HOLDFASTD_TLS_NAMES=leases.test check 2>&1 | grep 'cannot add leases.test'
                """#
            )
        }
    }
}
