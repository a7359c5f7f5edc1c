import Testing

@testable import HoldfastProcesses

@Suite struct WatchdogOwnerTests {
    private func isFirstProcess(_ command: [String]) -> Bool {
        let compiled: Set = ["server", "/bin/sh", "bash", "env", "nice", "uv", "/usr/bin/timeout"]
        return WatchdogOwner.isFirstProcess(of: command) { compiled.contains($0) ? true : $0 == "script" ? false : nil }
    }

    @Test(
        "a compiled server gets WATCHDOG_PID, also behind programs that replace themselves with it",
        arguments: [
            ["server"], ["server", "script", "uv"], ["/bin/sh", "-c", "exec server -v"],
            ["/bin/sh", "-c", "A=1 exec server 2>&1"], ["env", "A=1", "nice", "-n", "5", "server"],
        ]
    )
    func server(command: [String]) { #expect(self.isFirstProcess(command)) }

    @Test(
        "scripts, shells and launchers get no WATCHDOG_PID, which would turn off their server's heartbeats",
        arguments: [
            ["script"], ["missing"], ["bash", "file"], ["/bin/sh", "-c", "cd /srv && server"], ["/bin/sh", "-c", ""],
            ["/bin/sh", "-c", "exec server | tee"], ["/bin/sh", "-c", "exec uv run server"], ["/bin/sh", "-c", "exec"],
            ["/bin/sh", "-c", "exec >log; server"], ["/usr/bin/timeout", "9", "server"], ["env", "A=1", "script"],
            ["nice", "bash", "-c", "server; true"], ["env", "PATH=/opt", "missing"],
        ]
    )
    func launcher(command: [String]) { #expect(!self.isFirstProcess(command)) }
}
