"""Connections to the controllers. Only the background thread uses them.

All calls share one WebSocket. With plain HTTPS, each held lease would need its own connection to wait for a revoke.
"""

import asyncio
import codecs
import contextlib
import itertools
import logging
import socket
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from math import inf
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult

from ._background import in_thread, log, now, random, spawn
from ._configuration import Configuration, load
from ._errors import (
    ConfigurationError,
    HoldfastError,
    LoginError,
    NotTrustedError,
    RequestError,
    TryAgainError,
    UnavailableError,
)
from ._instance import shown_part
from ._silence import Budget, SilenceDetector
from ._threads import original

JSON = dict[str, Any]

CONNECT_TIMEOUT = 5.0
# If a controller has not answered in this time, the client also connects to the next one.
CONNECT_DELAY = 0.25
# How long calls wait for a new connection before they use the old one, and how often refusals cause a new one.
REPLACEMENT_TIME = 1.0
# A controller gets at least this time to answer a ping.
PING_TIMEOUT = 1.5
# The methods that wait for an event.
POLLS = ("Wait", "Watch")

# Load this codec now, so that `getaddrinfo` and `ssl` do not import it on several threads at once. With gevent 26.9,
# a thread that waits for another thread's import may never wake up.
codecs.lookup("idna")


class Resolver(AbstractResolver):
    """Returns another address first each time. Uses the last known addresses while DNS is slow or fails."""

    def __init__(self) -> None:
        self.known: dict[tuple[str, int], list[ResolveResult]] = {}
        self.lookups: dict[tuple[str, int], asyncio.Task[None]] = {}
        self.turns: dict[tuple[str, int], int] = {}

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        key, lookup = (host, port), self.look_up(host, port)
        await asyncio.wait([lookup], timeout=0.1 if key in self.known else CONNECT_TIMEOUT - 1)
        if not (addresses := self.known.get(key)):
            raise OSError(None, f"DNS: {lookup.exception() if lookup.done() else 'no answer'}")
        turn = self.turns[key] = (self.turns.get(key, random.randrange(len(addresses))) + 1) % len(addresses)
        return addresses[turn:] + addresses[:turn]

    def look_up(self, host: str, port: int) -> asyncio.Task[None]:
        if (host, port) not in self.lookups or self.lookups[host, port].done():
            self.lookups[host, port] = spawn(self._ask_system(host, port))
        return self.lookups[host, port]

    async def _ask_system(self, host: str, port: int) -> None:
        look_up, flags = original("socket", "getaddrinfo"), socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
        found = await in_thread(lambda: look_up(host, port, socket.AF_UNSPEC, socket.SOCK_STREAM))
        self.known[host, port] = [
            ResolveResult(hostname=host, host=address[0], port=port, family=family, proto=protocol, flags=flags)
            for family, _, protocol, _, address in sorted(found)
        ]

    async def close(self) -> None:
        pass


@dataclass(slots=True)
class Call:
    request: JSON
    timeout: float
    response: asyncio.Future[JSON | None]
    is_urgent: bool
    """Whether a program waits for the call. If the controller is silent, the call is then also sent to another one."""
    is_repeated: bool = False


class Connection:
    """A connection to one controller. `ready` completes after the log-in, with None or an error."""

    def __init__(
        self,
        address: str,
        configuration: Configuration,
        resolver: Resolver,
        on_last_id: Callable[["Connection", int], None],
        on_silence: Callable[["Connection"], None],
    ) -> None:
        self.address, self._on_last_id, self._on_silence = address, on_last_id, on_silence
        self._detector = SilenceDetector(0)
        self._detector_timer: asyncio.TimerHandle | None = None
        self._detector_deadline = inf
        # When the controller last delivered the result of an operation.
        self.last_success = 0.0
        self._last_response = self._round_trip = 0.0
        self._wait_turn = asyncio.Lock()
        self.is_usable = True
        self._knows_private_instances = False
        self.ready: asyncio.Future[HoldfastError | None] = asyncio.Future()
        self._ids = itertools.count(1)
        self._calls: dict[int, Call] = {}
        self._global_time = (0, now())
        self._task = spawn(self._run(configuration, resolver))

    def global_time(self, after: float) -> int:
        """Estimates the cluster's time in milliseconds, `after` seconds from now."""
        time, received = self._global_time
        return time + round((now() - received + after) * 1000)

    def item_result(self, item: JSON, result: JSON) -> JSON | HoldfastError:
        """Converts the result of one item in the latest response."""
        if "error" not in result and result.get("reason") != "invalid":
            return result
        message = result.get("error", result)["message"]
        # The cluster's time stops during an outage, so its estimate can be too high. The response has corrected it.
        has_wrong_limit = item.get("not-after-ms", 0) > self.global_time(60)
        return TryAgainError(message) if has_wrong_limit else RequestError(message)

    async def call(
        self, method: str, parameters: JSON, timeout: float, facade: str = "Lease", may_wait: bool = False
    ) -> JSON:
        """Calls a method of the API. After a plain `UnavailableError`, the outcome is unknown."""
        if not self.is_usable:
            raise TryAgainError(f"the connection to {self.address} was closed")
        limit = {"timeout-ms": round(timeout * 1000)} if facade == "Lease" else {}
        request = {"type": facade, "version": 1, "request": method, "params": parameters | limit}
        is_urgent = facade == "Lease" and method not in POLLS and not may_wait
        call = Call(request, timeout, asyncio.Future(), is_urgent)
        message = await self._send(call)
        if message is None:
            raise UnavailableError(f"{self.address} has not answered")
        if not call.is_repeated:
            return self._response(message, RequestError)
        # The other controller may still apply what this response rejects.
        if "error" in message:
            raise UnavailableError(message["error"])
        response = self._response(message, RequestError)
        return response | {"results": list(map(_allow_for_other_attempt, response.get("results", [])))}

    @property
    def is_silent(self) -> bool:
        return self._detector.is_silent

    async def _send(self, call: Call) -> JSON | None:
        """Returns the response, or None if there is none in time."""
        id = next(self._ids)
        self._calls[id] = call
        if call.is_urgent:
            self._detector.call_began(now())
            self._set_detector_timer()
        try:
            async with asyncio.timeout(call.timeout + 1):
                await self._socket.send_json({"request-id": id} | self._adapt(call.request))
                return await call.response
        except (OSError, aiohttp.ClientError) as error:
            # A controller that still answers other calls is only busy.
            if not isinstance(error, TimeoutError) or self._last_response < now() - 1:
                self.stop_using()
            return None
        finally:
            self._end_urgency(call)
            del self._calls[id]
            self._close_if_unused()

    def _adapt(self, request: JSON) -> JSON:
        """A controller of release 1.0.0-rc.2 or older would take the whole text of an instance for another one."""
        if self._knows_private_instances or request["request"] != "Revoke":
            return request
        items = [item | {"instance": shown_part(item["instance"])} for item in request["params"]["leases"]]
        return request | {"params": request["params"] | {"leases": items}}

    def _end_urgency(self, call: Call) -> None:
        if call.is_urgent:
            call.is_urgent = False
            self._detector.call_ended()

    def _set_detector_timer(self) -> None:
        """Sets the timer, unless it is already set for an earlier time."""
        if (deadline := self._detector.deadline) < self._detector_deadline:
            if self._detector_timer:
                self._detector_timer.cancel()
            self._detector_deadline = deadline
            self._detector_timer = asyncio.get_running_loop().call_later(deadline - now(), self._check_detector)

    def _check_detector(self) -> None:
        self._detector_deadline = inf
        if not self.is_usable:
            return
        match self._detector.check(now()):
            case "ping":
                spawn(self.responds(PING_TIMEOUT))
            case "report-silence":
                self._on_silence(self)
        self._set_detector_timer()

    def repeat_calls(self, other: "Connection", budget: Budget) -> None:
        """If the controller is silent, also sends the urgent calls through `other`. The first response counts."""
        for call in self._calls.values():
            if self.is_silent and call.is_urgent and not call.response.done() and budget.spend(now()):
                call.is_repeated = True
                spawn(other._repeat(call))

    async def _repeat(self, call: Call) -> None:
        message = await self._send(Call(call.request, call.timeout, asyncio.Future(), is_urgent=True))
        if message and not call.response.done():
            call.response.set_result(message)

    async def call_for_item(self, method: str, item: JSON, timeout: float) -> JSON:
        response = await self.call(method, {"leases": [item]}, timeout)
        if isinstance(result := self.item_result(item, response["results"][0]), HoldfastError):
            raise result
        return response | result

    async def wait(self, item: JSON) -> bool:
        """Returns whether the event has happened.

        Each wait needs its own call. So that many waits do not delay extensions, they last longer, and
        they start one at a time, with pauses that grow if the loop is slow.
        """
        await self._wait_turn.acquire()
        loop, start = asyncio.get_running_loop(), now()
        loop.call_soon(lambda: loop.call_later(min((now() - start) * 10, 3), self._wait_turn.release))
        timeout = 60 * random.uniform(1, min(1 + len(self._calls) / 50, 10))
        if "token" not in item:
            # Most candidates soon become standbys and cancel this wait, but the controller stores it until it ends.
            timeout /= 6
        return bool((await self.call_for_item("Wait", item, timeout))["outcome"] != "held")

    async def responds(self, timeout: float) -> bool:
        """Sends a ping, and returns whether any response has arrived in time. A slow link gets more time."""
        start = now()
        ping = spawn(self.call("Ping", {}, 30, facade="Pinger"))
        if (await asyncio.wait([ping], timeout=max(timeout, self._round_trip * 2)))[0]:
            self._round_trip = now() - start
            self._detector.measured(self._round_trip)
        return self._last_response >= start

    def stop_using(self) -> None:
        """Ends all waits. Closes the connection after the other calls, because late answers still count."""
        if self.is_usable:
            self.is_usable = False
            for call in self._calls.values():
                if call.request["request"] in (*POLLS, "Ping") and not call.response.done():
                    call.response.set_result(None)
            self._close_if_unused()

    def _close_if_unused(self) -> None:
        if not self.is_usable and not self._calls:
            self._task.cancel()

    def _response(self, message: JSON, permanent: type[HoldfastError]) -> JSON:
        if message.get("error-code") in ("try again", "stopped"):
            raise TryAgainError(message["error"], message.get("error-info", {}).get("retry-after-ms", 0) / 1000)
        if "error" in message:
            raise permanent(message["error"])
        response: JSON = message["response"]
        if "global-time-ms" in response:
            self._global_time = (response["global-time-ms"], now())
        self._on_last_id(self, response.get("last-id", 0))
        return response

    async def _run(self, configuration: Configuration, resolver: Resolver) -> None:
        connector = aiohttp.TCPConnector(resolver=resolver, ssl=configuration.tls)
        async with aiohttp.ClientSession(connector=connector) as session, contextlib.AsyncExitStack() as cleanup:
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT):
                    url = f"wss://{self.address}{configuration.api_path}"
                    connecting = session.ws_connect(url, server_hostname=configuration.server_name)
                    self._socket = await cleanup.enter_async_context(connecting)
                    await self._log_in(configuration)
                self.ready.set_result(None)
                while True:
                    message = await self._socket.receive_json()
                    self._last_response = now()
                    if (call := self._calls.get(message["request-id"])) and not call.response.done():
                        self._end_urgency(call)
                        call.response.set_result(message)
                    self._detector.responded(self._last_response)
                    self._set_detector_timer()
            except Exception as error:
                log(logging.DEBUG, "the connection to %s was closed: %r", self.address, error)
                if isinstance(error, aiohttp.ClientConnectorCertificateError):
                    self.ready.set_result(NotTrustedError(f'{error}: check "ca-certificate" in the configuration'))
                elif isinstance(error, LoginError):
                    self.ready.set_result(LoginError(f"{error}: check the account, the token and the model"))
                elif not self.ready.done():
                    self.ready.set_result(UnavailableError(str(error) or f"{self.address} has not answered"))
            finally:
                self.is_usable = False
                # The timer refers to this object, which would keep the large buffers of TLS in memory.
                if self._detector_timer:
                    self._detector_timer.cancel()
                for call in self._calls.values():
                    if not call.response.done():
                        call.response.set_result(None)

    async def _log_in(self, configuration: Configuration) -> None:
        login = {"auth-tag": configuration.account, "credentials": configuration.token}
        start = now()
        await self._socket.send_json(
            {"request-id": next(self._ids), "type": "Admin", "version": 3, "request": "Login", "params": login}
        )
        welcome = self._response(await self._socket.receive_json(), LoginError)
        self._knows_private_instances = bool(welcome.get("private-instances"))
        self._round_trip = now() - start
        self._detector = SilenceDetector(self._round_trip)


def _allow_for_other_attempt(result: JSON) -> JSON:
    """Turns a rejection into an unknown outcome, unless its reason shows that it comes from the Raft log."""
    if "error" in result or result.get("reason") == "invalid":
        return {"outcome": "unknown", "message": result.get("error", result)["message"]}
    is_from_log = result.get("reason") in ("not-held", "revoking", "closed")
    if result.get("outcome") in ("never", "refused") and not is_from_log:
        return result | {"outcome": "unknown"}
    return result


class Controllers:
    """Keeps a connection to one of the controllers."""

    def __init__(self, path: str, configuration: Configuration) -> None:
        self.path, self.configuration = path, configuration
        self.current: Connection | None = None
        self._connecting: asyncio.Task[None] | None = None
        self._connecting_since = 0.0
        # Whether silence is the only reason to connect. Calls then continue, and a response ends the attempt.
        self._is_only_silent = False
        # When the client may warn again, for each kind of error. So a rejected log-in does not hide a later outage.
        self._next_warnings: dict[type[HoldfastError], float] = {}
        self._resolver: Resolver | None = None
        self._turn = random.randrange(len(configuration.controllers))
        # What the cluster has reported after the latest change of its members.
        self._members: list[str] = []
        self._last_id = 0
        self._has_failed = False
        # The longest silence that each wait accepts, with the number of such waits.
        self._silence_limits = Counter[float]()
        # The limit for which the next ping is planned.
        self._planned_limit = inf
        self._pinging: asyncio.Task[None] | None = None
        # How many connections and repeated calls silent controllers may cause.
        self._searches, self._repeats = Budget(4, interval=2), Budget(20, interval=1)

    async def connection(self) -> Connection:
        if self._connecting and not self._connecting.done() and not self._is_only_silent:
            await asyncio.wait([self._connecting], timeout=self._connecting_since + REPLACEMENT_TIME - now())
        while not (self.current and self.current.is_usable):
            connecting = self._start_connecting()
            await asyncio.wait([connecting])
            connecting.result()
        return self.current

    def replace(self, connection: Connection, is_urgent: bool) -> None:
        """Connects to the next controller. Keeps the old connection if that fails."""
        if connection is self.current and (is_urgent or now() > self._connecting_since + REPLACEMENT_TIME):
            self._start_connecting()

    def _found_silence(self, connection: Connection) -> None:
        if connection is self.current and self._searches.spend(now()):
            self._start_connecting(is_only_silent=True)

    @contextlib.contextmanager
    def limiting_silence(self, limit: float) -> Iterator[None]:
        """While this is in effect, a controller is replaced if it answers nothing for `limit` seconds."""
        self._silence_limits[limit] += 1
        if limit < self._planned_limit:
            if self._pinging:
                self._pinging.cancel()
            self._planned_limit, self._pinging = limit, spawn(self._send_pings())
        try:
            yield
        finally:
            self._silence_limits -= Counter([limit])

    async def _send_pings(self) -> None:
        while (limit := min(self._silence_limits, default=inf)) < inf:
            self._planned_limit, timeout = limit, max(limit / 3, PING_TIMEOUT)
            await asyncio.sleep(limit - timeout)
            if (connection := self.current) and connection.is_usable and not await connection.responds(timeout):
                self.replace(connection, is_urgent=True)
        self._planned_limit = inf

    def disconnect(self) -> None:
        if self._pinging:
            self._pinging.cancel()
        self._planned_limit = inf
        if self._connecting:
            self._connecting.cancel()
        if self.current:
            self.current.stop_using()

    def _start_connecting(self, is_only_silent: bool = False) -> asyncio.Task[None]:
        if not self._connecting or self._connecting.done():
            self._connecting, self._connecting_since, self._is_only_silent = spawn(self._connect()), now(), True
        self._is_only_silent &= is_only_silent
        return self._connecting

    async def _connect(self) -> None:
        """Tries the controllers in turn, and uses the first one that answers."""
        await asyncio.wait([spawn(in_thread(self._reload))], timeout=0.1)
        self._resolver = self._resolver or Resolver()
        addresses = self.configuration.controllers
        if self._has_failed:
            addresses = list(dict.fromkeys(addresses + self._members))
        elif self.current and self.current.address in self._members:
            # Otherwise, the client may be behind a load balancer, and unable to reach the members directly.
            addresses = self._members
        if self._is_only_silent and self.current and self.current.address in self._members:
            if not (addresses := [each for each in addresses if each != self.current.address]):
                return
        # Look up all names now, because DNS may be down when another controller is needed.
        for host, _, port in (address.lower().rpartition(":") for address in addresses):
            self._resolver.look_up(host.strip("[]"), int(port))
        attempts: list[Connection] = []
        errors: list[HoldfastError] = []
        # One address can lead to several controllers.
        count = max(len(addresses), 3)
        limit = now() + CONNECT_TIMEOUT
        try:
            while attempts or len(errors) < count:
                # Keep making attempts while one hangs, because the other controllers may come back first.
                is_rejected = any(isinstance(each, LoginError) for each in errors)
                if len(attempts) + len(errors) < count or (len(attempts) < count and not is_rejected and now() < limit):
                    self._turn = self._next_turn(addresses, [each.address for each in attempts])
                    callbacks = self._found_last_id, self._found_silence
                    attempts.append(Connection(addresses[self._turn], self.configuration, self._resolver, *callbacks))
                await asyncio.wait(
                    [each.ready for each in attempts], timeout=CONNECT_DELAY, return_when=asyncio.FIRST_COMPLETED
                )
                if self._is_only_silent and self.current and not self.current.is_silent:
                    return
                for attempt in [each for each in attempts if each.ready.done()]:
                    attempts.remove(attempt)
                    if not (error := attempt.ready.result()):
                        if self.current:
                            self.current.repeat_calls(attempt, self._repeats)
                            self.current.stop_using()
                        self.current, self._turn = attempt, addresses.index(attempt.address)
                        self._has_failed = False
                        return
                    errors.append(error)
                if attempts and len(errors) >= count:
                    await asyncio.sleep(CONNECT_DELAY)
            self._has_failed = True
            # One bad certificate is not a permanent problem if other controllers are only unreachable.
            error = min(errors, key=lambda each: [LoginError, UnavailableError, NotTrustedError].index(type(each)))
            if now() > self._next_warnings.get(type(error), 0):
                self._next_warnings[type(error)] = now() + 60
                log(logging.WARNING, "cannot connect to any controller: %s", error)
            raise error
        finally:
            for attempt in attempts:
                attempt.stop_using()

    def _next_turn(self, addresses: list[str], in_progress: list[str]) -> int:
        """Returns the next address with the fewest attempts, so that one that hangs cannot displace the others."""
        turns = [(self._turn + step + 1) % len(addresses) for step in range(len(addresses))]
        return min(turns, key=lambda turn: in_progress.count(addresses[turn]))

    def _found_last_id(self, connection: Connection, last_id: int) -> None:
        if last_id > self._last_id:
            self._last_id = last_id
            spawn(self._learn_members(connection))

    async def _learn_members(self, connection: Connection) -> None:
        try:
            status = await connection.call("Status", {}, CONNECT_TIMEOUT, facade="Cluster")
            self._members = [each["address"] for each in status["controllers"]]
        except HoldfastError:
            self._last_id = 0

    def _reload(self) -> None:
        """Reads new addresses, authorities and tokens."""
        try:
            new = load(self.path)
            if (new.account, new.api_path) != (self.configuration.account, self.configuration.api_path):
                raise ConfigurationError(f"{self.path} has another account or model: create a new client to use it")
            self.configuration = new
        except ConfigurationError as error:
            log(logging.WARNING, "keeping the previous configuration: %s", error)
