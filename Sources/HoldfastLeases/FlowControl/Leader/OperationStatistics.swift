package import HoldfastUtilities

/// Statistics about the operation queue, for metrics.
package struct OperationStatistics: Sendable, Hashable {
    package struct Class: Sendable, Hashable {
        /// The number of operations that are in the queue now.
        package var queued = 0
        /// The approximate size of the operations that are in the queue now, in bytes. In log entries, they never need
        /// more space than this.
        package var queuedBytes = 0
        package var accepted: UInt64 = 0
        /// The number of operations that left the queue in a batch.
        package var proposed: UInt64 = 0
        /// The number of rejected operations for each `QueueRejection.Reason`. The index is the raw value of the
        /// reason.
        private var rejections = [UInt64](repeating: 0, count: QueueRejection.Reason.allCases.count)
        /// How long the proposed operations were in the queue, in seconds.
        package var waits = Distribution(bounds: Distribution.queueSeconds)

        package func rejected(_ reason: QueueRejection.Reason) -> UInt64 { self.rejections[reason.rawValue] }

        mutating func countRejection(_ reason: QueueRejection.Reason) {
            self.rejections[reason.rawValue] += 1
        }
    }

    /// The statistics for each `OperationClass`. The index is the raw value of the class.
    private var classes = [Class](repeating: Class(), count: OperationClass.allCases.count)
    /// The number of batches with at least one operation or read.
    package var batches: UInt64 = 0
    /// The average time between two batches while operations wait, in seconds. It is 0 before the first measurement,
    /// and again after the queue was idle.
    package var commitInterval = 0.0

    package init() {}

    package subscript(_ operationClass: OperationClass) -> Class {
        _read { yield self.classes[operationClass.rawValue] }
        _modify { yield &self.classes[operationClass.rawValue] }
    }
}
