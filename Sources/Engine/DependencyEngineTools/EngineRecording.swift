public import DependencyEngine

extension Engine {
    /// Returns the messages that the engine has recorded, and the actions that resulted from them. A test can use the
    /// recording to repeat the run. Returns nil if `EngineConfiguration.recordedMessageLimit` is 0.
    public func recording() -> EngineRecording? {
        let (machine, messages, _) = self.snapshot()
        return messages.map { EngineRecording($0, machine) }
    }
}

/// The messages that an engine has processed, with their times, so that a test can repeat what the engine did.
///
/// A recording contains the declarations of manifolds and the texts of errors, but not the values that workers provide.
/// Its JSON keys do not change between versions.
///
/// A recording may come from an unknown source. So decoding throws an error if the recording exceeds `maximumEvents`,
/// `maximumActions` or `maximumText`.
public struct EngineRecording: Codable, Sendable, Hashable {
    /// The version of the format that this library reads and writes.
    public static let currentFormat = 2
    /// The maximum number of events that can be decoded. An event that installs 10 manifolds counts as 10 events.
    public static let maximumEvents = 1_000_000
    /// The maximum number of actions that can be decoded. Each input, group and removed manifold also counts as an
    /// action.
    public static let maximumActions = 10_000_000
    /// The maximum number of bytes in a single text that can be decoded, such as a name or an action.
    public static let maximumText = 16_384

    /// The version of this recording's format.
    public var format: Int
    /// Whether the recording contains all messages. It is false if there were more messages than
    /// `EngineConfiguration.recordedMessageLimit` allows, or if the format of a decoded recording is not supported.
    public var isComplete: Bool
    var configuration: Configuration
    var events: [RecordedEvent]

    /// The number of recorded events.
    public var eventCount: Int { self.events.count }

    enum CodingKeys: String, CodingKey {
        case format, configuration, events
        case isComplete = "complete"
    }

    struct Configuration: Codable, Sendable, Hashable {
        var settleWindow = RecordedTime(.zero)
        var startDeadline = RecordedTime(.zero)
        var shutdownDeadline: RecordedTime?
        /// The seed as text, because many JSON parsers round large numbers.
        var seed = "0"

        enum CodingKeys: String, CodingKey {
            case seed
            case settleWindow = "settle-window"
            case startDeadline = "start-deadline"
            case shutdownDeadline = "shutdown-deadline"
        }
    }

    /// Creates a recording of the stored messages.
    ///
    /// - Parameter machine: The `EngineMachine` that has processed the messages. It provides the names of the
    ///   manifolds.
    init(_ log: MessageLog, _ machine: EngineMachine) {
        self.format = Self.currentFormat
        self.isComplete = !log.isFull
        self.configuration = Configuration(
            settleWindow: RecordedTime(machine.configuration.settleWindow),
            startDeadline: RecordedTime(machine.configuration.startDeadline),
            shutdownDeadline: machine.configuration.shutdownDeadline.map { RecordedTime($0) },
            seed: "\(machine.configuration.seed)"
        )
        self.events = log.entries.map { RecordedEvent($0, machine) }
    }

    /// Decodes a recording. If its format is not supported, only the number of the format is decoded, so that
    /// `replay()` can report it.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        self.format = try container.decode(Int.self, forKey: .format)
        (self.isComplete, self.configuration, self.events) = (false, Configuration(), [])
        guard self.format == Self.currentFormat else { return }
        self.isComplete = try container.decode(Bool.self, forKey: .isComplete)
        self.configuration = try container.decode(Configuration.self, forKey: .configuration)
        var size = RecordingSize()
        var list = try container.nestedUnkeyedContainer(forKey: .events)
        while !list.isAtEnd {
            let event = try list.decode(RecordedEvent.self)
            size.add(event)
            if let problem = size.problem {
                throw DecodingError.dataCorruptedError(in: list, debugDescription: problem)
            }
            self.events.append(event)
        }
    }

    /// Processes the recorded messages again with the rules of an engine, but without a clock, tasks or workers.
    /// Returns all resulting actions as short texts.
    ///
    /// Throws an error if the recording is damaged or has an unsupported format. Also throws an error at the first
    /// action that differs from the recorded one. With the version of the library that made the recording, there is no
    /// difference. With another version, the first difference shows a rule that has changed.
    @discardableResult
    public func replay() throws(ReplayError) -> [String] {
        guard self.format == Self.currentFormat else {
            throw .otherFormat(self.format, supported: Self.currentFormat)
        }
        guard let seed = UInt64(self.configuration.seed) else {
            throw .damaged(index: 0, problem: "its seed is not a number")
        }
        var machine = EngineMachine(
            configuration: EngineConfiguration(
                settleWindow: self.configuration.settleWindow.duration,
                startDeadline: self.configuration.startDeadline.duration,
                shutdownDeadline: self.configuration.shutdownDeadline?.duration,
                seed: seed,
                // Like the recorded engine, this one must not reuse the indices of removed names.
                recordedMessageLimit: 1
            )
        )
        var lines: [String] = []
        for (index, event) in self.events.enumerated() {
            let actions = try event.replay(in: &machine, index: index).map { $0.line(in: machine) }
            if actions != event.actions {
                let common = zip(actions, event.actions).prefix { $0 == $1 }.count
                throw .differs(
                    index: index,
                    event: event.kind.rawValue + (event.manifold.map { " \($0)" } ?? ""),
                    expected: common < event.actions.count ? event.actions[common] : nil,
                    got: common < actions.count ? actions[common] : nil
                )
            }
            lines += actions
        }
        return lines
    }
}

/// Why a recording could not be replayed.
public enum ReplayError: Error, Sendable, Hashable, CustomStringConvertible {
    /// This library does not support the format of the recording.
    case otherFormat(Int, supported: Int)
    /// An event caused another action than in the recording. `got` is the action in the replay, and `expected` the
    /// recorded one. Nil means that there was no further action. `index` identifies the event. It is 0 for the first
    /// event.
    case differs(index: Int, event: String, expected: String?, got: String?)
    /// An event or the seed is not valid. `index` identifies the event. It is 0 for the first event, and for the seed.
    case damaged(index: Int, problem: String)

    /// One sentence that says what is wrong.
    public var description: String {
        func quoted(_ action: String?) -> String { action.map { "\"\($0)\"" } ?? "no further action" }
        return switch self {
        case .otherFormat(let format, let supported):
            "the recording has format \(format); this engine replays format \(supported)"
        case .differs(let index, let event, let expected, let got):
            "event \(index) (\(event)) led to \(quoted(got)), but the recording contains \(quoted(expected))"
        case .damaged(let index, let problem):
            "event \(index) of the recording is damaged: \(problem)"
        }
    }
}

/// Measures the events that were decoded so far, to compare them with the limits of `EngineRecording`.
struct RecordingSize {
    var weight = 0
    var actions = 0
    private var longestText = 0

    mutating func add(_ event: RecordedEvent) {
        let installed = event.installed ?? []
        self.weight += max(installed.count, 1)
        self.actions += event.actions.count + (event.removed?.count ?? 0)
        var texts = event.actions + (event.removed ?? [])
        texts += [event.manifold, event.failure?.message, event.text].compactMap(\.self)
        for manifold in installed {
            let groups = (manifold.joins ?? []) + (manifold.collects ?? [])
            self.actions += manifold.edges.count + groups.count
            texts += [manifold.name, manifold.site, manifold.type]
            texts += manifold.edges.flatMap { [$0.name, $0.type] } + groups.flatMap { [$0.name, $0.type, $0.site] }
        }
        self.longestText = max(self.longestText, texts.map(\.utf8.count).max() ?? 0)
    }

    var problem: String? {
        let (events, actions, text) =
            (EngineRecording.maximumEvents, EngineRecording.maximumActions, EngineRecording.maximumText)
        if self.weight > events { return "more than \(events) events" }
        if self.actions > actions { return "more than \(actions) actions" }
        return self.longestText > text ? "a text of more than \(text) bytes" : nil
    }
}
