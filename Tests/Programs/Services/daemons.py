"""Runs one of Debian's daemons under each supervisor: daemons.py NAME

The daemon must become ready and serve. It is then stopped, during some work if it promises to finish that.
"""
import dataclasses, pathlib, shlex, subprocess, sys

from supervisors import SUPERVISORS
from waiting import wait_for


@dataclasses.dataclass
class Daemon:
    """All texts except the command are shell scripts, which run in the empty directory /data."""

    prepare: str
    command: str
    options: dict
    serves: str
    stopped_cleanly: str
    # This begins before the stop, and must succeed.
    work: str = "true"
    is_working: str = "true"


POSTGRES, PSQL = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin")), "psql -h /data -U postgres -Atc"
TASKS = """
import celery, pathlib, time
app = celery.Celery("tasks", broker="filesystem://")
app.conf.broker_transport_options = {"data_folder_in": "/data/queue", "data_folder_out": "/data/queue", "control_folder": "/data/control"}
@app.task
def job():
    pathlib.Path("/data/began").touch()
    time.sleep(4)
    pathlib.Path("/data/finished").touch()
"""
DAEMONS = {
    "postgresql": Daemon(
        f"setpriv --reuid postgres {POSTGRES}/initdb --no-sync db", f"{POSTGRES}/postgres -D /data/db -k /data", {"notify": True, "user": "postgres"},
        f"{PSQL} 'select 1'", f"{POSTGRES}/pg_controldata db | grep 'shut down$'",
        f"{PSQL} 'select pg_sleep(4)'", f"{PSQL} 'select wait_event from pg_stat_activity' | grep PgSleep"),
    "mariadb": Daemon(
        "mariadb-install-db --no-defaults --user=mysql --datadir=/data/db",
        "/usr/sbin/mariadbd --no-defaults --user=mysql --datadir=/data/db --socket=/data/socket --log-error=/data/log.err", {"notify": True},
        "mariadb --socket=/data/socket -e 'select 1'", "grep 'mariadbd: Shutdown complete' log.err"),
    "nginx": Daemon(
        "truncate -s 400K file; echo 'daemon off; events {} http { server { listen 8080; root /data; limit_rate 100k; } }' >/etc/daemon.conf",
        "/usr/sbin/nginx -c /etc/daemon.conf", {"stop-signal": "SIGQUIT"}, "curl -fI 127.0.0.1:8080/file", "cmp file copy",
        "curl -f -o copy 127.0.0.1:8080/file", "test -s copy"),
    "unbound": Daemon(
        """echo 'server: username: unbound chroot: "" interface: 127.0.0.1 logfile: /data/log' >/etc/daemon.conf""",
        "/usr/sbin/unbound -d -p -c /etc/daemon.conf", {"notify": True}, ": </dev/tcp/127.0.0.1/53", "grep 'service stopped' log"),
    "mosquitto": Daemon(
        r"printf '%s\n' 'user mosquitto' 'persistence true' 'persistence_location /data/' >/etc/daemon.conf",
        "/usr/sbin/mosquitto -c /etc/daemon.conf", {"notify": True}, ": </dev/tcp/127.0.0.1/1883", "test -s mosquitto.db"),
    "celery": Daemon(
        f"mkdir queue; echo {shlex.quote(TASKS)} >tasks.py",
        "/usr/bin/python3 -m celery --workdir /data -A tasks worker -c 1 -l info -f /data/log", {}, "grep -s ready log", "test -e finished",
        "/usr/bin/python3 -c 'import tasks; tasks.job.delay()'", "test -e began"),
}


def shell(script): return subprocess.Popen(["bash", "-ec", script], cwd="/data", stdout=subprocess.DEVNULL)
def succeeds(script): return shell(script).wait() == 0


daemon = DAEMONS[sys.argv[1]]
for supervisor in SUPERVISORS:
    name = f"{sys.argv[1]}-{supervisor.__name__}".lower()
    subprocess.run("rm -rf /data; mkdir -m 777 /data", shell=True, check=True)
    assert succeeds(daemon.prepare)
    program = supervisor(name, daemon.command.split(), daemon.options)
    wait_for(f"{name} is ready", program.is_ready)
    if not daemon.options.get("notify"): wait_for(f"{name} serves", lambda: succeeds(daemon.serves))
    assert succeeds(daemon.serves), f"{name} is ready, but does not serve"
    work = shell(daemon.work)
    wait_for(f"{name} works", lambda: succeeds(daemon.is_working))
    assert program.stop(), f"the stop of {name} counts as a failure"
    assert work.wait() == 0 and succeeds(daemon.stopped_cleanly), f"{name} has not stopped cleanly"
