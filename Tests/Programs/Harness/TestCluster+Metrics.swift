import HoldfastMetricsClient
import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOHTTP1
import Testing

extension TestCluster {
    /// Returns the current metrics of one controller.
    func metrics(_ id: UInt64) async throws -> ScrapedMetrics {
        let answer = try await self.get("/metrics", of: id)
        #expect(answer.status == .ok)
        #expect(answer.headers.first(name: "content-type") == MetricsFormat.openMetrics.rawValue)
        return try ScrapedMetrics(String(buffer: answer.body))
    }
}
