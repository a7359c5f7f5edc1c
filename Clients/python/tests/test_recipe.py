"""Runs the Python scheduler in docs/leases/recipes.md with a real PostgreSQL."""

import glob
import os
import signal
import subprocess
import tempfile

import psycopg
import pytest
from guides import code_block
from waiting import wait_for

SCHEMA, SCHEDULER = (code_block("A Python scheduler with PostgreSQL", language) for language in ["sql", "python"])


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
