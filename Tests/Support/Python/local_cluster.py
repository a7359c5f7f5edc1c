"""Three real controllers and faulty links to them, for scripts and tests in Python. `holdfastd` must be on the PATH."""
import contextlib, json, pathlib, random, select, shutil, socket, subprocess, sys, threading, time

from waiting import wait_for

LOGS = pathlib.Path(__file__).resolve().parent.parent.parent.parent / ".build-logs"


def in_background(function, *arguments):
    def run():
        with contextlib.suppress(OSError, ValueError):
            function(*arguments)

    threading.Thread(target=run, daemon=True).start()


@contextlib.contextmanager
def reserved_port():
    """Provides a port that the kernel gives to no other test, even while its server is not running.

    The socket does not listen, so a server that sets SO_REUSEADDR can still use the port.
    """
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("", 0))
        yield reservation.getsockname()[1]


class Link:
    """Forwards connections to one controller. Its mode is up, slow, silent or reset."""

    def __init__(self, port):
        self.port, self.mode, self.last_use = port, "up", 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        in_background(self.accept)

    def accept(self):
        while True:
            in_background(self.forward, self.listener.accept()[0])

    def forward(self, client):
        with client, socket.create_connection(("127.0.0.1", self.port)) as server:
            while self.mode != "reset":
                for source in select.select([client, server], [], [], 0.2)[0]:
                    while self.mode == "silent":
                        time.sleep(0.05)
                    if not (data := source.recv(65536)):
                        return
                    time.sleep(random.uniform(0, 1) if self.mode == "slow" else 0)
                    self.last_use = time.monotonic()
                    (server if source is client else client).sendall(data)

    def close(self):
        self.mode = "reset"
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class Cluster:
    """Starts the controllers 1 to 3, which the exit stack `cleanup` kills. `options` are passed to `holdfastd bootstrap`.

    `plugins` has the declarations of program plugins by their names. `name` labels the kept logs, and is by default that of the script.
    """

    def __init__(self, folder, cleanup, *options, hosts=("127.0.0.1",) * 3, plugins=None, name=None):
        self.folder, self.cleanup, self.controllers = folder, cleanup, [None] * 3
        self.name = name or pathlib.Path(sys.argv[0]).name
        cleanup.callback(self.keep_logs)
        ports = [cleanup.enter_context(reserved_port()) for _ in range(6)]
        self.ports, self.peer_ports = ports[:3], ports[3:]
        self.addresses = [f"{host}:{ports[n]},{host}:{ports[n + 3]}" for n, host in enumerate(hosts)]
        members = [f"--controller={id}={addresses}" for id, addresses in enumerate(self.addresses, 1)]
        # With fault injection, the cluster begins at a global time of days.
        subprocess.run(["holdfastd", "bootstrap", "--directory", folder, "--fault-injection", *members, *options], check=True, capture_output=True)
        self.configuration = json.loads((folder / "client.json").read_text())
        if plugins is not None:
            (folder / "plugins").mkdir(0o755)
            self.write_plugins(plugins)
            for file in folder.glob("?/holdfastd.json"):
                file.write_text(json.dumps(json.loads(file.read_text()) | {"plugin-directory": "../plugins"}))
        for id in (1, 2, 3):
            self.start(id)

    def keep_logs(self):
        """Copies the logs to `.build-logs`. Scripts/steps deletes them there if the step succeeds."""
        target = LOGS / f"{self.name}-{time.strftime('%H%M%S')}-{self.ports[0]}"
        target.mkdir(parents=True, exist_ok=True)
        for log in self.folder.glob("*.log"):
            shutil.copy(log, target)

    def write_plugins(self, plugins):
        for name, plugin in plugins.items():
            (self.folder / f"plugins/{name}.holdfast.yaml").write_text(json.dumps({name: plugin}))

    def spawn(self, *command, **options):
        """Starts a process, and appends its output to `cluster.log` in the folder."""
        with open(self.folder / "cluster.log", "ab") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)
        self.cleanup.callback(self.cleanup.enter_context(process).kill)
        return process

    def add(self, host="127.0.0.1", **options):
        """Starts an empty controller, which joins with the secret. Returns its port for clients when it has joined."""
        port, peer_port = (self.cleanup.enter_context(reserved_port()) for _ in range(2))
        self.addresses.append(f"{host}:{port},{host}:{peer_port}")
        folder = self.folder / f"new-{port}"
        folder.mkdir(0o700)
        (folder / "secret.json").write_bytes(subprocess.check_output(["holdfastd", "secret", "show", "--config", self.folder / "3/holdfastd.json"]))
        settings = {"controllers": self.addresses, "address": f"{host}:{port}", "listen": f"{host}:{port}", "peer-listen": f"{host}:{peer_port}",
                    "cluster-secret": "secret.json", "data-directory": "data"}
        (folder / "holdfastd.json").write_text(json.dumps(settings))
        self.spawn("holdfastd", "run", "--config", folder / "holdfastd.json", **options)
        wait_for("the new controller has joined", (folder / "data/identity").exists)
        return port

    def start(self, id, *wrapper, **options):
        self.controllers[id - 1] = self.spawn(*wrapper, "holdfastd", "run", "--config", self.folder / f"{id}/holdfastd.json", **options)
