import Foundation
import HoldfastWire
import Testing

@Suite struct BackupFileTests {
    private static let model = String(repeating: "m", count: 36)

    private static func header(_ cluster: String?, time: UInt64, from source: BackupOrigin.Source? = nil)
        -> BackupHeader
    {
        let members = [MemberAddress(id: 1, address: "a:1", peerAddress: "a:2")]
        let origin = cluster.map {
            BackupOrigin(position: .init(cluster: $0, time: time), members: members, source: source)
        }
        return BackupHeader(model: Self.model, seconds: time, origin: origin)
    }

    private static func successor(opened: Bool) -> BackupHeader {
        Self.header("b", time: 90, from: .init(position: .init(cluster: "a", time: 5), seconds: 5, opened: opened))
    }

    private let backup = BackupFile(header: Self.header("a", time: 5), snapshot: Data("the state\nof a cluster".utf8))

    @Test("no bit of a backup can change unnoticed, and nothing can be missing")
    func checksum() throws {
        let file = try self.backup.encoded()
        let read = try BackupFile(decoding: file, name: "file")
        #expect(read.header == self.backup.header && read.snapshot == self.backup.snapshot)
        for index in file.indices {
            #expect(throws: BackupError.self) { try BackupFile(decoding: file[..<index], name: "file") }
            for bit in 0..<8 {
                var changed = file
                changed[index] ^= 1 << bit
                #expect(throws: BackupError.self, "\(index), \(bit)") {
                    try BackupFile(decoding: changed, name: "file")
                }
            }
        }
    }

    @Test("a cluster that has not switched its formats gets the previous release's header")
    func previousFormat() throws {
        let file = try BackupFile(header: Self.header(nil, time: 5), snapshot: Data("state".utf8)).encoded()
        #expect(file == Data("holdfast-backup 1 \(Self.model) 5\nstate".utf8))
    }

    @Test("a backup replaces only one that its state continues")
    func replacing() {
        var otherModel = Self.header("a", time: 1)
        otherModel.model = "other"
        let rows: [(old: BackupHeader, new: BackupHeader, isCurrent: Bool, objection: String?)] = [
            (Self.header("a", time: 5), Self.header("a", time: 5), true, nil),
            (Self.header("a", time: 5), Self.header("a", time: 6), false, nil),
            (Self.header("a", time: 6), Self.header("a", time: 5), true, "newer"),
            (otherModel, Self.header("a", time: 5), true, "another"),
            (Self.header("a", time: 5), Self.successor(opened: true), true, nil),
            (Self.header("a", time: 6), Self.successor(opened: true), true, "newer"),
            (Self.header("a", time: 5), Self.successor(opened: false), true, "another"),
            (Self.successor(opened: true), Self.header("a", time: 99), true, "another"),
            (Self.header(nil, time: 5), Self.header(nil, time: 5), true, nil),
            (Self.header(nil, time: 5), Self.header("a", time: 6), true, nil),
            (Self.header(nil, time: 7), Self.header("a", time: 6), true, "newer"),
            (Self.header(nil, time: 5), Self.header("a", time: 6), false, "may be newer"),
            (Self.header(nil, time: 5), Self.successor(opened: true), true, nil),
            (Self.header(nil, time: 6), Self.successor(opened: true), true, "newer"),
            (Self.header(nil, time: 5), Self.successor(opened: false), true, "another"),
            (Self.header("a", time: 5), Self.header(nil, time: 6), true, "newer"),
        ]
        for (number, row) in rows.enumerated() {
            let objection = row.new.objection(toReplacing: row.old, isCurrent: row.isCurrent)
            #expect(row.objection.map { objection?.contains($0) == true } ?? (objection == nil), "row \(number)")
        }
    }

    @Test("saving follows symbolic links, and leaves every file that it refuses unchanged")
    func saving() throws {
        let folder = NSTemporaryDirectory() + "holdfast-\(UUID())"
        try FileManager.default.createDirectory(atPath: "\(folder)/volume", withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let links = ["link": "volume/link", "volume/link": "../target", "loop": "loop", "unmounted": "nowhere/file"]
        for (name, target) in links { symlink(target, "\(folder)/\(name)") }
        var newer = self.backup
        newer.header.seconds += 1
        for backup in [self.backup, newer] {
            try backup.save(to: "\(folder)/link") { _ in nil }
            #expect(try BackupFile.existingHeader(at: "\(folder)/target") == backup.header)
        }
        #expect(throws: BackupError.self) { try self.backup.save(to: "\(folder)/link") { _ in "a newer backup" } }
        #expect(try BackupFile.existingHeader(at: "\(folder)/target") == newer.header)

        try Data("notes".utf8).write(to: URL(filePath: "\(folder)/notes"))
        mkfifo("\(folder)/pipe", 0o600)
        for name in ["loop", "unmounted", "notes", "pipe", "volume"] {
            #expect(throws: BackupError.self, "\(name)") { try self.backup.save(to: "\(folder)/\(name)") { _ in nil } }
        }
        for (name, target) in links {
            #expect(try FileManager.default.destinationOfSymbolicLink(atPath: "\(folder)/\(name)") == target)
        }
    }

    @Test("the backup of a running cluster is always saved, and only an older one of that cluster is lost")
    func losingNothing() throws {
        let folder = NSTemporaryDirectory() + "holdfast-\(UUID())"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        func encoded(_ header: BackupHeader) throws -> Data {
            try BackupFile(header: header, snapshot: Data()).encoded()
        }
        var unrelated = Self.header("a", time: 1)
        unrelated.model = String(repeating: "u", count: 36)
        let rows: [(old: Data, survivor: String?)] = [
            (Data(), nil), (try encoded(Self.header("a", time: 4)), nil),
            (try encoded(Self.header("a", time: 6)), ".old-19700101T000000Z"),
            (try encoded(Self.header("b", time: 1)), ".old-19700101T000001Z"),
            (Data("holdfast-backup 2 damaged".utf8), ".old-19700101T000002Z"),
            (try encoded(unrelated), ""), (Data("notes".utf8), ""),
        ]
        let file = "\(folder)/file"
        for (old, survivor) in rows {
            try old.write(to: URL(filePath: file))
            var (oldPath, newPath): (String?, String) = (nil, file)
            switch try self.backup.saveLosingNothing(to: file, now: Date(timeIntervalSince1970: 0)) {
            case .replaced: break
            case .keptOldFile(let kept, _): oldPath = kept
            case .savedBeside(let other, _): (oldPath, newPath) = (file, other)
            }
            #expect(oldPath?.split(separator: "/").last.map(String.init) == survivor.map { "file\($0)" })
            if let oldPath { #expect(BackupFile.map(oldPath) == old) }
            #expect(try BackupFile.map(newPath) == self.backup.encoded())
        }
        #expect(try FileManager.default.contentsOfDirectory(atPath: folder).count == 6)
    }

    @Test("a path with .. after a link names the same file for the check and for the write")
    func parentOfLink() throws {
        let folder = NSTemporaryDirectory() + "holdfast-\(UUID())"
        try FileManager.default.createDirectory(atPath: "\(folder)/real/deep", withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        symlink("real/deep", "\(folder)/current")
        try self.backup.save(to: "\(folder)/file") { _ in nil }
        let other = BackupFile(header: Self.header("b", time: 1), snapshot: Data("other".utf8))
        try other.save(to: "\(folder)/current/../file") { _ in "another backup" }
        #expect(try BackupFile.existingHeader(at: "\(folder)/file") == self.backup.header)
        #expect(try BackupFile.existingHeader(at: "\(folder)/real/file") == other.header)
        #expect(try BackupFile.existingHeader(at: "\(folder)/current/../file") == other.header)
    }
}
