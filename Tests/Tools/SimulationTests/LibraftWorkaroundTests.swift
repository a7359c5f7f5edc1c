import Glibc
import HoldfastConsensus
import HoldfastSimulator
import Testing

/// Checks that the simulation detects bugs of the C library libraft.
///
/// The agent avoids these bugs with `LibraftWorkarounds`. Each test switches off one workaround, and expects that the
/// simulation finds a violation or that the library crashes. So each test runs in its own process. `ClusterTests`
/// checks that there are no violations with all workarounds.
@Suite struct LibraftWorkaroundTests {
    @Test("without the commit clamp, the commit index goes back")
    func commitClamp() async {
        await #expect(processExitsWith: .failure) {
            exit(LibraftWorkaroundTests.isDetected(without: .commitClamp) ? 1 : 0)
        }
    }

    @Test("without the stale-reject workaround, a leader sends acknowledged entries again")
    func staleReject() async {
        await #expect(processExitsWith: .failure) {
            exit(LibraftWorkaroundTests.isDetected(without: .staleReject) ? 1 : 0)
        }
    }

    @Test("without the sole-voter workaround, one index and term can have two entries")
    func soleVoterTerm() async {
        await #expect(processExitsWith: .failure) {
            exit(LibraftWorkaroundTests.isDetected(without: .soleVoterTerm, controllers: 1) ? 1 : 0)
        }
    }

    /// Runs the simulation without these workarounds, with up to 100 seeds. Returns whether it finds a violation.
    static func isDetected(without workarounds: LibraftWorkarounds, controllers: Int? = nil) -> Bool {
        for seed in 1...100 as ClosedRange<UInt64> {
            let options = SimulationOptions(
                seed: seed,
                controllers: controllers,
                virtualSeconds: 30,
                workarounds: LibraftWorkarounds.all.subtracting(workarounds)
            )
            if Simulation.run(options).violation != nil { return true }
        }
        return false
    }
}
