import ArgumentParser
import Glibc
import HoldfastUtilities

/// An error with a message for the user.
package struct CommandError: Error, CustomStringConvertible {
    package let description: String
    /// Whether a running agent has answered that it does not know a name.
    package var isUnknownName: Bool = false

    package init(_ description: String) { self.description = description.escapedForTerminal }

    package init(_ problem: String, errno: Int32) { self.init("\(problem): \(String(cString: strerror(errno)))") }
}

/// Parses an argument that names a file to write. It refuses `-`, with which users mean standard output.
package func fileToWrite(_ argument: String) throws -> String {
    guard argument != "-" else { throw ValidationError("standard output is not supported here: name a file") }
    return argument
}

/// How a command prints its result.
package struct OutputOptions: ParsableArguments, Sendable {
    package enum Format: String, ExpressibleByArgument, CaseIterable, Sendable {
        case text, json
    }

    @Option(help: "text for people, json for programs.")
    package var format = Format.text

    package init() {}

    /// Prints the result on standard output.
    package func print(json: @autoclosure () -> String, text: @autoclosure () -> String) throws {
        // Writing fails if the program that reads the output has ended.
        let isWritten = self.format == .json ? Terminal.write(json() + "\n") : Terminal.printResult(text())
        guard isWritten else { throw ExitCode.failure }
    }

    /// Prints `text` as an error on standard error. With `--format json`, also prints `json` on standard output.
    package func printFailure(json: @autoclosure () -> String, text: String) throws {
        Terminal.printError(text)
        if self.format == .json { try self.print(json: json(), text: text) }
    }
}

/// Formats a duration in seconds with one decimal, for example `4.2s`. The value is rounded down, so that the text
/// never overstates how much time is left.
package func seconds(_ duration: Duration) -> String {
    let (seconds, attoseconds) = duration.components
    return "\(seconds).\(attoseconds / 100_000_000_000_000_000)s"
}
