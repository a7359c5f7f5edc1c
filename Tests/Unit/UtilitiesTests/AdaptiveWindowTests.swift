import HoldfastUtilities
import Testing

@Suite("A window that adapts to the server")
struct AdaptiveWindowTests {
    /// Simulates three senders for a minute. Each keeps as many requests in flight as its `AdaptiveWindow` allows.
    /// Returns the rate of answers and the longest wait for an answer. Both results ignore the first 20 s.
    private func run(perSecond: Int, roundTrip: Duration) -> (rate: Int, slowest: Duration) {
        var windows = Array(repeating: AdaptiveWindow(64...4_096), count: 3)
        var inFlight = [0, 0, 0]
        var requests: ArraySlice<(window: Int, sent: Uptime, answered: Uptime)> = []
        var (now, busyUntil, answers, slowest) = (Uptime.zero, Uptime.zero, 0, Duration.zero)
        while now < .seconds(60) {
            for index in windows.indices {
                while inFlight[index] < windows[index].limit {
                    inFlight[index] += 1
                    windows[index].recordRequest(inFlight: inFlight[index], now: now)
                    busyUntil = max(busyUntil, now) + .microseconds(1_000_000 / perSecond)
                    requests.append((index, now, busyUntil + roundTrip))
                }
            }
            let request = requests.removeFirst()
            now = request.answered
            inFlight[request.window] -= 1
            windows[request.window].recordResult(sent: request.sent, now: now)
            if now > .seconds(20) { (answers, slowest) = (answers + 1, max(slowest, now - request.sent)) }
        }
        return (answers / 40, slowest)
    }

    @Test("a near or distant server stays busy, and its queue stays short", arguments: [2, 200, 400])
    func throughput(milliseconds: Int) {
        let (rate, slowest) = self.run(perSecond: 4_000, roundTrip: .milliseconds(milliseconds))
        #expect(rate > 3_200)
        #expect(slowest < .milliseconds(milliseconds + 300))
    }

    @Test("the limit grows only while it is in use, and is forgotten after a pause")
    func unused() {
        var window = AdaptiveWindow(64...4_096)
        for (inFlight, limit) in [(1, 64), (64, 65)] {
            window.recordRequest(inFlight: inFlight, now: .zero)
            window.recordResult(sent: .zero, now: .milliseconds(1))
            #expect(window.limit == limit)
        }
        window.recordRequest(inFlight: 1, now: .seconds(6))
        #expect(window.limit == 64)
    }
}
