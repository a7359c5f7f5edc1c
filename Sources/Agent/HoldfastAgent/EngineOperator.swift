import DependencyEngine
import DependencyEngineTools
import FoundationEssentials
import HoldfastResources
import RPC

/// Executes the commands of `holdfast engine`. They arrive through the API server or through `EngineSocket`.
struct EngineOperator: EngineAccess {
    let engine: Engine
    let faultInjection: Bool
    let plugins: AgentPlugins

    func call(_ method: String, parameters: [UInt8]) async throws(EngineAccessError) -> [UInt8] {
        do {
            guard let parameters = try JSONValue.parse(parameters).object else {
                throw EngineAccessError.notValid("parameters must be an object")
            }
            return Array(try await self.execute(method, parameters))
        } catch let error as EngineAccessError {
            throw error
        } catch let error as JSONError {
            throw .notValid("\(error)")
        } catch EngineError.unknownManifold(let name) {
            throw EngineAccessError(
                code: "not found",
                message: "there is no worker \(name): 'holdfast engine report' lists all workers"
            )
        } catch let error as EngineError {
            throw EngineAccessError(code: "try again", message: error.description)
        } catch {
            throw EngineAccessError(code: "", message: "\(error)")
        }
    }

    private func execute(_ method: String, _ parameters: JSONObject) async throws -> Data {
        var name: String {
            get throws(EngineAccessError) {
                if let name = parameters["name"]?.string, !name.isEmpty { return name }
                throw .notValid("\"name\" must be the name of a worker, for example \"raft\"")
            }
        }
        let encoder = JSONEncoder()
        switch method {
        case "Report": return try encoder.encode(await self.engine.detailedReport(within: .seconds(1)))
        case "Plugins": return try encoder.encode(self.plugins.report)
        case "Why":
            let explanation = try await self.engine.why(name)
            return try encoder.encode(Why(explanation: explanation, text: explanation.text))
        case "Impact":
            let impact = try await self.engine.impact(name)
            return try encoder.encode(ImpactAnswer(impact: impact, text: impact.text))
        case "Timeline":
            let window = try Self.window(parameters["window"]?.string ?? "start")
            let timeline = await self.engine.timeline()
            switch parameters["format"]?.string ?? "json" {
            case "json": return try encoder.encode(TimelineAnswer(timeline: timeline, text: timeline.text(window)))
            case "svg": return try encoder.encode(["format": "svg", "text": timeline.svg(window)])
            default: throw EngineAccessError.notValid("\"format\" must be \"json\" or \"svg\"")
            }
        case "Graph":
            guard let format = GraphFormat(rawValue: parameters["format"]?.string ?? "mermaid") else {
                throw EngineAccessError.notValid("\"format\" must be \"dot\", \"mermaid\" or \"svg\"")
            }
            return try encoder.encode(["format": format.rawValue, "text": await self.engine.graph(format)])
        case "Fail":
            guard self.faultInjection else {
                throw EngineAccessError(
                    code: "forbidden",
                    message: "fault injection is off: set \"fault-injection\": true in the agent's configuration"
                )
            }
            try await self.engine.fail(name, InjectedFault())
        case "Bounce": try await self.engine.bounce(name)
        case "Park": try await self.engine.park(name)
        case "Resume": try await self.engine.resume(name)
        default:
            throw EngineAccessError(
                code: "not implemented",
                message: "no such request - method Engine(1).\(method) is not implemented"
            )
        }
        return Data("{}".utf8)
    }

    private struct Why: Encodable {
        var explanation: Explanation
        var text: String
    }

    private struct ImpactAnswer: Encodable {
        var impact: Impact
        var text: String
    }

    private struct TimelineAnswer: Encodable {
        var timeline: Timeline
        var text: String
    }

    private static func window(_ text: String) throws(EngineAccessError) -> Timeline.Window {
        switch text {
        case "start": return .start
        case "last": return .bounce
        case "whole": return .whole
        default:
            guard text.hasSuffix("ms"), let length = Int64(text.dropLast(2)), length > 0 else {
                throw .notValid(
                    "\"window\" must be \"start\", \"last\", \"whole\" or milliseconds such as \"30000ms\""
                )
            }
            return .last(.milliseconds(length))
        }
    }
}

extension EngineAccessError {
    fileprivate static func notValid(_ message: String) -> EngineAccessError {
        EngineAccessError(code: "not valid", message: message)
    }
}

/// The error with which `holdfast engine fail` stops a worker.
private struct InjectedFault: Error, CustomStringConvertible {
    var description: String { "failed on request (fault injection)" }
}
