package import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastUtilities

/// Whole seconds since 1970.
package typealias UnixSeconds = Int

/// The time zone in which a schedule is read.
package struct LocalZone: Sendable {
    /// Hosts whose zones have the same name agree on each scheduled time.
    package let name: String
    /// Returns how many seconds the local time is ahead of UTC at a moment.
    package let offset: @Sendable (UnixSeconds) -> Int

    package init(name: String, offset: @escaping @Sendable (UnixSeconds) -> Int) {
        (self.name, self.offset) = (name, offset)
    }

    package static let utc: LocalZone = .init(name: "UTC") { _ in 0 }

    /// The zone of this process, which the C library reads once.
    package static let current: Result<LocalZone, ConfigurationError> = {
        let variable: String? = getenv("TZ").map { String(String(cString: $0).trimmingPrefix(":")) }
        let directory: String = getenv("TZDIR").map { String(cString: $0) } ?? "/usr/share/zoneinfo"
        let file: String = variable.map { $0.hasPrefix("/") ? $0 : "\(directory)/\($0)" } ?? "/etc/localtime"
        var status: stat = .init()
        let isFile: Bool = stat(file, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
        // The C library silently uses UTC instead of a zone that it does not know.
        if let variable, !isFile, variable.wholeMatch(of: /|(Etc\/)?(UTC|GMT)|([A-Za-z]{3,}|<.+>)[+-]?[0-9].*/) == nil {
            return .failure(
                .init(
                    "cannot use the unknown time zone TZ=\(variable): use a name such as Europe/Berlin, and install tzdata"
                )
            )
        }
        let now: UnixSeconds = .init(currentUnixTime)
        let months: [tm] = (0..<12).map { Self.localTime(now + $0 * 31 * 86_400) }
        if months.allSatisfy({ $0.tm_gmtoff == 0 }) { return .success(.utc) }
        // A zone has no name if its file is a copy, or is mounted over that of UTC in a container.
        let path: String =
            variable == nil ? (try? FileManager.default.destinationOfSymbolicLink(atPath: file)) ?? file : file
        let name: String? = isFile ? path.firstMatch(of: /zoneinfo\/(.*)/).map { String($0.1) } : nil
        let abbreviations: [String] = Set(months.map { String(cString: $0.tm_zone) }).sorted()
        let text: String = name.flatMap { $0.hasSuffix("UTC") ? nil : $0 } ?? abbreviations.joined(separator: "/")
        return .success(LocalZone(name: text.cut(to: 48)) { Self.localTime($0).tm_gmtoff })
    }()

    private static func localTime(_ time: UnixSeconds) -> tm {
        var (time, parts): (time_t, tm) = (time, tm())
        localtime_r(&time, &parts)
        return parts
    }
}
