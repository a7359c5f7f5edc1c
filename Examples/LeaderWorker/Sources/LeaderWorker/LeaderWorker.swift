import DependencyEngine
import HoldfastClient
import HoldfastLeadership

extension Input where Self == Resource<HeldLease> {
    static var leadership: Self { .init("leadership") }
}

/// The job that only the leader runs. A real job would send the token with each write.
struct Reporter: Worker {
    let lease: HeldLease

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            while true {
                context.logger.info("reporting with token \(self.lease.token)")
                try await context.clock.sleep(for: .seconds(1))
            }
        }
    }
}

@main
struct LeaderWorker {
    static func main() async throws {
        let engine = Engine()
        try await engine.install([
            .leadership(.leadership) {
                Election("reporter", client: try LeaseClient(.loadFromEnvironment()), as: Contender(for: .seconds(10)))
            },
            Manifold("reporter", needs: .leadership) { lease in Reporter(lease: lease) },
        ])
        await engine.runAndExit()
    }
}
