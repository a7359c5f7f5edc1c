import ClusterIdentity
package import DependencyEngine
import HoldfastResources

extension Manifold {
    /// Provides this controller's identity: its certificate, the list of all controllers in the cluster, and the
    /// accounts with which clients log in.
    ///
    /// The worker waits while a file cannot be read, or while a certificate is not valid at the current time, because the clock
    /// can be wrong after a boot. The engine shuts down after any other problem with the files.
    package static var identity: Manifold {
        Manifold(.identity, needs: .dataDirectory) { directory in
            IdentityWorker(identity: try IdentityFiles(directory: directory.file("identity")).load())
        } provides: {
            $0.identity
        }
        .classifying {
            if let error = $0 as? IdentityError, ![.expired, .inaccessible].contains(error.code) {
                .fatal
            } else {
                .retry
            }
        }
        .restart(RestartPolicy(maximumDelay: .seconds(5)))
    }
}

struct IdentityWorker: Worker {
    let identity: ControllerIdentity

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}
