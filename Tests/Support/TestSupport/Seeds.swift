import FoundationEssentials
import Testing

/// The seed with which each random test begins. It is 1, unless `HOLDFAST_SEED` names another one.
package let firstSeed: UInt64 = {
    let text: String = ProcessInfo.processInfo.environment["HOLDFAST_SEED"] ?? "1"
    guard let seed = UInt64(text) else { fatalError("HOLDFAST_SEED must be a whole number, but is '\(text)'") }
    return seed
}()

/// Returns `count` consecutive seeds, beginning with `firstSeed`.
package func seeds(count: Int) -> [UInt64] { (0..<UInt64(count)).map { firstSeed &+ $0 } }

/// Calls `body` with `count` consecutive seeds, and then with those that have failed in the past.
package func eachSeed(
    count: Int,
    onceFailed: [UInt64] = [],
    _ body: (UInt64) async throws -> Void
) async throws {
    for seed in seeds(count: count) + onceFailed {
        do {
            try await body(seed)
        } catch {
            Issue.record(error, "repeat with HOLDFAST_SEED=\(seed)")
            return
        }
        // Let other tests use this thread.
        await Task.yield()
    }
}
