import FoundationEssentials
import HoldfastUtilities

/// The latest starts of a controller, each with a random id. A copy of a disk lacks the starts that came after the copy
/// was made.
package struct Starts: Sendable, Hashable, Codable {
    /// The number of ids that are kept.
    package static let limit = 64

    /// The number of all starts.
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

    /// Whether these starts include the last one of `earlier`. Also true if that start is too old to compare its id.
    package func follow(_ earlier: Starts) -> Bool {
        guard self.count >= earlier.count else { return false }
        let distance = self.count - earlier.count
        return distance >= self.ids.count || self.ids[self.ids.count - 1 - Int(distance)] == earlier.ids.last
    }
}

/// The starts of this controller, and the last start that it has seen of each other controller. Thread-safe.
///
/// Controllers exchange their starts when they connect. If a controller lacks a start that another controller has seen,
/// its disk or virtual machine was set back to an earlier time. The same is true if it lacks a committed log entry that
/// it has acknowledged.
package final class StartHistory: Sendable {
    private struct Stored: Codable, Equatable {
        var own = Starts()
        var peers: [String: Starts] = [:]
        /// The last committed entry that each controller has acknowledged to this one.
        var acknowledged: [UInt64: UInt64] = [:]
        /// Why this controller must never run again.
        var refusal: String?
    }

    private struct State {
        var stored: Stored
        var saved: Stored?
        var requiredIndex: UInt64 = 0
        var observer: AsyncStream<Void>.Continuation?
    }

    private let path: String
    private let state: Locked<State>

    /// Reads the history from a file, which may be missing, and saves a new start.
    ///
    /// If the disk is full, the controller continues without a new start. Throws with the code `refused` if the
    /// controller must not run.
    package init(path: String) throws(IdentityError) {
        var stored = Stored()
        if FileManager.default.fileExists(atPath: path) {
            let text = try IdentityFiles(directory: "").read(path)
            do { stored = try JSONDecoder().decode(Stored.self, from: Data(text.utf8)) } catch {
                throw IdentityError(
                    .malformed,
                    "\(path) is damaged: see 'After damage to a data directory' in backups.md",
                    cause: error
                )
            }
        }
        if let refusal = stored.refusal { throw IdentityError(.refused, refusal) }
        self.path = path
        self.state = Locked(State(stored: stored))
        self.change { $0.stored.own.append(.random(in: .min ... .max)) }
        if (try? self.save()) == nil { self.change { $0.stored = stored } }
    }

    /// The starts to send to other controllers. `nil` if none could be saved so far.
    package var own: Starts? { self.state.withLock { $0.stored.own.ids.isEmpty ? nil : $0.stored.own } }

    /// Records the starts that another controller has sent. Returns false, and records nothing, if that controller's
    /// disk is outdated.
    package func accept(_ starts: Starts, from peer: UInt64) -> Bool {
        self.change { state in
            guard state.stored.peers["\(peer)"].map(starts.follow) ?? true else { return false }
            state.stored.peers["\(peer)"] = Starts(count: starts.count, ids: starts.ids.suffix(1))
            return true
        }
    }

    /// Records that a controller, which can be this one, has stored the committed entry `index`. The index is written
    /// to the file together with the next change of the history.
    package func record(_ index: UInt64, acknowledgedBy peer: UInt64) {
        self.state.withLock { state in
            state.stored.acknowledged[peer] = max(index, state.stored.acknowledged[peer] ?? 0)
        }
    }

    /// The last committed entry that a controller, which can be this one, is known to have stored, or 0.
    package func acknowledged(by peer: UInt64) -> UInt64 { self.state.withLock { $0.stored.acknowledged[peer] ?? 0 } }

    /// The last committed entry that this controller has acknowledged, according to the other controllers. This
    /// controller's log must not end before that entry.
    package var requiredIndex: UInt64 { self.state.withLock { $0.requiredIndex } }

    package func require(_ index: UInt64) { self.state.withLock { $0.requiredIndex = max($0.requiredIndex, index) } }

    /// Sends an element to the stream of `changes()`, so that its reader saves the acknowledged entries.
    package func requestSave() { self.change { _ in } }

    /// Records that this controller must never run again.
    package func refuse(_ reason: String) { self.change { $0.stored.refusal = $0.stored.refusal ?? reason } }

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
        if let refusal = stored.refusal { throw IdentityError(.refused, refusal) }
    }

    private func change<Value: Sendable>(_ body: (inout State) -> Value) -> Value {
        let (value, observer) = self.state.withLock { (body(&$0), $0.observer) }
        observer?.yield()
        return value
    }
}

/// The reasons why a controller must never run again.
///
/// Other controllers send them as text when they reject a connection. So their first sentences must never change.
package enum Refusal {
    package static func removed(_ id: UInt64) -> String {
        "controller \(id) must not run: it is not a member of the cluster any more. Disable its unit, and delete its data"
    }

    package static func isRemoval(_ message: String) -> Bool { message.contains("must not run: it is not a member") }

    package static func outdated(_ id: UInt64) -> String {
        "controller \(id) must not run: its disk is an old copy, which lacks votes and leases. "
            + "Empty its data directory, so that it joins again with the secret; see 'Replace a lost disk' in maintenance.md. "
            + "A damaged or missing starts.json has the same effect"
    }

    /// Returns the refusal of the controller `id` in an error message, if there is one.
    package static func find(in message: String, of id: UInt64) -> String? {
        [Self.removed(id), Self.outdated(id)].first { message.contains($0.prefix { $0 != "." }) }
    }
}
