import Glibc
import HoldfastUtilities

/// The descriptors of the directories that this process protects, by their paths.
private let protectedDirectories = Locked<[String: Int32]>([:])

/// Keeps the cleaner of `/tmp` out of a directory until this process ends.
///
/// systemd-tmpfiles removes files that are ten days old, even if they are in use. But it skips each directory on which
/// a process holds a lock of flock(2).
package func protectFromCleaning(_ directory: String) {
    let descriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { return }
    flock(descriptor, LOCK_SH | LOCK_NB)
    if let old = protectedDirectories.withLock({ $0.updateValue(descriptor, forKey: directory) }) { close(old) }
}
