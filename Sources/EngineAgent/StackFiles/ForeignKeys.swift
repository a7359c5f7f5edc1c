/// The usual keys of other tools that run programs, such as Compose, process-compose, pm2, supervisord and Pebble,
/// and our equivalents.
enum ForeignKeys {
    private static let equivalents: [(keys: [String], advice: String)] = [
        (["depends_on", "depends-on", "dependencies", "requires"], #"use "needs", or "after" for the order alone"#),
        (
            ["restart", "autorestart", "availability", "restart_policy", "on-success", "on-failure"],
            #"remove it, because each program restarts when it exits. Use "job: true" for one that runs once, or "ends-stack: true""#
        ),
        (
            ["cmd", "entrypoint", "exec", "run", "script", "shell", "args"],
            #"use "command", which includes the arguments"#
        ),
        (["cron", "crontab", "cron_restart"], #"use "schedule" for a job that runs at certain times"#),
        (["timezone", "timeZone", "tz"], "remove it, and set TZ for the agent"),
        (["env"], #"use "environment""#),
        (["env_file", "dotenv", "envfile"], #"use "env-file""#),
        (["cwd", "dir", "workdir", "working_dir", "working-dir"], #"use "directory""#),
        (["healthcheck", "readiness_probe"], #"use "probe" with a URL or a command"#),
        (["liveness_probe"], #"use "probe" and "watchdog""#),
        (["stop_signal", "stopsignal"], #"use "stop-signal""#),
        (["stop_grace_period", "kill_timeout", "stopwaitsecs", "kill-delay"], #"use "stop-timeout", as in 10s"#),
        (["shutdown"], #"use "stop-signal" and "stop-timeout""#),
        (
            ["autostart", "disabled", "profiles", "startup"],
            #"use "manual: true" for a program that starts only on request"#
        ),
        (["image", "build", "ports", "volumes"], #"remove it, because "command" runs directly on this host"#),
        (
            ["numprocs", "replicas", "instances", "scale"],
            #"use "copies""#
        ),
        (
            [
                "stdout_logfile", "stderr_logfile", "redirect_stderr", "log_location", "out_file", "error_file",
                "logging",
            ],
            #"remove it, and read the output with the command 'logs'. For a file, end "command" with '>>FILE 2>&1'"#
        ),
        (["ready_log_line"], #"use "probe" with a command that succeeds when the program is ready, or "notify""#),
        (["is_daemon"], "remove it, and give the program its option to stay in the foreground"),
        (["on-check-failure"], #"use "probe" and "watchdog""#),
        (
            ["backoff-delay", "backoff-factor", "backoff-limit", "startretries", "restart_delay"],
            "remove it, because each program restarts with a delay that grows from a second to a minute"
        ),
        (["startsecs"], #"use "probe" or "notify", and "start-timeout""#),
        (["before"], #"list this program in the "after" or "needs" of the other one"#),
        (["user-id"], #"use "user""#),
        (["group", "group-id"], #"remove it, because the program gets the groups of its "user""#),
        (["override"], "remove it, because each program is declared only once"),
        (["summary", "description"], "remove it, or turn it into a comment"),
    ]

    /// The keys under which other tools list all their programs.
    private static let programSections = ["apps", "processes", "procs", "services"]
    /// Their further sections. These are also plausible names of programs.
    private static let otherSections = [
        "checks", "configs", "log-targets", "networks", "secrets", "shell", "vars", "volumes",
    ]
    /// Their settings for the whole file.
    private static let topLevelKeys = [
        "description", "disable_env_expansion", "env_cmds", "extends", "include", "is_strict", "is_tui_disabled",
        "log_configuration", "log_format", "log_length", "log_level", "log_location", "name", "ordered_shutdown",
        "summary", "version",
    ]

    /// Returns the error message for a key of another tool, or nil for any other key.
    static func problem(with key: String) -> String? {
        Self.equivalents.first { $0.keys.contains(key) }.map { "\"\(key)\" is not a key of Holdfast: \($0.advice)" }
    }

    /// Returns the error message for a section of another tool's file, such as `services` in a Compose file.
    static func problem(withSection name: String, _ value: YAMLValue) -> String? {
        let parts = value.members?.map(\.value) ?? value.elements ?? []
        if Self.programSections.contains(name), value.isNull || parts.contains(where: { $0.members != nil }) {
            return "remove this line, and declare each program at the top of the file"
        }
        guard Self.otherSections.contains(name), value.isNull || value.members != nil else { return nil }
        return "this is a section of another tool: remove it"
    }

    /// Returns the error message for a top-level name that is more likely a key of another tool than a program.
    static func problem(withTopLevelKey name: String) -> String? {
        if Self.topLevelKeys.contains(name) { return "this is a setting of another tool: remove it" }
        // Words such as `build` and `run` are also common names of programs.
        return name.contains("_") || name == "restart" ? Self.problem(with: name) : nil
    }
}
