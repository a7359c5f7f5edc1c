package import HoldfastLeases

/// A position in the sequence of all changes of lease holders. Positions are the same on every controller, so a client
/// can continue to watch on another controller.
package struct WatchCursor: Sendable, Hashable, Comparable {
    /// The index of a log entry plus `LeaseState.cursorBase`. All changes by earlier entries are before this position.
    package var index: UInt64
    /// How many changes by the log entry at `index` are before this position. One log entry can change several leases.
    package var offset: UInt32

    package init(index: UInt64, offset: UInt32) {
        self.index = index
        self.offset = offset
    }

    package static func < (left: WatchCursor, right: WatchCursor) -> Bool {
        (left.index, left.offset) < (right.index, right.offset)
    }
}

/// Selects the changes of lease holders that a client wants to receive.
package struct WatchQuery: Sendable, Hashable {
    /// The namespace of the leases to watch. `nil` means all namespaces.
    package var namespace: String?
    package var model: String
    /// Only leases whose names start with this prefix are watched.
    package var prefix: String
    /// Only changes after this position are returned. `nil` means the current position, so that only future changes are
    /// returned.
    package var after: WatchCursor?
    /// The maximum number of changes in one answer.
    package var limit: Int
    /// Only changes with a fencing token larger than this are returned. This is the last token that was issued before
    /// the watched model was created. So if a removed model had the same UUID, the watch does not return that model's
    /// changes.
    package var tokensAbove = FencingToken(0)

    package init(namespace: String?, model: String, prefix: String = "", after: WatchCursor? = nil, limit: Int) {
        self.namespace = namespace
        self.model = model
        self.prefix = prefix
        self.after = after
        self.limit = limit
    }
}

package struct LeaseChange: Sendable, Hashable {
    package enum Kind: String, Sendable, Hashable {
        case claimed, expired, revoked
    }

    package var kind: Kind
    package var key: LeaseKey
    /// The new holder after a claim, otherwise the former holder.
    package var holder: Holder
    package var token: FencingToken
    /// The position after this change. To get only later changes, pass it as `WatchQuery.after`.
    package var cursor: WatchCursor

    package init(kind: Kind, key: LeaseKey, holder: Holder, token: FencingToken, cursor: WatchCursor) {
        self.kind = kind
        self.key = key
        self.holder = holder
        self.token = token
        self.cursor = cursor
    }
}

package struct WatchAnswer: Sendable, Hashable {
    /// The changes in order. The list is empty after a time-out, and can also be empty if `gap` is true.
    package var changes: [LeaseChange]
    /// The position from which to continue. Pass it as `WatchQuery.after` in the next query.
    package var cursor: WatchCursor
    /// Whether changes after `WatchQuery.after` may be missing in `changes`. If so, the client must list the leases to
    /// find their current holders.
    package var gap: Bool

    package init(changes: [LeaseChange], cursor: WatchCursor, gap: Bool) {
        self.changes = changes
        self.cursor = cursor
        self.gap = gap
    }
}
