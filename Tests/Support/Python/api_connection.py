"""A blocking connection to the WebSocket API of a controller, for scripts that need no client library."""

import json
import socket
import ssl
import struct
from typing import Any

VERSIONS = {"Admin": 3}


class APIConnection:
    """Connects to a port of this machine, and logs in with `configuration`, the contents of a client file."""

    def __init__(self, port: int, configuration: dict[str, Any], account: str = "admin") -> None:
        tls = ssl.create_default_context(cadata=configuration["ca-certificate"])
        connection = socket.create_connection(("127.0.0.1", port), timeout=120)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = tls.wrap_socket(connection, server_hostname="localhost")
        self.input = self.socket.makefile("rb")
        self.calls = 0
        self.socket.sendall(
            b"GET /api HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
        )
        while self.input.readline().strip():
            pass
        self.call("Admin.Login", {"auth-tag": f"user-{account}", "credentials": configuration["token"]})

    def call(self, method: str, parameters: dict[str, Any] | None = None) -> dict[str, Any]:
        """Calls a method such as `Lease.Claim`, and returns its response. Raises `ConnectionError` if the call fails."""
        facade, name = method.split(".")
        self.calls += 1
        request = {"request-id": self.calls, "type": facade, "version": VERSIONS.get(facade, 1), "request": name, "params": parameters or {}}
        self.send(1, json.dumps(request).encode())
        message = json.loads(self.receive())
        if "error" in message:
            raise ConnectionError(f"{method}: {message['error']}")
        return message.get("response", {})

    def send(self, opcode: int, payload: bytes) -> None:
        """Sends one frame of less than 64 KiB. Its mask is zero, which leaves the payload unchanged."""
        length = bytes([0x80 | len(payload)]) if len(payload) < 126 else struct.pack("!BH", 0x80 | 126, len(payload))
        self.socket.sendall(bytes([0x80 | opcode]) + length + bytes(4) + payload)

    def receive(self) -> bytes:
        """Returns the next text message, and answers the pings before it."""
        while len(header := self.input.read(2)) == 2:
            opcode, length = header[0] & 15, header[1]
            if length >= 126:
                length = int.from_bytes(self.input.read(2 if length == 126 else 8))
            payload = self.input.read(length)
            if opcode == 1:
                return payload
            if opcode == 9:
                self.send(10, payload)
        raise ConnectionError("the controller has closed the connection")

    def close(self) -> None:
        self.input.close()
        self.socket.close()
