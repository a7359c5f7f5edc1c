import FoundationEssentials
package import Glibc
package import HoldfastUtilities

/// A process that this process has started, directly or indirectly.
package struct Descendant: CustomStringConvertible {
    package let id: pid_t
    package let name: String
    package let group: pid_t?
    let user: uid_t?
    /// Whether the current process is the direct parent of this descendant.
    package let isChild: Bool
    package let isZombie: Bool
    /// Whether the descendant is the `CommandGuard` of a `lease run` that the program has started.
    package let isGuard: Bool
    /// The id of the descendant's parent. Nil if the current process is the parent.
    var parent: pid_t?
    /// The name of the descendant's folder in `/proc`. Nil if `/proc` hides the process.
    var folder: String?

    // Only a search with `inspectsShells` sets the following properties.
    var shell: Shell?
    /// Whether standard input is a pipe that the program has created itself.
    var readsPipe = false
    /// Whether a script is known to have started the process with `&`.
    var isBackgroundJob = false
    /// Whether the process is either such a job, or a command in the foreground with `</dev/null`. The two look the
    /// same if the supervisor is a background job itself.
    var mayBeBackgroundJob = false
    /// Whether the program itself has opened /dev/null as standard input, as a shell does for a background job. This
    /// also reveals jobs that reset their signals, as Node.js does.
    var hasOwnNullInput = false

    /// Whether the descendant runs as another user, so that this process may not send signals to it.
    package var isProtected: Bool { !self.isZombie && kill(self.id, 0) < 0 && errno == EPERM }

    /// Kills the descendant, unless it is the guard process of a nested `lease run`. Such a guard only gets SIGCONT,
    /// because it revokes its leases and ends by itself when its `lease run` is killed.
    package func forceEnd() { kill(self.id, self.isGuard ? SIGCONT : SIGKILL) }

    package var description: String { "\(self.name) (\(self.id))" }

    /// Finds out how a shell has started the process, from what differs between it and its guard. Set `shell` first.
    fileprivate mutating func compare(_ start: Inheritance, with guardStart: Inheritance) {
        self.hasOwnNullInput = start.readsOnlyNull && !guardStart.readsOnlyNull
        self.readsPipe = start.input?.hasPrefix("pipe:") == true && start.input != guardStart.input
        // A script's background job (`command &`) reads from /dev/null, and ignores SIGINT and SIGQUIT. Usually it is
        // enough to check SIGQUIT. For a shell, check SIGINT instead, because many shells always ignore SIGQUIT.
        let signal = self.shell == nil ? SIGQUIT : SIGINT
        guard start.looksLikeJob(ignoring: signal) else { return }
        self.isBackgroundJob = !guardStart.looksLikeJob(ignoring: signal)
        self.mayBeBackgroundJob = !self.isBackgroundJob && self.hasOwnNullInput
    }
}

/// Finds the descendants of this process in `/proc`, one at a time and direct children first. Call
/// `holdfast_adopt_orphans` first, so that daemons remain descendants.
///
/// Processes can be missing if others begin or end during the search, or if `/proc` hides their parent. To kill all of
/// them, repeat the search until it finds none and `isIncomplete` is false.
package struct ProcessTree: Sequence, IteratorProtocol {
    /// The name of the process that guards the command of `lease run`.
    package static let leaseGuard = "lease-guard"

    package static var isAvailable: Bool { access("/proc/thread-self/children", R_OK) == 0 }

    /// Why this process must not run a program under a lease: it could start the program as another user, and would
    /// then be unable to kill it. Nil if there is no such problem.
    package static var missingCapability: String? {
        let status = ProcessStatus(of: "self")
        guard status.has(.setUser), !status.has(.kill) else { return nil }
        return
            "this process could not kill a program that changes its user: add the capability CAP_KILL, or drop CAP_SETUID"
    }

    /// Whether the search may have missed a process that stays. This happens if it cannot list the children of this
    /// process, or if it cannot translate the id of a hidden process from an outer PID namespace.
    private(set) var isIncomplete = false

    /// Which of the ids in the `NSpid` line of `/proc/PID/status` is valid in this process's PID namespace, as an
    /// index. That line lists several ids for a process if `/proc` belongs to an outer namespace.
    private var namespaceIndex = 0
    private let excluded: Set<pid_t>
    private let deadline: Uptime?
    private let inspectsShells: Bool
    /// What the program has inherited from this process. Nil unless the search inspects shells.
    private var ownStart: Inheritance?
    /// The folders in `/proc` of the processes that the search has found, beginning with that of this process.
    private var folders: [String] = []
    /// For each of these folders, the thread whose file `children` has listed it. The value is nil for this process.
    private var sources: [String: ProcessThread?] = [:]
    /// The id of each descendant, by its folder.
    private var ids: [String: pid_t] = [:]
    /// The index in `folders` of the next process to read.
    private var position = 0
    /// The process whose children are being listed, with the threads that are not read yet. Each thread has its own
    /// children.
    private var current: (process: Descendant?, folder: String, threads: [String])?

    package enum Step {
        case found(Descendant)
        case working
        case ended
    }

    /// Creates a search, which reads no file before the first call of `next`.
    ///
    /// - Parameters:
    ///   - excluded: processes to leave out, together with their descendants.
    ///   - deadline: when the search ends, even if it is incomplete.
    ///   - inspectsShells: whether to read the details that `SignalTargets` needs.
    package init(except excluded: Set<pid_t> = [], until deadline: Uptime? = nil, inspectsShells: Bool = false) {
        self.inspectsShells = inspectsShells
        self.excluded = excluded
        self.deadline = deadline
    }

    /// Returns a new search that need not read this process's status again. It lists only the children of the main
    /// thread, which starts a guard's program and adopts its orphans.
    func repeated() -> ProcessTree {
        var tree: ProcessTree = .init()
        guard let folder: String = self.folders.first else { return tree }
        tree.add([folder], from: nil)
        (tree.namespaceIndex, tree.position, tree.current) = (self.namespaceIndex, 1, (nil, folder, [folder]))
        return tree
    }

    /// Returns the next descendant. The search has already listed its children, so the caller can kill it without
    /// losing track of them.
    package mutating func next() -> Descendant? {
        while self.deadline.map({ Uptime.sinceBoot() < $0 }) ?? true {
            switch self.step() {
            case .found(let process): return process
            case .working: continue
            case .ended: return nil
            }
        }
        return nil
    }

    /// Advances the search by one small step, which reads one or two files.
    package mutating func step() -> Step {
        guard var current = self.current.take() else {
            guard self.position == 0 || self.position < self.folders.count else { return .ended }
            if self.position == 0 { self.readOwnProcess() } else { self.read(self.folders[self.position]) }
            self.position += 1
            return .working
        }
        guard let thread = current.threads.popLast() else { return current.process.map(Step.found) ?? .working }
        let source = ProcessThread(process: current.folder, id: thread)
        let children = source.children
        if children == nil, current.process == nil { self.isIncomplete = true }
        self.add(children ?? [], from: source)
        self.current = current
        return .working
    }

    private mutating func add(_ folders: [String], from source: ProcessThread?) {
        for folder in folders where !self.sources.keys.contains(folder) {
            self.sources.updateValue(source, forKey: folder)
            self.folders.append(folder)
        }
    }

    private mutating func readOwnProcess() {
        let status = ProcessStatus(of: "self")
        guard let folder = status["Pid"].first, let threads = Self.threads(of: folder, status) else {
            self.isIncomplete = true
            return
        }
        self.namespaceIndex = Swift.max(status["NSpid"].count - 1, 0)
        self.add([folder], from: nil)
        if self.inspectsShells { self.ownStart = Inheritance(of: folder, status) }
        self.current = (nil, folder, threads)
    }

    private mutating func read(_ folder: String) {
        let status = ProcessStatus(of: folder)
        guard let parent = status["PPid"].first else { return self.readHidden(folder) }
        func number(_ key: String) -> pid_t? { status[key].dropFirst(self.namespaceIndex).first.flatMap { pid_t($0) } }
        // Accept the process only if this search has also found its parent. The listed process may have ended in the
        // meantime, and an unrelated process may have reused its id.
        guard let id = self.namespaceIndex == 0 ? pid_t(folder) : number("NSpid"), id > 0,
            !self.excluded.contains(id), self.sources.keys.contains(parent)
        else { return }
        let name = status["Name"].first ?? "process"
        var process = Descendant(
            id: id,
            name: name,
            group: number("NSpgid"),
            user: status["Uid"].first.flatMap { uid_t($0) },
            isChild: parent == self.folders[0],
            isZombie: status["State"].first?.first == "Z",
            isGuard: name == Self.leaseGuard && Self.program(of: folder) == Self.program(of: "thread-self"),
            parent: self.ids[parent],
            folder: folder
        )
        self.ids[folder] = id
        if let own = self.ownStart {
            process.shell = Shell(name: Self.programName(of: folder), caught: status.signals("SigCgt"))
            process.compare(Inheritance(of: folder, status), with: own)
        }
        self.current = (process, folder, Self.threads(of: folder, status) ?? [])
    }

    /// Handles a listed process whose `status` cannot be read. It may have ended. But the mount option `hidepid` also
    /// hides each process that has forbidden core dumps, and this process may lack descriptors.
    private mutating func readHidden(_ folder: String) {
        guard let source = self.sources[folder] ?? nil else { return }
        guard self.namespaceIndex == 0, let id = pid_t(folder) else {
            if source.children?.contains(folder) ?? (source.process == self.folders[0]) { self.isIncomplete = true }
            return
        }
        guard !self.excluded.contains(id) else { return }
        // Make sure that the id still belongs to a descendant. For a child, this needs no file.
        var end = siginfo_t()
        let isChild = waitid(P_PID, id_t(id), &end, WEXITED | WNOHANG | WNOWAIT) == 0
        let group = getpgid(id)
        guard isChild || group >= 0 && source.children?.contains(folder) == true else { return }
        let process = Descendant(
            id: id,
            name: "[hidden]",
            group: group,
            user: nil,
            isChild: isChild,
            isZombie: end.si_signo != 0,
            isGuard: false,
            parent: isChild ? nil : self.ids[source.process]
        )
        self.current = (process, folder, [])
    }

    private static func threads(of folder: String, _ status: ProcessStatus) -> [String]? {
        status["Threads"] == ["1"]
            ? [folder] : try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(folder)/task")
    }

    /// Reaps the children that have ended. Returns whether any are left, and how `process` has ended if it was one of
    /// them.
    package static func reap(watching process: pid_t) -> (hasChildren: Bool, termination: Termination?) {
        var (status, termination) = (Int32(0), Termination?.none)
        while true {
            let child = waitpid(-1, &status, WNOHANG)
            guard child > 0 else { return (child == 0, termination) }
            if child == process { termination = Termination(status) }
        }
    }

    /// Kills the descendants that one search finds. Returns false if it is certain that there were none.
    package static func kill(except excluded: Set<pid_t>) -> Bool {
        var (search, hasFound) = (ProcessTree(except: excluded), false)
        while let process = search.next() {
            process.forceEnd()
            hasFound = true
        }
        return hasFound || search.isIncomplete
    }

    /// Describes a descendant that is still there after SIGKILL. Guards of `lease run` are left out, because they get
    /// time to revoke their leases.
    static func survivor(except excluded: Set<pid_t> = []) -> String? {
        var (search, processes) = (ProcessTree(except: excluded), [Descendant]())
        while let process = search.next() { if process.name != Self.leaseGuard { processes.append(process) } }
        // A zombie survives too if one of its threads cannot end.
        let survivor = processes.first { !$0.isZombie } ?? processes.first
        return survivor?.description ?? (search.isIncomplete ? "a process that /proc does not show" : nil)
    }

    /// Kills all descendants, and blocks until they have ended. Reports the first one that survives SIGKILL.
    package static func killAll(except excluded: Set<pid_t>, onReport: (GuardReport) -> Void) {
        var pause: UInt32 = 1_000
        var reportTime: Uptime? = .sinceBoot() + StopRules.survivalTime
        while Self.kill(except: excluded) {
            if let time = reportTime, .sinceBoot() >= time, let process = Self.survivor(except: excluded) {
                reportTime = nil
                onReport(.survivor(process: process))
            }
            usleep(pause)
            pause = Swift.min(2 * pause, 500_000)
            while waitpid(-1, nil, WNOHANG) > 0 {}
        }
    }

    private static func program(of process: String) -> String? {
        try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(process)/exe")
    }

    /// The file name of a process's executable. For a script, this is the name of its interpreter.
    private static func programName(of process: String) -> String {
        func name(in path: String) -> String { String(path.split(separator: "/").last ?? "") }
        if let path = Self.program(of: process), !path.hasSuffix("/busybox") {
            return name(in: path.replacing(" (deleted)", with: ""))
        }
        // The executable does not reveal the name, so take the name from the command line. This is needed for BusyBox,
        // which has one executable for all its programs. It is also needed if the kernel hides the executable of
        // another user's process.
        let arguments = (contents(ofProcFile: "\(process)/cmdline") ?? []).split(separator: 0).prefix(2)
        return arguments.map { name(in: String(decoding: $0, as: UTF8.self)) }.first { $0 != "busybox" } ?? ""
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
package enum Termination: BitwiseCopyable, Equatable, Sendable {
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
