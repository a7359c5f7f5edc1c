package import HoldfastUtilities

/// The metrics of this controller as text. Thread-safe.
package protocol MetricsPage: Sendable {
    /// Returns the text with all metrics. It can be up to 100 ms old, because frequent requests receive the same text.
    func bytes(_ format: MetricsFormat) -> [UInt8]
}
