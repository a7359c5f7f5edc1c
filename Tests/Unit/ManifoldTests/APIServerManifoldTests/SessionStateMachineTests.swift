import HoldfastLeases
import NIOCore
import Testing

@testable import HoldfastManifolds

@Suite struct SessionStateMachineTests {
    private let start = NIODeadline.uptimeNanoseconds(1_000_000_000)

    private func machine() -> APISession.StateMachine {
        APISession.StateMachine(limits: SessionLimits(), now: self.start)
    }

    private func client(_ tag: String) throws -> APIClient {
        APIClient(
            tag: try #require(EntityTag(tag)),
            account: nil,
            models: ModelAccess(defaultUUID: "m"),
            quota: AccountQuota(1, role: .admin, APILimits(), sharing: SharedQuota()),
            address: ""
        )
    }

    @Test("a connection without a login is closed after 10 seconds")
    func noLogin() {
        let machine = self.machine()
        #expect(machine.checkTimeout(now: self.start) == .checkAgain(at: self.start + .seconds(10)))
        #expect(machine.checkTimeout(now: self.start + .seconds(10)) == .closeConnection("no login in time"))
    }

    @Test("a user's connection has no ping timeout")
    func silentUser() throws {
        var machine = self.machine()
        machine.loggedIn(as: try self.client("user-admin"), now: self.start)
        #expect(machine.checkTimeout(now: self.start + .hours(100)) == .none)
    }

    @Test("an agent's connection is closed three minutes after its last ping")
    func silentAgent() throws {
        var machine = self.machine()
        machine.loggedIn(as: try self.client("unit-mysql-0"), now: self.start)
        #expect(machine.checkTimeout(now: self.start + .seconds(179)) == .checkAgain(at: self.start + .minutes(3)))
        machine.pinged(now: self.start + .seconds(179))
        #expect(machine.checkTimeout(now: self.start + .minutes(3)) == .checkAgain(at: self.start + .seconds(359)))
        #expect(machine.checkTimeout(now: self.start + .seconds(359)) == .closeConnection("no ping in time"))
    }

    @Test("a ping before login does not extend the login timeout")
    func earlyPing() {
        var machine = self.machine()
        machine.pinged(now: self.start + .seconds(9))
        #expect(machine.checkTimeout(now: self.start + .seconds(10)) == .closeConnection("no login in time"))
    }

    @Test("the tenth failed login exceeds the limit")
    func failedLogins() {
        var machine = self.machine()
        let answers = (1...10).map { _ in machine.loginFailed() }
        #expect(answers == Array(repeating: false, count: 9) + [true])
    }

    @Test("a second login replaces the session's client, unless the connection is closed")
    func secondLogin() throws {
        var machine = self.machine()
        machine.loggedIn(as: try self.client("user-admin"), now: self.start)
        machine.loggedIn(as: try self.client("user-other"), now: self.start)
        #expect(machine.client?.tag == EntityTag("user-other"))
        _ = machine.connectionClosed()
        machine.loggedIn(as: try self.client("user-admin"), now: self.start)
        #expect(machine.client == nil)
    }

    @Test("closing the connection returns the running calls for cancellation and rejects new ones")
    func closing() async throws {
        var machine = self.machine()
        let task = Task {}
        let numbers = (1...3).compactMap { _ in machine.beginCall(isWait: false) }
        try #require(numbers.count == 3)
        let started = numbers[0...1].map { machine.callStarted($0, .cancel(task)) }
        #expect(started == [true, true])
        machine.endCall(numbers[1])
        #expect(machine.callCount == 2)
        let cancelled = machine.connectionClosed()
        #expect(cancelled.map(\.task) == [task])
        let late = (machine.callStarted(numbers[2], .cancel(task)), machine.beginCall(isWait: false))
        #expect(late == (false, nil))
        #expect(machine.client == nil)
        #expect(machine.callCount == 0)
    }

    @Test("a call that ends before its task is registered is removed completely")
    func quickCall() throws {
        var machine = self.machine()
        let begun = machine.beginCall(isWait: false)
        let number = try #require(begun)
        machine.endCall(number)
        let isOpen = machine.callStarted(number, .cancel(Task {}))
        #expect(isOpen)
        #expect(machine.callCount == 0)
    }

    @Test("endWaits ends running waits and rejects new ones, but keeps other calls")
    func stopping() throws {
        var machine = self.machine()
        let (call, wait) = (Task {}, Task {})
        let numbers = [false, true, true].compactMap { machine.beginCall(isWait: $0) }
        try #require(numbers.count == 3)
        let started = [machine.callStarted(numbers[0], .cancel(call)), machine.callStarted(numbers[1], .cancel(wait))]
        #expect(started == [true, true])
        let ended = machine.endWaits()
        #expect(ended.map(\.task) == [wait])
        let isStarted = machine.callStarted(numbers[2], .cancel(wait))
        #expect(!isStarted)
        let late = (machine.beginCall(isWait: true), machine.beginCall(isWait: false))
        #expect(late.0 == nil)
        #expect(late.1 != nil)
    }
}

extension APISession.StateMachine.Ending {
    fileprivate var task: Task<Void, Never>? {
        switch self {
        case .cancel(let task): task
        case .answer: nil
        }
    }
}
