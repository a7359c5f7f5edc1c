import FoundationEssentials
import Testing

@testable import EngineAgent

@Suite struct FaultRecordTests {
    private func record(worker: String?, plugin: String? = nil, at seconds: [Double] = [0, 1, 2]) -> FaultRecord {
        var record = FaultRecord()
        record.setVersion(1, of: "A.so")
        for time in seconds { record.addCrash(worker: worker, plugin: plugin, at: Date(timeIntervalSince1970: time)) }
        return record
    }

    /// Returns the workers that `record` puts in quarantine because of their crashes. It checks `a` and `ab`, which are
    /// workers of a plugin, and `own`, which is a worker of the agent itself.
    private func quarantined(_ record: FaultRecord) -> [String] {
        ["a", "ab", "own"].filter { record.quarantineReason(of: $0, plugin: $0 == "own" ? nil : "A.so") != nil }
    }

    @Test("three crashes within ten minutes cause a quarantine")
    func limit() {
        #expect(self.quarantined(self.record(worker: "a", at: [0, 1])) == [])
        #expect(self.quarantined(self.record(worker: "a", at: [0, 1, 601])) == [])
        #expect(self.quarantined(self.record(worker: "a", at: [0, 1, 601, 601])) == ["a"])
    }

    @Test("a crash counts for one worker, for all workers of a plugin, or for nobody")
    func blame() {
        #expect(self.quarantined(self.record(worker: "a")) == ["a"])
        #expect(self.quarantined(self.record(worker: nil, plugin: "A.so")) == ["a", "ab"])
        #expect(self.quarantined(self.record(worker: nil)) == [])
    }

    @Test("a resume or a new version ends a quarantine, but only a resume ends a park")
    func end() {
        var record = self.record(worker: nil, plugin: "A.so")
        record.park("ab", at: Date())
        record.resume("a")
        record.setVersion(1, of: "A.so")
        #expect(self.quarantined(record) == ["ab"])
        record.setVersion(2, of: "A.so")
        #expect(self.quarantined(record) == [] && record.parkReason(of: "ab") != nil)
        record.resume("ab")
        #expect(record.parkReason(of: "ab") == nil)
    }
}
