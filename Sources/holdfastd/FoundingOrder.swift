import DependencyEngine
import EngineAgent
import FoundationEssentials
import Glibc
import HoldfastController
import HoldfastManifolds
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOPosix

/// The work of `holdfastd create`: orders the empty controller on this host to found a cluster; see `Enrolment`.
package struct FoundingOrder {
    /// How long the command waits for the founding, and then for the other controllers to join.
    private static let patience = Duration.seconds(60)
    private static let pause = Duration.milliseconds(100)

    private let settings: ControllerConfiguration
    /// The path of a backup, or `-` for standard input.
    private let backup: String?
    private let tokensAbove: UInt64
    /// Receives each new reason to wait.
    private let onWait: (String) -> Void

    package init(
        _ settings: ControllerConfiguration,
        backup: String?,
        tokensAbove: UInt64 = 0,
        onWait: @escaping (String) -> Void
    ) {
        (self.settings, self.backup, self.tokensAbove, self.onWait) = (settings, backup, tokensAbove, onWait)
    }

    /// Returns the addresses of the new cluster's controllers when all have joined, or nil if a cluster exists.
    package func give() async throws -> [String]? {
        // Check the backup first. If a cluster exists, the caller advises taking it down for the restore.
        let contents = try await NIOThreadPool.singleton.runIfActive { [backup] in try backup.map(Self.read) }
        guard access("\(self.settings.dataDirectory)/identity", F_OK) != 0 else { return nil }
        guard let file = self.settings.clusterSecret?.path, let own = self.settings.ownEntry else {
            throw ConfigurationError(
                #"the settings lack "controllers" or "cluster-secret": give them to the controller, and use its --config and variables"#
            )
        }
        let identity = try ClusterSecret(path: file).temporaryIdentity(of: own, now: Date())
        var connection: RPCClient?
        var isFounded = false
        try await self.repeating(orElse: "nothing was created") {
            switch try await self.order(contents, on: &connection, as: identity) {
            case .founded: isFounded = true
            case .clusterExists: break
            case .notYet(let reason): return reason
            case .refused(let reason): throw ConfigurationError("the controller has created nothing, because \(reason)")
            }
            return nil
        }
        await connection?.close()
        guard isFounded else { return nil }
        try await self.repeating(orElse: "the cluster was created, but is not complete", quietFor: .seconds(5)) {
            for controller in self.settings.controllers {
                let address = controller.peerAddress ?? controller.address
                let answer: Enrolment.Answer? = try? await Enrolment.Method.describe.call(
                    [:],
                    at: address,
                    as: identity
                )
                if answer?.members.isEmpty != false { return "\(controller.address) has not joined: its log says why" }
            }
            return try await self.settings.readinessProblem()
        }
        return self.settings.controllers.map(\.address)
    }

    /// Gives the order once. A new connection first receives the backup.
    private func order(_ backup: Data?, on connection: inout RPCClient?, as identity: ControllerIdentity) async throws
        -> Enrolment.Outcome
    {
        let client: RPCClient
        do {
            if let open = connection, open.isOpen {
                client = open
            } else {
                client = try await Enrolment.Method.connect(to: self.settings.localAddress, as: identity)
                let answer: Enrolment.Answer = try await Enrolment.Method.describe.call([:], on: client)
                guard answer.members.isEmpty else { return .clusterExists }
                var rest = backup ?? Data()
                while !rest.isEmpty {
                    let part = BackupPart(data: rest.prefix(512 << 10).base64EncodedString())
                    let _: NoFields = try await Enrolment.Method.upload.call(JSONValue(encoding: part), on: client)
                    rest = rest.dropFirst(512 << 10)
                }
                connection = client
            }
        } catch {
            return .notYet(reason: "the controller on this host must run with the same secret (\(error))")
        }
        let parameters: JSONValue = ["tokens-above": .int(Int64(self.tokensAbove))]
        do { return try await Enrolment.Method.create.call(parameters, on: client) } catch {
            throw ConfigurationError(
                "the controller has not answered (\(error)): its log shows whether it has created a cluster"
            )
        }
    }

    /// Repeats `attempt` until it returns no reason to wait.
    private func repeating(
        orElse failure: String,
        quietFor quiet: Duration = .seconds(1),
        _ attempt: () async throws -> String?
    )
        async throws
    {
        let start = ContinuousClock.now
        var reported: String?
        while let reason = try await attempt() {
            guard .now < start + Self.patience else { throw ConfigurationError("\(failure): \(reason)") }
            if .now >= start + quiet, exchange(&reported, with: reason) != reason { self.onWait(reason) }
            try await EngineClock.real.sleep(for: Self.pause)
        }
    }

    /// Reads and checks a backup. Blocks the calling thread.
    private static func read(_ path: String) throws -> Data {
        let contents = try path == "-" ? Self.standardInput() : Backup.map(path)
        _ = try Backup(contents, name: path == "-" ? "standard input" : path)
        return contents
    }

    private static func standardInput() throws -> Data {
        var (contents, block) = (Data(), [UInt8](repeating: 0, count: 1 << 16))
        while contents.count <= BackupFile.largest {
            let count = Glibc.read(STDIN_FILENO, &block, block.count)
            guard count >= 0 else {
                throw ConfigurationError("cannot read standard input: \(String(cString: strerror(errno)))")
            }
            guard count > 0 else { break }
            contents += block[..<count]
        }
        return contents
    }
}
