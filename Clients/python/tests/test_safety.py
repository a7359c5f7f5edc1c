"""Mistakes with which a lock library lets two holders work at once, or loses a lock needlessly."""

import asyncio
import contextlib
import ctypes
import json
import logging
import signal
import threading
import time

import pytest
from waiting import wait_for

import holdfast
from holdfast._connection import Controllers
from holdfast._silence import Budget, SilenceDetector


def wait_for_extension(lease):
    before = lease._safe_until
    wait_for("the lease is extended", lambda: lease.check() or lease._safe_until > before)


def test_work_is_cancelled_within_the_safe_time_if_the_network_hangs(network, name):
    async def run():
        async with holdfast.AsyncClient(network.file).lease(name, duration=4, grace=1) as lease:
            network.set("silent")
            try:
                await asyncio.Future()
            finally:
                assert lease.remaining > 0

    with pytest.raises(holdfast.LeaseLostError, match="could not be extended"):
        asyncio.run(run())


@pytest.mark.parametrize(("remaining", "is_safe"), [(8.01, True), (8, False)])
def test_the_work_gets_the_whole_grace_period(monkeypatch, remaining, is_safe):
    monkeypatch.setattr("holdfast._lease.now", lambda: 100 - remaining)
    lease = holdfast.Lease("db", "app", token=1, safe_until=100, grace=8)
    assert lease.is_safe == is_safe and lease.lost.is_set() != is_safe


def test_a_late_release_does_not_end_the_tenure_of_a_successor_with_the_same_name(client, network, name):
    late = holdfast.Client(network.file)
    with late.lease(name, duration=3, holder="app"):
        network.set("silent")
    with client.lease(name, holder="app") as successor:
        network.set("up")
        wait_for("the release is answered", lambda: not late._state._acquisitions)
        assert client.status(name).token == successor.token


def test_a_cancelled_election_ends_its_work_before_the_release(client, name):
    async def run():
        async def lead(lease):
            election.cancel()
            try:
                await asyncio.Future()
            finally:
                await asyncio.to_thread(wait_for_extension, lease)

        election = asyncio.create_task(holdfast.AsyncClient().elect(name, lead, duration=5))
        await asyncio.wait([election])
        assert election.cancelled() and len(asyncio.all_tasks()) == 1

    asyncio.run(run())
    assert client.status(name).holder is None


def test_work_stops_after_an_unexpected_error_in_the_client(client, name, monkeypatch):
    with pytest.raises(holdfast.LeaseLostError), client.lease(name, duration=3) as lease:
        monkeypatch.setattr("holdfast._runner.Runner._item", lambda *_: 1 / 0)
        lease.lost.wait()
        monkeypatch.undo()


@pytest.mark.parametrize("jump", [-86400, 86400])
def test_the_wall_clock_and_the_time_zone_do_not_matter(client, name, monkeypatch, jump):
    read = time.clock_gettime
    with client.lease(name, duration=5) as lease:
        monkeypatch.setattr(time, "clock_gettime", lambda clock: read(clock) + jump * (clock == time.CLOCK_REALTIME))
        monkeypatch.setattr(time, "time", lambda: time.clock_gettime(time.CLOCK_REALTIME))
        monkeypatch.setenv("TZ", "EAST-14")
        time.tzset()
        assert 0 < lease.remaining < 5
        wait_for_extension(lease)


@pytest.mark.parametrize("timeout", [0, 1.5])
def test_a_block_never_runs_without_the_lease(client, name, timeout):
    async def run():
        async with holdfast.AsyncClient().lease(name, timeout=timeout):
            pytest.fail("the block has run")

    with client.lease(name, holder="app/first"):
        with pytest.raises(holdfast.LeaseHeldError, match="app/first"), client.lease(name, timeout=timeout):
            pytest.fail("the block has run")
        with pytest.raises(holdfast.LeaseHeldError):
            asyncio.run(run())
    assert client.status(name).holder is None


def test_a_holder_that_keeps_the_interpreter_busy_keeps_its_lease(client, name):
    with client.lease(name, duration=5) as lease:
        # PyDLL keeps the global interpreter lock during the call. The first extension becomes due in this time.
        ctypes.PyDLL(None).sleep(2)
        first_end = lease._safe_until
        while lease._safe_until < first_end + 3:
            lease.check()


def test_the_switch_interval_is_short_from_a_delay_until_the_program_is_quiet(python):
    process = python("""
        import holdfast._background as background, sys, time
        interval, clock = background.SwitchInterval(), 0
        background.now, time.process_time = lambda: clock, lambda: min(clock, 30)
        for clock, delay in [(0, 0.05), (1, 0.5), (31, 0), (61, 0)]:
            interval.update(delay)
            print(sys.getswitchinterval() < 0.001)
        """)
    assert process.stdout.read().split() == ["False", "True", "True", "False"]


@pytest.mark.parametrize("mode", ["silent", "reset"])
def test_a_time_out_raises_an_error_of_this_package(network, name, mode):
    network.set(mode)
    with holdfast.Client(network.file) as client:
        with pytest.raises(holdfast.UnavailableError), client.lease(name, timeout=1):
            pytest.fail("the block has run")
        with pytest.raises(holdfast.UnavailableError):
            client.status(name, timeout=0.2)


def test_a_forced_revoke_reaches_the_event_the_callback_and_the_check(cluster, client, name):
    called = threading.Event()
    with pytest.raises(holdfast.LeaseLostError, match="revoked"), client.lease(name, duration=86400) as lease:
        lease.on_lost(called.set)
        cluster.admin("lease", "revoke", name, "--force")
        assert lease.lost.wait() and called.wait() and not lease.is_safe and lease.remaining == 0


def test_a_sleeping_task_is_cancelled_before_it_wakes_after_a_long_pause(client, python):
    process = python("""
        import asyncio, holdfast, os, signal
        async def run():
            async with holdfast.AsyncClient().lease("paused", duration=3):
                print("held")
                asyncio.get_running_loop().call_soon(os.kill, os.getpid(), signal.SIGSTOP)
                await asyncio.sleep(0.5)
                print("worked")
        try:
            asyncio.run(run())
        except holdfast.LeaseLostError:
            print("lost")
        """)
    assert process.stdout.readline() == "held\n"
    with client.lease("paused"):
        process.send_signal(signal.SIGCONT)
        assert process.stdout.read() == "lost\n"


def test_the_safe_time_allows_for_the_speed_of_clocks(client, name):
    with client.lease(name, duration=1000) as lease:
        assert 900 < lease.remaining <= 1000 * 0.99 - 0.25


def test_the_time_of_a_suspension_counts(python):
    process = python("""
        import holdfast, os, time
        read = time.clock_gettime
        with holdfast.Client().lease("suspended", duration=3600) as lease:
            time.clock_gettime = lambda clock: read(clock) + 7200 * (clock == time.CLOCK_BOOTTIME)
            print(lease.is_safe)
            os._exit(0)
        """)
    assert process.stdout.read() == "False\n"


@pytest.mark.parametrize("index", range(3))
def test_one_frozen_controller_ends_no_lease_of_five_seconds(cluster, cleanup, name, index):
    # Use several clients, so that some are probably connected to the frozen controller.
    clients = [holdfast.Client(cluster.user_file) for _ in range(6)]
    leases = [cleanup.enter_context(each.lease(f"{name}-{id(each)}", duration=5)) for each in clients]
    cluster.controllers[index].send_signal(signal.SIGSTOP)
    cleanup.callback(cluster.controllers[index].send_signal, signal.SIGCONT)
    end = leases[-1]._safe_until + 3
    wait_for("all leases are extended", lambda: all(each.check() or each._safe_until > end for each in leases))


def silence_controller_of(client, network):
    client.status("any")
    connection = client._state.controllers.current
    port = int(connection.address.rpartition(":")[2])
    next(each for each in network.links if each.listener.getsockname()[1] == port).mode = "silent"
    return connection


def test_a_call_to_a_silent_controller_is_repeated_at_another_one(network, cleanup, name):
    client = cleanup.enter_context(holdfast.Client(network.file))
    connection = silence_controller_of(client, network)
    claim = {"lease": name, "holder": "app", "duration-ms": 5000}

    def call(method, item):
        return asyncio.run_coroutine_threadsafe(connection.call_for_item(method, item, 60), client._state._loop)

    granted, rejected = call("Claim", claim), call("Claim", claim | {"duration-ms": 1})
    assert granted.result()["outcome"] == "applied"
    assert rejected.result()["outcome"] == "unknown"
    assert client._state.controllers.current.address != connection.address


def test_silence_causes_only_as_many_repeats_as_the_budget_allows():
    budget = Budget(20, interval=1)
    assert [sum(budget.spend(time) for _ in range(100)) for time in [0, 0.5, 3, 1000]] == [20, 0, 3, 20]


@pytest.mark.parametrize(
    ("round_trip", "ping_time", "lateness", "expected"),
    [(1, None, 0, 500), (300, None, 0, 1800), (1, 1, 0, None), (1, 300, 0, None), (1, 1000, 400, None)],
)
def test_a_slow_controller_is_not_silent(round_trip, ping_time, lateness, expected):
    """All times are in milliseconds."""
    detector, pings, silence = SilenceDetector(round_trip / 1000), [], None
    detector.call_began(0)
    for now in range(10_000):
        if ping_time and pings[-1:] == [now - ping_time]:
            detector.responded(now / 1000)
        match detector.deadline <= (now - lateness) / 1000 and detector.check(now / 1000):
            case "ping":
                pings.append(now)
            case "report-silence":
                silence = now
    assert silence == pytest.approx(expected, abs=2) and len(pings) <= 6


def test_concurrent_calls_do_not_hide_a_slow_link():
    detector = SilenceDetector(0.6)
    for _ in range(10):
        detector.call_began(0)
    for _ in range(9):
        detector.call_ended()
        detector.responded(0.6)
    assert detector.deadline == pytest.approx(1.8)


def test_a_standby_leaves_a_silent_controller_long_before_its_next_claim(cluster, network, cleanup, name, monkeypatch):
    limits, limiting_silence = [], Controllers.limiting_silence
    monkeypatch.setattr(Controllers, "limiting_silence", lambda *all: limits.append(all) or limiting_silence(*all))
    cluster.admin("lease", "claim", name, "--holder", "other", "--for", "10m")
    lock = cleanup.enter_context(holdfast.Client(network.file)).lease(name, duration=5)
    waiter = threading.Thread(target=lambda: lock.acquire(timeout=30) and (limits.append("granted"), lock.release()))
    waiter.start()
    wait_for("the waiter is a standby", lambda: limits and limits[-1][1] == 3)
    address = limits[-1][0].current.address
    next(each for each in network.links if address.endswith(f":{each.listener.getsockname()[1]}")).mode = "silent"
    cluster.admin("lease", "revoke", name, "--holder", "other")
    waiter.join()
    assert "granted" in limits


def test_a_forked_child_neither_releases_nor_renews_the_lease_of_its_parent(client, python):
    process = python("""
        import holdfast, os, sys
        with holdfast.Client() as client, client.lease("parent", duration=5) as lease:
            if os.fork() == 0:
                with client.lease("child"):
                    sys.exit(lease.is_safe or not lease.lost.is_set())
            status = os.wait()[1]
            if os.fork():
                print(status, client.status("parent").token == lease.token)
            else:
                client.status("parent")
            sys.stdin.read()
        """)
    assert process.stdout.readline() == "0 True\n"
    process.kill()
    with client.lease("parent", timeout=60):
        pass


def test_a_log_handler_that_blocks_delays_no_extension(client, name, caplog):
    caplog.set_level(logging.INFO, "holdfast")
    with caplog.handler.lock, client.lease(name, duration=5) as lease:
        wait_for_extension(lease)


def test_a_lease_is_lost_when_the_task_that_entered_its_block_ends(client, name):
    async def run():
        async with contextlib.AsyncExitStack() as stack:
            lease = await asyncio.create_task(stack.enter_async_context(holdfast.AsyncClient().lease(name)))
            await asyncio.to_thread(lease.lost.wait)

    with pytest.raises(holdfast.LeaseLostError, match="same task"):
        asyncio.run(run())


def test_a_connection_stays_in_use_if_no_new_one_is_possible(network, name):
    client = holdfast.Client(network.file)
    with client.lease(name, duration=5) as lease:
        network.file.write_text(network.file.read_text().replace('"token": "', '"token": "wrong'))
        controllers = client._state.controllers
        client._state._loop.call_soon_threadsafe(controllers.replace, controllers.current, True)
        wait_for_extension(lease)


def test_calls_that_would_not_protect_a_coroutine_are_rejected(client, name):
    with pytest.raises(TypeError):
        client.lease(name)(asyncio.sleep)
    with pytest.raises(TypeError), client.lease(name) as lease:
        lease.on_lost(asyncio.sleep)


def test_the_shown_instance_does_not_free_a_lease(cluster, client, name):
    with client.lease(name, duration=3600) as lease:
        shown = json.loads(cluster.admin("lease", "check", name, "--format", "json"))
        cluster.admin("lease", "revoke", name, "--holder", shown["holder"], "--instance", shown["instance"])
        assert client.status(name).token == lease.token
        assert lease.requested.wait() and lease.is_safe
    assert client.status(name).holder is None


def test_an_older_controller_gets_only_the_shown_part_of_an_instance(client, name):
    client.status(name)
    connection = client._state.controllers.current
    connection._knows_private_instances = False
    with client.lease(name, duration=3600) as lease:
        pass
    # This controller is not an older one, so it takes the release for an operator's revoke.
    assert client.status(name).token == lease.token
