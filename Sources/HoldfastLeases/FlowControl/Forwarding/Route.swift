/// How operations reach the leader from this controller.
package enum Route: Sendable, Hashable {
    /// This controller is the leader and accepts operations.
    case here
    /// Another controller is the leader, so the lease transport sends the operations to it.
    case to(Leader)

    /// Whether both routes lead to the same controller, even if its address differs.
    func leads(to other: Route) -> Bool {
        switch (self, other) {
        case (.here, .here): true
        case (.to(let leader), .to(let other)): leader.id == other.id
        case (.here, .to), (.to, .here): false
        }
    }
}
