import DependencyEngine
import HoldfastClient
import HoldfastLeadership

// The Swift blocks in "Elect a leader in Swift" of docs/leases/stores.md.

extension Input where Self == Resource<HeldLease> {
    static var leadership: Self { .init("leadership") }
}

@GraphBuilder func electionInKubernetes() -> Graph {
    Manifold.leadership(.leadership) { Election("scheduler", store: try KubernetesLeaseStore.inCluster()) }
}

func cutOffFirstEngine() -> MemoryLeaseStore {
    let first = MemoryLeaseStore()
    let second = first.makeConnection()
    // Run two engines, and wait until the first one leads. Then:
    first.isCutOff = true
    return second
}
