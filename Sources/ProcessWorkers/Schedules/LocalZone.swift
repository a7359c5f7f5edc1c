package import DependencyEngine
import Glibc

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
        let now: UnixSeconds = time(nil)
        let seasons: [tm] = [now, now + 182 * 86_400].map(Self.localTime)
        if seasons.allSatisfy({ $0.tm_gmtoff == 0 }) { return .success(.utc) }
        // A zone has no name if its file is a copy, or is mounted over that of UTC in a container.
        let path: UnsafeMutablePointer<CChar>? = realpath(file, nil)
        defer { free(path) }
        let name: String? = path.map { String(cString: $0) }?.firstMatch(of: /zoneinfo\/(.*)/).map { String($0.1) }
        let abbreviations: [String] = Set(seasons.map { String(cString: $0.tm_zone) }).sorted()
        let text: String = name.flatMap { $0.hasSuffix("UTC") ? nil : $0 } ?? abbreviations.joined(separator: "/")
        return .success(LocalZone(name: text.cut(to: 48)) { Self.localTime($0).tm_gmtoff })
    }()

    private static func localTime(_ time: UnixSeconds) -> tm {
        var (time, parts): (time_t, tm) = (time, tm())
        localtime_r(&time, &parts)
        return parts
    }
}
