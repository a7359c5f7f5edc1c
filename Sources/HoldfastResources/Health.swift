package import FoundationEssentials

/// What the worker `health-monitor` has last measured. Values that it could not measure are `nil`.
package struct Health: Sendable {
    /// The space that the agent can still use in its data directory, in bytes.
    package var availableBytes: UInt64?
    package var certificateExpiry: Date?
    package var droppedLogLines = 0

    package init() {}
}
