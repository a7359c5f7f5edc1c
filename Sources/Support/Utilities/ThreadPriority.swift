import Glibc

/// Lowers the priority of the calling thread, if the system permits this.
///
/// - Parameter niceness: while a normal thread also wants to run, this one gets a third as much time with 5, and a ninth with 10.
package func lowerThreadPriority(niceness: Int32) {
    // On Linux, this affects only the calling thread.
    setpriority(numericCast(PRIO_PROCESS.rawValue), 0, niceness)
}
