package import ArgumentParser
import Glibc

extension ParsableCommand {
    /// If the command line contains an unknown subcommand, prints an error that lists the known ones, and exits.
    /// ArgumentParser would only report "unexpected arguments".
    package static func exitIfSubcommandIsUnknown() {
        var subcommands = Self.configuration.subcommands
        for word in CommandLine.arguments.dropFirst() {
            guard !subcommands.isEmpty, !word.hasPrefix("-"), word != "help" else { return }
            guard let known = subcommands.first(where: { $0.configuration.commandName == word }) else {
                let names = subcommands.map { $0.configuration }.filter(\.shouldDisplay).compactMap(\.commandName)
                let group = subcommands.map { $0.configuration }.first {
                    $0.subcommands.contains { $0.configuration.commandName == word }
                }
                let hint = group?.commandName.map { ", for example '\($0) \(word)'" } ?? ""
                Terminal.printError("unknown command '\(word)': use one of \(names.joined(separator: ", "))\(hint)")
                Glibc.exit(EX_USAGE)
            }
            subcommands = known.configuration.subcommands
        }
    }
}
