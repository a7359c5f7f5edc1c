"""Compares how often one thread takes and releases a lock, with the Python client and with tooz and etcd. The argument is the number of runs."""
import contextlib, os, pathlib, socket, statistics, subprocess, sys, tempfile, time

import holdfast
from local_cluster import Cluster, wait_for
from tooz import coordination


def start_holdfast(folder, cleanup):
    Cluster(folder, cleanup)
    os.environ["HOLDFAST_CONFIG"] = str(folder / "client.json")
    for command in ["lease run ready -- true", f"account add app --role user --save {folder}/app.json"]:
        subprocess.run(["holdfast", *command.split()], check=True, capture_output=True)
    client = cleanup.enter_context(holdfast.Client(folder / "app.json"))
    return lambda: client.lease("lock")


def start_etcd(folder, cleanup):
    with contextlib.ExitStack() as sockets:
        urls = [f"http://127.0.0.1:{sockets.enter_context(socket.create_server(('127.0.0.1', 0))).getsockname()[1]}" for _ in range(6)]
    members = ",".join(f"{index}={urls[index + 3]}" for index in range(3))
    for index, (url, peer) in enumerate(zip(urls, urls[3:])):
        command = f"""etcd --name {index} --data-dir {folder}/{index} --initial-cluster {members} --listen-client-urls {url}
            --advertise-client-urls {url} --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"""
        cleanup.callback(cleanup.enter_context(subprocess.Popen(command.split(), stderr=subprocess.DEVNULL)).kill)
    wait_for("etcd starts", lambda: subprocess.run(["etcdctl", "--endpoints", urls[0], "get", "x"], capture_output=True).returncode == 0)
    coordinator = coordination.get_coordinator(f"etcd3+{urls[0]}", b"app")
    coordinator.start(start_heart=True)
    cleanup.callback(coordinator.stop)
    lock = coordinator.get_lock(b"lock")
    return lambda: lock


def cycles_per_second(start):
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        lock = start(pathlib.Path(folder), cleanup)
        # The first second is a warm-up.
        for seconds in [1, 5]:
            cycles, end = 0, time.monotonic() + seconds
            while time.monotonic() < end:
                with lock():
                    cycles += 1
        return cycles / seconds


runs = [(cycles_per_second(start_etcd), cycles_per_second(start_holdfast)) for _ in range(int(sys.argv[1]))]
for name, values in zip(["tooz and etcd, cycles/s", "Holdfast's Python client, cycles/s", "ratio"], [*zip(*runs), [b / a for a, b in runs]]):
    print(f"{name}: {statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})")
