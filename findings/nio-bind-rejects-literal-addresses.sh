#!/usr/bin/env bash
# SwiftNIO's ServerBootstrap.bind(host:port:) rejects IP addresses on which the kernel would listen.
#
# It passes even a literal address to getaddrinfo, without hints. glibc then ignores each address family that only the
# loopback interface has, unless that holds for both families. So the same call works without a network, and fails in a
# container with only IPv4. Seen with swift-nio 2.101.2 and glibc 2.36:
#
#   only loopback, ::1: bind(host:) works, bind(to:) works
#   only IPv4, ::1: bind(host:) fails, bind(to:) works
#   only IPv4, ::: bind(host:) fails, bind(to:) works
#
# So parse the address with SocketAddress(ipAddress:port:), and call bind(to:).
#
# The script needs a Swift toolchain, iproute2 and user namespaces. It fails if the behaviour has changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
mkdir -p Sources/listen
cat >Package.swift <<'SWIFT'
// swift-tools-version: 6.0
import PackageDescription

let package = Package(
    name: "listen",
    dependencies: [.package(url: "https://github.com/apple/swift-nio", exact: "2.101.2")],
    targets: [.executableTarget(name: "listen", dependencies: [.product(name: "NIOPosix", package: "swift-nio")])]
)
SWIFT
cat >Sources/listen/main.swift <<'SWIFT'
import NIOCore
import NIOPosix

let (network, host) = (CommandLine.arguments[1], CommandLine.arguments[2])
let server = ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
let attempts = [server.bind(host: host, port: 0), server.bind(to: try SocketAddress(ipAddress: host, port: 0))]
let outcomes = attempts.map { (try? $0.wait()) == nil ? "fails" : "works" }
print("\(network), \(host): bind(host:) \(outcomes[0]), bind(to:) \(outcomes[1])")
SWIFT
swift build --quiet
echo "swift-nio 2.101.2, $(getconf GNU_LIBC_VERSION)"
unshare --map-root-user --net sh -e <<'SHELL' | tee output
ip link set lo up
.build/debug/listen 'only loopback' ::1
ip link add outside type bridge
ip address add 192.0.2.1/24 dev outside
.build/debug/listen 'only IPv4' ::1
.build/debug/listen 'only IPv4' ::
SHELL
diff output - <<'EXPECTED'
only loopback, ::1: bind(host:) works, bind(to:) works
only IPv4, ::1: bind(host:) fails, bind(to:) works
only IPv4, ::: bind(host:) fails, bind(to:) works
EXPECTED
