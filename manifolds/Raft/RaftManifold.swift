package import DependencyEngine
import HoldfastController

extension Manifold {
    /// Runs this controller's part of the Raft cluster, and applies the replicated log entries to its copy of the lease
    /// state.
    package static func raft(options: RaftOptions = RaftOptions()) -> Manifold {
        Manifold(
            .raft,
            needs: .dataDirectory,
            .identity,
            .operations,
            .peerLinks
        ) { directory, identity, operations, peerLinks in
            try await RaftWorker.open(
                directory: directory,
                identity: identity,
                operations: operations,
                peerLinks: peerLinks,
                options: options
            )
        } provides: {
            $0.service
        }
        .readiness(.signalled)
        .classifying { error in
            // A restart of the worker cannot solve some problems, for example a missing or damaged log. Shut down the
            // engine in this case, so that an operator notices the problem.
            if let error = error as? LogStoreError, !error.code.isRetryable { .fatal(error) } else { nil }
        }
        .draining(upTo: options.handoverTimeout + .seconds(1))
    }
}
