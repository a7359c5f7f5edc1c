import Dispatch
import HoldfastTestSupport
import NIOCore
import NIOPosix
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite(.timeLimit(.minutes(5))) struct AddressTests {
    private let loop = MultiThreadedEventLoopGroup.singleton.any()

    @Test("known addresses are used while DNS hangs, and its late answer replaces them")
    func slowDNS() async throws {
        let answer = DispatchSemaphore(value: 0)
        let resolver = HostResolver { _ in
            answer.wait()
            return ["192.0.2.2"]
        }
        resolver.remember(["db": ["192.0.2.1"]])
        #expect(try await resolver.addresses(of: "db", on: self.loop).get() == ["192.0.2.1"])
        answer.signal()
        try await eventually { resolver.known == ["db": ["192.0.2.2"]] }
    }

    @Test("known addresses take turns, even while DNS fails")
    func failingDNS() async throws {
        let resolver = HostResolver { _ in [] }
        resolver.remember(["db": ["192.0.2.1", "192.0.2.2"]])
        let first = try await resolver.addresses(of: "db", on: self.loop).get()
        #expect(try await resolver.addresses(of: "db", on: self.loop).get() == first.reversed() && first.count == 2)
    }

    @Test("a proxy's header names the client, and may have 107 bytes")
    func proxyHeader() {
        func read(_ text: String) -> (ProxyHeader, rest: String) {
            var bytes = ByteBuffer(string: text)
            return (ProxyHeader(reading: &bytes), String(buffer: bytes))
        }
        #expect(read("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\nTLS") == (.client("192.0.2.1"), "TLS"))
        #expect(read("TLS") == (.client(nil), "TLS"))
        #expect(read("PRO").0 == .incomplete)
        #expect(read("PROXY TCP4 name 192.0.2.2 1 2\r\n").0 == .invalid)
        let longest = "PROXY UNKNOWN" + String(repeating: " ", count: 92)
        #expect(read(longest + "\r\n").0 == .client(nil))
        #expect(read(longest + " \r\n").0 == .invalid)
    }
}
