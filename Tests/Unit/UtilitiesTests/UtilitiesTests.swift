import HoldfastUtilities
import Testing

@Suite struct UtilitiesTests {
    @Test("delays double up to the longest, and each is shortened by up to half")
    func backoff() {
        var shortest = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(2))
        var full = shortest
        let delays = (0..<30).map { _ in (shortest.next(random: 0), full.next(random: 1)) }
        #expect(delays.prefix(6).map(\.1) == [50, 100, 200, 400, 800, 1_600].map { .milliseconds($0) })
        #expect(delays.dropFirst(6).allSatisfy { $0.1 == .seconds(2) })
        #expect(delays.allSatisfy { $0.0 == $0.1 / 2 })
        full.reset()
        #expect(full.next(random: 1) == .milliseconds(50))
    }

    @Test(
        "an address consists of a host and a port, and an IPv6 host is in brackets",
        arguments: [
            ("localhost:17070", "localhost:17070"), ("[::1]:1", "[::1]:1"), ("host:0", "host:0"), ("::1:17070", nil),
            ("host", nil), (":1", nil), ("host:65536", nil), ("host:x", nil), ("[]:1", nil),
        ] as [(String, String?)]
    )
    func addresses(text: String, expected: String?) {
        #expect((try? HostAndPort(text))?.description == expected)
    }

    @Test("a value is counted in the first bucket whose bound it does not exceed")
    func distribution() {
        var distribution = Distribution(bounds: [1, 2])
        for value in [0.5, 1, 1.5, 2, 3] { distribution.record(value) }
        #expect(distribution.counts == [2, 2, 1])
        #expect(distribution.count == 5 && distribution.sum == 8)
    }

    @Test("markup characters are escaped, and characters that XML does not allow are replaced")
    func markup() {
        #expect("<a href='x'>\"&\"</a>\n".escapedForMarkup == "&lt;a href=&#39;x&#39;&gt;&quot;&amp;&quot;&lt;/a&gt;\n")
        #expect("\u{1B}[31m\u{FFFF}é".escapedForMarkup == "\u{FFFD}[31m\u{FFFD}é")
    }
}
