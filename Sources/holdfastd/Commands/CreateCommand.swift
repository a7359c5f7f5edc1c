import ArgumentParser
import HoldfastCommandLine
import HoldfastLeases

struct CreateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create",
        abstract: "Order empty controllers to create a cluster, or to restore one from a backup.",
        discussion: """
            Start all controllers with the same secret and the same list of "controllers". Then run this command beside the first \
            one of that list, with its settings. The command returns when all have joined, and gives up after a minute.

            If the controllers had data, check their volumes first: a new cluster knows nothing of the leases that are held. \
            A restored cluster grants nothing until 'holdfast cluster open'.

            If a cluster exists, nothing changes. The exit status is then 0, or 1 with --from or --tokens-above.
            """
    )

    @Option(help: configurationHelp)
    var config: String?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp("The backup to restore, or - for standard input.", valueName: "backup")
    )
    var from: String?

    @OptionGroup var tokens: TokenOptions

    @concurrent func run() async throws {
        let members: [String]?
        do {
            let settings = try ControllerConfiguration.current(path: self.config)
            members = try await FoundingOrder(settings, backup: self.from, tokensAbove: self.tokens.tokensAbove) {
                Terminal.printError("waiting: \($0)")
            }
            .give()
        } catch {
            Terminal.printError("\(error)")
            throw ExitCode.failure
        }
        switch (members?.joined(separator: ", "), self.from) {
        case (let members?, nil): print("created a cluster of \(members)")
        case (let members?, _):
            print("restored a cluster of \(members). It grants nothing until 'holdfast cluster open --wait TIME'")
        case (nil, nil) where self.tokens.tokensAbove > 0:
            Terminal.printError(
                "a cluster already exists, and keeps its tokens: to raise them, restore a backup with --tokens-above"
            )
            throw ExitCode.failure
        case (nil, nil): Terminal.printError("unchanged: a cluster already exists")
        case (nil, _):
            Terminal.printError(
                "nothing was restored, because a controller has the data of a cluster. To replace that cluster, "
                    + "stop all controllers, move their data away, and start them again"
            )
            throw ExitCode.failure
        }
    }
}

struct TokenOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Use only fencing tokens above this one. Necessary if this host's clock is behind the one of an earlier cluster.",
            valueName: "token"
        )
    )
    var tokensAbove: UInt64 = 0

    func validate() throws {
        guard self.tokensAbove <= Founding.largestFirstToken else {
            throw ValidationError("--tokens-above can be at most \(Founding.largestFirstToken)")
        }
    }
}
