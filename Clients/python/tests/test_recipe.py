"""Runs the recipes for schedulers and threads with the real libraries, and with a real PostgreSQL."""

import asyncio
import glob
import os
import queue
import signal
import subprocess
import tempfile
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import UTC, datetime

import psycopg
import pytest
from apscheduler.events import EVENT_JOB_EXECUTED
from apscheduler.schedulers.blocking import BlockingScheduler
from guides import code_block
from waiting import wait_for

import holdfast

SCHEMA, SCHEDULER = (code_block("A Python scheduler with PostgreSQL", language) for language in ["sql", "python"])
CELERY_APP = """
import celery, datetime, os
app = celery.Celery(broker="memory://")
app.conf.beat_schedule = {name: {"task": name, "schedule": 3600} for name in ["report-a", "report-b"]}
app.now = lambda: datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=int(os.environ["MINUTE"]))
"""


@pytest.fixture
def database(monkeypatch, cleanup):
    folder = cleanup.enter_context(tempfile.TemporaryDirectory())
    os.chmod(folder, 0o777)
    for key, value in {"PGDATA": f"{folder}/data", "PGHOST": folder, "PGUSER": "postgres"}.items():
        monkeypatch.setenv(key, value)

    def control(*arguments):
        program = max(glob.glob("/usr/lib/postgresql/*/bin/pg_ctl"))
        subprocess.run([program, *arguments], check=True, cwd=folder, user="nobody" if os.getuid() == 0 else None)

    control("init", "-o", "--username=postgres --no-sync")
    control("start", "-o", f"-k {folder} -h ''")
    cleanup.callback(control, "stop")
    database = cleanup.enter_context(psycopg.connect(autocommit=True))
    database.execute(SCHEMA)
    return database


def test_one_of_three_schedulers_is_active_and_an_old_token_is_rejected(database, client, python):
    def tokens():
        return [token for (token,) in database.execute("SELECT token FROM jobs ORDER BY id")]

    processes = {process.pid: process for process in [python(SCHEDULER) for _ in range(3)]}
    for tenures, number in [(1, signal.SIGTERM), (2, signal.SIGSTOP)]:
        wait_for("a scheduler works", lambda tenures=tenures: len(set(tokens())) == tenures)
        processes[int(client.status("scheduler").holder.split("-")[-1])].send_signal(number)
    wait_for("the third scheduler works", lambda: len(set(tokens())) == 3)
    assert tokens() == sorted(tokens())
    with pytest.raises(psycopg.errors.RaiseException, match="later holder"):
        database.execute("INSERT INTO jobs (token) VALUES (%s)", tokens()[:1])


def test_interval_triggers_that_began_at_different_times_send_one_report_in_each_period(client, cleanup, monkeypatch):
    period, reports, calls = 3, [], queue.Queue()
    recipe = code_block("A periodic job in Python").replace("PERIOD = 3600", f"PERIOD = {period}")
    first_period = time.time() // period + 1
    # One host calls the job early in each period, and the other one late.
    starts = [datetime.fromtimestamp((first_period + part) * period, UTC) for part in [0.05, 0.85]]
    pool, add_job = cleanup.enter_context(ThreadPoolExecutor()), BlockingScheduler.add_job

    def add_job_at_next_start(scheduler, *arguments, **options):
        scheduler.add_listener(calls.put, EVENT_JOB_EXECUTED)
        cleanup.callback(scheduler.shutdown)
        add_job(scheduler, *arguments, **options, start_date=starts.pop())

    monkeypatch.setattr(BlockingScheduler, "add_job", add_job_at_next_start)
    for _ in range(2):
        pool.submit(exec, recipe, {"print": lambda *line: reports.append(line)}).add_done_callback(Future.result)
    for count in range(1, 20):
        calls.get(timeout=60)
        if count >= 4 and len(reports) >= 2:
            break
    assert 2 <= len(reports) <= time.time() // period - first_period + 1


def test_celery_beat_neither_drops_nor_repeats_a_task_after_takeovers(client, cleanup, tmp_path):
    heading = "Celery beat with one active instance"
    command = code_block(heading, "sh").replace("/mnt/shared", str(tmp_path)).split() + ["--loglevel", "debug"]

    def count_reports(host, minute):
        """Runs beat with a clock that is `minute` minutes ahead, and kills it when no task is due."""
        (directory := tmp_path / host).mkdir(exist_ok=True)
        (directory / "tasks.py").write_text(CELERY_APP + code_block(heading))
        environment = os.environ | {"MINUTE": str(minute)}
        run = subprocess.Popen(command, cwd=directory, env=environment, stderr=subprocess.PIPE, text=True)
        cleanup.callback(cleanup.enter_context(run).kill)
        log = ""
        while "beat: Waking up" not in log:
            assert (line := run.stderr.readline()), log
            log += line
        run.kill()
        return log.count("Sending due task report")

    # The reports are due at minute 60, and then not before minute 140. By default, Celery saves only the first one.
    tenures = [("one", 0), ("two", 40), ("one", 80), ("two", 110)]
    assert [count_reports(host, minute) for host, minute in tenures] == [0, 0, 2, 0]


def test_a_thread_keeps_its_lease_after_its_task_is_cancelled(client, cleanup):
    is_writing, may_finish = threading.Event(), threading.Event()
    recipe = {"asyncio": asyncio, "holdfast": holdfast, "print": lambda *_: is_writing.set() or may_finish.wait()}
    exec(code_block("Blocking code under asyncio", page="Clients/python/README.md"), recipe)
    cleanup.callback(recipe["client"].close)

    async def holder_after_timeout():
        try:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(None) as timeout, asyncio.TaskGroup() as group:
                    group.create_task(recipe["save"](["row"]))
                    await asyncio.to_thread(is_writing.wait, 60)
                    timeout.reschedule(0)
            return client.status("db").holder
        finally:
            may_finish.set()

    assert asyncio.run(holder_after_timeout()) is not None
    assert client.status("db").holder is None
