import HoldfastClient
import Logging

// The Swift blocks of recipes.md, client.md and guarantees.md in docs/leases.

func runScheduler(client: LeaseClient, address: String) async throws {
    let election = Election("scheduler", client: client, as: Contender(for: .seconds(15), value: address))
    try await election.run { lease in
        while true {
            print("scheduling with token \(lease.token)")
            try await Task.sleep(for: .seconds(10))
        }
    } onEvent: { event in
        switch event {
        case .startedLeading: print("this program leads")
        case .stoppedLeading(let reason): print("this program no longer leads: \(reason)")
        case .leader(let status): print("the leader's address is \(status.value ?? "unknown")")
        @unknown default: break
        }
    }
}

func holdLease(items: [String]) async throws {
    let client = try LeaseClient(.loadFromEnvironment(), logger: Logger(label: "holdfast"))
    try await client.withLease("db") { lease in
        for item in items {
            try Task.checkCancellation()
            process(item, token: lease.token)
        }
    }
}

func holdSession(client: LeaseClient, partitions: [Lease]) async throws {
    try await client.withSession(holder: "worker-7", for: .seconds(20)) { session in
        let held = try await session.claim(partitions)
        for lease in held where lease.isSafe { try await process(lease) }
    }
}

private func process(_ item: String, token: UInt64) {}

private func process(_ lease: HeldLease) async throws {}
