import HoldfastLeases

extension Closed {
    /// Tells operators why a cluster grants nothing, and what comes next.
    package var advice: String {
        switch self {
        case .untilOpened:
            "the cluster was restored, and is closed: to let it replace the old one, run 'holdfast cluster open --wait "
                + "TIME' with the longest duration that any client uses"
        case .byRival(let address):
            "the cluster is closed, because the one at \(address) grants the same leases: stop one of them for good. To keep "
                + "this one, then run 'holdfast cluster open --wait TIME'. With --force, it overrides the other one"
        case .waiting(let milliseconds):
            "the cluster grants leases in \((milliseconds + 999) / 1_000) s, when its old holders have stopped: "
                + "'holdfast cluster open --wait TIME' replaces this wait"
        }
    }
}
