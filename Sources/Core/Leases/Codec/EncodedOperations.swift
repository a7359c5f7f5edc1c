/// A sequence of operations that are only partly decoded. For example, the names and holders of leases stay in the
/// encoded bytes. So `LeaseState` can apply the operations without creating a `LeaseOperation` for each.
///
/// This value contains a pointer to the bytes of the `ByteReader` from which it was read. Use it only inside the
/// closure that is passed to `ByteReader.read`.
struct EncodedOperations {
    /// One operation. `name` and `holderOrEntity` are the positions of these texts in the encoded bytes.
    struct Item {
        let kind: OperationEncoding.Kind
        var id: OperationID
        let notAfter: GlobalTime
        /// For a claim, a candidacy or an extension, the requested duration. For a `resolve`, the `notAfter` of the operation whose
        /// result is requested. 0 for all other commands.
        var milliseconds: UInt64 = 0
        /// The index of the namespace and model in `groups`.
        var group = 0
        var name = TextRange(start: 0, count: 0)
        /// The fencing token in `LeaseOperation.token`, or 0 if there is none.
        var token: UInt64 = 0
        /// The holder. For a pin or unpin, the entity that owns the pin. For an account, its record. Nil if the command
        /// names none of these.
        var holderOrEntity: TextRange?
        /// The priority of a candidate.
        var priority: UInt8 = 0
        var requestsHandover = false
        /// Whether a revoke has the `force` flag.
        var isForced = false
        /// Whether this extension is applied in place of other extensions; see `LeaseOperation.covers`.
        var hasCovers = false
        /// The position in `bytes` of further operation ids. For an extension, these are the ids in
        /// `LeaseOperation.covers`. For a `resolve`, it is the id of the operation whose result is requested.
        var ids = 0
    }

    let bytes: UnsafeRawBufferPointer
    private(set) var items: ContiguousArray<Item> = []
    private var numbers = NamespaceModelTable()

    /// The pairs of namespace and model that the operations use, as keys with an empty name.
    var groups: [LeaseKey] { self.numbers.keys }

    /// Reads `count` operations. This does not check the limits for names and durations.
    init(_ count: Int, from reader: inout ByteReader) throws(LeaseCodecError) {
        self.bytes = reader.bytes
        self.items.reserveCapacity(count)
        var previous = OperationEncoding.Previous()
        for _ in 0..<count { self.items.append(try self.item(from: &reader, &previous)) }
    }

    // MARK: Reading

    @inline(__always)
    private mutating func item(
        from reader: inout ByteReader,
        _ previous: inout OperationEncoding.Previous
    ) throws(LeaseCodecError) -> Item {
        let first = try reader.byte("operation")
        guard let kind = OperationEncoding.Kind(rawValue: first & OperationEncoding.kindBits) else {
            throw reader.error(.unknownTag, "operation")
        }
        let hasSameDuration = first & OperationEncoding.hasSameDuration != 0
        let id = try Self.value(first & OperationEncoding.hasNextID != 0, previous.nextID, &reader, "operation id") {
            reader throws(LeaseCodecError) in try reader.operationID("operation id")
        }
        let notAfter = try Self.value(
            first & OperationEncoding.hasSameNotAfter != 0,
            previous.notAfter,
            &reader,
            "notAfter"
        ) { reader throws(LeaseCodecError) in try reader.varint("notAfter") }
        previous.nextID = id.next
        previous.notAfter = notAfter
        var item = Item(kind: kind, id: id, notAfter: GlobalTime(milliseconds: notAfter))
        if kind == .claim || kind == .extend || kind == .candidate {
            item.milliseconds = try Self.value(hasSameDuration, previous.duration, &reader, "duration") {
                reader throws(LeaseCodecError) in try reader.varint("duration")
            }
            previous.duration = item.milliseconds
        } else {
            try reader.require(!hasSameDuration, "duration")
        }
        item.group = try self.group(&reader)
        item.name = try reader.textRange("lease")
        if first & OperationEncoding.hasToken != 0 {
            item.token = try reader.varint("token", atMost: FencingToken.largest)
            try reader.require(item.token > 0, "token")
        }
        item.hasCovers = first & OperationEncoding.hasCovers != 0
        try Self.readRest(of: &item, &reader)
        return item
    }

    /// Reads a value that the writer leaves out if the previous operation has the same one. `isPrevious` is true if the
    /// value was left out. The result is then `previous`.
    ///
    /// Throws an error if the value was left out but there is no previous one. Also throws an error if the value was
    /// written although it is the same as `previous`.
    @inline(__always)
    private static func value<Value: Equatable>(
        _ isPrevious: Bool,
        _ previous: Value?,
        _ reader: inout ByteReader,
        _ field: StaticString,
        _ read: (inout ByteReader) throws(LeaseCodecError) -> Value
    ) throws(LeaseCodecError) -> Value {
        let value = isPrevious ? previous : try read(&reader)
        guard let value, isPrevious || value != previous else { throw reader.error(.inconsistent, field) }
        return value
    }

    private mutating func group(_ reader: inout ByteReader) throws(LeaseCodecError) -> Int {
        let number = Int(try reader.varint("group", atMost: UInt64(self.groups.count)))
        if number == self.groups.count {
            let group = LeaseKey(namespace: try reader.text("namespace"), model: try reader.text("model"), name: "")
            try reader.require(self.numbers.insert(group).isNew, "group")
        }
        return number
    }

    @inline(__always)
    private static func readRest(of item: inout Item, _ reader: inout ByteReader) throws(LeaseCodecError) {
        try reader.require(item.kind == .extend || !item.hasCovers, "covered operations")
        switch item.kind {
        case .claim, .extend: item.holderOrEntity = try reader.textRange("holder")
        case .candidate:
            item.holderOrEntity = try reader.textRange("holder")
            let byte = try reader.byte("priority")
            item.priority = byte & ~OperationEncoding.requestsHandover
            item.requestsHandover = byte & OperationEncoding.requestsHandover != 0
        case .revoke:
            let flags = try reader.byte("revoke")
            guard flags & ~(OperationEncoding.isForced | OperationEncoding.hasHolder) == 0 else {
                throw reader.error(.unknownTag, "revoke")
            }
            item.isForced = flags & OperationEncoding.isForced != 0
            if flags & OperationEncoding.hasHolder != 0 { item.holderOrEntity = try reader.textRange("holder") }
        case .pin: item.holderOrEntity = try reader.textRange("entity")
        case .unpin, .account: if try reader.flag("entity") { item.holderOrEntity = try reader.textRange("entity") }
        case .resolve:
            item.ids = reader.offset
            _ = try reader.operationID("resolved operation")
            item.milliseconds = try reader.varint("notAfter")
        }
        guard item.hasCovers else { return }
        let count = try reader.byte("covered operations")
        try reader.require(count > 0, "covered operations")
        guard count <= LeaseLimits.coveredOperations else { throw reader.error(.tooLarge, "covered operations") }
        item.ids = reader.offset
        for _ in 0..<count { _ = try reader.operationID("covered operation") }
    }

    // MARK: Values

    func operation(_ item: Item) -> LeaseOperation {
        let group = self.groups[item.group]
        let key = LeaseKey(namespace: group.namespace, model: group.model, name: item.name.text(in: self.bytes))
        let holderOrEntity = item.holderOrEntity?.text(in: self.bytes)
        let holder = Holder(text: holderOrEntity ?? "")
        let command: LeaseCommand =
            switch item.kind {
            case .claim: .claim(key, holder: holder, milliseconds: item.milliseconds)
            case .candidate:
                .candidate(
                    key,
                    holder: holder,
                    milliseconds: item.milliseconds,
                    priority: item.priority,
                    requestsHandover: item.requestsHandover
                )
            case .extend: .extend(key, holder: holder, milliseconds: item.milliseconds)
            case .revoke: .revoke(key, holder: holderOrEntity == nil ? nil : holder, force: item.isForced)
            case .pin: .pin(key, entity: holderOrEntity ?? "")
            case .unpin: .unpin(key, entity: holderOrEntity)
            case .account: .account(key, record: holderOrEntity)
            case .resolve:
                .resolve(key, item.id(0, in: self.bytes), notAfter: GlobalTime(milliseconds: item.milliseconds))
            }
        return LeaseOperation(
            id: item.id,
            notAfter: item.notAfter,
            command: command,
            token: item.token == 0 ? nil : FencingToken(item.token),
            covers: item.covers(in: self.bytes)
        )
    }
}

extension EncodedOperations.Item {
    /// Returns the ids of the other extensions that an extension replaces. Returns an empty array if there are none.
    func covers(in bytes: UnsafeRawBufferPointer) -> [OperationID] {
        guard self.hasCovers else { return [] }
        return (0..<Int(bytes[self.ids - 1])).map { self.id($0, in: bytes) }
    }

    /// Returns one of the further ids; see `ids`.
    func id(_ number: Int, in bytes: UnsafeRawBufferPointer) -> OperationID {
        let offset = self.ids + 16 * number
        return OperationID(
            high: UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)),
            low: UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset + 8, as: UInt64.self))
        )
    }
}

extension [LeaseOperation] {
    /// Reads the operations that an `OperationWriter` has written, from `offset` to the end of `bytes`. This does not check the limits
    /// for names and durations.
    package init(decoding bytes: [UInt8], from offset: Int, count: Int) throws(LeaseCodecError) {
        self = try ByteReader.read(bytes, from: offset) { reader throws(LeaseCodecError) in
            let encoded = try EncodedOperations(count, from: &reader)
            try reader.finish("operations")
            return encoded.items.map(encoded.operation)
        }
    }
}
