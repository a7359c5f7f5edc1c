import DependencyEngine
import Testing

@Suite(.timeLimit(.minutes(1))) struct StopSignalTests {
    @Test("all waiting tasks receive the drain request before the stop request")
    func phases() async {
        let (signal, stop) = StopSignal.standalone()
        let drain = signal.drain
        #expect(!signal.isDraining && !signal.isRequested)
        let drained = (0..<10).map { _ in Task { await signal.drainRequested() } }
        let stopped = (0..<10).map { _ in Task { await signal.wait() } }
        drain()
        for task in drained { await task.value }
        #expect(signal.isDraining && !signal.isRequested)
        stop()
        for task in stopped { await task.value }
        #expect(signal.isDraining && signal.isRequested)
        await signal.wait()
        await signal.drainRequested()
    }

    @Test("a stop request also ends a wait for the drain request")
    func stopOnly() async {
        let (signal, stop) = StopSignal.standalone()
        let drain = signal.drain
        let waiting = Task { await signal.drainRequested() }
        stop()
        await waiting.value
        drain()
        #expect(signal.isRequested, "a later drain request does not undo the stop request")
    }

    @Test("waiting for a stop ends when the task is cancelled")
    func cancellation() async {
        let (signal, _) = StopSignal.standalone()
        for round in 0..<200 {
            let waiting = Task { await signal.wait() }
            if round.isMultiple(of: 2) { await Task.yield() }
            waiting.cancel()
            await waiting.value
        }
        #expect(!signal.isRequested)
    }
}
