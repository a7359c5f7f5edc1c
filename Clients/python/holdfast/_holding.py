"""Decides when to claim, extend and revoke one lease. Has no side effects. All times are in seconds.

This is the same state machine as `LeaseHolding` in the Swift client, without sessions. Both run Clients/scenarios.
"""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Literal

# The time between two attempts to claim or revoke the lease, and between two equal waits.
INTERVAL = 1.0
# Tenures that are shorter than this need no wait for a forced revoke.
WATCH_DELAY = 0.1
# How long a client that does not wait for other holders tries to reach the cluster.
ANSWER_TIMEOUT = 5.0
# The duration of a standby's candidacy. The cluster shortens it when the current tenure ends.
STANDBY_DURATION = 60.0
# The time between a standby's claims while the lease is pinned. No wait reports that an unpin allows a hand-over.
PINNED_INTERVAL = 5.0

Request = Literal["claim", "candidate", "standby", "extend", "resolve", "revoke"]


def safe_time(granted: float) -> float:
    """Returns how long after its request a holder can rely on a grant."""
    return granted * 0.99 - 0.25


class Terms:
    """The times at which a client claims and extends a lease."""

    def __init__(self, duration: float, grace: float | None = None, claims_directly: bool = True) -> None:
        self.duration = duration
        self.claims_directly = claims_directly
        self.claim_duration = min(duration, 4)
        # A claim can be applied after its sender has given up, and then blocks the lease for this long.
        self.longest_claim = min(duration, 30)
        self.grace = min(duration / 10, 5) if grace is None else grace
        self.renew_after = duration / 3
        # A standby leaves a controller that has been silent for this long.
        self.longest_silence = max(duration / 3, 3)
        # Four attempts to extend the lease fit into the time until the program must stop.
        self.attempt_interval = min(max((safe_time(duration) - self.grace - self.renew_after) / 4, 0.1), 2)


@dataclass(slots=True)
class Attempt:
    """Send this request. To resolve is to ensure that the attempt `unresolved_claim` is not applied later."""

    number: int
    request: Request
    duration: float
    token: int
    unresolved_claim: int
    needs_another_controller: bool
    sent: float
    timeout: float


@dataclass(slots=True)
class Wait:
    """Wait until the tenure with `token` ends. Without a token, wait until the lease is free or granted."""

    token: int | None


@dataclass(slots=True)
class Hold:
    """The program may use the lease until `safe_until`."""

    token: int
    safe_until: float


@dataclass(slots=True)
class Answer:
    """The result of an attempt. A successful revoke or resolve has the outcome `not-held`."""

    attempt: Attempt
    outcome: Literal["granted", "held", "not-held", "restored", "revoking", "refused", "unknown"]
    token: int = 0
    remaining: float = 0
    retry_after: float = 0
    is_pinned: bool = False
    # The time from the answer until other clients renew their leases too.
    shared_renewal: float = inf


@dataclass(slots=True)
class WaitEnded:
    wait: Wait
    has_happened: bool


Event = Answer | WaitEnded | Literal["timer", "release", "abandon"]
Action = Attempt | Wait | Hold | Literal["report-revoking", "lose", "give-up", "end"]
# What a contender needs from its client's `ClaimQueue`. The last three are the ranks with which it can wait for a turn.
Demand = Literal["idle", "in-progress", "awaited-lease", "candidate", "newcomer"]


class Holding:
    def __init__(self, terms: Terms, waiting: float, now: float, random: Callable[[], float]) -> None:
        self.terms, self.waiting, self.start, self.random = terms, waiting, now, random
        # In the phase `granted`, the client must extend the lease before the program can use it.
        # In the phase `restored`, it waits until the program has stopped, and then revokes the restored lease.
        self.phase: Literal["claiming", "granted", "holding", "restored", "releasing", "ended"] = "claiming"
        self.next_attempt = now
        self.token = self.attempts = self.failures = self.expired_grants = 0
        self.held_since = self.safe_until = self.release_limit = self.wait_start = 0.0
        self.last_wait: Wait | None = None
        self.is_held_by_other = self.is_candidate = self.is_waiting = False
        # The token of the other holder's tenure, and how many answers in a row have reported it.
        self.other_token = self.equal_answers = 0
        # Whether the cluster has accepted a long candidacy for that tenure.
        self.is_standby = False
        # Whether the latest attempt has failed or has no answer yet.
        self.lacks_answer = False
        # Whether the controller has answered the latest attempt with a time for the next one. It is then only busy.
        self.is_refused = False
        # Whether a claim is due but has no turn, and whether a wait has reported a change since the latest answer.
        self.waits_for_turn = self.is_woken = False
        # Until this time, a late or failed claim is repeated without a new turn, to find a working controller.
        self.turn_end = 0.0
        # Whether the lease may be free or belong to this client, so that no candidacy is needed.
        self.may_be_available = True
        # Whether the cluster may have granted the lease for `longest_claim` or longer.
        self.may_have_long_grant = False
        # The number of claims that have made this client the holder or a candidate, or may still do so.
        self.effective_claims = 0
        # The attempt with a direct claim that the cluster may still apply, or 0.
        self.unresolved_claim = 0
        # Whether a lease was granted or a resolve has failed since the last answer to a revoke.
        self.needs_early_revoke = False
        # Revokes up to this attempt may have been applied before a direct claim.
        self.last_early_revoke = 0
        # Whether the cluster has confirmed that this client neither holds the lease nor will get it.
        self.is_free = False

    @property
    def deadline(self) -> float:
        """When the caller must pass the next event `timer`."""
        return min(inf if self.waits_for_turn else self.next_attempt, self._time_limit(), self._next_wait_time())

    @property
    def claim_demand(self) -> Demand:
        if self.phase != "claiming":
            return "idle"
        if not self.waits_for_turn:
            return "in-progress" if self.lacks_answer else "idle"
        if self.failures > 1:
            # Claims that fail again and again must not take all turns.
            return "newcomer"
        return "awaited-lease" if self.is_woken else "candidate" if self.is_candidate else "newcomer"

    def handle(self, event: Event, now: float, may_claim: bool = True) -> list[Action]:
        actions: list[Action] = []
        match event:
            case _ if self.phase == "ended":
                return []
            case Answer():
                actions = self._receive(event, now)
                if self.is_standby or self.phase == "holding":
                    self.next_attempt = min(self.next_attempt, now + event.shared_renewal)
            case "release":
                actions = self._release(now)
            case "abandon":
                return self._end(is_free=False)
            case WaitEnded(wait, has_happened) if wait == self.last_wait:
                self.is_waiting = False
                # The controller's replica may be outdated. The next claim or extension returns the current state.
                if has_happened and wait == self._needed_wait():
                    self.may_be_available = self.is_woken = True
                    self._forget_other_tenure()
                    self._continue(now)
                elif self.is_standby and not self.lacks_answer and now < self.wait_start + ANSWER_TIMEOUT * 2:
                    # The wait has failed long before its time limit. A claim shows why.
                    self.next_attempt = min(self.next_attempt, now + INTERVAL)
        if self._time_limit() <= now:
            actions += self._end(is_free=False) if self.phase == "releasing" else ["give-up", *self._release(now)]
        is_due = self.next_attempt <= now
        self.waits_for_turn = is_due and self.phase == "claiming" and not self._take_turn(may_claim, now)
        if is_due and not self.waits_for_turn:
            actions.append(self._make_attempt(now))
        if (needed := self._needed_wait()) and self._next_wait_time() <= now:
            self.last_wait, self.is_waiting, self.wait_start = needed, True, now
            actions.append(needed)
        return actions

    def _take_turn(self, may_claim: bool, now: float) -> bool:
        """Returns whether the contender may send a claim now."""
        if self.lacks_answer and not self.is_refused and now < self.turn_end:
            return True
        if may_claim:
            self.turn_end = now + ANSWER_TIMEOUT
        return may_claim

    def _continue(self, now: float) -> None:
        """Makes the next attempt now, with the same controller."""
        self.next_attempt, self.lacks_answer = now, False

    def _make_attempt(self, now: float) -> Attempt:
        self.attempts += 1
        duration, interval, timeout = self.terms.duration, INTERVAL, ANSWER_TIMEOUT
        token = self.token
        request: Request = "extend"
        match self.phase:
            case "claiming" if self.terms.claims_directly and self.may_be_available and not self.unresolved_claim:
                request, duration, self.unresolved_claim = "claim", self.terms.longest_claim, self.attempts
                self.effective_claims += 1
            case "claiming" if self.is_candidate and self.equal_answers >= 2 and self.expired_grants < 3:
                request, duration, token = "standby", STANDBY_DURATION, self.other_token
                interval = ANSWER_TIMEOUT if self.is_standby else INTERVAL
            case "claiming":
                # Only a candidacy has a priority. A client that does not wait withdraws it if the lease is held.
                request = "candidate" if self.waiting or not self.terms.claims_directly else "claim"
                # If the cluster is too slow for short claims, request more time.
                duration = self.terms.claim_duration if self.expired_grants < 3 else self.terms.longest_claim
                self.effective_claims += 1
                self.may_have_long_grant |= duration == self.terms.longest_claim
            case "granted":
                self.may_have_long_grant = True
            case "holding":
                interval, timeout = self.terms.attempt_interval, self.terms.attempt_interval * 4
            case _ if not self.unresolved_claim:
                request = "revoke"
            case _ if self.needs_early_revoke:
                # An overloaded cluster may refuse to resolve, and the lease would then stay held.
                request, self.last_early_revoke = "revoke", self.attempts
            case _:
                request = "resolve"
        # A holder has little time, so it also tries another controller after two refusals.
        has_failed = self.lacks_answer and (not self.is_refused or (self.phase != "claiming" and self.failures > 1))
        self.lacks_answer, self.is_refused, self.next_attempt = True, False, now + interval
        return Attempt(self.attempts, request, duration, token, self.unresolved_claim, has_failed, now, timeout)

    def _needed_wait(self) -> Wait | None:
        if self.phase == "claiming" and self.is_held_by_other and self.is_candidate:
            return Wait(self.other_token if self.is_standby else None)
        return Wait(self.token) if self.phase == "holding" else None

    def _next_wait_time(self) -> float:
        if not (wait := self._needed_wait()):
            return inf
        if wait == self.last_wait:
            return inf if self.is_waiting else self.wait_start + INTERVAL
        return self.held_since + WATCH_DELAY if self.phase == "holding" else self.start

    def _receive(self, answer: Answer, now: float) -> list[Action]:
        attempt, outcome = answer.attempt, answer.outcome
        if (attempt.request, outcome) in [("claim", "held"), ("claim", "refused"), ("candidate", "refused")]:
            self.effective_claims -= 1
        elif attempt.request == "revoke" and outcome not in ("refused", "unknown"):
            self.needs_early_revoke = False
        elif outcome == "granted" or (attempt.request == "resolve" and outcome in ("refused", "unknown")):
            self.needs_early_revoke = True
        is_answered = attempt.number == self.unresolved_claim and outcome != "unknown"
        if is_answered or (self.unresolved_claim and (attempt.request, outcome) == ("resolve", "not-held")):
            self.unresolved_claim = 0
            self.may_have_long_grant |= outcome == "granted"
            if self.phase == "releasing":
                self._continue(now)
                return [] if self.effective_claims else self._end()
        match self.phase, attempt.request:
            case _ if outcome in ("refused", "unknown"):
                if attempt.number == self.attempts and self.lacks_answer:
                    self.is_refused = answer.retry_after > 0
                    self._pause(answer.retry_after, now)
            case "claiming", "claim" | "candidate":
                return self._accept(answer, now)
            case "claiming", "standby" if attempt.token == self.other_token:
                return self._accept(answer, now)
            case "granted" | "holding", "extend" if attempt.token == self.token:
                return self._accept(answer, now)
            case "releasing", "revoke" if attempt.number > self.last_early_revoke:
                return self._end()
            case "releasing", _ if attempt.number == self.attempts:
                self._continue(now)
        return []

    def _accept(self, answer: Answer, now: float) -> list[Action]:
        self.lacks_answer, self.is_woken, self.failures = False, False, 0
        match answer.outcome, self.phase:
            case "granted", _:
                return self._granted(answer, now)
            case "revoking", "holding":
                self.next_attempt = max(self.safe_until, now + INTERVAL)
                return ["report-revoking"]
            case "restored", "holding":
                self.phase, self.next_attempt = "restored", inf
                return ["lose"]
            case _, "holding":
                return ["lose", *self._end()]
            case "held", _:
                self._found_other_holder(answer, now)
            case _ if answer.attempt.request == "standby":
                # The tenure has ended, so the candidacy ends soon.
                self._forget_other_tenure()
                self.next_attempt = now
            case "not-held", _:
                self.expired_grants += 1
        self.phase = "claiming"
        return []

    def _found_other_holder(self, answer: Answer, now: float) -> None:
        request, sent = answer.attempt.request, answer.attempt.sent
        self.is_held_by_other, self.may_be_available = True, False
        self.equal_answers = self.equal_answers + 1 if answer.token == self.other_token else 1
        self.other_token = answer.token
        self.is_candidate, self.is_standby = request in ("candidate", "standby"), request == "standby"
        # Repeat a candidacy before it ends. Otherwise, become a candidate now.
        if self.is_standby:
            self.next_attempt = sent + (PINNED_INTERVAL if answer.is_pinned else STANDBY_DURATION * 0.75)
        else:
            self.next_attempt = sent + self.terms.claim_duration * 0.4 if self.is_candidate else now

    def _forget_other_tenure(self) -> None:
        """Returns to short claims. A standby begins no new wait before it knows the new holder."""
        self.is_candidate &= not self.is_standby
        self.other_token, self.equal_answers, self.is_standby = 0, 0, False

    def _granted(self, answer: Answer, now: float) -> list[Action]:
        self._forget_other_tenure()
        safe_until = answer.attempt.sent + safe_time(answer.remaining)
        if self.phase != "holding":
            self.token = answer.token
            if answer.attempt.duration < self.terms.duration or safe_until - self.terms.grace <= now:
                self.phase, self.next_attempt, self.is_held_by_other = "granted", now, False
                return []
            self.phase, self.held_since = "holding", now
        self.safe_until = max(self.safe_until, safe_until)
        # An overloaded cluster grants more time than requested, so that holders extend their leases less often.
        self.next_attempt = answer.attempt.sent + self.terms.renew_after * answer.remaining / self.terms.duration
        return [Hold(self.token, self.safe_until)]

    def _pause(self, requested: float, now: float) -> None:
        """Delays the next attempt. Shortens the pause if the lease could end before several more attempts."""
        backoff = min(0.05 * 2 ** min(self.failures, 20), self.terms.attempt_interval, INTERVAL)
        self.failures += 1
        pause, remaining = max(requested, backoff * (1 + self.random()) / 2), self.safe_until - self.terms.grace - now
        if self.phase == "holding" and remaining > 0:
            pause = min(pause, max(remaining / 4, 0.1))
        elif self.phase != "claiming":
            pause = min(pause, INTERVAL)
        self.next_attempt = now + pause

    def _time_limit(self) -> float:
        """When the client stops waiting for the lease, or stops trying to revoke it."""
        match self.phase:
            case "claiming" if self.is_held_by_other:
                return self.start + self.waiting
            case "claiming":
                return self.start + (max(self.waiting, INTERVAL) if self.waiting else ANSWER_TIMEOUT)
            case "granted":
                return self.start + max(self.waiting, ANSWER_TIMEOUT) + ANSWER_TIMEOUT
        return self.release_limit if self.phase == "releasing" else inf

    def _release(self, now: float) -> list[Action]:
        if self.phase == "releasing":
            return []
        if not self.effective_claims:
            return self._end()
        if self.phase == "claiming" and self.lacks_answer:
            # Wait briefly for the answer to the claim. Otherwise, the revoke could be applied before the claim.
            self.next_attempt = min(self.next_attempt, now + INTERVAL)
        else:
            self._continue(now)
        # A short claim ends soon without a revoke. No lease expires while the cluster has no leader.
        is_long = self.may_have_long_grant or self.unresolved_claim
        self.phase, self.release_limit = "releasing", now + (self.terms.duration + 60 if is_long else 2)
        return []

    def _end(self, is_free: bool = True) -> list[Action]:
        self.phase, self.next_attempt, self.is_free = "ended", inf, is_free
        return ["end"]
