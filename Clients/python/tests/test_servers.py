"""Runs the Python recipes of docs/leases/recipes.md in real servers, and the client next to gevent and eventlet."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import sysconfig
import textwrap
from pathlib import Path

import pytest
from guides import code_block
from waiting import wait_for

import holdfast

FASTAPI, GUNICORN = code_block("A leader in FastAPI"), code_block("A leader in gunicorn")
WSGI = "import holdfast\ndef app(request, respond):\n    respond('200 OK', [])\n    return []"
UWSGI = "uwsgi_python3 --master --die-on-term --need-app --http-socket web --module website:app"
CURL = ["curl", "-s", "--noproxy", "*", "--unix-socket", "web", "localhost"]
PATCHES = ["from gevent import monkey; monkey.patch_all()", "import eventlet; eventlet.monkey_patch()"]
# Starts two leaders, of which only one stops when it is told to.
HOLDERS = """
import holdfast, os, threading, time

def say(text):
    os.write(1, f"{text}\\n".encode())  # Celery and uWSGI redirect `print`.

def start(prefix):
    client, started = holdfast.Client(), threading.Semaphore(0)
    for name, work in ("stops", lambda lease: lease.lost.wait()), ("continues", lambda _: time.sleep(3600)):
        lead = lambda lease, work=work: started.release() or work(lease)
        threading.Thread(target=client.elect, args=[prefix + name, lead], daemon=True).start()
        started.acquire()
    client.lease(prefix + "open").__enter__().on_lost(lambda: say("told"))
    say("started")
"""


@pytest.fixture
def serve(client, cleanup, tmp_path):
    """A function that writes `website.py` and starts a command next to it and to the module `holders`."""

    def start(command, code):
        (tmp_path / "holders.py").write_text(HOLDERS)
        (tmp_path / "website.py").write_text(textwrap.dedent(code))
        # uWSGI uses the system's Python.
        packages = f"{Path(holdfast.__file__).parents[1]}:{sysconfig.get_path('purelib')}"
        environment = os.environ | {"PYTHONUNBUFFERED": "1", "PYTHONPATH": packages}
        server = subprocess.Popen(command.split(), cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True)
        cleanup.callback(cleanup.enter_context(server).kill)
        cleanup.callback(server.wait, 60)
        cleanup.callback(server.terminate)
        return server

    return start


@pytest.mark.parametrize("kind", ["uvicorn", "sync", "gthread --preload", "gevent", "gevent --preload"])
def test_one_worker_leads_and_releases_the_lease_when_it_ends(cluster, client, serve, tmp_path, kind):
    (tmp_path / "gunicorn.conf.py").write_text(GUNICORN)
    command = "uvicorn --uds web" if kind == "uvicorn" else f"gunicorn --no-control-socket -b unix:web -k {kind}"
    server = serve(f"{command} --workers=2 website:app", FASTAPI if kind == "uvicorn" else WSGI)
    tokens = (int(match[1]) for line in server.stdout if (match := re.search(r"token (\d+)", line)))
    first = next(tokens)
    subprocess.run(CURL, cwd=tmp_path, check=True)
    cluster.admin("lease", "revoke", "scheduler", "--force")
    second = next(token for token in tokens if token > first)
    os.kill(int(client.status("scheduler").holder.split("-")[-1]), signal.SIGTERM)
    next(token for token in tokens if token > second)
    assert re.search(f"{second}.*released", cluster.admin("lease", "history", "scheduler"))


def test_the_recipe_for_tests_passes(tmp_path):
    (tmp_path / "test_own.py").write_text(code_block("Tests of your Python code"))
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


@pytest.mark.parametrize("patch", PATCHES)
def test_the_threads_of_the_client_import_nothing(cluster, cleanup, python, patch):
    """With greenlets, a thread that waits for another thread's import may never wake up."""
    (closed := cleanup.enter_context(socket.socket())).bind(("127.0.0.1", 0))
    refusing = cluster.file_with({"controllers": [f"127.0.0.1:{closed.getsockname()[1]}"]})
    file = cluster.file_with({"controllers": [f"localhost:{port}" for port in cluster.ports]})
    process = python(f"""
        {patch}
        import contextlib, holdfast, os, sys, threading
        imported = []
        is_main = lambda: threading.get_native_id() == os.getpid()
        sys.addaudithook(lambda event, arguments: event == "import" and not is_main() and imported.append(arguments[0]))
        with contextlib.suppress(holdfast.UnavailableError):
            holdfast.Client("{refusing}").status("imports", timeout=1)
        with (client := holdfast.Client("{file}")).lease("imports"):
            client.list()
        print(imported)
        """)
    assert process.stdout.read() == "[]\n"


@pytest.mark.parametrize("patch", ["", *PATCHES])
def test_an_exit_releases_only_the_leases_whose_work_has_ended(client, serve, name, patch):
    process = serve("python website.py", f"{patch}\nimport holders\nholders.start('{name}')")
    assert process.stdout.read() == "started\ntold\n" and process.wait() == 0
    assert list(client.list(name)) == [f"{name}continues", f"{name}open"]


@pytest.mark.parametrize("method", ["fork", "forkserver", "spawn"])
@pytest.mark.parametrize("threads", ["none", "holding", "late"])
def test_a_multiprocessing_worker_stops_its_holders_after_its_threads(client, serve, name, method, threads):
    code = f"""
        import concurrent.futures, holders, holdfast, multiprocessing, threading
        holdfast.Client().elect("{name}import", repr)
        pool = concurrent.futures.ThreadPoolExecutor()

        def after_main_thread(function):
            threading.Thread(target=lambda: threading.main_thread().join() or function()).start()

        def work():
            if "{threads}" == "none":
                return holders.start("{name}")
            if "{threads}" == "late":
                return after_main_thread(lambda: holders.start("{name}"))
            pool.submit(holdfast.Client().elect, "{name}pool", repr).result()
            lock = holdfast.Client().lease("{name}thread")
            lock.acquire()
            holders.start("{name}")
            after_main_thread(lambda: lock.lease.check() or lock.release())

        if __name__ == "__main__":
            (worker := multiprocessing.get_context("{method}").Process(target=work)).start()
            worker.join()
        """
    assert serve("python website.py", code).stdout.read() == "started\ntold\n"
    assert list(client.list(name)) == [f"{name}continues", f"{name}open"]


def test_an_exit_handler_of_a_spawned_worker_can_still_use_its_lease(serve, name):
    code = f"""
        import atexit, holdfast, multiprocessing

        def work():
            (lock := holdfast.Client().lease("{name}")).acquire()
            atexit.register(lambda: lock.release() or print("released"))

        if __name__ == "__main__":
            (worker := multiprocessing.get_context("spawn").Process(target=work)).start()
            worker.join()
        """
    assert serve("python website.py", code).stdout.read() == "released\n"


@pytest.mark.parametrize("pool", ["prefork", "prefork --max-tasks-per-child=1", "threads", "gevent"])
def test_a_celery_worker_stops_its_holders_when_it_ends(client, serve, name, pool):
    code = f"""
        import celery.signals, holders
        app = celery.Celery(broker="memory://")
        task = app.task(holders.start)
        celery.signals.worker_ready.connect(lambda **_: task.delay("{name}"), weak=False)
        """
    server = serve(f"celery --quiet --app website worker --concurrency 1 --pool {pool}", code)
    assert server.stdout.readline() == "started\n"
    if "max-tasks" in pool:
        assert server.stdout.readline() == "told\n"
    server.terminate()
    assert server.wait() == 0
    assert list(client.list(name)) == [f"{name}continues", f"{name}open"]


@pytest.mark.parametrize("options", ["--enable-threads", "--threads 2", "--enable-threads --lazy-apps"])
def test_a_uwsgi_worker_stops_its_holders_when_it_ends(client, serve, tmp_path, name, options):
    when = "" if "lazy" in options else "uwsgi.post_fork_hook = lambda: "
    code = f"{WSGI}\nimport holders, uwsgi\n{when}holders.start('{name}')"
    server = serve(f"{UWSGI} --stats stats {options}", code)
    assert server.stdout.readline() == "started\n"
    subprocess.run(CURL, cwd=tmp_path, check=True)

    def is_idle():
        with socket.socket(socket.AF_UNIX) as stats:
            stats.connect(str(tmp_path / "stats"))
            return json.load(stats.makefile())["workers"][0]["status"] == "idle"

    # uWSGI skips the exit handlers of a busy worker. A worker is still busy just after it has logged its request.
    wait_for("an idle worker", is_idle)
    server.terminate()
    assert server.stdout.read() == "told\n"
    assert list(client.list(name)) == [f"{name}continues", f"{name}open"]


def test_the_first_call_fails_in_uwsgi_without_threads(serve):
    code = """
        import holders, holdfast, uwsgi
        try:
            holders.say("always" if uwsgi.version_info >= (2, 0, 27) else holdfast.Client().status("db"))
        except holdfast.ConfigurationError as error:
            holders.say(error)
        """
    if (output := serve(UWSGI, code).stdout.read()) == "always\n":
        pytest.skip("this uWSGI always has threads")
    assert "--enable-threads" in output


def test_an_exit_waits_only_once_if_two_hooks_run(python):
    process = python("""
        from holdfast import _exit
        _exit.wait_for_all = lambda _: print("waited")
        _exit._stop_holders()  # `atexit` calls this again.
        """)
    assert process.stdout.read() == "waited\n"
