import Glibc
package import HoldfastConsensus
package import HoldfastController

/// The Raft log in a controller's data directory.
package enum RaftLogFile {
    /// Creates the log of a controller in a new cluster. The list `cluster.controllers` must be the same for all
    /// controllers, in the same order. Blocks the calling thread.
    ///
    /// - Parameter snapshot: the first state of the cluster, from `LeaseState.encodedSnapshot`.
    package static func create(
        in directory: DataDirectory,
        cluster: ClusterDescription,
        snapshot: [UInt8]
    ) throws {
        try SQLiteLogStore.create(
            path: directory.raftLog,
            clusterID: cluster.clusterID,
            serverID: ServerID(cluster.controllerID),
            configuration: ClusterConfiguration(
                servers: cluster.controllers.map { Server(id: ServerID($0.id), address: $0.address) }
            ),
            machineState: snapshot
        )
    }

    /// Opens the log and reads it. Creates an empty log at the first start after the controller has joined. Blocks the
    /// calling thread.
    package static func open(in directory: DataDirectory, _ identity: ControllerIdentity, keeping bytes: Int = .max)
        throws -> (
            SQLiteLogStore, DurableState
        )
    {
        let (path, id, marker) = (directory.raftLog, ServerID(identity.id), directory.file("joining"))
        if access(marker, F_OK) == 0 {
            if access(path, F_OK) != 0 {
                try SQLiteLogStore.create(path: path, clusterID: identity.clusterID, serverID: id, configuration: nil)
            }
            guard unlink(marker) == 0 else {
                throw RaftError(description: "cannot remove \(marker): check the permissions")
            }
        }
        let store = try SQLiteLogStore.open(path: path, clusterID: identity.clusterID, serverID: id)
        do {
            let durable = try store.load(keeping: bytes)
            try store.beginUse(model: identity.model)
            return (store, durable)
        } catch {
            try? store.close()
            throw error
        }
    }
}
