import CPrefetch

/// Starts to load memory into the processor's cache, and returns without waiting for it.
@usableFromInline package func prefetch(_ address: UnsafeRawPointer?) { holdfast_prefetch(address) }

extension ContiguousArray {
    /// Starts to load an element into the processor's cache. Has no other effect, even if `index` is out of range.
    @inlinable @inline(__always)
    package func prefetch(at index: Int) {
        self.withUnsafeBufferPointer { Utilities.prefetch($0.baseAddress?.advanced(by: index)) }
    }
}
