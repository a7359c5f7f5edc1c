import ArgumentParser
import HoldfastClient
import HoldfastUtilities
import NIOCore
import NIOSSL

/// The settings of a run, from the command line.
struct LoadOptions: Sendable {
    enum Kind: Sendable {
        /// Simulated programs (contenders) compete for the leases with the client library.
        case contend(LibraryRun.Plan, contendersPerLease: Int, LeaseSteps)
        /// An open loop: operations are sent at a given rate, even if earlier ones have no response yet.
        case open(OpenWorkload.Plan)
        case juju(JujuWorkload.Plan)
    }

    var kind: Kind
    var leases: Int
    var duration: TimeAmount
    /// The time over which the first claims are spread, so that the contenders for different leases do not all start at
    /// once.
    var rampUp: TimeAmount
    var sharing: ConnectionSharing
    /// The maximum number of operations in one call, from the option `--bulk`. Calls that prepare the measurement can
    /// have more.
    var bulk: Int
    /// The maximum number of connection attempts that are in progress at the same time.
    var dials: Int
    /// The start of the leases' names.
    var prefix: String
    /// The value of `--namespace`. Empty for the cluster's default.
    var namespace: String
    /// A part of the holders' names, which is different for each run. So the holders of two runs have different names,
    /// and can compete for the same leases.
    var runID: String
    /// The ids of other processes whose memory and processor time are measured.
    var watchedPIDs: [Int]
    var label: String
    /// The most important options as text, by name. They are stored in the result of the run.
    var settings: [String: String]

    /// The total number of simulated programs (contenders) that compete for the leases. 0 for the kind `open`, which
    /// sends operations without simulating programs.
    var contenders: Int {
        switch self.kind {
        case .contend(_, let contendersPerLease, _): self.leases * contendersPerLease
        case .open: 0
        case .juju(let plan): self.leases * plan.unitsPerLease
        }
    }

    /// The number of connections to open.
    func connectionCount(controllers: Int) -> Int {
        guard case .open(let plan) = self.kind else { return self.contenders }
        // How many calls can be unanswered at the same time, and how many of them should share a connection.
        let (calls, callsPerConnection) = (plan.outstanding / self.bulk, 500)
        switch self.sharing {
        case .perContender: return calls
        case .shared: return max(controllers, (calls + callsPerConnection - 1) / callsPerConnection)
        case .count(let count): return count
        }
    }
}

/// How many connections the program opens.
enum ConnectionSharing: Sendable, Hashable, ExpressibleByArgument {
    case perContender
    /// One connection for each controller. More are opened if a connection would otherwise have too many unanswered
    /// calls.
    case shared
    case count(Int)

    init?(argument: String) {
        switch argument {
        case "per-contender": self = .perContender
        case "shared": self = .shared
        default:
            guard let count = Int(argument), (1...100_000).contains(count) else { return nil }
            self = .count(count)
        }
    }

    var defaultValueDescription: String { self.text }

    var text: String {
        switch self {
        case .perContender: "per-contender"
        case .shared: "shared"
        case .count(let count): "\(count)"
        }
    }
}

/// The steps in which a run adds its leases. For example, contenders first compete for 20 leases, then for 40, and then
/// for 80. Each step begins `time` after the previous one. A run with a single step uses all leases from the start.
struct LeaseSteps: Sendable, Hashable {
    /// The total number of leases in each step, in ascending order.
    var totals: [Int]
    var time: TimeAmount

    /// Returns when the step that adds this lease begins, as the time since the start of the run.
    func delay(ofLease lease: Int) -> TimeAmount {
        self.time * (self.totals.firstIndex { lease < $0 } ?? max(self.totals.count - 1, 0))
    }
}

/// The controllers' addresses, the TLS settings and the account that `leaseclaimer` connects with. Simulated Juju units
/// log in with their own names instead of `account`.
struct LoadTarget: Sendable {
    let controllers: [HostAndPort]
    let tls: NIOSSLContext
    /// The name that the controllers' certificates must have. `nil` if certificates are not checked.
    let serverName: String?
    /// The path of the API in the controllers' URLs, such as `/api`.
    let path: String
    let account: String
    let token: String

    init(_ configuration: ClientConfiguration, checksCertificates: Bool) throws {
        self.controllers = try configuration.controllers.map { try HostAndPort($0) }
        if !checksCertificates {
            var tls = TLSConfiguration.makeClientConfiguration()
            tls.certificateVerification = .none
            self.tls = try NIOSSLContext(configuration: tls)
            self.serverName = nil
        } else {
            self.tls = try configuration.makeTLSContext()
            self.serverName = "juju-apiserver"
        }
        self.path = configuration.apiPath
        self.account = configuration.account
        self.token = configuration.token
    }
}

/// The error of a run that could not start.
struct LoadError: Error, CustomStringConvertible {
    var description: String

    init(_ description: String) { self.description = description }
}
