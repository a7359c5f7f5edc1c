"""Three real controllers and faulty links to them, for scripts and tests in Python. `holdfastd` must be on the PATH."""
import contextlib, json, random, select, socket, subprocess, threading, time


def wait_for(description, condition, seconds=40):
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise AssertionError(f"timed out: {description}")
        time.sleep(0.02)


def in_background(function, *arguments):
    def run():
        with contextlib.suppress(OSError, ValueError):
            function(*arguments)

    threading.Thread(target=run, daemon=True).start()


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
    def __init__(self, folder, cleanup):
        with contextlib.ExitStack() as sockets:
            self.ports = [sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(6)]
        self.ports, peer_ports = self.ports[:3], self.ports[3:]
        options = [f"--controller={index + 1}=127.0.0.1:{port},127.0.0.1:{peer_ports[index]}" for index, port in enumerate(self.ports)]
        subprocess.run(["holdfastd", "bootstrap", "--directory", folder, *options], check=True, capture_output=True)
        self.configuration = json.loads((folder / "client.json").read_text())
        self.controllers = []
        for number in "123":
            process = subprocess.Popen(["holdfastd", "run", "--config", folder / number / "holdfastd.json"], stderr=subprocess.DEVNULL)
            cleanup.enter_context(process)
            cleanup.callback(process.kill)
            self.controllers.append(process)
