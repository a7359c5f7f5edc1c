/// A method of the API with the types of its parameters and its response. The server, the client library and the
/// `holdfast` command share these types.
///
/// Lease calls do not use this type, because `Codable` is too slow for them. `docs/leases/api.md` describes all
/// methods.
package struct APIMethod<Parameters: Codable & Sendable, Response: Codable & Sendable>: Sendable {
    package let facade: String
    package let name: String

    /// The version of the facade that this method belongs to.
    package var version: Int { 1 }

    init(_ facade: String, _ name: String) {
        self.facade = facade
        self.name = name
    }
}

/// A namespace whose extensions declare one `APIMethod` constant for each method.
package enum API {}

/// Parameters or a response without fields.
package struct NoFields: Codable, Sendable {
    package init() {}
}
