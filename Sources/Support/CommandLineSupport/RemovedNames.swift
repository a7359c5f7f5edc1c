/// The names that earlier releases accepted and this release rejects, such as options, commands and configuration keys.
/// Each name has advice on what to use instead.
package enum RemovedNames {
    private static let successors = [
        "--deadline-file": "use --address and --device for a floating address",
        "--signal-all": "use --signal-to all",
        "signal-all": "use 'signal-to: all'",
        "holdfast-address": "use the options --address and --device of 'lease run'",
        "cluster add":
            "start the new controller with the secret (see 'Add a controller' in maintenance.md), and use 'cluster allow' for a removed address",
        "cluster join": "start the new controller with the secret (see 'Add a controller' in maintenance.md)",
        "cluster replace": "start the empty controller with the secret (see 'Replace a lost disk' in maintenance.md)",
        "engine bounce": "use 'restart'",
        "engine park": "use 'stop'",
        "engine resume": "use 'start'",
        "lease-seconds": "use lease-duration with a unit, as in 30s",
        "probe-seconds": "use probe-interval with a unit, as in 2s",
        "ready-seconds": "use start-timeout with a unit, as in 30s",
        "stop-seconds": "use stop-timeout with a unit, as in 10s",
        "watchdog-seconds": "use watchdog with a unit, as in 15s",
        "limits.handshake-timeout-ms": "delete it, because the limit is always 10 s",
        "limits.login-timeout-ms": "delete it, because the limit is always 10 s",
        "limits.failed-logins": "delete it, because the limit is always 10",
        "limits.anonymous-message-bytes": "delete it, because the limit is always 8 KiB",
        "limits.http-header-bytes": "delete it, because the limit is always 8 KiB",
        "limits.http-body-bytes": "delete it, because the limit is always 8 KiB",
        "limits.message-bytes": "delete it, because the limit is always 1 MiB",
        "limits.connection-requests": "delete it, because the limit is always 1,024",
        "limits.connection-waits": "delete it, because the limit is always 16,384",
        "limits.slow-reader-timeout-ms": "delete it, because the limit is always 30 s",
        "limits.users-at-full-rate": "raise limits.account-scan-bytes-per-second instead",
        "NAME.program.json": "rename the file to NAME.holdfast.yaml, and write 'NAME: ' before its first brace",
        "NAME.so":
            "only holdfastd loads shared objects, so remove the file, and list its plugin in Agent.plugins of your own agent",
    ]

    /// Returns the error message for a name that was removed, or nil for any other name.
    package static func problem(with name: some StringProtocol) -> String? {
        Self.successors[String(name)].map { "\(name) was removed: \($0)" }
    }
}
