#if os(Linux)
    import FoundationEssentials
    import Glibc
#else
    import Foundation
#endif

/// Waits until the contents of a file or directory are on the disk.
package func synchronize(_ path: String) throws {
    let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC)
    defer { close(descriptor) }
    guard fsync(descriptor) == 0 else { throw CocoaError(.fileWriteUnknown) }
}
