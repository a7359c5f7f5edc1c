import Foundation
import HoldfastWire
import Testing

@testable import HoldfastClient

@Suite struct KubernetesLeaseTests {
    private let own = LeaseRecord(
        holder: "a",
        instance: "a/1/2",
        token: 7,
        duration: .milliseconds(2_001),
        value: "here",
        version: nil
    )
    private let now = Date(timeIntervalSince1970: 1_800_000_000.75)

    @Test("each write has another second, the time follows the clock, and a duration rounds up")
    func times() {
        let first = KubernetesLease(name: "job").storing(self.own, now: self.now)
        let second = first.storing(self.own, now: self.now)
        #expect(first.json["spec"]?["renewTime"] == "2027-01-15T08:00:00.750000Z")
        #expect(second.json["spec"]?["renewTime"] == "2027-01-15T08:00:01.750000Z")
        #expect(
            second.storing(self.own, now: self.now - 60).json["spec"]?["renewTime"] == "2027-01-15T07:59:00.750000Z"
        )
        #expect(second.json["spec"]?["acquireTime"] == "2027-01-15T08:00:00.750000Z")
        #expect(first.record.signOfLife != second.record.signOfLife)
        #expect(
            second.record.duration == .seconds(3) && second.record.instance == "a/1/2" && second.record.value == "here"
        )
    }

    @Test("a Lease that client-go has taken or released keeps only our token, and an empty one was never held")
    func others() throws {
        let text = KubernetesLease(name: "job").storing(self.own, now: self.now).json.description
        let taken = KubernetesLease(
            try .parse(text.replacing(#""holderIdentity":"a""#, with: #""holderIdentity":"b""#))
        ).record
        #expect(taken.holder == "b" && taken.instance == "" && taken.value == nil && taken.token == 7)
        let released = KubernetesLease(["spec": ["holderIdentity": "", "renewTime": "2027-01-15T08:00:00.000000Z"]])
            .record
        #expect(released.holder == nil && released.token == 1)
        #expect(KubernetesLease(["spec": [:]]).record.token == 0)
    }

    @Test("a name must be a DNS subdomain")
    func names() throws {
        for name in ["a", "a-1.b", String(repeating: "x", count: 253)] { try KubernetesLeaseStore.check(name) }
        for name in ["", "A", "a_b", "-a", "a.", "a/b", "a?b", "é", String(repeating: "x", count: 254)] {
            #expect(throws: LeaseClientError.self) { try KubernetesLeaseStore.check(name) }
        }
    }
}
