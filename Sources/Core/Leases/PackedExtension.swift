/// An extension whose lease name and holder are in a buffer that it shares with other extensions.
///
/// A `LeaseCommand` needs up to three memory allocations. Most extensions of a bulk call are only copied from the request to a log entry,
/// so they never need to become a `LeaseCommand`.
struct PackedExtension: Sendable {
    final class Texts: Sendable {
        /// The namespace and model of all the extensions, as a key with an empty name.
        let group: LeaseKey
        let bytes: [UInt8]

        fileprivate init(group: LeaseKey, bytes: [UInt8]) { (self.group, self.bytes) = (group, bytes) }
    }

    let texts: Texts
    let name: TextRange
    let holder: TextRange
    let milliseconds: UInt64

    /// Calls `body` with the UTF-8 bytes of the lease name and of `Holder.text`.
    @inline(__always)
    func withBytes<Value>(_ body: (_ name: UnsafeRawBufferPointer, _ holder: UnsafeRawBufferPointer) -> Value) -> Value
    {
        self.texts.bytes.withUnsafeBytes { body(self.name.bytes(in: $0), self.holder.bytes(in: $0)) }
    }

    func text(_ range: TextRange) -> String { self.texts.bytes.withUnsafeBytes { range.text(in: $0) } }

    var command: LeaseCommand {
        var key = self.texts.group
        key.name = self.text(self.name)
        return .extend(key, holder: Holder(text: self.text(self.holder)), milliseconds: self.milliseconds)
    }
}

extension LeaseOperation {
    /// Calls `body` with the parts of an extension, without unpacking it. Returns nil for other operations.
    @inline(__always)
    func withExtension<Value>(
        _ body: (_ name: UnsafeRawBufferPointer, _ group: LeaseKey, _ holder: UnsafeRawBufferPointer) -> Value?
    ) -> Value? {
        switch self.storage {
        case .packed(let packed): packed.withBytes { body($0, packed.texts.group, $1) }
        case .plain(.extend(let key, let holder, _)):
            key.name.withBytes { name in holder.text.withBytes { body(name, key, $0) } }
        case .plain: nil
        }
    }
}

/// Builds a list of operations, in which consecutive extensions can share memory; see `PackedExtension`.
package struct OperationListBuilder {
    private typealias Extension = (
        id: OperationID, notAfter: GlobalTime, token: FencingToken?, name: TextRange, holder: TextRange,
        milliseconds: UInt64
    )

    /// Callers should not pack shorter lists, because the queue unpacks their extensions again.
    package static let fewestToPack = 16

    private var operations: [LeaseOperation] = []
    private var group = LeaseKey(namespace: "", model: "", name: "")
    /// The extensions that are not in `operations` yet. Their texts are in `bytes`.
    private var waiting: [Extension] = []
    private var bytes: [UInt8] = []
    package var count: Int { self.operations.count + self.waiting.count }

    package init(capacity: Int) { self.operations.reserveCapacity(capacity) }

    package mutating func append(_ operation: consuming LeaseOperation) {
        self.packWaiting()
        self.operations.append(operation)
    }

    /// Sets the namespace and the model for the following calls of `appendExtension`.
    package mutating func beginGroup(namespace: String, model: String) {
        self.packWaiting()
        self.group = LeaseKey(namespace: namespace, model: model, name: "")
    }

    /// Appends an extension, and copies its texts. Call `beginGroup` before the first one.
    ///
    /// Each text must be valid UTF-8, and have at most 1,024 bytes.
    package mutating func appendExtension(
        id: OperationID,
        notAfter: GlobalTime,
        name: UnsafeRawBufferPointer,
        holder: UnsafeRawBufferPointer,
        instance: UnsafeRawBufferPointer? = nil,
        milliseconds: UInt64,
        token: FencingToken?
    ) {
        if self.waiting.capacity == 0 {
            self.waiting.reserveCapacity(self.operations.capacity)
            self.bytes.reserveCapacity(64 * self.operations.capacity)
        }
        let name = self.copy(name)
        var holder = self.copy(holder)
        if let instance {
            self.bytes.append(Holder.separator)
            holder.count += 1 + self.copy(instance).count
        }
        self.waiting.append((id, notAfter, token, name, holder, milliseconds))
    }

    /// Removes and returns all operations, in the order in which they were appended.
    package mutating func take() -> [LeaseOperation] {
        self.packWaiting()
        return exchange(&self.operations, with: [])
    }

    @inline(__always)
    private mutating func copy(_ text: UnsafeRawBufferPointer) -> TextRange {
        defer { self.bytes.append(contentsOf: text) }
        return TextRange(start: UInt32(self.bytes.count), count: UInt16(text.count))
    }

    private mutating func packWaiting() {
        guard !self.waiting.isEmpty else { return }
        // Copy the bytes, so that the shared buffer has no unused capacity.
        let texts = PackedExtension.Texts(group: self.group, bytes: self.bytes.withUnsafeBufferPointer { Array($0) })
        let group = LeaseOperation.summary(.extend, self.group, 0)
        for (id, notAfter, token, name, holder, milliseconds) in self.waiting {
            var summary = group
            summary.bytes += Int32(name.count + holder.count)
            let packed = PackedExtension(texts: texts, name: name, holder: holder, milliseconds: milliseconds)
            self.operations.append(
                LeaseOperation(
                    id: id,
                    notAfter: notAfter,
                    token: token,
                    .packed(packed),
                    summary,
                    needsRenewal: milliseconds > 0
                )
            )
        }
        self.waiting.removeAll(keepingCapacity: true)
        self.bytes.removeAll(keepingCapacity: true)
    }
}
