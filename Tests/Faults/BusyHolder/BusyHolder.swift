import DependencyEngine
import Glibc
import HoldfastClient
import HoldfastLeadership
import NIOCore
import NIOPosix

/// Holds a lease while its work occupies all shared threads. Exits with status 75 when the work was cancelled because of a loss.
///
///     BusyHolder lease|session|election|leadership LEASE SECONDS computing|blocking
@main struct BusyHolder {
    static func main() async throws {
        let arguments = CommandLine.arguments
        let (lease, duration) = (Lease(arguments[2]), Duration.seconds(Int(arguments[3]) ?? 0))
        let client = try LeaseClient(.loadFromEnvironment())
        let election = Election(lease, client: client, as: Contender(for: duration))
        let lead: @Sendable () async -> Void = {
            for loop in MultiThreadedEventLoopGroup.singleton.makeIterator() { loop.execute { sleep(3_600) } }
            await work(computes: arguments[4] == "computing")
            exit(75)
        }
        switch arguments[1] {
        case "lease": try await client.withLease(lease, for: duration) { _ in await lead() }
        case "session":
            try await client.withSession(for: duration) { try await $0.withLease(lease) { _ in await lead() } }
        case "election": try await election.run { _ in await lead() }
        default:
            let leadership = Resource<HeldLease>("leadership")
            try await Engine {
                Manifold.leadership(leadership) { election }
                Manifold("work", needs: leadership) { _ in
                    ClosureWorker { _ in await lead() }
                }
            }.run()
        }
    }
}
