"""Compares the time from a freeze of the leader until a command gets a lock through a follower. The argument is the number of runs.

A new command starts every 100 ms, because etcd loses the requests that its followers have passed to the frozen leader.
"""
import contextlib, itertools, json, os, pathlib, signal, subprocess, sys, tempfile, time

from clusters import print_figure, start_etcd, start_holdfast


def holdfast(folder, cleanup):
    """Returns the leader's process, and a function that returns a command for a lock's name."""
    servers, file = start_holdfast(folder, cleanup)
    os.environ["HOLDFAST_CONFIG"] = str(file)
    controllers = json.loads(subprocess.check_output(["holdfast", "status", "--format", "json"]))["controllers"]
    leader, follower = (next(each for each in controllers if each["role"] == role) for role in ["leader", "follower"])
    file.write_text(json.dumps(json.loads(file.read_text()) | {"controllers": [follower["address"]]}))
    return servers[leader["id"] - 1], lambda name: ["holdfast", "lease", "run", name, "--", "true"]


def etcd(folder, cleanup):
    servers, urls = start_etcd(folder, cleanup)
    members = json.loads(subprocess.check_output(["etcdctl", "--endpoints", ",".join(urls), "endpoint", "status", "--write-out", "json"]))
    leader = next(urls.index(each["Endpoint"]) for each in members if each["Status"]["leader"] == each["Status"]["header"]["member_id"])
    return servers[leader], lambda name: ["etcdctl", "--endpoints", urls[leader - 1], "lock", name, "true"]


def seconds_without_lock(start):
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        leader, command = start(pathlib.Path(folder), cleanup)
        leader.send_signal(signal.SIGSTOP)
        frozen, commands = time.monotonic(), []
        for step in itertools.count():
            if any(each.poll() == 0 for each in commands): return time.monotonic() - frozen
            assert step < 2000, "no command has got its lock"
            if step % 10 == 0:
                commands.append(cleanup.enter_context(subprocess.Popen(command(f"lock-{step}"), stderr=subprocess.DEVNULL)))
                cleanup.callback(commands[-1].kill)
            time.sleep(0.01)


runs = [(seconds_without_lock(etcd), seconds_without_lock(holdfast)) for _ in range(int(sys.argv[1]))]
for name, values in zip(["etcd with a frozen leader, s", "Holdfast with a frozen leader, s", "ratio"], [*zip(*runs), [b / a for a, b in runs]]):
    print_figure(name, values)
