import FoundationEssentials
import HoldfastUtilities

/// Records each time that a controller was started, with a random id for each start. A disk that was restored from a
/// copy lacks the later starts, which is how other controllers detect it.
package struct Starts: Sendable, Hashable, Codable {
    /// The number of ids that are kept.
    package static let limit = 64

    /// How often the controller has been started in total.
    package var count: UInt64
    /// The ids of the latest starts, oldest first.
    package var ids: [UInt64]

    package init(count: UInt64 = 0, ids: [UInt64] = []) {
        self.count = count
        self.ids = ids
    }

    package mutating func append(_ id: UInt64) {
        self.count += 1
        self.ids = self.ids.suffix(Self.limit - 1) + [id]
    }

    /// Whether this record is a later version of `earlier`, which means that it contains the last start listed in
    /// `earlier`. Also true if that start is too old to check, because this record keeps only the latest ids.
    package func follow(_ earlier: Starts) -> Bool {
        guard self.count >= earlier.count else { return false }
        let distance = self.count - earlier.count
        return distance >= self.ids.count || self.ids[self.ids.count - 1 - Int(distance)] == earlier.ids.last
    }
}

/// Detects a controller whose disk or virtual machine was set back to an earlier time. Thread-safe.
///
/// Each controller records every time that it is started, and sends this record to the others when they connect. A
/// controller was set back if its record lacks a start that it has reported before, or if its log lacks a committed
/// entry that it has acknowledged before.
package final class StartHistory: Sendable {
    private struct Stored: Codable, Equatable {
        var own = Starts()
        var peers: [String: Starts] = [:]
        /// For each controller id, the index of the last committed log entry which that controller has reported as
        /// stored.
        var acknowledged: [UInt64: UInt64] = [:]
        /// The message that says why this controller must never run again.
        var refusal: String?
        /// The reason in `refusal`. Release 1.0.0-rc.1 stores only the message.
        var reason: Refusal?

        var error: IdentityError? {
            guard let text = self.refusal else { return nil }
            // A message without a reason advises deleting the data, so do not repeat it.
            let general =
                "this controller must not run: it was removed from its cluster, or its disk is an old copy. Look for a "
                + "copy before you delete anything; see 'Replace a lost disk' in maintenance.md"
            return IdentityError(.refused(self.reason), self.reason == nil ? general : text)
        }

        func isOutdated(_ starts: Starts, of peer: UInt64) -> Bool {
            self.peers["\(peer)"].map { !starts.follow($0) } ?? false
        }
    }

    private struct State {
        var stored: Stored
        var saved: Stored?
        var requiredIndex: UInt64 = 0
        var observer: AsyncStream<Void>.Continuation?
    }

    private let path: String
    private let state: Locked<State>
    /// Held during a write, so that an older history cannot replace a newer one.
    private let saving = Locked(())

    /// Reads the history from a file, which may be missing. Then records that the controller has started again, and
    /// saves the file.
    ///
    /// If the disk is full, the controller runs without recording this start. Throws an error with the code `refused`
    /// if the history says that this controller must never run again.
    package init(path: String) throws(IdentityError) {
        var stored = Stored()
        if !isMissing(path: path) {
            let text = try IdentityFiles(directory: "").read(path)
            do { stored = try JSONDecoder().decode(Stored.self, from: Data(text.utf8)) } catch {
                throw IdentityError(
                    .malformed,
                    "\(path) is damaged: see 'After damage to a data directory' in backups.md",
                    cause: error
                )
            }
        }
        if let error = stored.error { throw error }
        self.path = path
        self.state = Locked(State(stored: stored))
        self.change { $0.stored.own.append(.random(in: .min ... .max)) }
        if (try? self.save()) == nil { self.change { $0.stored = stored } }
    }

    /// The record of this controller's own starts, to send to other controllers. `nil` if no start could be saved so
    /// far.
    package var own: Starts? { self.state.withLock { $0.stored.own.ids.isEmpty ? nil : $0.stored.own } }

    /// Whether a record that the controller `peer` has sent lacks a start that it has reported before. The disk of
    /// `peer` was then set back to an earlier time.
    package func isOutdated(_ starts: Starts, of peer: UInt64) -> Bool {
        self.state.withLock { $0.stored.isOutdated(starts, of: peer) }
    }

    /// Stores the record of starts that the controller `peer` has sent, unless it is outdated.
    package func record(_ starts: Starts, of peer: UInt64) {
        self.change { state in
            guard !state.stored.isOutdated(starts, of: peer) else { return }
            state.stored.peers["\(peer)"] = Starts(count: starts.count, ids: starts.ids.suffix(1))
        }
    }

    /// Records that the controller `peer` has stored the committed log entry `index`. `peer` can be this controller
    /// itself. The index is written to the file together with the next change of the history.
    package func record(_ index: UInt64, acknowledgedBy peer: UInt64) {
        self.state.withLock { state in
            state.stored.acknowledged[peer] = max(index, state.stored.acknowledged[peer] ?? 0)
        }
    }

    /// The index of the last committed log entry that the controller `peer` is known to have stored, or 0. `peer` can
    /// be this controller itself.
    package func acknowledged(by peer: UInt64) -> UInt64 { self.state.withLock { $0.stored.acknowledged[peer] ?? 0 } }

    /// The index of the last committed log entry that this controller has stored, according to the other controllers.
    /// If this controller's log ends before that index, it has lost data.
    package var requiredIndex: UInt64 { self.state.withLock { $0.requiredIndex } }

    package func require(_ index: UInt64) { self.state.withLock { $0.requiredIndex = max($0.requiredIndex, index) } }

    /// Asks the task that reads `changes()` to save the history to its file. `record` does not trigger a save, so call
    /// this to save the indexes that were passed to `record`.
    package func requestSave() { self.change { _ in } }

    /// Records that this controller, whose id is `id`, must never run again. The first reason is kept.
    package func refuse(_ reason: Refusal, as id: UInt64) {
        self.change { state in
            guard state.stored.refusal == nil else { return }
            (state.stored.refusal, state.stored.reason) = (reason.message(for: id), reason)
        }
    }

    /// Returns a stream that receives one element immediately, and another whenever the history may have changed. Only
    /// the newest stream receives elements.
    package func changes() -> AsyncStream<Void> {
        let (stream, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        self.change { $0.observer = continuation }
        return stream
    }

    /// Writes the file if the history has changed. Blocks the calling thread.
    ///
    /// - Throws: an error with the code `refused` if this controller must not run.
    package func save() throws(IdentityError) {
        try self.saving.withLock { _ throws(IdentityError) in try self.write() }
    }

    private func write() throws(IdentityError) {
        let (stored, saved) = self.state.withLock { ($0.stored, $0.saved) }
        do {
            if stored != saved {
                try writePrivate(String(decoding: JSONEncoder().encode(stored), as: UTF8.self), to: self.path)
            }
            self.state.withLock { $0.saved = stored }
        } catch {
            if stored.refusal == nil {
                throw IdentityError(
                    .inaccessible,
                    "cannot write \(self.path): check its permissions and the free space",
                    cause: error
                )
            }
        }
        if let error = stored.error { throw error }
    }

    /// Saves the history, and returns whether the file now keeps this controller from running. Blocks the calling
    /// thread.
    package func saveRefusal() -> Bool {
        try? self.save()
        return self.state.withLock { $0.saved?.refusal != nil }
    }

    private func change<Value: Sendable>(_ body: (inout State) -> Value) -> Value {
        let (value, observer) = self.state.withLock { (body(&$0), $0.observer) }
        observer?.yield()
        return value
    }
}
