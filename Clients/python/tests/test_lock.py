import asyncio
import contextlib
import contextvars
import gc
import itertools
import threading
import tracemalloc
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest
from waiting import wait_for

import holdfast
from holdfast import _nesting
from holdfast._claims import TURNS, ClaimQueue
from holdfast._connection import Connection
from holdfast._holding import Attempt
from holdfast._runner import Claim, Runner
from holdfast._sender import Sender


def has_candidate(cluster, name):
    return "1 waiting" in cluster.admin("lease", "check", name)


def test_a_lock_can_be_used_again_and_released_by_another_thread(client, name):
    lock = client.lease(name)
    with lock as first:
        assert not lock.acquire(blocking=False) and not client.lease(name).acquire(timeout=0.1)
        with pytest.raises(RuntimeError):
            lock.release()
    assert lock.acquire() and lock.locked() and lock.lease.token > first.token
    ThreadPoolExecutor().submit(lock.release).result()
    assert client.status(name).holder is None
    with pytest.raises(RuntimeError):
        lock.release()


def test_a_caller_whose_acquire_has_failed_cannot_release_a_shared_lock(client, name):
    lock = client.lease(name)
    with ThreadPoolExecutor(1) as other:
        assert lock.acquire() and not lock.acquire(blocking=False)
        assert not other.submit(lock.acquire, blocking=False).result()
        with pytest.raises(RuntimeError, match="last `acquire` has failed"):
            other.submit(lock.release).result()
        assert lock.lease.is_safe
        lock.release()
        assert other.submit(lock.acquire).result()
        other.submit(lock.release).result()

    async def run():
        async def intrude():
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(shared.acquire(), 0.01)
            await shared.release()

        shared = holdfast.AsyncClient().lease(name)
        await asyncio.wait_for(shared.acquire(), 60)
        with pytest.raises(RuntimeError, match="last `acquire` has failed"):
            await asyncio.create_task(intrude())
        await shared.release()

    asyncio.run(run())


def test_a_block_inside_another_for_the_same_lease_raises_an_error(cluster, client, name):
    lock = client.lease(name)
    with holdfast.Client(cluster.file_with({"model": "controller"})) as other, lock as outer:
        for inner in [lock, client.lease(name, namespace="lease"), other.lease(name)]:
            with pytest.raises(RuntimeError, match="would wait forever"), inner:
                pass
        with pytest.raises(RuntimeError, match="would wait forever"):
            client.elect(name, print)
        with pytest.raises(holdfast.LeaseHeldError), client.lease(name, timeout=0):
            pass
        with client.lease(name, namespace="other"):
            assert outer.is_safe
        wait_for("the withdrawals", lambda: "waiting" not in cluster.admin("lease", "check", name))
    with lock as later:
        assert later.token > outer.token


def test_nested_blocks_can_use_each_slot_once(client, name):
    with client.lease(name, slots=2) as first, client.lease(name, slots=2) as second:
        assert first.name != second.name
        with pytest.raises(RuntimeError, match="would wait forever"), client.lease(name, slots=2):
            pass


@pytest.mark.memory
def test_nested_blocks_need_the_same_memory_at_each_depth(client, name):
    def bytes_for(numbers):
        gc.collect()
        before = tracemalloc.get_traced_memory()[0]
        for number in numbers:
            blocks.enter_context(client.lease(f"{name}-{number}", duration=600))
        gc.collect()
        return tracemalloc.get_traced_memory()[0] - before

    with contextlib.ExitStack() as blocks:
        bytes_for(range(10))
        tracemalloc.start()
        blocks.callback(tracemalloc.stop)
        outer, _, inner = [bytes_for(range(first, first + 150)) for first in [10, 160, 310]]
        assert inner < outer * 1.4
        for number in [0, 200, 459]:
            with pytest.raises(RuntimeError, match="would wait forever"), client.lease(f"{name}-{number}"):
                pass


def test_overlapping_blocks_are_forgotten_when_they_have_ended(client, name):
    def hand_over_hand():
        locks = [client.lease(f"{name}-{number}") for number in range(50)]
        locks[0].__enter__()
        for earlier, later in itertools.pairwise(locks):
            later.__enter__()
            earlier.__exit__(None)
        with pytest.raises(RuntimeError, match="would wait forever"), client.lease(f"{name}-49"):
            pass
        locks[-1].__exit__(None)
        entry, length = _nesting._entered.get(), 0
        while entry:
            entry, length = entry.earlier, length + 1
        return length

    assert contextvars.Context().run(hand_over_hand) <= 3


def test_a_task_cannot_nest_blocks_but_a_task_that_it_starts_waits_for_its_turn(cluster, client, name):
    async def run():
        async def use(_=None):
            async with own.lease(name) as lease:
                return lease.token

        async with holdfast.AsyncClient() as own:
            with pytest.raises(RuntimeError, match="would wait forever"):
                await own.elect(name, use)
            async with own.lease(name) as outer:
                with pytest.raises(RuntimeError, match="would wait forever"):
                    await use()
                with pytest.raises(RuntimeError, match="would wait forever"), client.lease(name):
                    pass
                later = asyncio.create_task(use())
                await asyncio.to_thread(wait_for, "a candidate", lambda: later.done() or has_candidate(cluster, name))
            assert await later > outer.token

    asyncio.run(run())


def test_a_thread_of_a_pool_waits_for_a_block_that_other_work_has_left_open(cluster, client, name):
    first, second = client.lease(name), client.lease(name)
    with ThreadPoolExecutor(1) as pool:
        pool.submit(contextvars.copy_context().run, first.__enter__).result()
        waiting = pool.submit(contextvars.copy_context().run, second.acquire)
        wait_for("a candidate", lambda: waiting.done() or has_candidate(cluster, name))
        first.__exit__(None)
        assert waiting.result()
    second.release()


def test_a_late_release_of_a_shared_lock_does_not_affect_its_next_user(cluster, client, name):
    lock = client.lease(name)
    lock.acquire()
    second = ThreadPoolExecutor().submit(lock.acquire)
    cluster.admin("lease", "revoke", name, "--force")
    lock.lease.lost.wait()
    with pytest.raises(holdfast.LeaseLostError):
        lock.release()
    assert second.result() and client.status(name).token == lock.lease.token
    lock.release()


def test_tasks_share_a_lock_and_closing_waits_for_the_release(client, name):
    async def work(lock, started):
        async with lock:
            started.set()
            await asyncio.Future()

    async def run():
        async with holdfast.AsyncClient() as own:
            lock, started = own.lease(name), asyncio.Event()
            assert await lock.acquire()
            tasks = asyncio.gather(work(lock, started), work(lock, started), return_exceptions=True)
            await lock.release()
            await started.wait()
        assert client.status(name).holder is None
        assert list(map(type, await tasks)) == [holdfast.LeaseLostError, holdfast.ClosedError]

    asyncio.run(run())


def test_an_ended_tenure_keeps_no_old_connection_in_memory(network, name, cleanup):
    gc.disable()
    cleanup.callback(gc.enable)
    with holdfast.Client(network.file) as client:
        with client.lease(name):
            old = weakref.ref(client._state.controllers.current)
        network.set("reset")
        wait_for("the connection ends", lambda: not old().is_usable)
        network.set("up")
        assert client.status(name).holder is None
        wait_for("the connection is freed", lambda: old() is None, seconds=10)


def test_a_dropped_lock_and_client_keep_their_lease(client, name):
    lease = holdfast.Client().lease(name).__enter__()
    gc.collect()
    assert client.status(name).token == lease.token and lease.is_safe


def test_a_generator_that_is_collected_on_the_clients_thread_tells_its_holder(client, name, monkeypatch):
    def generate():
        with client.lease(name) as lease:
            yield lease

    monkeypatch.setattr("holdfast._acquisition.Acquisition.release_timeout", 3600)
    generators, told = [generate()], threading.Event()
    next(generators[0]).on_lost(told.set)
    client._state._loop.call_soon_threadsafe(generators.clear)
    with client.lease(name, timeout=600):
        assert told.wait()


def test_a_child_without_fork_hooks_sees_no_safe_lease_and_a_failed_start_is_repeated(python):
    process = python("""
        import contextlib, ctypes, holdfast, os, sys, threading
        client = holdfast.Client()
        threading.stack_size(1 << 50)
        with contextlib.suppress(holdfast.UnavailableError):
            print(client.status("forked"))
        threading.stack_size(0)
        with client.lease("forked") as lease:
            # Without hooks, a child would wait forever if another thread had asked for the interpreter.
            sys.setswitchinterval(1000)
            client.status("forked")
            if ctypes.PyDLL(None).fork() == 0:
                os._exit(not lease.lost.is_set() or lease.remaining > 0 or lease.is_safe)
            print(os.wait()[1])
        """)
    assert process.stdout.read() == "0\n"


def test_a_waiter_gets_the_slot_that_becomes_free(cluster, client, name):
    locks = [client.lease(name, slots=2) for _ in range(3)]
    assert [each.acquire(blocking=False) for each in locks] == [True, True, False]
    third = ThreadPoolExecutor().submit(locks[2].acquire)
    wait_for("a candidate", lambda: "1 waiting" in cluster.admin("lease", "check", f"{name}#2"))
    locks[1].release()
    assert third.result() and locks[2].lease.name == f"{name}#2"
    ThreadPoolExecutor().submit(locks[2].release).result()
    locks[0].release()
    assert client.list(name) == {}


def test_a_holder_learns_of_a_request_for_a_hand_over(client, name):
    with ThreadPoolExecutor() as pool, client.lease(name, duration=86400) as lease:
        token = pool.submit(client.elect, name, lambda lease: lease.token, priority=1, hand_over=True)
        assert lease.requested.wait() and lease.is_safe
    assert token.result() > lease.token


@pytest.mark.parametrize("is_async", [False, True])
def test_an_election_obeys_a_revoke_at_once_and_competes_again(cluster, client, name, is_async):
    tokens = []

    def begin(lease):
        tokens.append(lease.token)
        return len(tokens) == 1 and cluster.admin("lease", "revoke", name)

    async def lead(lease):
        if begin(lease):
            await asyncio.Event().wait()

    if is_async:
        asyncio.run(holdfast.AsyncClient().elect(name, lead, duration=86400))
    else:
        client.elect(name, lambda lease: begin(lease) and lease.lost.wait(), duration=86400)
    assert len(tokens) == 2 and tokens[0] < tokens[1]


def test_a_timeout_does_not_pass_for_the_duration_of_a_claim(client, name):
    with pytest.raises(TypeError, match="also pass `duration`"):
        client.claim(name, timeout=600)
    assert client.claim(name, timeout=600, duration=2)


def test_claims_share_calls_and_a_forbidden_one_fails_alone(client, name, monkeypatch):
    methods, call, gate = [], Connection.call, threading.Event()
    monkeypatch.setattr(
        Connection,
        "call",
        lambda self, method, *more, **options: methods.append(method) or call(self, method, *more, **options),
    )

    async def run():
        own = holdfast.AsyncClient()
        # The client's thread continues when all claims are waiting for it.
        own._state._loop.call_soon_threadsafe(gate.wait)
        times = {"timeout": 60, "duration": 30}
        claims = [own.claim(f"{name}{number}", holder="app" if number else "bob", **times) for number in range(1100)]
        results = asyncio.gather(*claims, return_exceptions=True)
        asyncio.get_running_loop().call_soon(gate.set)
        assert isinstance((await results)[0], holdfast.RequestError)
        assert len(await own.list(name)) == 1099

    asyncio.run(run())
    assert methods.count("Claim") < 500


def test_the_client_learns_the_other_members_after_a_change(cluster, network, name):
    with contextlib.closing(holdfast.Client(network.file)) as client:
        cluster.add()
        wait_for("the members", lambda: client.elect(name, repr) and client._state.controllers._members)
        network.set("reset")
        client._state._loop.call_soon_threadsafe(client._state.controllers.disconnect)
        assert client.status(name, timeout=60).holder is None


def test_the_release_waits_for_the_callbacks_of_a_loss(client, name):
    own, tokens = holdfast.Client(), []
    with pytest.raises(holdfast.LeaseLostError), own.lease(name, duration=400, grace=100) as lease:
        lease.on_lost(lambda: tokens.extend(client.status(name).token for _ in range(10)))
        own.close()
    with client.lease(name):
        assert tokens == [lease.token] * 10


def test_contenders_beyond_the_limit_claim_when_others_have_their_answers(client):
    async def contend():
        sender = Sender(client._state.controllers)
        sender._task = asyncio.Future()  # Nothing is sent while this is pending.
        for number in range(TURNS + 10):
            Runner(sender, f"job{number}", Claim("job", {}), 60, lambda *_: None, lambda: None).handle("timer")
        assert len(sender._unsent) == TURNS
        next(iter(sender._unsent)).complete({"outcome": "applied", "token": 1, "expires-in-ms": 30000})
        sender._unsent.clear()
        await asyncio.sleep(0)
        assert len(sender._unsent) == 1

    asyncio.run(contend())


def test_turns_go_by_rank_and_skip_contenders_that_have_left():
    queue = ClaimQueue()
    for number in range(TURNS):
        queue.update(number, "in-progress")
    for name, demand in zip("abcdb", ["newcomer", "candidate", "candidate", "awaited-lease", "idle"], strict=True):
        assert queue.update(name, demand) == [] and not queue.may_claim(name)
    assert [queue.update(number, "idle") for number in range(4)] == [["d"], ["c"], ["a"], []]


@pytest.mark.parametrize(("lag", "silence", "is_replaced"), [(0, 0.5, True), (0.2, 0.5, False), (60, 2, True)])
def test_a_busy_client_waits_a_little_longer_for_a_silent_controller(client, monkeypatch, lag, silence, is_replaced):
    async def extend_twice():
        sender = Sender(controllers)
        sender.lag, sender._task = lag, asyncio.Future()  # Nothing is sent while this is pending.
        runner = Runner(sender, "db", Claim("db", {}), 0, print, print)
        runner._send(Attempt(1, "extend", 5, 1, 0, False, 1, 5))
        operation, _ = sender._unsent.popitem()
        operation.connection, operation.sent = controllers.current, 1
        runner._send(Attempt(2, "extend", 5, 1, 0, True, 1 + silence, 5))

    client.status("db")
    controllers, replaced = client._state.controllers, []
    monkeypatch.setattr(controllers, "replace", lambda *_, **__: replaced.append(True))
    monkeypatch.setattr("holdfast._runner.now", lambda: 1 + silence)
    asyncio.run(extend_twice())
    assert bool(replaced) == is_replaced
