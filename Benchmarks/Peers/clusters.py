"""Starts the clusters that the comparisons in Python use. The exit stack `cleanup` kills their processes."""
import contextlib, os, socket, statistics, subprocess

from local_cluster import Cluster
from waiting import wait_for


def start_holdfast(folder, cleanup):
    """Returns three controllers, and the configuration file of an account with the role `user`."""
    cluster = Cluster(folder, cleanup)
    for command in ["lease run ready -- true", f"account add app --role user --save {folder}/app.json"]:
        environment = os.environ | {"HOLDFAST_CONFIG": str(folder / "client.json")}
        subprocess.run(["holdfast", *command.split()], env=environment, check=True, capture_output=True)
    return cluster.controllers, folder / "app.json"


def start_etcd(folder, cleanup):
    """Returns three servers, and their addresses."""
    with contextlib.ExitStack() as sockets:
        urls = [f"http://127.0.0.1:{sockets.enter_context(socket.create_server(('127.0.0.1', 0))).getsockname()[1]}" for _ in range(6)]
    members = ",".join(f"{index}={urls[index + 3]}" for index in range(3))
    servers = []
    for index, (url, peer) in enumerate(zip(urls, urls[3:])):
        command = f"""etcd --name {index} --data-dir {folder}/etcd-{index} --initial-cluster {members} --listen-client-urls {url}
            --advertise-client-urls {url} --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"""
        servers.append(cleanup.enter_context(subprocess.Popen(command.split(), stderr=subprocess.DEVNULL)))
        cleanup.callback(servers[-1].kill)
    wait_for("etcd starts", lambda: subprocess.run(["etcdctl", "--endpoints", urls[0], "get", "x"], capture_output=True).returncode == 0)
    return servers, urls[:3]


def print_figure(name, values):
    print(f"{name}: {statistics.median(values):.3g} ({min(values):.3g} to {max(values):.3g})")
