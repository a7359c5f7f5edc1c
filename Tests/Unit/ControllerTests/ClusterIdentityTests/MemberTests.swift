import FoundationEssentials
import HoldfastController
import Testing

@Suite struct MemberTests {
    private func members(_ ids: UInt64..., last: UInt64?) -> Members {
        Members(controllers: ids.map { ClusterController(id: $0, address: "host-\($0):1") }, lastID: last)
    }

    @Test("older entries of the log neither bring back a removed controller nor remove a new one")
    func merging() {
        let log = [self.members(1, 2, 3, last: nil), self.members(1, 2, 3, 4, last: 4), self.members(1, 3, 4, last: 4)]
        var known = log[0]
        #expect(!known.excludes(4))
        for entry in log { known.merge(entry) }
        for entry in log + [self.members(1, 3, last: 3)] {
            known.merge(entry)
            #expect(known == log[2] && known.excludes(2) && !known.excludes(5))
        }
    }

    @Test(
        "a copy of a disk is detected if it lacks a later start, however often it starts",
        arguments: [0, 1, 2, Starts.limit]
    )
    func copies(starts: Int) throws {
        let history = try StartHistory(path: "/nonexistent/starts.json")
        #expect(history.own == nil, "a start that is not saved must not be sent")
        var (original, copy) = (Starts(count: 2, ids: [1, 2]), Starts(count: 1, ids: [1]))
        history.record(original, of: 2)
        for number in 0..<UInt64(starts) {
            original.append(100 + number)
            copy.append(200 + number)
        }
        #expect(history.isOutdated(copy, of: 2) && !history.isOutdated(original, of: 2))
    }

    @Test("a refusal that release 1.0.0-rc.1 has stored still applies, but gets the current advice")
    func olderRefusal() throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "\(UUID())")
        defer { try? FileManager.default.removeItem(at: file) }
        let text = "controller 2 must not run: its disk is an old copy, which lacks votes and leases. Empty its data"
        let stored = #"{"own": {"count": 0, "ids": []}, "peers": {}, "acknowledged": [], "refusal": "\#(text)"}"#
        try writePrivate(stored, to: file.path)
        let error = #expect(throws: IdentityError.self) { try StartHistory(path: file.path) }
        #expect(error?.code == .refused(nil) && error?.message.contains("Look for a copy") == true)
    }
}
