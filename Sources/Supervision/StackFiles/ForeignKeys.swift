import HoldfastJSON

/// The usual keys of other tools that run programs, such as Compose, process-compose, pm2 and supervisord, and our
/// equivalents.
enum ForeignKeys {
    private static let equivalents: [(keys: [String], advice: String)] = [
        (["depends_on", "depends-on", "dependencies", "requires"], #"use "needs", or "after" for the order alone"#),
        (
            ["restart", "autorestart", "availability", "restart_policy"],
            #"remove it, because each program restarts when it ends. Use "job: true" for one that runs once, or "ends-stack: true""#
        ),
        (
            ["cmd", "entrypoint", "exec", "run", "script", "shell", "args"],
            #"use "command", which includes the arguments"#
        ),
        (["env"], #"use "environment""#),
        (["env_file"], #"use "environment", or run 'set -a; . ./.env' before the agent"#),
        (["cwd", "dir", "workdir", "working_dir", "working-dir"], #"use "directory""#),
        (["healthcheck", "readiness_probe"], #"use "probe" with a command"#),
        (["liveness_probe"], #"use "probe" and "watchdog""#),
        (["stop_signal", "stopsignal"], #"use "stop-signal""#),
        (["stop_grace_period", "kill_timeout", "stopwaitsecs"], #"use "stop-timeout", as in 10s"#),
        (["shutdown"], #"use "stop-signal" and "stop-timeout""#),
        (["autostart", "disabled", "profiles"], #"use "manual: true" for a program that starts only on request"#),
        (["image", "build", "ports", "volumes"], #"remove it, because "command" runs directly on this host"#),
    ]

    /// The keys under which other tools list all their programs.
    private static let sections = ["apps", "processes", "procs", "services"]

    /// Returns the error message for a key of another tool, or nil for any other key.
    static func problem(with key: String) -> String? {
        Self.equivalents.first { $0.keys.contains(key) }.map { "\"\(key)\" is not a key of Holdfast: \($0.advice)" }
    }

    /// Whether a top-level entry is another tool's list of programs, such as `services` in a Compose file.
    static func isSection(_ name: String, _ value: JSONValue) -> Bool {
        let parts = value.object?.map(\.value) ?? value.array ?? []
        return Self.sections.contains(name) && value["command"] == nil && parts.contains { $0.object != nil }
    }
}
