import FoundationEssentials
import HoldfastExternalPrograms
import Testing

@testable import HoldfastProcesses

@Suite struct GuardMessageTests {
    /// Expects that a message survives its encoding, and that no part of it is accepted.
    private func check<Message: GuardMessage>(_ message: Message) {
        let bytes = message.bytes
        #expect(Message(line: Data(bytes).base64EncodedData()).map { "\($0)" } == "\(message)")
        #expect(bytes.indices.allSatisfy { Message(bytes: Array(bytes[..<$0])) == nil })
    }

    @Test("every report and request arrives whole, or not at all")
    func reports() {
        var outcome = ProgramOutcome(error: "an error\nin two lines")
        (outcome.termination, outcome.runTime, outcome.leftBehind) = (.signalled(9), .seconds(3), "sleep")
        (outcome.isLate, outcome.kill) = (true, .init(cause: .deadline, process: "", hadSignal: true))
        let reports: [GuardReport] = [
            .started(7, notifySocket: nil), .notification("READY=1", isFromFirst: true), .late,
            .protected(process: "a"),
            .denied(process: "b"), .survivor(process: "c"), .ended(outcome), .ended(ProgramOutcome()),
        ]
        for report in reports { self.check(report) }
        self.check(GuardRequest.event(.deadlines(ProgramDeadlines(stop: .seconds(1), kill: .seconds(2)))))
        self.check(GuardRequest.received(2, isForGroup: true))
    }

    @Test("a launch keeps all its settings, and arguments that are not UTF-8")
    func launch() {
        var service = ServiceOptions(
            stopSignal: 2,
            signalTo: .all,
            stopTimeout: .seconds(4),
            address: "192.0.2.1/24",
            device: "eth0"
        )
        service.allowsNewPrivileges = true
        for isolation in [nil, Launch.Isolation(directory: "/srv", user: "web", fileMask: 0o27, fileLimit: 99)] {
            self.check(
                Launch(
                    arguments: [[0xFF, 10], []],
                    environment: ["NAME": "värde"],
                    service: service,
                    deadlines: ProgramDeadlines(stop: .seconds(1), kill: .seconds(2)),
                    usesNotifications: false,
                    isolation: isolation
                )
            )
        }
    }
}
