import Glibc

/// Decides whether a program gets the variable `WATCHDOG_PID` with the id of its first process.
///
/// Some libraries send heartbeats only if the variable has their own id, and most others also if it is missing. So the
/// variable helps if the first process is the server, but turns off the heartbeats of a server that runs as its child.
enum WatchdogOwner {
    /// Compiled programs that run their command as a child.
    private static let launchers: Set = [
        "bun", "busybox", "bwrap", "cargo", "catatonit", "chronic", "dart", "deno", "direnv", "docker", "doas",
        "doppler", "dotnet", "dumb-init", "entr", "faketime", "firejail", "fish", "flock", "gdb", "go", "just",
        "make", "mise", "npm", "nsenter", "op", "perf", "pixi", "pnpm", "podman", "runuser", "script", "setsid",
        "sops", "strace", "su", "sudo", "swift", "task", "tcsh", "time", "timeout", "tini", "unshare", "uv", "uvx",
        "watchexec", "xargs", "yarn",
    ]
    /// Programs that replace themselves with the command in their arguments.
    private static let wrappers: Set = [
        "chpst", "chroot", "chrt", "env", "gosu", "ionice", "ip", "nice", "nohup", "numactl", "prlimit", "setpriv",
        "stdbuf", "su-exec", "taskset",
    ]

    /// Returns false if the command is a script, a shell or a known launcher.
    ///
    /// - Parameter isCompiled: returns whether a program is compiled, or nil if there is no program of that name.
    static func isFirstProcess(of command: [String], isCompiled: (String) -> Bool? = Self.isCompiled) -> Bool {
        guard let program = command.first, isCompiled(program) == true else { return false }
        let name = Self.fileName(program)
        if Self.isShell(name) {
            guard command.count == 3, command[1] == "-c", !command[2].contains("|") else { return false }
            let words = command[2].split(whereSeparator: \.isWhitespace).map(String.init).drop { $0.contains("=") }
            return words.first == "exec" && Self.isFirstProcess(of: Array(words.dropFirst()), isCompiled: isCompiled)
        }
        guard Self.wrappers.contains(name) else { return !Self.launchers.contains(name) }
        // The options of wrappers are not parsed, so any argument can be the command.
        let programs = command.dropFirst().filter { isCompiled($0) != nil }
        return !programs.isEmpty
            && programs.allSatisfy {
                Self.wrappers.contains(Self.fileName($0)) || Self.isFirstProcess(of: [$0], isCompiled: isCompiled)
            }
    }

    private static func fileName(_ path: String) -> String { String(path.split(separator: "/").last ?? "") }

    private static func isShell(_ name: String) -> Bool { Shell(name: name, caught: []) != nil }

    private static func isCompiled(_ program: String) -> Bool? {
        guard let path = possiblePaths(ofProgram: program).first(where: isExecutableFile) else { return nil }
        let file = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        var start = [UInt8](repeating: 0, count: 4)
        return pread(file, &start, 4, 0) == 4 && start == [0x7F] + "ELF".utf8
    }
}
