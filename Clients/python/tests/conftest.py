"""Real controllers for the tests. `holdfast` and `holdfastd` must be on the PATH."""

import contextlib
import json
import os
import secrets
import subprocess
import sys
import textwrap

import local_cluster
import pytest

import holdfast


class Cluster(local_cluster.Cluster):
    def __init__(self, folder, cleanup):
        super().__init__(folder, cleanup, name=os.environ["PYTEST_CURRENT_TEST"].split(".py")[0].split("/")[-1])
        self.folder, self.user_file = folder, folder / "app.json"
        self.admin("lease", "run", "ready", "--", "true")
        self.admin("account", "add", "app", "--role", "user", "--save", self.user_file)
        self.user = json.loads(self.user_file.read_text())

    def admin(self, *arguments):
        environment = os.environ | {"HOLDFAST_CONFIG": str(self.folder / "client.json")}
        return subprocess.check_output(["holdfast", *arguments], env=environment, text=True)

    def file_with(self, changes):
        """Returns a copy of the user's configuration file with some changes."""
        path = self.folder / secrets.token_hex(4)
        path.touch(0o600)
        path.write_text(json.dumps(self.user | changes))
        return path


class Network:
    """Links to all controllers, and a configuration file that uses them."""

    def __init__(self, cluster, cleanup):
        self.links = [cleanup.enter_context(contextlib.closing(local_cluster.Link(port))) for port in cluster.ports]
        self.file = cluster.file_with(
            {"controllers": [f"127.0.0.1:{each.listener.getsockname()[1]}" for each in self.links]}
        )

    def set(self, mode):
        for link in self.links:
            link.mode = mode


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with contextlib.ExitStack() as cleanup:
        yield Cluster(tmp_path_factory.mktemp("cluster"), cleanup)


@pytest.fixture
def cleanup():
    with contextlib.ExitStack() as cleanup:
        yield cleanup


@pytest.fixture
def network(cluster, cleanup):
    return Network(cluster, cleanup)


@pytest.fixture
def client(cluster, monkeypatch):
    monkeypatch.setenv("HOLDFAST_CONFIG", str(cluster.user_file))
    with holdfast.Client() as client:
        yield client


@pytest.fixture
def name(request):
    """The name of a lease that no other test uses."""
    return request.node.name


@pytest.fixture
def python(client, cleanup):
    """A function that starts a Python program."""

    def start(code):
        command = [sys.executable, "-uc", textwrap.dedent(code)]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        return process

    return start
