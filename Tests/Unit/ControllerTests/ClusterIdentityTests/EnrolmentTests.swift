import Foundation
import HoldfastController
import HoldfastWire
import NIOSSL
import Testing

@Suite struct EnrolmentTests {
    private enum Peer: CaseIterable {
        case silent, empty, objecting, otherList, wrongAddress, enrolling, follower, leader, foreignFollower
    }

    private func answer(_ peer: Peer, at index: Int, in list: [ClusterController]) -> Enrolment.Answer? {
        let state: Enrolment.Answer.State
        switch peer {
        case .silent: return nil
        case .empty, .objecting, .otherList, .wrongAddress: state = .empty
        case .enrolling: state = .enrolling
        case .follower: state = .member(cluster: "a", leadingTerm: nil)
        case .leader: state = .member(cluster: "a", leadingTerm: UInt64(index + 1))
        case .foreignFollower: state = .member(cluster: "b", leadingTerm: nil)
        }
        var answer = Enrolment.Answer(
            address: peer == .wrongAddress ? "other:1" : list[index].address,
            state: state,
            controllers: peer == .otherList ? list.reversed() : list
        )
        if [.empty, .enrolling].contains(state) { answer.process = "\(index) \(peer)" }
        answer.objection = peer == .objecting ? "no" : nil
        return answer
    }

    @Test(
        "only the first address founds, on an order and if all are empty; otherwise a controller joins the newest leader or waits",
        arguments: [
            (1, nil), (3, nil), (1, .restore), (3, .restore), (1, .newCluster), (3, .newCluster), (5, .newCluster),
        ] as [(Int, Enrolment.Order?)]
    )
    func allAnswers(size: Int, order: Enrolment.Order?) throws {
        let list = (1...UInt64(size)).map { ClusterController(id: $0, addresses: "host\($0):1") }
        let combinations = list.reduce([[Peer]()]) { all, _ in
            all.flatMap { start in Peer.allCases.map { start + [$0] } }
        }
        let selves = try list.indices.map { try #require(self.answer(.empty, at: $0, in: list)) }
        for peers in combinations {
            var answers: [String: Enrolment.Answer] = [:]
            for index in list.indices { answers[list[index].address] = self.answer(peers[index], at: index, in: list) }
            for own in Set([0, size - 1]) {
                let hasTwin = ![.silent, .empty, .wrongAddress].contains(peers[own])
                let areEmpty = peers.allSatisfy { $0 == .empty || $0 == .objecting && order == .restore }
                let mayFound = own == 0 && order != nil && areEmpty && !hasTwin
                let leader = hasTwin || peers.contains(.foreignFollower) ? nil : peers.lastIndex(of: .leader)
                let isRight =
                    switch Enrolment.step(of: selves[own], order: order, answers: answers, problems: [:]) {
                    case .found: mayFound
                    case .join(let address, let request):
                        address == leader.map { list[$0].address } && request.replacedID == list[own].id
                    case .wait: !mayFound && leader == nil
                    case .refuse: own != 0 && order != nil && leader == nil
                    }
                guard !isRight else { continue }
                Issue.record("controller \(own) decides wrongly after \(peers)")
                return
            }
        }
    }

    @Test("a new secret founds only its own list, and a secret without a list only restores")
    func founders() throws {
        func mayFound(_ addresses: [Substring], founders: [String]?) throws -> Bool {
            let text = try ClusterSecret(administratorToken: "token", founders: founders).text()
            let secret = try JSONDecoder().decode(ClusterSecret.self, from: Data(text.utf8))
            let list = addresses.map { ClusterController(id: 1, addresses: $0) }
            return secret.objection(toFounding: list, now: Date()) == nil
        }
        #expect(try mayFound(["c:1", "b:1", "a:1"], founders: ["a:1", "b:1", "c:1"]))
        #expect(try !mayFound(["a:1"], founders: ["a:1", "b:1", "c:1"]))
        #expect(try !mayFound(["a:1"], founders: nil))
    }

    @Test("a secret founds an empty cluster only within a day")
    func oldSecret() throws {
        let start = Date(timeIntervalSince1970: 1_800_000_000)
        let secret = try ClusterSecret(administratorToken: "token", founders: ["a:1"], now: start)
        let list = [ClusterController(id: 1, addresses: "a:1")]
        #expect(secret.objection(toFounding: list, now: start + 86_400) == nil)
        let objection = try #require(secret.objection(toFounding: list, now: start + 86_401))
        #expect(objection.contains("--from") && objection.contains("secret create"))
    }

    @Test("a secret restores no backup that is known to have another authority, unless the secret is new or later")
    func foreignBackup() throws {
        let start = Date(timeIntervalSince1970: 1_800_000_000)
        func secret(day: Double, isFirst: Bool = false, model: String? = nil) throws -> ClusterSecret {
            var secret = try ClusterSecret(
                administratorToken: "t",
                founders: isFirst ? ["a:1"] : nil,
                now: start + day * 86_400
            )
            secret.model = model
            return try JSONDecoder().decode(ClusterSecret.self, from: Data(secret.text().utf8))
        }
        let own = try secret(day: 5, isFirst: true)
        let origin = BackupOrigin(position: .init(cluster: "1", time: 0), members: [])
        let unnamed = BackupHeader(model: "own", seconds: 0, origin: origin)
        var backup = unnamed
        backup.origin?.name(authorities: own.authority.certificate)
        let rows: [(secret: ClusterSecret, restores: Bool)] = [
            (own, true), (try secret(day: 29, isFirst: true), true), (try secret(day: 28, isFirst: true), false),
            (try secret(day: 6, model: "own"), true), (try secret(day: 4, model: "own"), false),
            (try secret(day: 6, model: "other"), false), (try secret(day: 30, model: "other"), false),
            (try secret(day: 6), true), (try secret(day: 4), false),
        ]
        let now = start + 30 * 86_400
        for (number, row) in rows.enumerated() {
            #expect((row.secret.objection(toRestoring: backup, now: now) == nil) == row.restores, "row \(number)")
            #expect(row.secret.objection(toRestoring: unnamed, now: now) == nil)
        }
    }

    @Test("an empty controller does not join an incompatible release")
    func otherRelease() throws {
        let list = (1...3).map { ClusterController(id: $0, addresses: "host\($0):1") }
        let own = try #require(self.answer(.empty, at: 0, in: list))
        var leader = try #require(self.answer(.leader, at: 1, in: list))
        leader.protocols = 9...9
        let step = Enrolment.step(of: own, order: nil, answers: [leader.address: leader], problems: [:])
        #expect("\(step)".contains("upgrade the older"))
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
