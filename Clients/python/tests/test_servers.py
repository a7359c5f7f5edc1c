"""Runs docs/leases/python-recipes.md in real servers, and the client next to gevent and eventlet."""

import os
import re
import signal
import subprocess
import sys
import types
from pathlib import Path

import pytest
from local_cluster import wait_for

import holdfast

RECIPES = (Path(__file__).parents[3] / "docs/leases/python-recipes.md").read_text()
FASTAPI, GUNICORN, PERIODIC, UNIT_TEST = re.findall("```python\n(.*?)```", RECIPES, re.DOTALL)
WSGI = "import holdfast\ndef app(request, respond):\n    respond('200 OK', [])\n    return []"
PATCHES = ["from gevent import monkey; monkey.patch_all()", "import eventlet; eventlet.monkey_patch()"]


@pytest.mark.parametrize("kind", ["uvicorn", "sync", "gthread --preload", "gevent", "gevent --preload"])
def test_one_worker_leads_and_releases_the_lease_when_it_ends(cluster, client, cleanup, tmp_path, kind):
    (tmp_path / "website.py").write_text(FASTAPI if kind == "uvicorn" else WSGI)
    (tmp_path / "gunicorn.conf.py").write_text(GUNICORN)
    command = "uvicorn --uds web" if kind == "uvicorn" else f"gunicorn --no-control-socket -b unix:web -k {kind}"
    server = subprocess.Popen(
        [*command.split(), "--workers=2", "website:app"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONUNBUFFERED": "1"},
        stdout=subprocess.PIPE,
        text=True,
    )
    cleanup.callback(cleanup.enter_context(server).terminate)
    tokens = (int(match[1]) for line in server.stdout if (match := re.search(r"token (\d+)", line)))
    first = next(tokens)
    subprocess.run(["curl", "-s", "--noproxy", "*", "--unix-socket", "web", "localhost"], cwd=tmp_path, check=True)
    cluster.admin("lease", "revoke", "scheduler", "--force")
    second = next(token for token in tokens if token > first)
    os.kill(int(client.status("scheduler").holder.split("-")[-1]), signal.SIGTERM)
    next(token for token in tokens if token > second)
    assert re.search(f"{second}.*revoked", cluster.admin("lease", "history", "scheduler"))


def test_a_periodic_job_runs_once_even_if_its_first_host_has_finished(client):
    exec(PERIODIC, recipe := {})
    reports = []
    for _ in range(3):
        with holdfast.Client() as host:
            recipe["hourly"](host, reports.append)
    assert len(reports) == 1


def test_the_recipe_for_tests_passes(tmp_path):
    (tmp_path / "test_own.py").write_text(UNIT_TEST)
    subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, check=True)


@pytest.mark.parametrize("patch", PATCHES)
def test_greenlets_wait_independently_and_a_busy_one_keeps_its_lease(cluster, python, patch):
    file = cluster.file_with({"controllers": [f"localhost:{port}" for port in cluster.ports]})
    process = python(f"""
        {patch}
        import asyncio, contextlib, holdfast, logging, threading
        logging.basicConfig(level=logging.INFO)
        client, told = holdfast.Client("{file}"), threading.Event()
        with contextlib.suppress(holdfast.LeaseLostError), client.lease("green", duration=5) as lease:
            (waiter := threading.Thread(target=client.elect, args=["green", lambda _: print("next")])).start()
            lease.on_lost(told.set)
            end = lease._safe_until + 3
            while lease._safe_until < end:
                lease.check()
            with contextlib.suppress(RuntimeError):
                print(asyncio.get_running_loop())
            print("kept")
            lease.lost.wait()
        print(waiter.join() or told.wait(60))
        """)
    assert process.stdout.readline() == "kept\n"
    wait_for("a candidate", lambda: "1 waiting" in cluster.admin("lease", "check", "green"))
    cluster.admin("lease", "revoke", "green", "--force")
    assert process.stdout.read() == "next\nTrue\n"


@pytest.mark.parametrize("patch", ["", *PATCHES])
def test_an_exit_releases_only_the_leases_whose_work_has_ended(client, python, name, patch):
    process = python(f"""
        {patch}
        import holdfast, threading, time
        client, started = holdfast.Client(), threading.Semaphore(0)
        for name, work in ("stops", lambda lease: lease.lost.wait()), ("continues", lambda _: time.sleep(3600)):
            lead = lambda lease, work=work: started.release() or work(lease)
            threading.Thread(target=client.elect, args=["{name}" + name, lead], daemon=True).start()
            started.acquire()
        client.lease("{name}open").__enter__().on_lost(lambda: print("told"))
        """)
    assert process.stdout.read() == "told\n" and process.wait() == 0
    assert list(client.list(name)) == [f"{name}continues", f"{name}open"]


def test_the_first_call_fails_in_uwsgi_without_threads(client, monkeypatch):
    monkeypatch.setitem(sys.modules, "uwsgi", types.SimpleNamespace(has_threads=0))
    monkeypatch.setattr("holdfast._background._loops", {})
    with pytest.raises(holdfast.ConfigurationError, match="--enable-threads"):
        client.status("db")
