extension API {
    package static let listModels = APIMethod<NoFields, ModelList>("Model", "List")
    package static let addModel = APIMethod<NewModel, ModelDescription>("Model", "Add")
    package static let removeModel = APIMethod<ModelName, ModelDescription>("Model", "Remove")
    package static let grantModel = APIMethod<ModelGrant, AccountDescription>("Model", "Grant")
    package static let revokeModel = APIMethod<ModelGrant, AccountDescription>("Model", "Revoke")
}

package struct NewModel: Codable, Sendable, Hashable {
    package var model: String
    package var uuid: String?

    package init(model: String, uuid: String? = nil) {
        self.model = model
        self.uuid = uuid
    }
}

package struct ModelName: Codable, Sendable, Hashable {
    package var model: String

    package init(model: String) {
        self.model = model
    }
}

package struct ModelGrant: Codable, Sendable, Hashable {
    package var model: String
    /// The name of the account that gains or loses access to the model.
    package var name: String

    package init(model: String, name: String) {
        self.model = model
        self.name = name
    }
}

package struct ModelDescription: Codable, Sendable, Hashable {
    package var name: String
    /// The model's UUID. Nil in the response to an attempt to remove a model that does not exist.
    package var uuid: String?
    /// Whether the call that returned this description added or removed the model. Nil in the response to `Model.List`.
    package var changed: Bool?

    package init(name: String, uuid: String? = nil, changed: Bool? = nil) {
        self.name = name
        self.uuid = uuid
        self.changed = changed
    }
}

package struct ModelList: Codable, Sendable, Hashable {
    package var models: [ModelDescription]

    package init(models: [ModelDescription]) {
        self.models = models
    }
}
