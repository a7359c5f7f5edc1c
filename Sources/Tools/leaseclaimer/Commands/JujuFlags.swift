import ArgumentParser
import FoundationEssentials
import HoldfastClient
import HoldfastCommandLineSupport
import NIOCore

/// The options with which this program behaves like Juju's own load tool.
struct JujuFlags: ParsableArguments {
    @Option(help: "The unit that claims, if there are no units in the arguments. (default: ubuntu-lite/0)")
    var unit: String?

    @Option(help: "The token of the account. (default: the one in HOLDFAST_CONFIG)")
    var password: String?

    @Option(help: "The controllers' hosts, separated by commas. (default: the controllers in HOLDFAST_CONFIG)")
    var hosts: String?

    @Option(help: "The port of the hosts.")
    var port = 17_070

    @Option(help: "The UUID of the model. (default: the one in HOLDFAST_CONFIG)")
    var uuid: String?

    @Option(name: .customLong("claimtime"), help: "The duration of each claim, 5s to 5m. (default: 10s)")
    var claimtime: DurationArgument?

    @Option(
        name: .customLong("renewtime"),
        help: "The time between two claims of a leader. (default: half the claimtime)"
    )
    var renewtime: DurationArgument?

    @Flag(help: "Print short lines, and omit denied claims and completed waits.")
    var quiet = false

    @Option(help: "The time before the first connection.")
    var sleep = DurationArgument(milliseconds: 1_000)

    @Flag(help: "Do not check the controllers' certificates, like Juju's tool.")
    var insecure = false

    @Argument(help: "Units that claim the leadership of their applications, such as mysql/0 mysql/1.")
    var units: [String] = []

    var isUsed: Bool {
        self.unit != nil || self.hosts != nil || !self.units.isEmpty || self.claimtime != nil || self.renewtime != nil
    }

    private var unitNames: [String] { self.units.isEmpty ? [self.unit ?? "ubuntu-lite/0"] : self.units }

    var plan: JujuWorkload.Plan {
        let claimTime = self.claimtime?.timeAmount ?? .seconds(10)
        return JujuWorkload.Plan(
            units: self.unitNames.compactMap { JujuUnit($0) },
            claimTime: claimTime,
            renewTime: self.renewtime?.timeAmount ?? claimTime * 0.5
        )
    }

    func validate() throws {
        guard self.isUsed else { return }
        for name in self.unitNames {
            try require(JujuUnit(name) != nil, "\"\(name)\" is not the name of a unit, such as mysql/0")
        }
        try require((1...65_535).contains(self.port), "--port must be 1 to 65535")
        try require(
            self.plan.claimTime >= .seconds(5) && self.plan.claimTime <= .minutes(5),
            "--claimtime must be 5s to 5m, because controllers reject other durations"
        )
        try require(self.plan.renewTime >= .milliseconds(10), "--renewtime must be 10ms or more")
    }

    /// Returns the addresses and the account of the cluster to connect to.
    ///
    /// They are read from the file that the environment variable `HOLDFAST_CONFIG` names, and options such as `--hosts`
    /// replace some of them. The file is not needed if `--insecure`, `--hosts` and `--password` are all used. With
    /// `--insecure`, the result has no CA certificate, so the controllers' certificates are not checked.
    func target() throws -> ClientConfiguration {
        var target = ClientConfiguration(controllers: [], caCertificate: "", account: "", token: "", model: "")
        if !self.insecure || self.hosts == nil || self.password == nil { target = try .loadFromEnvironment() }
        if self.insecure { target.caCertificate = "" }
        if let hosts = self.hosts {
            target.controllers = hosts.split(separator: ",").map { host in
                host.contains(":") ? "[\(host)]:\(self.port)" : "\(host):\(self.port)"
            }
        }
        target.token = self.password ?? target.token
        target.model = self.uuid ?? target.model
        return target
    }
}
