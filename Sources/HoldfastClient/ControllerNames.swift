import HoldfastRPC
import HoldfastUtilities
package import HoldfastWire

extension MemberAddress {
    /// Whether `name` is this controller's id, its address, its host, or the beginning of its host name up to a dot,
    /// such as `a` for `a.example.com`.
    package func hasName(_ name: String) -> Bool {
        if let id = UInt64(name) { return id == self.id }
        let (name, address) = (name.lowercased(), self.address.lowercased())
        guard let host = try? HostAndPort(address).host else { return false }
        return name == address || name == host || !host.isIPAddress && host.hasPrefix("\(name).")
    }
}

extension [ControllerStatus] {
    /// Returns the only controller with this name; see `MemberAddress.hasName`.
    ///
    /// The client and the cluster can use different addresses for the same controller. `name` can match either address.
    /// The result contains the address that the client uses.
    package func member(_ name: String) throws(LeaseClientError) -> MemberAddress {
        let members = self.compactMap { status in status.id.map { MemberAddress(id: $0, address: status.address) } }
        let aliases = (self.leader?.memberIDs ?? [:]).map { MemberAddress(id: $0.value, address: $0.key) }
        let ids = Set((members + aliases).filter { $0.hasName(name) }.map(\.id))
        if let conflict = self.clusterConflict { throw LeaseClientError(.configuration, conflict) }
        if ids.count == 1, let member = (members + aliases).first(where: { ids.contains($0.id) }) { return member }
        guard !members.isEmpty else {
            let cause = self.first?.problem ?? "no controller answers"
            throw LeaseClientError(.unreachable, "cannot look up the controller \"\(name)\": \(cause)")
        }
        let problem = ids.isEmpty ? "there is no controller" : "several controllers have the name"
        let choices = members.map { "\($0.id) (\($0.address))" }.joined(separator: ", ")
        throw LeaseClientError(.configuration, "\(problem) \"\(name)\": use one of \(choices)")
    }
}
