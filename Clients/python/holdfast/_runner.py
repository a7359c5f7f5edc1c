import asyncio
import contextlib
import logging
import os
import secrets
import socket
from concurrent.futures import Future
from math import inf
from typing import cast

from ._background import log, now, random, spawn
from ._connection import JSON, Connection, Controllers
from ._errors import ClosedError, HoldfastError, LeaseHeldError, RequestError, TryAgainError, UnavailableError
from ._holding import Action, Answer, Attempt, Event, Hold, Holding, Terms, Wait, WaitEnded
from ._lease import Lease, LeaseOptions


class Runner:
    """Carries out the actions of one `Holding`. After its creation, only the background thread calls its methods."""

    def __init__(self, controllers: Controllers, name: str, options: LeaseOptions) -> None:
        if unknown := options.keys() - LeaseOptions.__optional_keys__:
            raise TypeError(f"unknown option {min(unknown)}: use {', '.join(sorted(LeaseOptions.__optional_keys__))}")
        options = cast(LeaseOptions, {key: value for key, value in options.items() if value is not None})
        for key in ["duration", "timeout", "grace"]:
            if not isinstance(options.get(key, 0), (int, float)):
                raise RequestError(f"the {key} must be a number of seconds")
        terms = Terms(options.get("duration", 30), options.get("grace"), not options.get("priority"))
        timeout = options.get("timeout")
        if not 2 <= terms.duration <= 86400:
            raise RequestError("the duration must be from 2 to 86400 seconds")
        if not 0 <= terms.grace <= terms.duration / 4:
            raise RequestError("the grace period must be from 0 to a quarter of the duration")
        if timeout is not None and not timeout >= 0:
            raise RequestError("the timeout must be at least 0, or None for no limit")
        if not isinstance(options.get("priority", 0), int):
            raise RequestError("the priority must be a whole number")

        self.pid = os.getpid()
        account = controllers.configuration.account.removeprefix("user-")
        holder = options.get("holder", f"{account}/{socket.gethostname()}-{self.pid}")
        self.key = texts(lease=name, namespace=options.get("namespace"))
        # With a new instance for each block, a late request cannot affect another tenure.
        self.identity = self.key | texts(holder=holder, instance=secrets.token_hex(8))
        self.claim = self.identity | texts(value=options.get("value"))
        self.controllers, self.name, self.priority = controllers, name, options.get("priority", 0)
        self.holding = Holding(terms, inf if timeout is None else timeout, now(), random.random)
        self.lease: Lease | None = None
        self.acquired, self.ended = Future[Lease](), Future[None]()
        # A running future cannot be cancelled by a task that waits for it.
        self.acquired.set_running_or_notify_cancel()
        self.ended.set_running_or_notify_cancel()
        self._wait_reason: HoldfastError = UnavailableError("no controller has answered")
        self._connection: Connection | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._wait: asyncio.Task[None] | None = None
        self._attempts: dict[int, asyncio.Task[None]] = {}
        # The operation id and the time limit of the latest direct claim that was sent.
        self._direct_claim: JSON = {}

    @property
    def release_timeout(self) -> float:
        """How long the end of a block waits for the release. The client then keeps trying in the background."""
        return min(max(self.holding.safe_until - now(), 1), 5)

    def handle(self, event: Event) -> None:
        for action in self.holding.handle(event, now()):
            self._perform(action)
        if self._timer:
            self._timer.cancel()
        delay = self.holding.deadline - now()
        if self.lease and self.lease.is_safe:
            delay = min(delay, self.lease._next_check())
        if delay < inf:
            self._timer = asyncio.get_running_loop().call_later(delay, self.handle, "timer")

    def close(self) -> None:
        """Tells the program to stop. It keeps the lease until its block has ended."""
        self._fail(ClosedError("the client was closed"))
        if self.lease:
            self.lease._end("the client was closed")

    def release(self) -> None:
        if self.lease:
            if self.lease.is_safe:
                self.lease._end("its block has ended", is_release=True)
            self.lease._safe_until = 0
        self.handle("release")

    def warn_unless_released(self) -> None:
        """Call this on any thread, when the program no longer waits for the release."""
        if not self.holding.is_free:
            action = "revoke" if self.lease else "withdraw the claim of"
            log(logging.WARNING, "could not %s the lease %s; it may stay held until it expires", action, self.name)

    def _fail(self, error: HoldfastError) -> None:
        if not self.acquired.done():
            self.acquired.set_exception(error)

    def _perform(self, action: Action) -> None:
        match action:
            case Attempt():
                self._attempts[action.number] = spawn(self._send(action))
            case Wait():
                if self._wait:
                    self._wait.cancel()
                self._wait = spawn(self._wait_for(action))
            case Hold(_, safe_until) if self.lease:
                self.lease._safe_until = safe_until
            case Hold(token, safe_until) if not self.acquired.done():
                self.lease = Lease(self.name, self.identity["holder"], token, safe_until, self.holding.terms.grace)
                log(logging.INFO, "holding the lease %s with token %d", self.name, token)
                self.acquired.set_result(self.lease)
            case "report-revoking" if self.lease:
                self.lease._expiry_reason = "an operator or a candidate with a higher priority has requested it"
            case "lose" if self.lease:
                if self.lease.remaining:
                    self.lease._expiry_reason = "it was revoked"
                self.lease._safe_until = 0
                self.lease._end(self.lease._expiry_reason)
            case "give-up":
                self._fail(self._wait_reason)
            case "end":
                for task in filter(None, [self._wait, *self._attempts.values()]):
                    task.cancel()
                self.ended.set_result(None)

    async def _wait_for(self, wait: Wait) -> None:
        has_happened = False
        with contextlib.suppress(HoldfastError):
            connection = await self.controllers.connection()
            item = self.key | {"token": wait.token} if wait.token else self.identity
            has_happened = (await connection.call_for_item("Wait", item, 60))["outcome"] != "held"
        self.handle(WaitEnded(wait, has_happened))

    async def _send(self, attempt: Attempt) -> None:
        if attempt.needs_another_controller and self._connection:
            self.controllers.replace(self._connection, is_urgent=attempt.number - 1 in self._attempts)
        if attempt.request == "resolve" and (claim := self._attempts.pop(attempt.unresolved_claim, None)):
            # The claim may still be waiting for a connection.
            claim.cancel()
        connection = None
        try:
            if attempt.request == "resolve" and not self._direct_claim:
                answer = Answer(attempt, "not-held")
            else:
                connection = self._connection = await self.controllers.connection()
                answer = self._answer(attempt, await self._call(attempt, connection))
        except UnavailableError as error:
            self._report(UnavailableError(f"the cluster cannot serve the lease {self.name}: {error}"))
            if isinstance(error, TryAgainError):
                answer = Answer(attempt, "refused", retry_after=error.retry_after)
            else:
                answer = Answer(attempt, "unknown" if connection else "refused")
        except HoldfastError as error:
            # A holder repeats the attempt after any error, because its configuration file may get a new token.
            self._fail(error)
            self._report(error)
            answer = Answer(attempt, "refused")
        del self._attempts[attempt.number]
        self.handle(answer)

    async def _call(self, attempt: Attempt, connection: Connection) -> JSON:
        duration: JSON = {"duration-ms": round(attempt.duration * 1000)}
        match attempt.request:
            case "claim" | "candidate":
                operation = {"operation-id": secrets.token_hex(16), "not-after-ms": connection.global_time(10)}
                if attempt.number == attempt.unresolved_claim:
                    self._direct_claim = operation
                method, item = "Claim", self.claim | duration | operation
                if attempt.request == "candidate":
                    item["priority"] = self.priority
            case "extend":
                method, item = "Extend", self.identity | duration | {"token": attempt.token}
            case "resolve":
                method, item = "Resolve", self.key | self._direct_claim
            case "revoke":
                method, item = "Revoke", self.identity
        return await connection.call_for_item(method, item, attempt.timeout)

    def _answer(self, attempt: Attempt, result: JSON) -> Answer:
        outcome, reason = result["outcome"], result.get("reason")
        if attempt.request == "resolve" and (outcome != "unknown" or reason == "forgotten"):
            return Answer(attempt, "not-held")
        match outcome, reason:
            case "applied", _ if "token" in result:
                return Answer(attempt, "granted", result["token"], result["expires-in-ms"] / 1000)
            case ("applied", _) | ("never", "not-held"):
                return Answer(attempt, "not-held")
            case "never", "revoking":
                return Answer(attempt, "revoking")
            case "held", _:
                self._report(LeaseHeldError(f"the lease {self.name} is held by {result['holder']}"))
                return Answer(attempt, "held")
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
