import asyncio
import contextlib
import json
import logging
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest
from waiting import wait_for

import holdfast


def test_threads_take_turns_with_growing_tokens(client, name):
    tokens = []

    def work(_):
        with client.lease(name) as lease:
            tokens.append(lease.token)
            tokens.append(client.status(name).token)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(20)))
    assert tokens == sorted(list(set(tokens)) * 2) and len(tokens) == 40


def test_an_election_continues_after_a_loss_and_ends_with_an_error_of_its_work(cluster, client, name):
    tokens = []

    def lead(lease):
        tokens.append(lease.token)
        if len(tokens) == 2:
            raise KeyError
        cluster.admin("lease", "revoke", name, "--force")
        lease.lost.wait()
        raise TimeoutError

    with pytest.raises(KeyError):
        client.elect(name, lead)
    assert tokens[0] < tokens[1] and client.status(name).holder is None


def test_a_forced_revoke_cancels_only_the_work_of_an_asyncio_election(cluster, client, name):
    tokens = []

    async def lead(lease):
        tokens.append(lease.token)
        if len(tokens) == 1:
            async with holdfast.AsyncClient().lease("inner"):
                cluster.admin("lease", "revoke", name, "--force")
                await asyncio.Future()
        return asyncio.current_task().cancelling()

    assert asyncio.run(holdfast.AsyncClient().elect(name, lead, duration=86400)) == 0
    assert len(tokens) == 2


def test_a_follower_sees_each_holder_even_after_an_outage(client, network, name, caplog):
    statuses = holdfast.Client(network.file).follow(name)
    assert next(statuses).holder is None
    with ThreadPoolExecutor() as pool:
        network.set("reset")
        status = pool.submit(next, statuses)
        with client.lease(name, value="host:80") as lease:
            wait_for("a warning", lambda: "disconnected" in caplog.text)
            network.set("up")
            assert status.result() == holdfast.LeaseStatus(lease.holder, lease.token, "host:80")
            wait_for("another warning", lambda: "reconnected" in caplog.text)
            status = pool.submit(next, statuses)
        assert status.result().holder is None


def test_closing_ends_waits_but_releases_a_lease_only_after_its_block(client, name):
    other = holdfast.Client()
    with ThreadPoolExecutor() as pool, pytest.raises(holdfast.LeaseLostError), client.lease(name) as lease:
        waits = [pool.submit(client.elect, name, print), pool.submit(list, client.follow(name))]
        client.close()
        assert all(isinstance(each.exception(), holdfast.ClosedError) for each in waits)
        assert lease.lost.wait() and other.status(name).token == lease.token
    assert other.status(name).holder is None


def test_a_holder_reads_its_new_token(cluster, name, tmp_path):
    cluster.admin("account", "add", "rotated", "--role", "user", "--save", tmp_path / "file")
    client = holdfast.Client(tmp_path / "file")
    with client.lease(name):
        old = client._state.controllers.current
        cluster.admin("account", "rotate", "rotated", "--save", tmp_path / "file")
        wait_for("the client reconnects", lambda: client._state.controllers.current is not old)
    assert client.status(name).holder is None


def test_a_holder_whose_token_has_ended_names_the_failed_log_in(cluster, name, tmp_path):
    cluster.admin("account", "add", "ended", "--role", "user", "--save", tmp_path / "file")
    with (
        pytest.raises(holdfast.LeaseLostError, match="could not be extended in time, because the login failed"),
        holdfast.Client(tmp_path / "file").lease(name, duration=10) as lease,
    ):
        cluster.admin("account", "rotate", "ended", "--save", tmp_path / "new")
        lease.lost.wait()
    # The client keeps trying to release the lease. Without the new token, it would log errors during later tests.
    (tmp_path / "new").replace(tmp_path / "file")


def test_a_holder_forgets_a_failed_log_in_when_it_has_read_its_new_token(cluster, name, tmp_path):
    cluster.admin("account", "add", "late", "--role", "user", "--save", tmp_path / "file")
    with holdfast.Client(tmp_path / "file").lease(name) as lease:
        cluster.admin("account", "rotate", "late", "--save", tmp_path / "new")
        wait_for("a login fails", lambda: "login" in lease._expiry_reason)
        (tmp_path / "new").replace(tmp_path / "file")
        wait_for("the lease is extended", lambda: "login" not in lease._expiry_reason)


def test_a_waiting_lock_continues_while_its_token_is_replaced(cluster, name, tmp_path, caplog):
    caplog.set_level(logging.INFO)
    cluster.admin("account", "add", "standby", "--role", "user", "--save", tmp_path / "file")
    lock = holdfast.Client(tmp_path / "file").lease(name)
    with ThreadPoolExecutor() as pool:
        with holdfast.Client(cluster.user_file).lease(name):
            waiting = pool.submit(lock.acquire, timeout=60)
            wait_for("the lock waits", lambda: "is held by" in caplog.text)
            cluster.admin("account", "rotate", "standby", "--save", tmp_path / "new")
            wait_for("a login fails", lambda: "check the account, the token" in caplog.text)
            (tmp_path / "new").replace(tmp_path / "file")
        assert waiting.result()
    lock.release()


def test_a_rejected_log_in_does_not_hide_the_warning_about_an_outage(cluster, network, name, caplog):
    client = holdfast.Client(cluster.file_with(json.loads(network.file.read_text()) | {"token": "0" * 64}))
    with pytest.raises(holdfast.LoginError):
        client.status(name, timeout=60)
    network.set("reset")

    def has_warned():
        with contextlib.suppress(holdfast.HoldfastError):
            client.status(name, timeout=1)
        return any("cannot connect" in each and "check the account" not in each for each in caplog.messages)

    wait_for("a warning about the outage", has_warned)


def test_the_client_reconnects_while_dns_fails(cluster, name, monkeypatch):
    def fail(*_):
        raise socket.gaierror

    file = cluster.file_with({"controllers": [f"localhost:{cluster.ports[0]}"]})
    client = holdfast.Client(file)
    client.status(name)
    monkeypatch.setattr(socket, "getaddrinfo", fail)
    client._state._loop.call_soon_threadsafe(client._state.controllers.disconnect)
    client.status(name)
    with pytest.raises(holdfast.UnavailableError, match="DNS"):
        holdfast.Client(file).status(name, timeout=1)


@pytest.mark.parametrize("changes", [{"token": "0" * 64}, {"model": "other"}, {"ca-certificate": "system"}])
def test_a_rejected_first_log_in_ends_an_election(cluster, name, changes):
    with pytest.raises(holdfast.LoginError):
        holdfast.Client(cluster.file_with(changes)).elect(name, print)


@pytest.mark.parametrize(
    "options",
    [
        {"duration": 1.9},
        {"duration": "5"},
        {"duration": 86401},
        {"grace": 8},
        {"timeout": -1},
        {"holder": "bob"},
        {"priority": 101},
        {"value": "x" * 512},
        {"value": b"x"},
        {"namespace": "x" * 513},
    ],
)
def test_invalid_options_are_rejected(client, options):
    with pytest.raises(holdfast.RequestError):
        client.elect("invalid", print, **options)


def test_the_longest_name_is_accepted(client):
    assert client.elect("x" * 512, lambda lease: lease.is_safe)


@pytest.mark.parametrize(
    "changes", [{"controllers": []}, {"controllers": ["host"]}, {"ca-certificate": ""}, {"token": 1}]
)
def test_an_invalid_configuration_names_its_key(cluster, changes):
    with pytest.raises(holdfast.ConfigurationError, match=min(changes)):
        holdfast.Client(cluster.file_with(changes))


def test_a_configuration_can_have_at_most_100_addresses(cluster, name):
    addresses = cluster.user["controllers"][:1]
    with holdfast.Client(cluster.file_with({"controllers": addresses * 100})) as client:
        assert client.status(name).holder is None
    with pytest.raises(holdfast.ConfigurationError, match="list at most 100"):
        holdfast.Client(cluster.file_with({"controllers": addresses * 101}))


@pytest.mark.parametrize(
    "size, mode, problem", [(1 << 20, 0o640, None), ((1 << 20) + 1, 0o600, "MiB"), (0, 0o644, "chmod")]
)
def test_a_configuration_must_be_small_and_private(cluster, size, mode, problem):
    file = cluster.file_with({})
    file.write_text(json.dumps(cluster.user).ljust(size))
    file.chmod(mode)
    with pytest.raises(holdfast.ConfigurationError, match=problem) if problem else contextlib.nullcontext():
        holdfast.Client(file)


def test_a_failed_withdrawal_is_logged(cluster, client, network, name, caplog):
    def wait():
        with holdfast.Client(network.file) as other, other.lease(name, timeout=5):
            pass

    with client.lease(name), ThreadPoolExecutor() as pool:
        waiting = pool.submit(wait)
        wait_for("a candidate", lambda: "1 waiting" in cluster.admin("lease", "check", name))
        network.set("silent")
        assert isinstance(waiting.exception(), holdfast.HoldfastError)
    wait_for("a warning", lambda: f"could not withdraw the claim of the lease {name}" in caplog.text)


def test_a_claim_is_repeated_if_the_estimate_of_the_global_time_was_too_high(client, name):
    client.status(name)
    connection = client._state.controllers.current
    time, received = connection._global_time
    # The cluster's time has stood still for ten minutes.
    connection._global_time = (time, received - 600)
    with client.lease(name) as lease:
        assert lease.is_safe


def test_aiohttp_is_loaded_when_the_first_client_is_created(python):
    process = python("""
        import holdfast, sys
        print("aiohttp" in sys.modules)
        holdfast.Client()
        print("aiohttp" in sys.modules)
        """)
    assert process.stdout.read().split() == ["False", "True"]


def test_a_certificate_in_the_file_is_trusted_even_if_it_is_no_root(cluster, name):
    own = ssl.get_server_certificate(("127.0.0.1", cluster.ports[0]))
    changes = {"ca-certificate": own, "controllers": [f"127.0.0.1:{cluster.ports[0]}"]}
    with holdfast.Client(cluster.file_with(changes)) as client:
        assert client.status(name).holder is None
