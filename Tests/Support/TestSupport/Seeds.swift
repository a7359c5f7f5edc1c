import FoundationEssentials

/// Calls `body` with one seed after another, for a part of `ENGINE_PROPERTY_SECONDS`, or of 20 s.
/// For example, a `share` of 0.4 is 40 % of the time. If `ENGINE_SEED` is set, uses only that seed.
package func eachSeed(
    _ name: String,
    share: Double,
    _ body: (UInt64) async throws -> Void
) async throws {
    let environment = ProcessInfo.processInfo.environment
    if let text = environment["ENGINE_SEED"], let seed = UInt64(text) { return try await body(seed) }
    let seconds = environment["ENGINE_PROPERTY_SECONDS"].flatMap { Double($0) } ?? 20
    let fresh = UInt64.random(in: 1_000_000 ... .max / 2)
    let clock = ContinuousClock()
    let start = clock.now
    var count: UInt64 = 0
    // Try at least 20 seeds, even on a slow machine.
    while count < 20 || start.duration(to: clock.now) < .seconds(seconds * share) {
        try await body(count % 2 == 0 ? count / 2 + 1 : fresh + count / 2)
        count += 1
        // Let other tests use this thread.
        await Task.yield()
    }
    print("engine property test: \(name): \(count) graphs, seeds from 1 and from \(fresh)")
}
