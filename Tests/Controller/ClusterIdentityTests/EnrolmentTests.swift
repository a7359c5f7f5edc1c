import Foundation
import HoldfastClusterIdentity
import NIOSSL
import Testing

@Suite struct EnrolmentTests {
    private enum Peer: CaseIterable {
        case silent, empty, otherList, wrongAddress, enrolling, follower, leader, foreignFollower
    }

    private func answer(_ peer: Peer, at index: Int, in list: [ClusterController]) -> Enrolment.Answer? {
        let state: Enrolment.Answer.State
        switch peer {
        case .silent: return nil
        case .empty, .otherList, .wrongAddress: state = .empty
        case .enrolling: state = .enrolling
        case .follower: state = .member(cluster: "a", leadingTerm: nil)
        case .leader: state = .member(cluster: "a", leadingTerm: UInt64(index + 1))
        case .foreignFollower: state = .member(cluster: "b", leadingTerm: nil)
        }
        return .init(
            address: peer == .wrongAddress ? "other:1" : list[index].address,
            state: state,
            controllers: peer == .otherList ? list.reversed() : list
        )
    }

    @Test(
        "only the first address founds, and only if all are empty; otherwise a controller joins the newest leader or waits",
        arguments: [1, 3, 5]
    )
    func allAnswers(size: Int) {
        let list = (1...UInt64(size)).map { ClusterController(id: $0, addresses: "host\($0):1") }
        let combinations = list.reduce([[Peer]()]) { all, _ in
            all.flatMap { start in Peer.allCases.map { start + [$0] } }
        }
        for peers in combinations {
            var answers: [String: Enrolment.Answer] = [:]
            for index in list.indices { answers[list[index].address] = self.answer(peers[index], at: index, in: list) }
            for own in Set([0, size - 1]) {
                let hasTwin = [.follower, .leader, .foreignFollower].contains(peers[own])
                let mayFound = own == 0 && !hasTwin && peers.dropFirst().allSatisfy { $0 == .empty }
                let leader = hasTwin || peers.contains(.foreignFollower) ? nil : peers.lastIndex(of: .leader)
                let isRight =
                    switch Enrolment.step(of: list[own], in: list, answers: answers, problems: [:]) {
                    case .found: mayFound
                    case .join(let address, let request):
                        address == leader.map { list[$0].address } && request.replacedID == list[own].id
                    case .wait: !mayFound && leader == nil
                    }
                guard !isRight else { continue }
                Issue.record("controller \(own) decides wrongly after \(peers)")
                return
            }
        }
    }

    @Test("each founding gets a new cluster id, and the certificate of a member does not prove the secret")
    func foundings() throws {
        let secret = try ClusterSecret(administratorToken: "token")
        let clusters = try (1...2).map { _ in
            try ClusterBootstrap(controllers: [.init(id: 1, addresses: "a:1")], secret: secret)
        }
        let certificate = try NIOSSLCertificate(
            bytes: Array(clusters[0].controllers[0].certificate.certificate.utf8),
            format: .pem
        )
        #expect(throws: IdentityError.self) { try clusters[1].identities()[0].peerID(of: certificate) }
        #expect(try !ClusterSecret.isProved(by: certificate, to: clusters[0].identities()[0]))
    }

    @Test("the file of a secret may have 64 KiB", arguments: [0, 1])
    func size(excess: Int) throws {
        let file = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: file) }
        let text = try ClusterSecret(administratorToken: "token").text()
        try Data((text + String(repeating: " ", count: ClusterSecret.largestFile + excess - text.utf8.count)).utf8)
            .write(to: file)
        #expect(((try? ClusterSecret(path: file.path)) != nil) == (excess == 0))
    }
}
