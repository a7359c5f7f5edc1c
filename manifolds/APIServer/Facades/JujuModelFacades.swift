import ClusterIdentity
import JSON
import RPC
import Utilities

extension Facade {
    /// The methods that python-libjuju calls in `Controller.connect` and `Model.connect`. Each facade has one version for the
    /// client 2.9 and one for the client 3.6. The model contains no machines or applications.
    static let jujuModel: [Facade] =
        Self.versions(
            "ModelManager",
            [5, 9],
            [
                "ListModels": .immediate { ["user-models": [["model": $0.modelInfo]]] },
                "ListModelSummaries": .immediate { ["results": [["result": $0.modelInfo]]] },
                "ModelInfo": .immediate { ["results": [["result": $0.modelInfo]]] },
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
                "ModelInfo": .immediate { $0.modelInfo },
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
                // The first call returns the contents of the model. Later calls wait until the connection ends, because nothing changes.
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
    /// Describes the cluster's only model. The clients ask for the addresses of all controllers only if its name is `controller`.
    fileprivate var modelInfo: JSONValue {
        [
            "name": "controller", "uuid": .string(self.model), "type": "iaas",
            "owner-tag": .string(ClusterBootstrap.administrator),
            "controller-uuid": .string(self.services.identity.clusterID), "is-controller": true, "life": "alive",
        ]
    }
}
