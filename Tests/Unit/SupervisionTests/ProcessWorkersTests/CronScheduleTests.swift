import DependencyEngine
import Foundation
import ProcessWorkers
import Testing

/// `Tests/Programs/Stacks/next_times.py` compares many more schedules with croniter, and uses the C library's zones.
@Suite struct CronScheduleTests {
    private func time(_ text: String) throws -> Int { Int(try Date(text, strategy: .iso8601).timeIntervalSince1970) }

    @Test(
        "a schedule has the meaning that it has in Debian's cron",
        arguments: [
            ("0 3 * * *", "01-10T03:00 01-11T03:00"), ("@Daily", "01-10T00:00 01-11T00:00"),
            ("@weekly", "01-10T00:00 01-17T00:00"), (" 5,35\t*/12 * * * ", "01-09T12:05 01-09T12:35 01-10T00:05"),
            ("0 0 * Feb-mar/2 7", "02-07T00:00 02-14T00:00"), ("0 0 * * fri-7", "01-10T00:00 01-15T00:00"),
            ("0 0 13 * fri", "01-13T00:00 01-15T00:00"), ("0 0 */2 * fri", "01-15T00:00 01-29T00:00"),
            ("0 0 1-31/2 * fri", "01-11T00:00 01-13T00:00"), ("*/60 * 31 * *", "01-31T00:00 01-31T01:00"),
            ("0 0 30 2 mon", "02-01T00:00 02-08T00:00"),
        ]
    )
    func meaning(text: String, expected: String) throws {
        var now = try self.time("2027-01-09T12:00:00Z")
        for next in expected.split(separator: " ") {
            now = try #require(try CronSchedule(text).next(after: now, in: .utc))
            #expect(now == (try self.time("2027-\(next):00Z")))
        }
    }

    @Test(
        "a wrong schedule gets an error with its cause",
        arguments: [
            ("", "not 0"), ("0 0 3 * * *", "not 6"), ("0 3 * * * Europe/Berlin", "zone"), ("@reboot", "job: true"),
            ("@every 5m", "one of @annually"), ("60 * * * *", "minute '60'"), ("0 24 * * *", "0 to 23"),
            ("0 0 0 * *", "1 to 31"), ("0 0 * * monday", "such as sun"), ("0 0 ? * *", "'?'"), ("0 0 L * *", "'l'"),
            ("0 22-2 * * *", "backwards"), ("0 0 * * sat-sun", "backwards"), ("5/10 * * * *", "5-59/10"),
            ("*/0 * * * *", "1 to 60"), ("*/90 * * * *", "1 to 60"), ("1,,2 * * * *", "minute ''"),
            ("-1 * * * *", "'-1'"), ("+1 * * * *", "'+1'"), ("0 0 30 2 *", "never comes"),
            ("0 0 31 4,6 */2", "never comes"), (String(repeating: "0,", count: 252) + "0 * * * *", "512 bytes"),
        ]
    )
    func mistakes(text: String, cause: String) {
        let error = #expect(throws: ConfigurationError.self) { try CronSchedule(text) }
        #expect(error?.description.contains(cause) == true, "\(error?.description ?? "")")
    }

    @Test("the longest schedule and the rarest one are accepted")
    func limits() throws {
        _ = try CronSchedule(String(repeating: "0,", count: 251) + "00 * * * *")
        let next = try CronSchedule("0 0 29 2 */7").next(after: self.time("2088-03-01T00:00:00Z"), in: .utc)
        #expect(next == (try self.time("2128-02-29T00:00:00Z")))
    }

    @Test("the latest time of a period is found after any outage", arguments: ["* * * * *", "7 3 * * 1", "0 0 1 1 *"])
    func latest(text: String) throws {
        let (schedule, end) = (try CronSchedule(text), try self.time("2027-01-09T12:00:30Z"))
        let latest = try #require(schedule.latest(after: 0, upTo: end, in: .utc))
        #expect(schedule.next(after: latest - 1, in: .utc) == latest)
        #expect(try #require(schedule.next(after: latest, in: .utc)) > end)
        #expect(schedule.latest(after: latest, upTo: end, in: .utc) == nil)
        #expect(schedule.latest(after: latest - 1, upTo: latest, in: .utc) == latest)
    }
}
