import Testing

@testable import DependencyEngine

@Test("a stop or a standby affects only the waits of its own tasks and for its own value")
func dueWaits() throws {
    var rig = try MachineRig([declare("server"), declare("lease"), declare("a", needs: ["lease"]), declare("other")])
    rig.started("server", "other")
    var waits = CheckedWaits()
    let task = CallingTask(of: Engine())
    waits.add(1, CheckedWait(purpose: .loan("slow"), task: task), of: Borrower(workers: [rig.id("server")]))
    waits.add(2, CheckedWait(purpose: .loan("a"), task: task), of: Borrower())
    func due(after message: EngineMessage) -> Set<UInt64> {
        let actions = rig.machine.handle(message, now: .zero)
        return waits.due(after: actions, in: rig.machine)
    }
    #expect(due(after: .request(.bounce, rig.id("other"))) == [])
    #expect(due(after: .request(.bounce, rig.id("server"))) == [1])
    #expect(due(after: .worker(rig.id("lease"), generation: 1, .waits(for: "it", onPurpose: true))) == [2])
    for id in [1, 2] as [UInt64] { waits.remove(id) }
    #expect(waits.isEmpty && due(after: .worker(rig.id("server"), generation: 1, .ended)) == [])
}
