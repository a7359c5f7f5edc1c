import ArgumentParser
import FoundationEssentials
import Glibc
import HoldfastClient
import HoldfastCommandLine
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

struct BackupCommand: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Write the leases, pins and accounts of a running cluster to a file.",
        discussion: """
            An older backup of the same cluster is replaced. If the file contains a backup that may have more, it is kept as \
            FILE.old-DATE. If it has nothing to do with this cluster, the command writes FILE.new-DATE instead, and fails.

            This requires the role admin. To create a cluster from the file, see 'Restore a backup' in backups.md. If only one \
            controller has lost its disk, see 'Replace a lost disk' in maintenance.md instead.
            """
    )

    @Argument(help: "The file to write, or - for standard output.")
    var file: String

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        if self.file != "-" {
            try checkWritable(self.file)
            try BackupFile.hasContents(at: self.file)
        } else if isatty(STDOUT_FILENO) == 1 {
            throw CommandError("a backup is not text: redirect the output, or name a file")
        }
        let (remote, backup): (RemoteBackup, BackupFile) = try await withClient { client in
            try await client.waitForLeader()
            let remote = try await client.retrying(until: .now + .seconds(30)) { connection, _ in
                try await RemoteBackup(on: connection, isLocal: false)
            }
            return (remote, try await remote.download())
        }
        guard self.file != "-" else {
            // A pipe cannot be synchronized.
            guard Terminal.write(bytes: Array(try backup.encoded())), fsync(STDOUT_FILENO) == 0 || errno == EINVAL
            else {
                throw CommandError("cannot write the backup to standard output", errno: errno)
            }
            return ExitStatus.success
        }
        switch try backup.saveLosingNothing(to: self.file, now: Date()) {
        case .replaced: break
        case .keptOldFile(let kept, let reason):
            Terminal.printError("\(self.file) contained \(reason), which is now in \(kept)")
        case .savedBeside(let other, let reason):
            try remote.report(file: other, self.output)
            throw CommandError(
                "\(self.file) contains \(reason), so it is unchanged, and the new backup is in \(other). Check "
                    + "HOLDFAST_CONFIG, and choose another file or move this one away"
            )
        }
        try remote.report(file: self.file, self.output)
        return ExitStatus.success
    }
}

struct RecoverCommand: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Save the state of a cluster that has lost its majority for good.",
        discussion: """
            Start all controllers that are left. This command writes the newest state among them to a backup, and changes nothing. \
            Then restore it, as 'After the loss of a majority' in backups.md describes.
            """
    )

    @Argument(help: "The file to write.", transform: fileToWrite)
    var file: String

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        try checkWritable(self.file)
        try BackupFile.existingHeader(at: self.file)
        try await withClient { client in
            let statuses = await client.controllerStatuses()
            if let leader = statuses.leader {
                throw CommandError(
                    "\(leader.address) is the leader, so nothing is lost: see 'Replace a lost disk' in maintenance.md for lost controllers"
                )
            }
            var backups: [RemoteBackup] = []
            for status in statuses {
                do {
                    backups.append(try await RemoteBackup(on: client.controller(status.address), isLocal: true))
                } catch let error as LeaseClientError where error.code != .unauthorized {
                    Terminal.printError("no state from \(status.address): \(error)")
                }
            }
            guard let newest = backups.max(by: { ($0.term, $0.index) < ($1.term, $1.index) }) else {
                throw CommandError("no controller has a state: start those that are left, or restore a backup")
            }
            let backup: BackupFile = try await newest.download()
            try backup.save(to: self.file) { backup.header.objection(toReplacing: $0, isCurrent: false) }
            try newest.report(file: self.file, self.output)
            Terminal.printError(
                """
                the newest state is that of \(newest.connection.address), up to entry \(newest.index). What may be lost: the missing \
                controllers can have granted and extended leases, and changed pins and accounts, after that entry. So a lease may \
                have a holder that this state does not know, and a revoked token may work again.
                Next, restore \(self.file); see 'Restore a backup' in backups.md
                """
            )
        }
        return ExitStatus.success
    }
}

/// A backup that a controller has created, together with the connection through which it can be downloaded.
private struct RemoteBackup {
    let connection: ControllerConnection
    private let description: CreatedBackup

    init(on connection: ControllerConnection, isLocal: Bool) async throws {
        self.connection = connection
        self.description = try await connection.call(API.createBackup, BackupRequest(local: isLocal))
    }

    var index: UInt64 { self.description.index }
    var term: UInt64 { self.description.term }

    func download() async throws -> BackupFile {
        var snapshot = Data()
        while snapshot.count < self.description.bytes {
            let answer = try await self.connection.call(API.readBackup, BackupPosition(offset: snapshot.count))
            guard let part = Data(base64Encoded: answer.data), !part.isEmpty else {
                throw CommandError("the controller has sent an incomplete backup: try again")
            }
            snapshot += part
        }
        let header = BackupHeader(
            model: self.description.model,
            seconds: self.description.seconds ?? UInt64(max(Date().timeIntervalSince1970, 0)),
            origin: self.description.origin
        )
        return BackupFile(header: header, snapshot: snapshot)
    }

    func report(file: String, _ output: OutputOptions) throws {
        let bytes = Int64(self.description.bytes)
        try output.print(
            ["file": .string(file), "index": .int(Int64(clamping: self.index)), "bytes": .int(bytes)],
            text: "wrote the state up to entry \(self.index) to \(file)"
        )
    }
}
