import HoldfastController
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

extension Facade {
    /// The methods that python-libjuju calls in `Controller.connect` and `Model.connect`. Each facade is offered in two
    /// versions, for the releases 2.9 and 3.6 of that library. The responses describe every model as having no machines
    /// or applications.
    static let jujuModel: [Facade] =
        Self.versions(
            "ModelManager",
            [5, 9],
            [
                "ListModels": .immediate { call in ["user-models": .array(call.models.map { ["model": call.info($0)] })]
                },
                "ListModelSummaries": .immediate { call in
                    ["results": .array(call.models.map { ["result": call.info($0)] })]
                },
                "ModelInfo": .immediate { ["results": $0.requestedModels] },
            ]
        )
        + Self.versions(
            "Controller",
            [9, 11],
            [
                "ControllerAPIInfoForModels": .immediate { call in
                    let identity = call.services.identity
                    let addresses = JSONValue.array(identity.controllers.map { .string($0.address) })
                    return [
                        "results": [
                            ["addresses": addresses, "cacert": .string(identity.certificates.current.authority)]
                        ]
                    ]
                }
            ]
        )
        + Self.versions("ModelConfig", [2, 3], ["ModelGet": .immediate { _ in ["config": [:]] }])
        + Self.versions(
            "Client",
            [2, 6],
            [
                "ModelInfo": .immediate { call in call.client.models.find(call.model).map(call.info) ?? [:] },
                "WatchAll": .immediate { call in
                    call.client.hasNewWatcher.withLock { $0 = true }
                    return ["watcher-id": "1"]
                },
            ]
        )
        + Self.versions(
            "AllWatcher",
            [1, 3],
            [
                // The first call returns the contents of the model. Later calls wait until the connection ends, because
                // nothing changes.
                "Next": .callback(isWait: true) { call, reply in
                    if call.client.hasNewWatcher.withLock({ exchange(&$0, with: false) }) {
                        reply.succeed(["deltas": []])
                    }
                },
                "Stop": .immediate { _ in [:] },
            ]
        )

    private static func versions(_ name: String, _ versions: [Int], _ methods: [String: Method]) -> [Facade] {
        versions.map { Facade(name: name, version: $0, audience: .users, methods: methods) }
    }
}

extension FacadeCall {
    fileprivate var models: [Model] { self.services.accounts.current.models(of: self.client.account) }

    /// A result for each model in the parameter `entities`.
    fileprivate var requestedModels: JSONValue {
        .array(
            (self.parameters.modelsInEntities ?? [self.model]).map { name -> JSONValue in
                guard let model = self.client.models.find(name) else {
                    return .object(RPCFailure.permissionDenied.asItem)
                }
                return ["result": self.info(model)]
            }
        )
    }

    fileprivate func info(_ model: Model) -> JSONValue {
        [
            "name": .string(model.name), "uuid": .string(model.uuid), "type": "iaas",
            "owner-tag": .string(ClusterBootstrap.administrator),
            "controller-uuid": .string(self.services.identity.clusterID), "is-controller": .bool(model.number == 0),
            "life": "alive",
        ]
    }
}

extension JSONValue {
    /// The UUIDs of the models whose tags are in the parameter `entities`.
    var modelsInEntities: [String]? {
        self["entities"]?.array?.prefix(LeaseCallLimits.itemsPerCall).map {
            String(($0["tag"]?.string ?? "").trimmingPrefix("model-"))
        }
    }
}
