package import Glibc

// The functions with which an agent or `lease run` starts a helper process, and with which both sides set up their
// connection.

/// Starts the current executable again under another process name, with all signals blocked. Returns the process id, or
/// nil and `errno`.
///
/// The new process inherits `descriptor`, and receives its number as the only argument.
package func startOwnProgram(as name: String, passing descriptor: Int32) -> pid_t? {
    var (attributes, actions, signals, process) = (
        posix_spawnattr_t(), posix_spawn_file_actions_t(), sigset_t(), pid_t()
    )
    posix_spawnattr_init(&attributes)
    posix_spawn_file_actions_init(&actions)
    sigfillset(&signals)
    posix_spawnattr_setsigmask(&attributes, &signals)
    posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
    // Duplicating the descriptor onto itself clears its `FD_CLOEXEC` flag, so that the new process inherits it.
    posix_spawn_file_actions_adddup2(&actions, descriptor, descriptor)
    let arguments = [strdup(name), strdup("\(descriptor)"), nil]
    let error = posix_spawn(&process, "/proc/thread-self/exe", &actions, &attributes, arguments, environ)
    for argument in arguments { free(argument) }
    posix_spawn_file_actions_destroy(&actions)
    posix_spawnattr_destroy(&attributes)
    errno = error
    return error == 0 ? process : nil
}

/// Returns two connected sockets with the close-on-exec flag. On failure, returns nil and sets `errno`.
package func socketPair(keepsMessagesApart: Bool = false) -> (own: Int32, other: Int32)? {
    var ends: [Int32] = [0, 0]
    let type = keepsMessagesApart ? SOCK_SEQPACKET : SOCK_STREAM
    guard socketpair(AF_UNIX, Int32(type.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else { return nil }
    // Move the sockets to descriptor numbers above 2. If the user has closed a standard stream, a new socket can get
    // the number of that stream.
    let moved = ends.map { $0 > STDERR_FILENO ? $0 : fcntl($0, F_DUPFD_CLOEXEC, 3) }
    for end in ends where end <= STDERR_FILENO { close(end) }
    return (moved[0], moved[1])
}

/// Closes all descriptors except the standard streams and `descriptor`. Returns the new number of `descriptor`.
package func closeDescriptors(except descriptor: Int32) -> Int32 {
    dup2(descriptor, 3)
    _ = fcntl(3, F_SETFD, FD_CLOEXEC)
    closefrom(4)
    return 3
}
