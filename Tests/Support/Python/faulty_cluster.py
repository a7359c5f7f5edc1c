"""Three controllers whose disks and links can be slowed down or cut off. Needs root.

Each controller has its own network namespace. One process forwards their packets, and answers their calls of fsync through seccomp.
"""
import ctypes, fcntl, heapq, itertools, json, os, platform, select, socket, struct, subprocess, time

import local_cluster
from waiting import wait_for

# The last byte of each host's address. This process runs on the host CLIENTS.
IDS, CLIENTS, OTHER_CLIENTS = [1, 2, 3], 100, [101, 102]
NEW_NETWORK, TUN_ATTACH, SECCOMP_RECEIVE, SECCOMP_SEND = 0x40000000, 0x400454CA, 0xC0502100, 0xC0182101
SECCOMP, FSYNC, FDATASYNC = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}[platform.machine()]
libc, now = ctypes.CDLL(None), time.monotonic


def has_tcp_data(packet):
    tcp = (packet[0] & 15) * 4
    return packet[9] == socket.IPPROTO_TCP and len(packet) > tcp + (packet[tcp + 12] >> 4) * 4


def opens_connection(packet):
    """Whether this is a TCP packet with only the flag SYN."""
    return packet[9] == socket.IPPROTO_TCP and packet[(packet[0] & 15) * 4 + 13] == 2


def forward(control, devices):
    """Forwards packets and answers fsync calls until `control` is closed."""
    isolated, cuts, delay, client_delay, data_packets, connections = [], [], 0, 0, 0, 0
    disks, listeners, hung, due, order = {}, {}, [], [], itertools.count()
    hosts, poll = {fd: host for host, fd in devices.items()}, select.epoll()
    for fd in [control.fileno(), *hosts]: poll.register(fd, select.EPOLLIN)
    def later(delay, *job): heapq.heappush(due, (now() + delay, next(order), job))
    def answer(fd, call): fcntl.ioctl(fd, SECCOMP_SEND, struct.pack("QqiI", call, 0, 0, 0))
    while True:
        for fd, events in poll.poll(max(due[0][0] - now(), 0) if due else -1):
            if fd in hosts:
                packet = os.read(fd, 65536)
                if packet[0] >> 4 != 4 or packet[19] not in devices or hosts[fd] in isolated or packet[19] in isolated: continue
                ends = {hosts[fd], packet[19]}
                if ends in cuts: continue
                if hosts[fd] in OTHER_CLIENTS and has_tcp_data(packet): data_packets += 1
                if hosts[fd] in OTHER_CLIENTS and opens_connection(packet): connections += 1
                later(client_delay if max(ends) >= CLIENTS else delay, os.write, devices[packet[19]], packet)
            elif fd in listeners:
                if not events & select.EPOLLIN:
                    poll.unregister(fd)
                    continue
                try: call = struct.unpack_from("Q", fcntl.ioctl(fd, SECCOMP_RECEIVE, bytes(80)))[0]
                except OSError: continue
                state = disks.get(listeners[fd], 0)
                if state == "hang": hung.append((fd, call))
                else: later(state, answer, fd, call)
            else:
                text, fds, *_ = socket.recv_fds(control, 65536, 1)
                if not text: return
                kind, keys, value = json.loads(text)
                if kind == "isolate": isolated = keys
                if kind == "cut": cuts = [{one, other} for one in keys for other in value]
                if kind == "count": control.send(json.dumps([data_packets, connections]).encode())
                if kind == "link": delay = value
                if kind == "client link": client_delay = value
                if kind == "listener":
                    listeners[fds[0]] = value
                    poll.register(fds[0], select.EPOLLIN)
                if kind == "disk":  # any change also completes the calls that hang
                    disks.update(dict.fromkeys(keys, value))
                    for call in [c for c in hung if listeners[c[0]] in keys]:
                        hung.remove(call)
                        later(0, answer, *call)
        while due and due[0][0] <= now():
            function, *arguments = heapq.heappop(due)[2]
            try: function(*arguments)
            except OSError: pass


class Cluster(local_cluster.Cluster):
    def __init__(self, folder, cleanup, **options):
        self.namespaces, devices = {}, {}
        for host in IDS + OTHER_CLIENTS + [CLIENTS]:
            assert libc.unshare(NEW_NETWORK) == 0, "cannot create a network namespace"
            self.namespaces[host], devices[host] = os.open("/proc/thread-self/ns/net", os.O_RDONLY), os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(devices[host], TUN_ATTACH, struct.pack("16sH22x", b"faults", 0x1001))  # IP packets without a prefix
            subprocess.run(["ip", "-batch", "-"], text=True, check=True, input=f"address add 10.9.0.{host}/16 dev faults\nlink set faults up\nlink set lo up\n")
        self.control, other = socket.socketpair(type=socket.SOCK_SEQPACKET)
        if os.fork() == 0:
            self.control.close()
            try: forward(other, devices)
            finally: os._exit(0)
        cleanup.enter_context(self.control)
        os.environ["HOLDFAST_CONFIG"] = f"{folder}/client.json"
        super().__init__(folder, cleanup, **{"hosts": [f"10.9.0.{i}" for i in IDS]} | options)

    def start(self, i, **options):
        # A BPF program that passes the two system calls to a listener, and allows all others.
        rules = [(0x20, 0, 0, 0), (0x15, 2, 0, FSYNC), (0x15, 1, 0, FDATASYNC), (6, 0, 0, 0x7FFF0000), (6, 0, 0, 0x7FC00000)]
        program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
        def enter():
            libc.setns(self.namespaces[i], NEW_NETWORK)
            listener = libc.syscall(SECCOMP, 1, 8 | 32, struct.pack("HP", len(rules), ctypes.addressof(program)))
            socket.send_fds(self.control, [json.dumps(["listener", [], i]).encode()], [listener])
        super().start(i, preexec_fn=enter, **options)

    def on_host(self, i):
        """Returns options for `subprocess` that start a process on another host."""
        return {"preexec_fn": lambda: libc.setns(self.namespaces[i], NEW_NETWORK)}

    def set_address(self, i, address):
        """Replaces the address of a host. The last byte must stay the same."""
        subprocess.run(["ip", "-batch", "-"], text=True, check=True, input=f"address flush dev faults\naddress add {address}/16 dev faults\n",
                       **self.on_host(i))

    def crash(self, i):
        self.controllers[i - 1].kill()
        self.controllers[i - 1].wait()

    def count_traffic(self):
        """Returns how many packets with data the hosts OTHER_CLIENTS have sent, and how often they have tried to open a connection."""
        self.control.send(json.dumps(["count", [], None]).encode())
        return json.loads(self.control.recv(64))

    def set_disks(self, ids, seconds): self.control.send(json.dumps(["disk", ids, seconds]).encode())
    def isolate(self, ids): self.control.send(json.dumps(["isolate", ids, None]).encode())
    def cut(self, hosts, others): self.control.send(json.dumps(["cut", hosts, others]).encode())  # replaces the previous cut
    def set_client_links(self, seconds): self.control.send(json.dumps(["client link", [], seconds]).encode())
    def set_links(self, seconds): self.control.send(json.dumps(["link", [], seconds]).encode())


def ask(*arguments):
    return json.loads(subprocess.run(["holdfast", *arguments, "--format", "json"], capture_output=True).stdout or "{}")


def controllers(): return {status["id"]: status for status in ask("status")["controllers"]}
def leader(): return wait_for("a leader", lambda: next((i for i, status in controllers().items() if status["role"] == "leader"), None))
