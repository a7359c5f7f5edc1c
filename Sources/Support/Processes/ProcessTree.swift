import FoundationEssentials
package import Glibc

/// A process that this process has started, directly or indirectly.
package struct Descendant: CustomStringConvertible {
    package let id: pid_t
    package let name: String
    package let group: pid_t?
    let user: uid_t?
    /// Whether this process is the direct parent.
    package let isChild: Bool
    package let isZombie: Bool
    /// Whether the descendant is the `CommandGuard` of a nested run.
    package let isGuard: Bool

    /// Whether the descendant runs as another user, so that this process may not send signals to it.
    package var isProtected: Bool { !self.isZombie && kill(self.id, 0) < 0 && errno == EPERM }

    /// Kills the descendant, unless it is the guard of a nested run. That guard revokes its leases and ends by itself when
    /// its `lease run` is killed.
    package func forceEnd() { kill(self.id, self.isGuard ? SIGCONT : SIGKILL) }

    package var description: String { "\(self.name) (\(self.id))" }
}

/// Finds the descendants of this process in `/proc`. Call `holdfast_adopt_orphans` first, so that daemons remain
/// descendants.
package enum ProcessTree {
    /// The name of the process that guards the command of `lease run`.
    package static let leaseGuard = "lease-guard"

    package static var isAvailable: Bool { access("/proc/thread-self/children", R_OK) == 0 }

    /// `/proc` can belong to an outer PID namespace. It then lists several ids for each process. This is the position of
    /// the id that this process must use.
    private static let namespaceIndex = (Self.status(of: "self")["NSpid"]?.count ?? 1) - 1

    /// Returns all descendants, parents before their children.
    ///
    /// Processes can be missing if others begin or end during the call. To kill all of them, repeat the call until it
    /// returns none.
    ///
    /// - Parameter excluded: processes to leave out, together with their descendants.
    package static func descendants(except excluded: Set<pid_t> = []) -> [Descendant] {
        var found: [Descendant] = []
        var parents = ["self"]
        while let parent = parents.popLast() {
            let threads = (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(parent)/task")) ?? []
            for child in threads.flatMap({ Self.text(of: "/proc/\(parent)/task/\($0)/children").split(separator: " ") })
            {
                let status = Self.status(of: String(child))
                func number(_ key: Substring) -> pid_t? {
                    status[key]?.dropFirst(Self.namespaceIndex).first.flatMap { pid_t($0) }
                }
                guard let id = Self.namespaceIndex == 0 ? pid_t(child) : number("NSpid"), id > 0, !excluded.contains(id)
                else { continue }
                found.append(
                    Descendant(
                        id: id,
                        name: String(status["Name"]?.first ?? "process"),
                        group: number("NSpgid"),
                        user: status["Uid"]?.first.flatMap { uid_t($0) },
                        isChild: parent == "self",
                        isZombie: status["State"]?.first?.first == "Z",
                        isGuard: status["Name"] == [Self.leaseGuard[...]]
                            && Self.program(of: String(child)) == Self.program(of: "thread-self")
                    )
                )
                parents.append(String(child))
            }
        }
        return found
    }

    /// Reaps the children that have ended. Returns whether any are left, and how `process` has ended if it was one of them.
    package static func reap(watching process: pid_t) -> (hasChildren: Bool, termination: Termination?) {
        var (status, termination) = (Int32(0), Termination?.none)
        while true {
            let child = waitpid(-1, &status, WNOHANG)
            guard child > 0 else { return (child == 0, termination) }
            if child == process { termination = Termination(status) }
        }
    }

    /// Kills all descendants, and blocks until they have ended.
    package static func killAll(except excluded: Set<pid_t> = []) {
        var pause: UInt32 = 1_000
        while case let rest = Self.descendants(except: excluded), !rest.isEmpty {
            for process in rest { process.forceEnd() }
            usleep(pause)
            pause = min(2 * pause, 500_000)
            while waitpid(-1, nil, WNOHANG) > 0 {}
        }
    }

    private static func program(of process: String) -> String? {
        try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(process)/exe")
    }

    /// Returns the values of each line in a process's file `status`.
    private static func status(of process: String) -> [Substring: ArraySlice<Substring>] {
        Self.text(of: "/proc/\(process)/status").split(separator: "\n").reduce(into: [:]) { status, line in
            let fields = line.split(separator: "\t")
            if let key = fields.first { status[key.dropLast()] = fields.dropFirst() }
        }
    }

    /// Returns the contents of a file, or an empty text if its process has ended.
    private static func text(of path: String) -> String {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return "" }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        while let more = readBytes(from: descriptor) { bytes += more }
        return String(decoding: bytes, as: UTF8.self)
    }
}

/// Blocks until some bytes can be read, and returns them. Returns `nil` at the end of the file and after an error.
package func readBytes(from descriptor: Int32) -> [UInt8]? {
    let bytes = [UInt8](unsafeUninitializedCapacity: 16_384) { buffer, count in
        repeat { count = read(descriptor, buffer.baseAddress, buffer.count) } while count < 0 && errno == EINTR
        count = max(count, 0)
    }
    return bytes.isEmpty ? nil : bytes
}

/// How a process has ended.
package enum Termination: Codable, Equatable, Sendable {
    case exited(Int32)
    case signalled(Int32)

    /// Reads a status of `waitpid`.
    package init(_ status: Int32) {
        self = status & 0x7F == 0 ? .exited(status >> 8 & 0xFF) : .signalled(status & 0x7F)
    }

    /// The exit status that a shell would show.
    package var exitStatus: Int32 {
        switch self {
        case .exited(let status): status
        case .signalled(let number): 128 + number
        }
    }
}
