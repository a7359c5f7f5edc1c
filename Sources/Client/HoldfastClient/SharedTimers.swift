import Timing
import Utilities

/// The timers of all clients in this process. Most are cancelled long before their time, which costs far less than with a sleeping task each.
let sharedTimers: Timers = {
    let timers = Timers(clock: .system)
    Task.detached { await timers.run() }
    return timers
}()

extension Timers {
    func schedule(after delay: Duration, _ action: @escaping @Sendable () -> Void) -> ID {
        self.schedule(at: self.clock.now + delay, action)
    }
}
