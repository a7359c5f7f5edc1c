/// When an external program gets its stop signal and SIGKILL, unless newer deadlines postpone this.
package struct ProgramDeadlines: Codable, Hashable, Sendable {
    package var stop: Uptime
    package var kill: Uptime

    package init(stop: Uptime, kill: Uptime) {
        self.stop = stop
        self.kill = kill
    }
}
