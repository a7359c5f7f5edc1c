import Glibc

/// Lowers the priority of the calling thread, if the system permits this.
///
/// - Parameter niceness: the nice value. With 5, this thread gets a third as much processor time as a competing normal
///   thread. With 10, it gets a ninth.
package func lowerThreadPriority(niceness: Int32) {
    // On Linux, this affects only the calling thread.
    setpriority(numericCast(PRIO_PROCESS.rawValue), 0, niceness)
}
