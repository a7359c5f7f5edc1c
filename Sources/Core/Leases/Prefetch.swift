// These functions are not in `Utilities`, because the engine and its plugins must not need a C module.

import CPrefetch
import Utilities

/// Starts to load memory into the processor's cache, and returns without waiting for it.
private func startLoading(_ address: UnsafeRawPointer?) { holdfast_prefetch(address) }

extension ContiguousArray {
    /// Starts to load an element into the processor's cache. Has no other effect, even if `index` is out of range.
    @inline(__always)
    func prefetch(at index: Int) {
        self.withUnsafeBufferPointer { startLoading($0.baseAddress?.advanced(by: index)) }
    }
}

extension HashIndex {
    /// Prepares a lookup of this hash: starts to load its first slot into the processor's cache.
    @inline(__always)
    func prefetch(_ hash: UInt64) { self.withFirstSlot(for: hash) { startLoading($0) } }
}
