import DependencyEngine
import FoundationEssentials

/// A setting that is a whole number in a range.
@propertyWrapper package struct InRange: Codable, Equatable, Sendable, CustomStringConvertible {
    package var wrappedValue: Int
    private let range: ClosedRange<Int>

    package init(wrappedValue: Int, _ range: ClosedRange<Int>) {
        (self.wrappedValue, self.range) = (wrappedValue, range)
    }

    package init(from decoder: any Decoder) throws {
        let range = ((decoder as? SettingsDecoder)?.defaultValue as? Self)?.range ?? .min ... .max
        self.init(wrappedValue: try Int(from: decoder), range)
        guard range.contains(self.wrappedValue) else {
            throw SettingProblem("must be from \(range.lowerBound) to \(range.upperBound)")
        }
    }

    package func encode(to encoder: any Encoder) throws { try self.wrappedValue.encode(to: encoder) }
    package var description: String { "\(self.wrappedValue)" }
}

/// A setting that is a path. A relative path starts at the directory of the settings file. If the setting comes from a
/// systemd credential, the value is the path of the credential's file.
package struct PathSetting: Codable, Equatable, Sendable, CustomStringConvertible {
    /// The absolute path. Symbolic links are not resolved, because a deployment may change them while the agent runs.
    package let path: String

    package init(_ path: String) { self.path = path }

    package init(from decoder: any Decoder) throws {
        let (text, settings) = (try String(from: decoder), decoder as? SettingsDecoder)
        guard !text.isEmpty else { throw SettingProblem("must be a path") }
        if case .credential(let file) = settings?.source {
            self.init(file.path)
        } else {
            let parent = settings?.sources.path.map {
                URL(filePath: $0).standardizedFileURL.deletingLastPathComponent()
            }
            self.init(URL(filePath: text, relativeTo: parent).absoluteURL.path)
        }
    }

    package func encode(to encoder: any Encoder) throws { try self.path.encode(to: encoder) }
    package var description: String { self.path }
}
