/// The systemd unit of an agent. A test compares `holdfastd@.service` with this text.
struct ServiceUnit {
    enum Sandbox {
        case full
        /// Keeps the privileges that an agent running as root needs to start programs as other users, and to send
        /// signals to them.
        case keepingPrivileges
        case off
    }

    /// The first lines of the section `[Unit]`.
    var heading: [String]
    var runCommand: String
    var reloadCommand: String
    /// Further lines for the section `[Service]`, such as the user and the directories.
    var settings: [String]
    var sandbox = Sandbox.full
    var target = "multi-user.target"

    var text: String {
        var parts = [self.service]
        if self.sandbox != .off { parts.append(Self.restrictions) }
        if self.sandbox == .full { parts.append(Self.withoutPrivileges) }
        return (parts + ["[Install]\nWantedBy=\(self.target)\n"]).joined(separator: "\n\n")
    }

    private var service: String {
        """
        [Unit]
        \(self.heading.joined(separator: "\n"))
        After=network.target
        StartLimitIntervalSec=0

        [Service]
        Type=notify
        ExecStart=\(self.runCommand)
        ExecReload=\(self.reloadCommand)
        \(self.settings.joined(separator: "\n"))
        StateDirectoryMode=0700
        # The level of standard error, where crashes are reported.
        SyslogLevel=err
        # The agent limits the output of each program. The journal's limit would also drop the agent's events.
        LogRateLimitBurst=10000000
        WatchdogSec=30
        Restart=always
        RestartSec=1
        RestartPreventExitStatus=CONFIG
        # Only the agent receives SIGTERM. It stops its workers in order, and asks for the time that they need.
        KillMode=mixed
        # With PrivatePIDs=yes, systemd 257 often does not wait between SIGTERM and SIGKILL. So if the agent is process 1, stop it here.
        ExecStop=-+/bin/sh -c 'if grep -qsx "NSpid:.*[^0-9]1" /proc/$MAINPID/status; then kill $MAINPID; while [ -d /proc/$MAINPID ]; do sleep 0.1; done; fi'
        # Keep running if an external program runs out of memory.
        OOMPolicy=continue
        TimeoutStopSec=30
        """
    }

    private static let restrictions = """
        LockPersonality=yes
        MemoryDenyWriteExecute=yes
        NoNewPrivileges=yes
        PrivateDevices=yes
        PrivateTmp=yes
        ProtectClock=yes
        ProtectControlGroups=yes
        ProtectHome=yes
        ProtectHostname=yes
        ProtectKernelLogs=yes
        ProtectKernelModules=yes
        ProtectKernelTunables=yes
        ProtectProc=invisible
        ProtectSystem=strict
        RemoveIPC=yes
        # Programs need AF_NETLINK to list the network interfaces.
        RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX
        RestrictNamespaces=yes
        RestrictRealtime=yes
        RestrictSUIDSGID=yes
        SystemCallArchitectures=native
        SystemCallErrorNumber=EPERM
        SystemCallFilter=@system-service
        SystemCallFilter=~@resources
        # libdispatch and Raft set the priorities of their threads.
        SystemCallFilter=setpriority
        UMask=0077
        """

    private static let withoutPrivileges = """
        CapabilityBoundingSet=
        PrivateUsers=yes
        SystemCallFilter=~@privileged
        # Programs such as ip exit if they cannot give up their capabilities, even if they have none.
        SystemCallFilter=capset
        """
}
