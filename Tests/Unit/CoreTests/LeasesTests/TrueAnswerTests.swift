import Testing

@testable import HoldfastLeases

@Suite struct TrueAnswerTests {
    private var scene = Scene()
    private let team = StoredModel(uuid: "model", number: 1, tokensAbove: 0)

    private mutating func resolve(_ operation: LeaseOperation) throws -> OperationResult {
        // The answer must also survive a snapshot.
        self.scene.state = try LeaseState(decoding: self.scene.state.encodedSnapshot())
        return self.scene.apply(.resolve(key("db"), operation.id, notAfter: operation.notAfter))
    }

    private mutating func setModel(_ model: StoredModel?) -> OperationResult {
        self.scene.apply(.changeModel("team", to: model, version: self.scene.state.accounts.version))
    }

    @Test("guarantee 3: a denied claim or extension stays denied, also when the next tenure is revoked")
    mutating func denial() throws {
        self.scene.claim(by: "a")
        let revoke = self.scene.operation(.revoke(key("db"), holder: nil, force: false))
        _ = self.scene.apply(revoke)
        let denied = [
            self.scene.operation(.extend(key("db"), holder: "a", milliseconds: 5_000)),
            self.scene.operation(.claim(key("db"), holder: "a", milliseconds: 5_000)),
        ]
        let revoking = OperationResult.revoking(remainingMilliseconds: 5_000)
        #expect(try self.resolve(revoke) == .resolved(.applied(revoking)))
        for operation in denied {
            #expect(self.scene.apply(operation).0 == revoking)
            #expect(try self.resolve(operation) == .resolved(.denied(revoking)))
        }
        self.scene.claim(by: "b", clock: 6_000)
        self.scene.revoke(by: nil)
        for operation in denied {
            #expect(self.scene.apply(operation).0 == .revoked)
            #expect(try self.resolve(operation) == .resolved(.denied(.revoked)))
        }
    }

    @Test("guarantee 3: an operation that a limit has refused is resolved as refused")
    mutating func refusal() throws {
        for number in 1...LeaseLimits.pinsPerKey { self.scene.pin(by: "\(number)") }
        let pin = self.scene.operation(.pin(key("db"), entity: "more"))
        let result = self.scene.apply(pin).0
        #expect(result == .refused(OperationResult.Limit.pins))
        #expect(try self.resolve(pin) == .resolved(.denied(result)))
    }

    @Test(
        "guarantee 1: of a claim or a pin and the removal of its model, only the first succeeds",
        arguments: [
            LeaseCommand.claim(key("db"), holder: "a", milliseconds: 5_000), .pin(key("db"), entity: "a"),
            .candidate(key("db"), holder: "a", milliseconds: 5_000, priority: 0, requestsHandover: false),
        ]
    )
    mutating func removal(command: LeaseCommand) throws {
        #expect(self.setModel(self.team) == .accountChanged && self.setModel(nil) == .accountChanged)
        self.scene.state = try LeaseState(decoding: self.scene.state.encodedSnapshot())
        let late = self.scene.operation(command)
        let result = self.scene.apply(late).0
        #expect("\(result)".contains("the model was removed") && !self.scene.state.hasLeases(inModel: "model"))

        #expect(self.setModel(self.team) == .accountChanged)
        #expect(self.scene.apply(late).0 == result)
        #expect(try self.resolve(late) == .resolved(.denied(result)))
        self.scene.apply(command)
        #expect(self.setModel(nil) == .notHeld && self.scene.state.accounts.models["team"] == self.team)
    }

    @Test("until the cluster has switched, the rules are those of the previous release")
    mutating func beforeTheSwitch() throws {
        self.scene.version = 9
        _ = self.setModel(self.team)
        self.scene.claim(by: "a")
        self.scene.revoke(by: nil)
        let extend = self.scene.operation(.extend(key("db"), holder: "a", milliseconds: 5_000))
        let result = self.scene.apply(extend).0
        #expect(try self.resolve(extend) == .resolved(.applied(result)))
        #expect(self.setModel(nil) == .accountChanged && self.scene.state.removedModels.uuids.isEmpty)
    }

    @Test("the state remembers only the latest removed models")
    func limit() {
        var removed = RemovedModels()
        for number in 0...RemovedModels.limit { removed.insert("\(number)") }
        #expect(!removed.contains("0") && removed.contains("1") && removed.uuids.count == RemovedModels.limit)
    }
}
