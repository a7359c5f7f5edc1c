package import DependencyEngine

// The resources that the controller's workers provide and require.

extension Input where Self == Resource<DataDirectory> {
    package static var dataDirectory: Self { .init("data-directory") }
}

extension Input where Self == Resource<ControllerIdentity> {
    package static var identity: Resource<ControllerIdentity> { .init("identity") }
}

extension Input where Self == Resource<any OperationHub> {
    package static var operations: Self { .init("operation-hub") }
}

extension Input where Self == Resource<PeerLinks> {
    package static var peerLinks: Resource<PeerLinks> { .init("peer-links") }
}

extension Input where Self == Resource<any RaftService> {
    package static var raft: Self { .init("raft") }
}

extension Input where Self == Resource<LeaderFlag> {
    package static var leaderFlag: Self { .init("leader-flag") }
}

extension Input where Self == Resource<any LeaseTransport> {
    package static var leaseTransport: Self { .init("lease-transport") }
}

extension Input where Self == Resource<LeaseTransportKind> {
    package static var leaseTransportKind: Resource<LeaseTransportKind> { .init("lease-transport-kind") }
}

extension Input where Self == Resource<any LeaseService> {
    package static var leaseManager: Self { .init("lease-manager") }
}

extension Input where Self == Resource<any APIServer> {
    package static var apiServer: Self { .init("apiserver") }
}

extension Input where Self == Resource<any MetricsPage> {
    package static var metrics: Self { .init("metrics") }
}

extension Input where Self == Resource<Watched<Health>> {
    package static var health: Self { .init("health-monitor") }
}

extension Input where Self == Resource<any ClusterReports> {
    package static var clusterReports: Self { .init("cluster-reports") }
}
