import ArgumentParser
import HoldfastCommandLine
import NIOCore

/// The options that make `leaseclaimer` simulate Juju's clients, as in Juju's published experiments.
struct JujuFlags: ParsableArguments {
    @Option(
        name: .customLong("renewtime"),
        help: "Let the contenders be Juju's units, which claim again this long after each grant. Needs the role admin."
    )
    var renewTime: DurationArgument?

    var isUsed: Bool { self.renewTime != nil }

    func validate(_ load: LoadFlags) throws {
        guard let renewTime = self.renewTime else { return }
        try require(
            (5_000...300_000).contains(load.claimTime.milliseconds),
            "--claim-time must be 5s to 5m, because Juju's facade rejects other durations"
        )
        try require(renewTime.milliseconds >= 10, "--renewtime must be 10ms or more")
        try require(
            load.steps == nil && load.connections == nil,
            "--steps and --connections do not work with Juju's units"
        )
    }
}
