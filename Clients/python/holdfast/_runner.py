from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, cast

from ._background import log, now, random, spawn
from ._errors import (
    HoldfastError,
    LeaseHeldError,
    LoginError,
    RequestError,
    TryAgainError,
    UnavailableError,
)
from ._holding import Action, Answer, Attempt, Event, Hold, Holding, Terms, Wait, WaitEnded
from ._instance import shown_part, with_private_part
from ._lease import Lease, LeaseOptions
from ._sender import Operation, Sender

if TYPE_CHECKING:
    from ._connection import JSON, Connection

METHODS = {
    "claim": "Claim",
    "candidate": "Claim",
    "standby": "Claim",
    "extend": "Extend",
    "resolve": "Resolve",
    "revoke": "Revoke",
}


class Claim:
    """The name and the options of a lock, after they were checked."""

    def __init__(self, name: str, options: LeaseOptions) -> None:
        if unknown := options.keys() - LeaseOptions.__optional_keys__:
            raise TypeError(f"unknown option {min(unknown)}: use {', '.join(sorted(LeaseOptions.__optional_keys__))}")
        options = cast(LeaseOptions, {key: value for key, value in options.items() if value is not None})
        for key in ["duration", "grace"]:
            if not isinstance(options.get(key, 0), (int, float)):
                raise RequestError(f"the {key} must be a number of seconds")
        self.candidacy = {"priority": options.get("priority", 0), "hand-over": bool(options.get("hand_over"))}
        terms = self.terms = Terms(options.get("duration", 30), options.get("grace"), not any(self.candidacy.values()))
        self.timeout = checked_timeout(options.get("timeout", inf))
        if not 2 <= terms.duration <= 86400:
            raise RequestError("the duration must be from 2 to 86400 seconds")
        if not 0 <= terms.grace <= terms.duration / 4:
            raise RequestError("the grace period must be from 0 to a quarter of the duration")
        if not isinstance(options.get("priority", 0), int):
            raise RequestError("the priority must be a whole number")
        if not isinstance(count := options.get("slots", 1), int) or not 1 <= count <= 64:
            raise RequestError("the number of slots must be from 1 to 64")
        self.slots = [name] + [f"{name}#{number}" for number in range(2, count + 1)]
        self.namespace, self.holder, self.value = options.get("namespace"), options.get("holder"), options.get("value")
        texts(lease=name, slot=self.slots[-1], namespace=self.namespace, holder=self.holder, value=self.value)


def checked_timeout(timeout: object) -> float:
    if not isinstance(timeout, (int, float)) or not timeout >= 0:
        raise RequestError("the timeout must be at least 0 seconds, or None for no limit")
    return timeout


class Runner:
    """Carries out the actions of one `Holding`, on the background thread. Calls `on_result` at most once."""

    def __init__(
        self,
        sender: Sender,
        name: str,
        claim: Claim,
        waiting: float,
        on_result: Callable[[Runner, Lease | HoldfastError], None],
        on_end: Callable[[], None],
        on_held: Callable[[str, str | None], None] = lambda name, instance: None,
    ) -> None:
        self.sender, self.controllers, self.name, self.claim = sender, sender.controllers, name, claim
        self.key: JSON = {"lease": name, "namespace": claim.namespace}
        # With a new instance for each tenure, a late request cannot affect another one.
        self._instance = with_private_part(sender.new_id())
        holder = claim.holder or sender.default_holder
        self.identity = self.key | {"holder": holder, "instance": shown_part(self._instance)}
        self.holding = Holding(claim.terms, waiting, now(), random.random)
        self.lease: Lease | None = None
        self._on_result, self._on_end, self._has_result = on_result, on_end, False
        self._on_held = on_held
        self._wait_reason: HoldfastError = UnavailableError("no controller has answered")
        self._timer: asyncio.TimerHandle | None = None
        self._deadline = inf
        self._shared_timer: set[Callable[[], None]] = set()
        self._wait: asyncio.Task[None] | None = None
        self._latest: Operation | None = None
        self._latest_number, self._is_latest_answered = 0, False
        # The operation id and the time limit of the latest direct claim that was sent.
        self._direct_claim: JSON = {}

    def handle(self, event: Event) -> None:
        claims, is_contender = self.sender.claims, not self.lease
        for action in self.holding.handle(event, now(), is_contender and claims.may_claim(self.handle)):
            self._perform(action)
        if is_contender:
            for handle in claims.update(self.handle, self.holding.claim_demand):
                asyncio.get_running_loop().call_soon(handle, "timer")
        self._deadline = self.holding.deadline
        self._set_timer()

    def _set_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._shared_timer.discard(self._wake)
        delay = self._deadline - now()
        if self.lease and self.holding.phase == "holding":
            # A holder with a second to spare can wake a little late.
            # Read the clock each second, because timers stop while the machine is suspended.
            if self.lease._safe_until - self.lease._grace - now() > (delay := min(delay, 1)) + 1:
                self._shared_timer = self.sender.shared_timer(delay)
                return self._shared_timer.add(self._wake)
        if self.lease and self.lease.is_safe:
            delay = min(delay, self.lease._next_check())
        if delay < inf:
            self._timer = asyncio.get_running_loop().call_later(delay, self._wake)

    def _wake(self) -> None:
        if self._deadline <= now():
            self.handle("timer")
        else:
            self._set_timer()

    def release(self, keeps_lease: bool = False) -> None:
        if self.lease:
            self.lease._end("it was released", is_release=True)
            self.lease._safe_until = 0
        self.handle("abandon" if keeps_lease else "release")

    def _resolve(self, result: Lease | HoldfastError) -> None:
        if not self._has_result:
            self._has_result = True
            self._on_result(self, result)

    def _perform(self, action: Action) -> None:
        match action:
            case Attempt():
                self._send(action)
            case Wait():
                if self._wait:
                    self._wait.cancel()
                self._wait = spawn(self._wait_for(action))
            case Hold(_, safe_until) if self.lease:
                self.lease._safe_until, self.lease._login_error = safe_until, None
            case Hold(token, safe_until) if not self._has_result:
                self.lease = Lease(self.name, self.identity["holder"], token, safe_until, self.holding.terms.grace)
                log(logging.INFO, "holding the lease %s with token %d", self.name, token)
                self._resolve(self.lease)
            case "report-revoking" if self.lease:
                self.lease._revoke_reason = "an operator or a candidate with a higher priority has requested it"
                self.lease.requested.set()
            case "lose" if self.lease:
                if self.holding.phase == "restored":
                    self.lease._revoke_reason = "the cluster was restored from a backup"
                elif self.lease.remaining:
                    self.lease._revoke_reason = "it was revoked"
                self.lease._safe_until = 0
                self.lease._end(self.lease._expiry_reason)
            case "give-up" if not self.holding.attempts:
                self._resolve(UnavailableError("too many earlier claims of this client are in progress"))
            case "give-up":
                self._resolve(self._wait_reason)
            case "end":
                if self._wait:
                    self._wait.cancel()
                if self._latest:
                    self.sender.withdraw(self._latest)
                # Only the garbage collector frees this object. The operation would keep its connection's large buffers.
                self._latest = None
                self._on_end()

    async def _wait_for(self, wait: Wait) -> None:
        has_happened = False
        with contextlib.suppress(HoldfastError):
            connection = await self.controllers.connection()
            item = self.key | {"token": wait.token} if wait.token else self.identity
            if self.lease and not self.lease.requested.is_set():
                item = item | {"revoking": True}
            is_standby = wait.token and not self.lease
            with self.controllers.limiting_silence(self.claim.terms.longest_silence if is_standby else inf):
                try:
                    has_happened = await connection.wait(item)
                except TryAgainError as error:
                    # A delay shows that a limit was reached. Without one, the controller cannot serve.
                    if not error.retry_after:
                        self.controllers.replace(connection, is_urgent=False)
        self.handle(WaitEnded(wait, has_happened))

    def _send(self, attempt: Attempt) -> None:
        if previous := self._latest:
            self.sender.withdraw(previous)
            connection = previous.connection
            if attempt.needs_another_controller and connection:
                is_extending = (attempt.request, previous.method) == (
                    "extend",
                    "Extend",
                ) and not self._is_latest_answered
                if is_extending and now() - previous.sent < min(self.sender.lag * 6, 1.2):
                    # This thread may not have had the time to read the answer.
                    return
                if connection.last_success < previous.sent:
                    self.controllers.replace(connection, is_urgent=not self._is_latest_answered)
                elif is_extending:
                    # The controller has applied other operations in the meantime, so give it one more interval.
                    previous.sent = now()
                    return
        if attempt.request == "resolve" and not self._direct_claim:
            asyncio.get_running_loop().call_soon(self.handle, Answer(attempt, "not-held"))
            return
        item, complete = functools.partial(self._item, attempt), functools.partial(self._receive, attempt)
        may_wait = attempt.request == "standby" or self.holding.phase == "holding"
        self._latest = Operation(METHODS[attempt.request], attempt.timeout, item, complete, may_wait)
        self._latest_number, self._is_latest_answered = attempt.number, False
        self.sender.send(self._latest)

    def _item(self, attempt: Attempt, connection: Connection) -> JSON:
        duration: JSON = {"duration-ms": round(attempt.duration * 1000)}
        match attempt.request:
            case "claim" | "candidate":
                operation = {"operation-id": self.sender.new_id(), "not-after-ms": connection.global_time(10)}
                if attempt.number == attempt.unresolved_claim:
                    self._direct_claim = operation
                item = self.identity | {"value": self.claim.value} | duration | operation
                return item | self.claim.candidacy if attempt.request == "candidate" else item
            case "standby":
                item = self.identity | {"value": self.claim.value} | duration
                return item | self.claim.candidacy | {"token": attempt.token}
            case "extend":
                return self.identity | duration | {"token": attempt.token}
            case "resolve":
                return self.key | self._direct_claim
            case "revoke":
                return self.identity | {"instance": self._instance}

    def _receive(self, attempt: Attempt, result: JSON | HoldfastError) -> None:
        self._is_latest_answered |= attempt.number == self._latest_number
        if isinstance(result, dict):
            answer = self._answer(attempt, result)
            if "shared-renewal-in-ms" in result:
                answer.shared_renewal = result["shared-renewal-in-ms"] / 1000
        elif isinstance(result, UnavailableError):
            self._report(UnavailableError(f"the cluster cannot serve the lease {self.name}: {result}"))
            if isinstance(result, TryAgainError):
                answer = Answer(attempt, "refused", retry_after=result.retry_after)
            else:
                answer = Answer(attempt, "unknown")
        else:
            # A holder repeats the attempt after any error, because its configuration file may get a new token.
            # A waiting program does so too, if an earlier log-in has worked.
            awaits_token = isinstance(result, LoginError) and self.controllers.current
            if self.lease and isinstance(result, LoginError):
                self.lease._login_error = result
            if not awaits_token:
                self._resolve(result)
            self._report(result)
            answer = Answer(attempt, "refused", retry_after=1 if awaits_token else 0)
        self.handle(answer)

    def _answer(self, attempt: Attempt, result: JSON) -> Answer:
        outcome, reason = result["outcome"], result.get("reason")
        if attempt.request == "resolve" and (outcome != "unknown" or reason == "forgotten"):
            return Answer(attempt, "not-held")
        match outcome, reason:
            case "applied", _ if "token" in result:
                return Answer(attempt, "granted", result["token"], result["expires-in-ms"] / 1000)
            case ("applied", _) | ("never", "not-held"):
                return Answer(attempt, "restored" if result.get("restored") else "not-held")
            case "never", "revoking":
                return Answer(attempt, "revoking")
            case "held", _:
                self._on_held(self.name, result.get("instance"))
                self._report(LeaseHeldError(f"the lease {self.name} is held by {result['holder']}"))
                return Answer(attempt, "held", result["token"], is_pinned=result.get("pinned", False))
        self._report(
            UnavailableError(f"the cluster cannot serve the lease {self.name}: {result.get('message', reason)}")
        )
        retry_after = result.get("retry-after-ms", 0) / 1000
        return Answer(attempt, "unknown" if outcome == "unknown" else "refused", retry_after=retry_after)

    def _report(self, reason: HoldfastError) -> None:
        if str(reason) != str(self._wait_reason):
            log(logging.INFO, "%s", reason)
        self._wait_reason = reason


def texts(**fields: str | None) -> JSON:
    """Returns the fields after a check. A controller would close the connection after a huge or malformed one."""
    for key, text in fields.items():
        try:
            is_valid = text is None or 0 < len(str.encode(text)) <= 512
        except (TypeError, UnicodeError):
            is_valid = False
        if not is_valid:
            raise RequestError(f"the {key} must be a string with 1 to 512 bytes in UTF-8")
    return fields
