"""Connections to the controllers. Only the background thread uses them.

All calls share one WebSocket. With plain HTTPS, each held lease would need its own connection to wait for a revoke.
"""

import asyncio
import contextlib
import itertools
import logging
import socket
from collections import Counter
from collections.abc import Callable, Iterator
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
from ._threads import original

JSON = dict[str, Any]

CONNECT_TIMEOUT = 5.0
# If a controller has not answered in this time, the client also connects to the next one.
CONNECT_DELAY = 0.25
# How long calls wait for a new connection before they use the old one, and how often refusals cause a new one.
REPLACEMENT_TIME = 1.0
# A controller gets at least this time to answer a ping.
PING_TIMEOUT = 1.5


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


class Connection:
    """A connection to one controller. `ready` completes after the log-in, with None or an error."""

    def __init__(
        self,
        address: str,
        configuration: Configuration,
        resolver: Resolver,
        on_last_id: Callable[["Connection", int], None],
    ) -> None:
        self.address, self._on_last_id = address, on_last_id
        # When the controller last delivered the result of an operation.
        self.last_success = 0.0
        self._last_response = self._round_trip = 0.0
        self._wait_turn = asyncio.Lock()
        self.is_usable = True
        self.ready: asyncio.Future[HoldfastError | None] = asyncio.Future()
        self._ids = itertools.count(1)
        self._calls: dict[int, tuple[str, asyncio.Future[JSON | None]]] = {}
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

    async def call(self, method: str, parameters: JSON, timeout: float, facade: str = "Lease") -> JSON:
        """Calls a method of the API. After a plain `UnavailableError`, the outcome is unknown."""
        if not self.is_usable:
            raise TryAgainError(f"the connection to {self.address} has ended")
        id, future = next(self._ids), asyncio.Future[JSON | None]()
        self._calls[id] = (method, future)
        request = {"request-id": id, "type": facade, "version": 1, "request": method}
        limit = {"timeout-ms": round(timeout * 1000)} if facade == "Lease" else {}
        try:
            async with asyncio.timeout(timeout + 1):
                await self._socket.send_json(request | {"params": parameters | limit})
                message = await future
        except (OSError, aiohttp.ClientError) as error:
            message = None
            # A controller that still answers other calls is only busy.
            if not isinstance(error, TimeoutError) or self._last_response < now() - 1:
                self.stop_using()
        finally:
            del self._calls[id]
            self._close_if_unused()
        if message is None:
            raise UnavailableError(f"{self.address} has not answered")
        return self._response(message, RequestError)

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
        return self._last_response >= start

    def stop_using(self) -> None:
        """Ends all waits. Closes the connection after the other calls, because late answers still count."""
        if self.is_usable:
            self.is_usable = False
            for method, future in self._calls.values():
                if method in ("Wait", "Watch") and not future.done():
                    future.set_result(None)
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
                    if (call := self._calls.get(message["request-id"])) and not call[1].done():
                        call[1].set_result(message)
            except Exception as error:
                log(logging.DEBUG, "the connection to %s has ended: %r", self.address, error)
                if isinstance(error, aiohttp.ClientConnectorCertificateError):
                    self.ready.set_result(NotTrustedError(f'{error}: check "ca-certificate" in the configuration'))
                elif isinstance(error, LoginError):
                    self.ready.set_result(LoginError(f"{error}: check the account, the token and the model"))
                elif not self.ready.done():
                    self.ready.set_result(UnavailableError(str(error) or f"{self.address} has not answered"))
            finally:
                self.is_usable = False
                for _, future in self._calls.values():
                    if not future.done():
                        future.set_result(None)

    async def _log_in(self, configuration: Configuration) -> None:
        login = {"auth-tag": configuration.account, "credentials": configuration.token}
        start = now()
        await self._socket.send_json(
            {"request-id": next(self._ids), "type": "Admin", "version": 3, "request": "Login", "params": login}
        )
        self._response(await self._socket.receive_json(), LoginError)
        self._round_trip = now() - start


class Controllers:
    """Keeps a connection to one of the controllers."""

    def __init__(self, path: str, configuration: Configuration) -> None:
        self.path, self.configuration = path, configuration
        self.current: Connection | None = None
        self._connecting: asyncio.Task[None] | None = None
        self._connecting_since = 0.0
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

    async def connection(self) -> Connection:
        if self._connecting and not self._connecting.done():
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

    def _start_connecting(self) -> asyncio.Task[None]:
        if not self._connecting or self._connecting.done():
            self._connecting, self._connecting_since = spawn(self._connect()), now()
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
                    attempts.append(
                        Connection(addresses[self._turn], self.configuration, self._resolver, self._found_last_id)
                    )
                await asyncio.wait(
                    [each.ready for each in attempts], timeout=CONNECT_DELAY, return_when=asyncio.FIRST_COMPLETED
                )
                for attempt in [each for each in attempts if each.ready.done()]:
                    attempts.remove(attempt)
                    if not (error := attempt.ready.result()):
                        if self.current:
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
