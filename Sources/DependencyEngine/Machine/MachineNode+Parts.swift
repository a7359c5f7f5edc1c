import HoldfastUtilities

// The groups of a node's fields that belong to one extension of `EngineMachine`.

extension MachineNode {
    /// How the manifold collects the changes of its optional inputs; see `EngineMachine+Settling.swift`.
    struct Settling: Sendable {
        /// What the start or restart waits for, with the timer for the end of that wait.
        enum Wait: Sendable, Equatable {
            case window(TimerID)
            /// After the settle window, members of a needed group are still starting.
            case members(TimerID)
            /// A provider will restart first. The timer is that of the next check.
            case postponed(TimerID)
        }

        var wait: Wait?
        /// True if the latest worker had to stop because it used the output of a group member that has stopped. Other
        /// members may stop soon too, so the engine waits for the settle window before the next start.
        var hasLostMember = false
        /// Whether the latest worker had to stop because it, or a provider, restarted for optional inputs.
        var causedStop = false

        var timer: TimerID? {
            switch self.wait {
            case .window(let timer), .members(let timer), .postponed(let timer): timer
            case nil: nil
            }
        }

        var waitsForMembers: Bool { if case .members = self.wait { true } else { false } }
        var isPostponed: Bool { if case .postponed = self.wait { true } else { false } }
    }

    /// The calls of `Engine.withValue` that use the output of the latest worker; see `EngineMachine+Loans.swift`.
    struct Loans: Sendable {
        enum Limit: Sendable {
            /// The loans are cancelled at this timer.
            case cancelsAt(TimerID)
            /// They have been cancelled, and those that are left are abandoned at this timer.
            case cancelled(TimerID?)
        }

        /// Abandoned ones are not counted.
        var count = 0
        var limit: Limit?

        var timer: TimerID? {
            switch self.limit {
            case .cancelsAt(let timer), .cancelled(let timer?): timer
            case .cancelled(nil), nil: nil
            }
        }

        var areCancelled: Bool { if case .cancelled = self.limit { true } else { false } }
    }

    /// The latest worker's relation to permits; see `EngineMachine+Tenures.swift` and `EngineMachine+Campaigns.swift`.
    struct PermitState: Sendable {
        enum Holding: Sendable, Equatable {
            case never
            case during(TenureID)
            /// The worker has got a permit, but has no tenure any more.
            case ended
        }

        /// The tenures that cover the worker, outermost first.
        var tenures: [TenureID] = []
        /// Those of `tenures` that also cover what the worker installs.
        var installTenures: [TenureID] = []
        /// The permit that the worker holds itself.
        var holding: Holding = .never
        /// Whether the worker gives up its permit because the work under it has failed.
        var hasSteppedDown = false
        /// Whether this leadership has not campaigned at its last opportunity, because it had no work.
        var isAbstaining = false
        /// Whether the manifold was last made to stop only by the end or the beginning of a leadership's tenure.
        var causedStop = false

        var ownTenure: TenureID? { if case .during(let tenure) = self.holding { tenure } else { nil } }
    }

    /// The workers, start functions and loans that did not end in time and may still run.
    struct Abandoned: Sendable {
        var count = 0
        /// Whether the latest worker or start function is among them, and must end before the next one starts.
        var delaysStart = false
    }
}
