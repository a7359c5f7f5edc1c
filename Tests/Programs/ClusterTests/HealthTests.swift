import Foundation
import HoldfastController
import HoldfastMetricsClient
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import NIOHTTP1
import Testing

@testable import Harness

@Suite struct HealthTests {
    @Test("a controller without its lease manager is unhealthy, and the status names the cause")
    func leaseManager() async throws {
        let cluster = try TestCluster(size: 1)
        let control = try await cluster.connect(cluster.leader())
        _ = try await control.engine("Park", "operation-hub")
        let problem = "its worker raft needs operation-hub, which is parked"
        try await eventually {
            try await cluster.holdfast("status").output.contains("cannot serve, because \(problem)")
        }
        _ = try await control.engine("Resume", "operation-hub")
        try await cluster.leader()
        _ = try await control.engine("Park", "lease-manager")
        try await eventually {
            try await cluster.holdfast("status").output.contains("yes, but its worker lease-manager is parked")
        }
        try await cluster.leader()
        #expect(try await cluster.get("/health", of: 1).status == .serviceUnavailable)
        let status = try await cluster.holdfast("status")
        #expect(status.status == 1 && status.errors.contains("cannot grant leases"))
        _ = try await control.engine("Resume", "lease-manager")
        try await eventually { try await cluster.get("/health", of: 1).status == .ok }
        for observer in ["metrics", "health-monitor"] { _ = try await control.engine("Park", observer) }
        try await eventually { try await cluster.get("/ready", of: 1).status == .ok }
        _ = try await control.engine("Park", "cluster-reports")
        try await eventually { try await cluster.holdfast("status").errors.contains("the alarms are missing") }
    }

    @Test("a leader hands over to a follower that can lead", arguments: ["raft-forwarder", "global-clock-updater"])
    func handOver(worker: String) async throws {
        let cluster = try TestCluster()
        let successor = try await cluster.leader() % 3 + 1
        for id in cluster.controllers.map(\.id) where id != successor {
            _ = try await cluster.connect(id).engine("Park", worker)
        }
        try await eventually { try await cluster.leader() == successor }
        for id in cluster.controllers.map(\.id) {
            try await eventually { try await cluster.get("/health", of: id).status == .ok }
        }
    }
}
