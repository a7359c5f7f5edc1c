import DependencyEngine
import DependencyEngineTesting
import Foundation
import HoldfastClient
import HoldfastLeadership
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@Suite(.timeLimit(.minutes(60))) struct TenureTests {
    @Test("whoever makes whichever call, nothing outlives its tenure, and no loan sees a closed value")
    func randomTenures() async throws {
        let rotation = PublicCall.Rotation()
        try await eachSeed(count: 30) { try await RandomTenures(seed: $0, rotation: rotation).run() }
        #expect(rotation.incomplete.isEmpty)
    }

    @Test("the random test makes or exempts each public call of Engine, HeldLease and ReloadableGraph")
    func everyPublicCall() throws {
        let folder = Project.root.appending(path: "Tests/Interface")
        let lines = try FileManager.default.contentsOfDirectory(at: folder, includingPropertiesForKeys: nil)
            .filter { $0.pathExtension == "txt" }
            .flatMap { try String(contentsOf: $0, encoding: .utf8).split(separator: "\n") }
            .filter { ["Engine:", "HeldLease:", "ReloadableGraph:"].contains(where: $0.hasPrefix) }
        let signatures = PublicCall.all.map(\.signature) + PublicCall.exempt.keys
        for line in lines {
            #expect(signatures.contains { line.contains($0) }, "add this call to PublicCall: \(line)")
        }
        for signature in signatures { #expect(lines.count { $0.contains(signature) } == 1, "\(signature)") }
    }

    @Test("a worker's release ends the tenure only after all covered workers have ended")
    func steppingDown() async throws {
        let leader = Resource<HeldLease>("leader")
        let (leadership, grant) = Manifold.standaloneLeadership(leader)
        let (held, wasSafeAtEnd) = (HeldLease.standalone().held, FirstResult<Bool>())
        let worker = Manifold("worker", needs: leader) { held in
            ClosureWorker { context in
                await held.release()
                await context.stop.wait()
                wasSafeAtEnd.complete(.success(held.isSafe))
            }
        }
        try await withEngine([leadership, worker]) { engine in
            grant(held)
            #expect(try await wasSafeAtEnd.value())
            try await until(engine) { $0[leader]?.standby == true }
            #expect(!held.isSafe)
        }
    }
}
