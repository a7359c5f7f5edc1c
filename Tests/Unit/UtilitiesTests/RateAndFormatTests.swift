import HoldfastUtilities
import Testing

@Suite struct TokenBucketTests {
    @Test("a bucket allows a burst, then one token for each interval, and saves no more than its capacity")
    func take() {
        var bucket = TokenBucket(capacity: 2, interval: .seconds(1))
        let taken = [10, 10, 10, 11, 11, 99, 99, 99].map { bucket.take(now: .seconds($0)) }
        #expect(taken == [true, true, false, true, false, true, true, false])
    }

    @Test("callers that reserve missing tokens wait in order, and a refund shortens the next wait")
    func reserve() {
        var bucket = TokenBucket(capacity: 2, interval: .seconds(1))
        #expect([2, 3, 1].map { bucket.reserve($0, now: .seconds(10)) } == [.zero, .seconds(3), .seconds(4)])
        bucket.refund(3)
        #expect(bucket.reserve(1, now: .seconds(10)) == .seconds(2))
    }
}

@Suite struct MetricsFormatTests {
    @Test(
        "OpenMetrics is chosen only if the client accepts it and does not prefer plain text",
        arguments: [
            ("", false), ("*/*", false), ("text/plain;version=0.0.4", false),
            ("application/openmetrics-text; q=0", false),
            ("application/openmetrics-text;q=0.3, text/plain", false), ("Application/OpenMetrics-Text", true),
            ("application/openmetrics-text;version=1.0.0;q=0.75,text/plain;version=0.0.4;q=0.5,*/*;q=0.1", true),
        ]
    )
    func choice(accept: String, isOpenMetrics: Bool) {
        #expect((MetricsFormat(accept: accept) == .openMetrics) == isOpenMetrics)
    }
}
