import Glibc
import HoldfastCProcess
import HoldfastExternalPrograms
import HoldfastUtilities

/// The order that a guard gives the kernel in advance: kill the program's process groups if the guard ends, or if it
/// misses its deadline. None of our code has to run for that.
///
/// Each group has a trigger, which is a pair of sockets that sends SIGKILL when it is closed. A timer kills the guard,
/// and so closes all triggers.
struct KillOrder {
    /// The trigger for the group of the first process. `holdfast_start_command` aims it.
    let firstTrigger: holdfast_trigger
    /// The triggers of the groups that searches have found.
    private var triggers: [pid_t: holdfast_trigger] = [:]
    private let timer: Int32
    /// The time at which the guard must kill the program. Nil once the timer is stopped.
    private var deadline: Uptime?

    init(deadline: Uptime) throws(LaunchError) {
        self.timer = holdfast_create_kill_timer()
        guard self.timer >= 0 else { throw LaunchError("cannot create a timer; check 'ulimit -i'", errno) }
        guard let trigger = Self.makeTrigger(for: 0) else {
            throw LaunchError("cannot create a socket; check 'ulimit -n'", errno)
        }
        self.firstTrigger = trigger
        self.setTimer(for: deadline)
    }

    /// Follows a change of the time at which the guard must kill the program. Does nothing after `stopTimer`.
    mutating func move(to deadline: Uptime) {
        if let old = self.deadline, old != deadline { self.setTimer(for: deadline) }
    }

    /// Lets the guard outlive its deadline. Call this when it has killed the groups itself.
    mutating func stopTimer() {
        if self.deadline.take() != nil { holdfast_set_kill_timer(self.timer, 0) }
    }

    /// Extends the order to these groups, and forgets the groups that have ended.
    mutating func cover(_ groups: Set<pid_t>) {
        for (group, trigger) in self.triggers where !groups.contains(group) && killpg(group, 0) < 0 && errno == ESRCH {
            Self.remove(trigger)
            self.triggers[group] = nil
        }
        // Use at most a quarter of the limit of open files. `KnownProcesses` and searches need descriptors too.
        let limit = sysconf(Int32(_SC_OPEN_MAX)) / 8
        for group in groups {
            if let trigger = self.triggers[group] {
                // Aim it again, because a new group may have reused the id.
                holdfast_aim_trigger(trigger, group)
            } else if self.triggers.count < limit {
                self.triggers[group] = Self.makeTrigger(for: group)
            }
        }
    }

    /// Ends the order without killing anything.
    consuming func withdraw() {
        self.stopTimer()
        for trigger in [self.firstTrigger] + self.triggers.values { Self.remove(trigger) }
    }

    private mutating func setTimer(for deadline: Uptime) {
        self.deadline = deadline
        // The guard gets its time to kill even if the deadline has already passed, because it reaches more processes
        // than the kernel does.
        let time = max(deadline, .sinceBoot()) + ProgramDeadlines.killMargin
        holdfast_set_kill_timer(self.timer, Int(time.wholeMilliseconds))
    }

    /// Returns a trigger, or nil and `errno`. With the group 0, it is not aimed yet.
    private static func makeTrigger(for group: pid_t) -> holdfast_trigger? {
        guard let (first, second) = socketPair() else { return nil }
        let trigger = holdfast_trigger(first: first, second: second)
        if holdfast_aim_trigger(trigger, group) { return trigger }
        for socket in [first, second] { close(socket) }
        return nil
    }

    private static func remove(_ trigger: holdfast_trigger) {
        holdfast_aim_trigger(trigger, 0)
        for socket in [trigger.first, trigger.second] { close(socket) }
    }
}
