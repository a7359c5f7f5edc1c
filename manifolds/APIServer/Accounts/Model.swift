import HoldfastRPC

/// A separate set of lease names. Accounts are granted access to models.
struct Model: Sendable, Hashable {
    /// How many models one account can be granted.
    static let grantLimit = 40

    var name: String
    // `StoredModel` documents the following properties.
    var uuid: String
    var number: UInt64
    var tokensAbove: UInt64 = 0

    /// The name of the cluster's first model. Juju's clients expect this name.
    static let firstName = "controller"

    /// The model with which the cluster was created.
    static func first(uuid: String) -> Model { Model(name: Self.firstName, uuid: uuid, number: 0) }
}

/// The models that one client can use.
struct ModelAccess: Sendable {
    /// The UUID for calls that name no model.
    var defaultUUID: String
    /// Finds a model by its name or UUID, if the client has access to it.
    var find: @Sendable (String) -> Model? = { _ in nil }
    /// Returns the UUIDs of all models that the client can use.
    var all: @Sendable () -> [String] = { [] }

    /// Returns the UUID for the field `model`. The error is the same for a missing model and for a model that the
    /// client cannot access.
    func uuid(in fields: Fields) throws(RPCFailure) -> String {
        guard let name = try fields.text("model", bytes: LeaseCallLimits.nameBytes), name != self.defaultUUID else {
            return self.defaultUUID
        }
        guard let model = self.find(name) else { throw .unknownModel(name) }
        return model.uuid
    }
}
