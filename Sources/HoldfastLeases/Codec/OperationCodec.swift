// An operation is encoded as its id, its deadline `notAfter`, its fencing token (0 if it has none), and its command. A
// command begins with one byte for its kind.

extension LeaseOperation {
    /// The size of the shortest encoded operation, in bytes.
    static let shortestEncoding = 20

    /// Appends this operation to `bytes`. It writes no format version, because the enclosing log entry or message has
    /// one.
    package func encode(into bytes: inout [UInt8]) {
        bytes.append(self.id)
        bytes.append(varint: self.notAfter.milliseconds)
        bytes.append(varint: self.token?.rawValue ?? 0)
        self.command.encode(into: &bytes)
    }

    /// Reads an operation. This does not check the limits for names and durations.
    init(from reader: inout ByteReader) throws(LeaseCodecError) {
        let id = try reader.operationID("operation id")
        let notAfter = GlobalTime(milliseconds: try reader.varint("notAfter"))
        let token = try reader.varint("token", atMost: FencingToken.largest)
        let command = try LeaseCommand(from: &reader)
        self.init(id: id, notAfter: notAfter, command: command, token: token == 0 ? nil : FencingToken(token))
    }
}

extension LeaseCommand {
    private enum Tag: UInt8 {
        case claim = 1
        case candidate, extend, revoke, pin, unpin, resolve, changeAccount, changeModel, rotateToken
        case open, predecessorEnded, forcedOpen, close, replaceRecord
    }

    func encode(into bytes: inout [UInt8]) {
        func begin(_ tag: Tag, _ key: LeaseKey) {
            bytes.append(tag.rawValue)
            bytes.append(key)
        }
        switch self {
        case .claim(let key, let holder, let milliseconds):
            begin(.claim, key)
            bytes.append(text: holder.text)
            bytes.append(varint: milliseconds)
        case .candidate(let key, let holder, let milliseconds, let priority, let requestsHandover):
            begin(.candidate, key)
            bytes.append(text: holder.text)
            bytes.append(varint: milliseconds)
            bytes.append(priority)
            bytes.append(flag: requestsHandover)
        case .extend(let key, let holder, let milliseconds):
            begin(.extend, key)
            bytes.append(text: holder.text)
            bytes.append(varint: milliseconds)
        case .revoke(let key, let holder, let force):
            begin(.revoke, key)
            bytes.append(optionalText: holder?.text)
            bytes.append(flag: force)
        case .pin(let key, let entity):
            begin(.pin, key)
            bytes.append(text: entity)
        case .unpin(let key, let entity):
            begin(.unpin, key)
            bytes.append(optionalText: entity)
        case .resolve(let key, let id, let notAfter):
            begin(.resolve, key)
            bytes.append(id)
            bytes.append(varint: notAfter.milliseconds)
        case .changeAccount(let name, let account, let version):
            bytes.append(Tag.changeAccount.rawValue)
            bytes.append(text: name)
            bytes.append(flag: account != nil)
            account?.encode(into: &bytes)
            bytes.append(varint: version)
        case .rotateToken(let name, let account, let oldHash, let milliseconds, let version):
            bytes.append(Tag.rotateToken.rawValue)
            bytes.append(text: name)
            account.encode(into: &bytes)
            bytes.append(text: oldHash)
            bytes.append(varint: milliseconds)
            bytes.append(varint: version)
        case .changeModel(let name, let model, let version):
            bytes.append(Tag.changeModel.rawValue)
            bytes.append(text: name)
            bytes.append(flag: model != nil)
            model?.encode(into: &bytes)
            bytes.append(varint: version)
        case .changeRestoration(.open(let wait, let forced)):
            bytes.append((forced.isEmpty ? Tag.open : Tag.forcedOpen).rawValue)
            bytes.append(varint: wait)
            if !forced.isEmpty { bytes.append(addresses: forced) }
        case .changeRestoration(.close(let rival, let token)):
            bytes.append(Tag.close.rawValue)
            bytes.append(rival)
            bytes.append(varint: token)
        case .changeRestoration(.predecessorEnded(let address)):
            bytes.append(Tag.predecessorEnded.rawValue)
            bytes.append(text: address)
        case .replaceRecord(let key, let previous, let record):
            begin(.replaceRecord, key)
            bytes.append(optionalText: previous)
            bytes.append(flag: record != nil)
            record?.encode(into: &bytes)
        }
    }

    fileprivate init(from reader: inout ByteReader) throws(LeaseCodecError) {
        guard let tag = Tag(rawValue: try reader.byte("command")) else { throw reader.error(.unknownTag, "command") }
        switch tag {
        case .claim:
            self = try .claim(reader.key(), holder: reader.holder(), milliseconds: reader.varint("duration"))
        case .candidate:
            self = try .candidate(
                reader.key(),
                holder: reader.holder(),
                milliseconds: reader.varint("duration"),
                priority: reader.byte("priority"),
                requestsHandover: reader.flag("hand-over")
            )
        case .extend:
            self = try .extend(reader.key(), holder: reader.holder(), milliseconds: reader.varint("duration"))
        case .revoke:
            self = try .revoke(
                reader.key(),
                holder: reader.optionalText("holder").map(Holder.init(text:)),
                force: reader.flag("force")
            )
        case .pin: self = try .pin(reader.key(), entity: reader.text("entity"))
        case .unpin: self = try .unpin(reader.key(), entity: reader.optionalText("entity"))
        case .resolve:
            self = try .resolve(
                reader.key(),
                reader.operationID("resolved operation"),
                notAfter: GlobalTime(milliseconds: reader.varint("notAfter"))
            )
        case .changeAccount:
            let name = try reader.text("account")
            let account = try reader.flag("account") ? StoredAccount(from: &reader) : nil
            self = .changeAccount(name, to: account, version: try reader.varint("version"))
        case .rotateToken:
            self = try .rotateToken(
                reader.text("account"),
                to: StoredAccount(from: &reader),
                oldHash: reader.text("token hash"),
                milliseconds: reader.varint("duration"),
                version: reader.varint("version")
            )
        case .changeModel:
            let name = try reader.text("model")
            let model = try reader.flag("model") ? StoredModel(from: &reader) : nil
            self = .changeModel(name, to: model, version: try reader.varint("version"))
        case .open: self = .changeRestoration(.open(waitMilliseconds: try reader.varint("wait")))
        case .forcedOpen:
            let (wait, forced): (UInt64, [String]) = try (reader.varint("wait"), reader.addresses())
            try reader.require(!forced.isEmpty, "addresses")
            self = .changeRestoration(.open(waitMilliseconds: wait, forced: forced))
        case .close:
            self = try .changeRestoration(.close(rival: reader.predecessors(), lastToken: reader.varint("token")))
        case .predecessorEnded: self = .changeRestoration(.predecessorEnded(peerAddress: try reader.text("address")))
        case .replaceRecord:
            self = try .replaceRecord(
                reader.key(),
                previous: reader.optionalText("previous value"),
                with: reader.flag("record") ? StoredRecord(from: &reader) : nil
            )
        }
    }
}

extension StoredAccount {
    func encode(into bytes: inout [UInt8]) {
        guard case .active(let role, let tokenHash, let models) = self else { return bytes.append(optionalText: nil) }
        bytes.append(optionalText: role.rawValue)
        bytes.append(text: tokenHash)
        bytes.append(varint: UInt64(models.count))
        for number in models { bytes.append(varint: number) }
    }

    init(from reader: inout ByteReader) throws(LeaseCodecError) {
        guard let name = try reader.optionalText("role") else {
            self = .removedAdministrator
            return
        }
        guard let role = Role(rawValue: name) else { throw reader.error(.unknownTag, "role") }
        let tokenHash = try reader.text("token hash")
        var models: [UInt64] = []
        for _ in 0..<(try reader.count("models", each: 1)) { models.append(try reader.varint("model")) }
        self = .active(role, tokenHash: tokenHash, models: models)
    }
}

extension StoredModel {
    func encode(into bytes: inout [UInt8]) {
        bytes.append(text: self.uuid)
        bytes.append(varint: self.number)
        bytes.append(varint: self.tokensAbove)
    }

    init(from reader: inout ByteReader) throws(LeaseCodecError) {
        try self.init(uuid: reader.text("model"), number: reader.varint("model"), tokensAbove: reader.varint("token"))
    }
}

extension [LeaseOperation] {
    /// Reads `count` encoded operations, from `offset` to the end of `bytes`.
    package init(decoding bytes: [UInt8], from offset: Int, count: Int) throws(LeaseCodecError) {
        self = try ByteReader.read(bytes, from: offset) { reader throws(LeaseCodecError) in
            try Self(count, from: &reader)
        }
    }

    /// Reads `count` operations, which must be the rest of the data.
    init(_ count: Int, from reader: inout ByteReader) throws(LeaseCodecError) {
        self = []
        self.reserveCapacity(count)
        for _ in 0..<count { self.append(try LeaseOperation(from: &reader)) }
        try reader.finish("operations")
    }
}
