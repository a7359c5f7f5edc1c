import Glibc

/// Returns freed memory to the kernel. Blocks the calling thread for some milliseconds.
///
/// The process usually keeps freed memory for the next snapshot. Call this when much of it will not be needed again
/// soon.
package func releaseFreeMemory() {
    // Swift's module for the C library does not declare this function.
    guard let trim = dlsym(nil, "malloc_trim") else { return }
    _ = unsafeBitCast(trim, to: (@convention(c) (Int) -> Int32).self)(0)
}
