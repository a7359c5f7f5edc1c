/// A closure that any thread can read or replace.
///
/// Do not store a closure directly in a `Locked`, also not as an optional or in a tuple. Each `withLock` would wrap the
/// closure in two conversion functions and store the result, so its calls would get slower until the stack overflows.
/// Generic code such as this type needs no conversions. `Scripts/lint-locks` finds the mistake.
package final class LockedClosure<Closure: Sendable>: Sendable {
    private let closure: Locked<Closure?>

    package init(_ closure: Closure? = nil) { self.closure = Locked(closure) }

    package var current: Closure? { self.closure.withLock { $0 } }

    /// Stores a closure, and returns the previous one.
    @discardableResult
    package func replace(with new: Closure?) -> Closure? { self.closure.withLock { exchange(&$0, with: new) } }
}
