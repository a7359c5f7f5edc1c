import ArgumentParser
import FoundationEssentials
import HoldfastClient
import HoldfastCommandLine
import HoldfastRPC
import HoldfastWire

struct CertificatesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "certificates",
        abstract: "Show and replace certificates.",
        discussion: "These commands require the role admin.",
        subcommands: [ShowCertificates.self, ReplaceKey.self, RotateAuthority.self],
        defaultSubcommand: ShowCertificates.self
    )
}

/// A controller's response to a call of the facade `Certificates`.
private struct ControllerCertificates: Decodable {
    struct Certificate: Decodable {
        let sha256: String
        let expires: String

        var shortFingerprint: String { String(self.sha256.prefix(12)) }
        var lastDay: String { String(self.expires.prefix(10)) }
    }

    let id: UInt64
    let certificate, issuer: Certificate
    let authorities: [Certificate]
    let renews: Bool
    let trusted: String
    let nextAuthority: String?

    enum CodingKeys: String, CodingKey {
        case id, certificate, issuer, authorities, renews
        case trusted = "ca-certificate"
        case nextAuthority = "next-authority"
    }
}

extension ControllerConnection {
    @discardableResult
    fileprivate func certificates(_ method: String, _ parameters: JSONValue = [:]) async throws -> JSONValue {
        try await self.call(facade: "Certificates", version: 1, method: method, params: parameters)
    }
}

extension OutputOptions {
    /// Prints the certificates that the controllers have reported. The text output shortens the fingerprints.
    fileprivate func print(certificates answers: [JSONValue]) throws {
        let rows = try answers.map { answer -> [String] in
            let state: ControllerCertificates = try answer.decoded()
            return [
                "\(state.id)", state.certificate.shortFingerprint, state.certificate.lastDay,
                state.renews ? "automatic" : "needs ca.key", state.issuer.shortFingerprint, state.issuer.lastDay,
                state.authorities.map(\.shortFingerprint).joined(separator: ", "),
            ]
        }
        try self.print(
            ["controllers": .array(answers)],
            text: Terminal.table(
                ["ID", "CERTIFICATE", "EXPIRES", "RENEWAL", "ISSUER", "ISSUER EXPIRES", "TRUSTS"],
                rows
            )
        )
    }
}

struct ShowCertificates: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "show",
        abstract: "Show the certificate of each controller.",
        discussion: "Exit status: 0 if all controllers answer, 1 otherwise."
    )

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        try await withClient { client in
            var answers: [JSONValue] = []
            let addresses = await client.controllerStatuses().map(\.address)
            for address in addresses {
                do {
                    answers.append(try await client.controller(address).certificates("Show"))
                } catch let error as LeaseClientError where error.code != .unauthorized {
                    Terminal.printError("\(error)")
                }
            }
            try self.output.print(certificates: answers)
            return answers.count == addresses.count ? ExitStatus.success : ExitStatus.failure
        }
    }
}

struct ReplaceKey: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace-key",
        abstract: "Give a controller a new key and certificate, without closing connections.",
        discussion:
            "The old certificate stays valid until it expires. If its key was stolen, use rotate-authority instead."
    )

    @Argument(help: "The id, address or host name of the controller.")
    var controller: String

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        try self.output.print(certificates: [
            try await withClient { try await $0.controller(self.controller).certificates("ReplaceKey") }
        ])
        return ExitStatus.success
    }
}

struct RotateAuthority: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "rotate-authority",
        abstract: "Replace the certificate authority (CA) and the keys of all controllers.",
        discussion: """
            Run this twice, while all controllers are running. The first run creates a new CA, which the controllers trust in \
            addition to the old one. Then give the file from --ca-file to all clients. The second run, with --finish, replaces the keys \
            of the controllers and removes the old CA.

            Both runs also update "ca-certificate" in the file in HOLDFAST_CONFIG. If a run fails, repeat it.
            """
    )

    @Flag(help: "Use the new CA. Clients that do not trust it can no longer connect.")
    var finish = false

    @Option(
        help: ArgumentHelp("Write the certificates that clients must trust to this file.", valueName: "file"),
        transform: fileToWrite
    )
    var caFile: String?

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        var configuration = try ClientConfiguration.loadForCommand()
        guard configuration.trustsOnlyCluster else {
            throw CommandError(
                "this command changes \"ca-certificate\": use a file that has the cluster's own CA there"
            )
        }
        let path = ClientConfiguration.defaultPath ?? ""
        for file in [path, self.caFile ?? path] { try checkWritable(file) }
        let answers = try await withClient { client in
            // Ask the cluster for its members, because the client's configuration may not list all controllers.
            let members = try await client.call(API.status, NoFields()).controllers
            var controllers: [ControllerConnection] = []
            for member in members {
                do { controllers.append(try await client.controller(member.address)) } catch {
                    throw CommandError("nothing was changed, because all controllers must be running: \(error)")
                }
            }
            return try await self.rotate(controllers, trusting: configuration.caCertificate)
        }
        configuration.caCertificate = answers[0]["ca-certificate"]?.string ?? configuration.caCertificate
        do {
            try configuration.write(to: path)
            if let file = self.caFile {
                try rewriteText(Array(configuration.caCertificate.utf8), at: file, newMode: 0o644)
            }
        } catch {
            throw CommandError(
                "the controllers have changed, but a file cannot be written: check the free space, and repeat the command"
            )
        }
        try self.output.print(certificates: answers)
        Terminal.printError(
            self.finish
                ? "done: the files in authority/ from 'holdfastd bootstrap' are outdated now. If the controllers have a \"cluster-secret\", replace that file with the output of 'holdfastd secret show', or they cannot replace a lost volume"
                : "next, copy the new \"ca-certificate\" to all clients, and run this command again with --finish"
        )
        return ExitStatus.success
    }

    /// Carries out the remaining steps of replacing the certificate authority, and returns the last response of each
    /// controller.
    ///
    /// - Parameter trusted: the certificates in this client's configuration.
    private func rotate(_ controllers: [ControllerConnection], trusting trusted: String) async throws -> [JSONValue] {
        func callAll(_ method: String, _ parameters: JSONValue = [:]) async throws -> [JSONValue] {
            var answers: [JSONValue] = []
            for controller in controllers { answers.append(try await controller.certificates(method, parameters)) }
            return answers
        }
        guard let first = controllers.first else { throw CommandError("the cluster has no controllers") }
        let shown = try await callAll("Show")
        let states: [ControllerCertificates] = try shown.map { try $0.decoded() }
        let next = Set(states.map { $0.nextAuthority })
        // Continue a rotation that has already begun only if this client has begun it. In that case, the client's
        // configuration already trusts the new certificate authority. Without this check, the client could continue
        // with an authority that an attacker has added with a stolen account token.
        let isPrepared = next.count == 1 && next != [nil] && states[0].trusted == trusted
        guard self.finish else {
            return isPrepared ? shown : try await callAll("TrustAuthority", first.certificates("NewAuthority"))
        }
        // Skip the next step if all controllers already use the new authority. An earlier attempt of this command may
        // have got that far, and then failed.
        let issuers = Set<String?>(states.map { $0.issuer.sha256 })
        if issuers.count > 1 || next.subtracting([nil]) != issuers {
            guard isPrepared else {
                throw CommandError(
                    "there is nothing to finish: this client has not begun a rotation, or it is already complete"
                )
            }
            _ = try await callAll("UseAuthority")
        }
        return try await callAll("RemoveAuthorities")
    }
}
