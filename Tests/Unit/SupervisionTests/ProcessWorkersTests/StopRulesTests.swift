import Glibc
import HoldfastExternalPrograms
import HoldfastUtilities
import Testing

@testable import HoldfastProcesses

@Suite struct StopRulesTests {
    private static func deadlines(_ stop: Int, _ kill: Int) -> StopRules.Event {
        .deadlines(ProgramDeadlines(stop: .seconds(stop), kill: .seconds(kill)))
    }

    /// Each row has the events, keyed by their time in seconds, and the signals that they cause. Process 1 is the first
    /// process, and process 2 is its child. The stop time is 10 s.
    private static let table: [([Int: StopRules.Event], String)] = [
        ([1: .stop, 2: .stop], "1: stop 1, 11: kill"),
        ([1: .stop, 3: .firstEnded(.exited(0))], "1: stop 1, 4: stop 2, 11: kill"),
        ([1: .stop, 9: .extend(.seconds(20))], "1: stop 1, 29: kill"),
        ([1: .stop, 2: .extend(.seconds(20)), 3: .extend(.seconds(1))], "1: stop 1, 22: kill"),
        ([1: .stop, 2: .extend(.seconds(1))], "1: stop 1, 11: kill"),
        ([1: .extend(.seconds(50)), 2: .stop], "2: stop 1, 12: kill"),
        ([0: Self.deadlines(15, 18), 1: .stop, 9: .extend(.seconds(20))], "1: stop 1, 18: kill"),
        ([0: Self.deadlines(5, 7), 4: Self.deadlines(8, 9)], "8: stop 1, 9: kill"),
        ([0: Self.deadlines(5, 7), 6: Self.deadlines(20, 22)], "5: stop 1, 7: kill"),
        ([1: Self.deadlines(0, 50), 2: Self.deadlines(0, 3)], "1: stop 1, 3: kill"),
        ([1: .firstEnded(.exited(0))], ""),
        ([1: .interrupted], ""),
        ([1: .interrupted, 2: .firstEnded(.exited(0))], "3: stop 2, 12: kill"),
        ([1: .kill], "1: kill"),
    ]

    @Test("a kill names a process even if the last search has ended early")
    func incompleteSearch() {
        var rules = StopRules(
            .init(signal: SIGTERM, signalTo: .server, timeLimit: .seconds(10), waitsForJobs: true),
            firstProcess: 1,
            deadlines: nil
        )
        let server = Descendant(
            id: 1,
            name: "server",
            group: nil,
            user: nil,
            isChild: true,
            isZombie: false,
            isGuard: false
        )
        rules.handle(.stop, now: .zero)
        _ = rules.stopSignals(for: [server], now: .zero)
        rules.searchEnded(at: .zero)
        _ = rules.stopSignals(for: [], now: .seconds(9))
        rules.searchEnded(at: .seconds(10))
        rules.advance(to: .seconds(10))
        #expect(rules.kill?.process == "server" && rules.kill?.hadSignal == true)
    }

    @Test(
        "each process gets the stop signal once, and no extension postpones a deadline",
        arguments: Self.table.indices
    )
    func signals(row: Int) {
        let (events, expected) = Self.table[row]
        var rules = StopRules(
            .init(signal: SIGINT, signalTo: .server, timeLimit: .seconds(10), waitsForJobs: true),
            firstProcess: 1,
            deadlines: nil
        )
        var (ids, seen) = ([pid_t(1), 2], [String]())
        for second in 0..<60 {
            if let event = events[second] { rules.handle(event, now: .seconds(second)) }
            if case .firstEnded = events[second] { ids = [2] }
            let processes = ids.map {
                Descendant(
                    id: $0,
                    name: "",
                    group: nil,
                    user: nil,
                    isChild: $0 == ids[0],
                    isZombie: false,
                    isGuard: false
                )
            }
            rules.advance(to: .seconds(second))
            if rules.isKilling {
                seen.append("\(second): kill")
                break
            }
            let signals = rules.stopSignals(for: processes, now: .seconds(second))
            seen += signals.filter { $0.signal == SIGINT }.map { "\(second): stop \($0.process)" }
        }
        #expect(seen.joined(separator: ", ") == expected)
    }

    @Test("a notification may have 4,096 bytes", arguments: [4_096, 4_097])
    func largestNotification(size: Int) throws {
        let socket = try #require(NotifySocket())
        defer { NotifySocket.remove(socket.path) }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: socket.path.utf8) }
        _ = withUnsafeBytes(of: address) {
            sendto(
                socket.descriptor,
                String(repeating: "x", count: size),
                size,
                0,
                $0.bindMemory(to: sockaddr.self).baseAddress,
                socklen_t($0.count)
            )
        }
        #expect(
            socket.receive(firstProcess: getpid(), others: [Descendant]())?.text.count == (size == 4_096 ? size : nil)
        )
    }
}
