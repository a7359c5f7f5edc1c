import ArgumentParser
import FoundationEssentials
import Glibc
import HoldfastCommandLine
import HoldfastController
import HoldfastUtilities

struct SecretCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "secret",
        abstract: "Create or show the secret with which empty controllers join a cluster.",
        subcommands: [Create.self, Show.self]
    )

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create",
            abstract: "Write secret.json for all controllers, and client.json for the administrator.",
            discussion: """
                Start the controllers with this secret, and then run 'holdfastd create'. Without a backup, the secret can \
                create only a cluster of exactly these addresses, and only within a day.

                Each of the two files gives full control of the cluster. A repeated call changes nothing.
                """
        )

        @Option(help: "The directory to write to.")
        var directory: String

        @Argument(help: ArgumentHelp("The addresses of all first controllers.", valueName: "HOST:PORT"))
        var addresses: [String]

        func run() throws {
            umask(0o077)
            let bootstrap = Bootstrap(
                directory: URL(filePath: self.directory).standardizedFileURL.path,
                controllers: zip(1..., self.addresses).map { ClusterController(id: $0, addresses: $1[...]) }
            )
            if try !bootstrap.writeSecret() {
                Terminal.printError("unchanged: \(self.directory) already contains the secret")
            }
            print("export HOLDFAST_CONFIG=\(bootstrap.clientFile.quotedForShell)")
        }
    }

    struct Show: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show",
            abstract: "Print the current secret from the data of a controller.",
            discussion: """
                With this secret, empty controllers can join the cluster or restore a backup, but not create an empty \
                cluster. Use it after a change of the CA or of the administrators.
                """
        )

        @Option(help: configurationHelp)
        var config: String?

        func run() throws {
            Terminal.write(
                try ControllerConfiguration.current(path: self.config).currentSecret().text()
            )
        }
    }
}
