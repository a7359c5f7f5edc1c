import Glibc
import HoldfastUtilities
import Testing

@testable import HoldfastProcesses

@Suite struct KillOrderTests {
    @Test("the kernel kills a guard that misses its deadline, also after that was brought forward")
    func earlierDeadline() async {
        await #expect(processExitsWith: .signal(SIGKILL)) {
            var order = try KillOrder(deadline: .sinceBoot() + .seconds(3_600))
            order.move(to: .sinceBoot())
            // Stands for a guard that hangs. The process ends normally only if the kernel has not killed it by then.
            try await Task.sleep(for: .seconds(30))
        }
    }
}
