"""Thousands of logged-in connections that end at the same time, as when a load balancer restarts."""
import base64, concurrent.futures, json, os, resource, socket, ssl, struct

TEXT, CLOSE = 0x81, 0x88
ENDINGS = ["end-of-file", "reset", "close-frame"]


def frame(kind, payload):
    """Returns a WebSocket frame of a client. Its mask consists of zeros."""
    length = bytes([0x80 | len(payload)]) if len(payload) < 126 else struct.pack("!BH", 0x80 | 126, len(payload))
    return bytes([kind]) + length + bytes(4) + payload


def connect(configuration, count):
    """Returns connections that are spread over all controllers. `configuration` has the contents of a client's file."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    tls = ssl.create_default_context(cadata=configuration["ca-certificate"])
    credentials = {"auth-tag": configuration["account"], "credentials": configuration["token"]}
    login = json.dumps({"request-id": 1, "type": "Admin", "version": 3, "request": "Login", "params": credentials})

    def log_in(number):
        host, port = configuration["controllers"][number % len(configuration["controllers"])].rsplit(":", 1)
        connection = socket.create_connection((host, port), 60)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection = tls.wrap_socket(connection, server_hostname="juju-apiserver")
        connection.sendall(b"GET /api HTTP/1.1\r\nHost: controller\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                           b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: " + base64.b64encode(os.urandom(16)) + b"\r\n\r\n")
        assert b" 101 " in (answer := connection.recv(65536)), answer
        connection.sendall(frame(TEXT, login.encode()))
        assert b'"error"' not in (answer := connection.recv(65536)), answer
        return connection

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        return list(pool.map(log_in, range(count)))


def end(connections, ending):
    """Ends the connections as quickly as possible, in one of the `ENDINGS`."""
    for connection in connections:
        if ending == "reset": connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        if ending == "close-frame": connection.sendall(frame(CLOSE, struct.pack("!H", 1001)))
    for connection in connections:
        # `close` of a socket with unread bytes would reset it.
        if ending == "end-of-file": socket.socket.shutdown(connection, socket.SHUT_WR)
        else: os.close(connection.detach())
