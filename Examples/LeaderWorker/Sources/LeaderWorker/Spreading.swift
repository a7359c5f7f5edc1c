import DependencyEngine
import HoldfastClient
import HoldfastLeadership

/// Returns a priority from 1 to 100 that is the same in each process. Swift's `hashValue` is not.
func priority(of host: String, for tenant: String) -> Int {
    let hash = "\(host)/\(tenant)".utf8.reduce(UInt64(0)) { sum, byte in
        let mixed = (sum ^ UInt64(byte)) &* 0x9E37_79B9_7F4A_7C15
        return mixed ^ (mixed >> 29)
    }
    return Int(hash % 100) + 1
}

/// Gives each tenant its own lease. The host with the highest priority for a tenant runs its workers.
@GraphBuilder func spread(_ tenants: [String], host: String, client: Resource<LeaseClient>, workers: Graph) -> Graph {
    for tenant in tenants {
        Graph(prefix: tenant) {
            let contender = Contender(priority: priority(of: host, for: tenant), requestsHandover: true)
            Manifold.leadership(.leadership, needs: client) { Election(Lease(tenant), client: $0, as: contender) }
            workers
        }
    }
}
