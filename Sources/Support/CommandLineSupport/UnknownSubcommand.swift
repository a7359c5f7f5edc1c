package import ArgumentParser
import Glibc

extension ParsableCommand {
    /// If the command line contains an unknown subcommand, prints an error that lists the known ones, and exits.
    /// ArgumentParser would only report "unexpected arguments".
    package static func exitIfSubcommandIsUnknown() {
        var subcommands = Self.configuration.subcommands
        for (index, word) in CommandLine.arguments.enumerated().dropFirst() {
            guard !subcommands.isEmpty, !word.hasPrefix("-"), word != "help" else { return }
            guard let known = subcommands.first(where: { $0.configuration.commandName == word }) else {
                let names = subcommands.map { $0.configuration }.filter(\.shouldDisplay).compactMap(\.commandName)
                let group = subcommands.map { $0.configuration }.first {
                    $0.subcommands.contains { $0.configuration.commandName == word }
                }
                let hint = group?.commandName.map { ", for example '\($0) \(word)'" } ?? ""
                Terminal.printError(
                    RemovedNames.problem(with: CommandLine.arguments[1...index].joined(separator: " "))
                        ?? "unknown command '\(word)': use one of \(names.joined(separator: ", "))\(hint)"
                )
                Glibc.exit(EX_USAGE)
            }
            subcommands = known.configuration.subcommands
        }
    }

    /// If the command line contains an option that was removed, prints what to use instead, and exits. ArgumentParser
    /// would only report an unknown option.
    package static func exitIfOptionWasRemoved() {
        for word in CommandLine.arguments.prefix(while: { $0 != "--" }) where word.hasPrefix("--") {
            guard let problem = RemovedNames.problem(with: word.prefix { $0 != "=" }) else { continue }
            Terminal.printError(problem)
            Glibc.exit(EX_USAGE)
        }
    }
}
