"""A TCP relay that loses or holds back data."""

import math
import re
import select
import socket
import threading
from contextlib import suppress

from .waiting import eventually


class Relay:
    """Leads to a port. Once, it cuts a connection in place of the reply to a certain request."""

    def __init__(self, target: int, own: tuple[str, int] = ("127.0.0.1", 0)) -> None:
        self.doomed: bytes | None = None  # A pattern, until it has matched.
        self.withheld: bytes | None = None  # A pattern of requests that wait for `resume`.
        self.mutes: bytes | None = None  # A pattern of requests that set `is_mute`.
        self.is_mute = False  # Requests pass, and all replies are lost.
        self.is_down = False  # New connections are closed at once.
        self.advertised_port: int | None = None  # Replaces the ports of the voters in `HELLO`.
        self.target = target
        self.allowance = math.inf  # Bytes of traffic, after which the rest waits for `resume`.
        self.is_holding, self._resumed = False, threading.Event()
        self.traffic = bytearray()  # Both directions.
        self.requests = bytearray()
        self._ends: list[socket.socket] = []
        self._listener = socket.create_server(own)
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.cut()

    def cut(self) -> None:
        """Ends the present connections."""
        while self._ends:
            with suppress(OSError):
                self._ends.pop().shutdown(socket.SHUT_RDWR)

    def resume(self) -> None:
        self._resumed.set()

    def await_traffic(self, pattern: bytes) -> None:
        eventually(lambda: re.search(pattern, bytes(self.traffic)))

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                near, _ = self._listener.accept()
                self._ends.append(near)
                if self.is_down:
                    near.close()
                    continue
                threading.Thread(target=self._carry, args=[near], daemon=True).start()

    def _carry(self, near: socket.socket) -> None:
        is_doomed = False
        with (
            suppress(OSError),
            near,
            socket.create_connection(("127.0.0.1", self.target)) as far,
        ):
            while data := (source := select.select([near, far], [], [])[0][0]).recv(65536):
                if source is far and is_doomed:
                    return
                if source is far and self.is_mute:
                    continue
                if source is near and (pattern := self.mutes) and re.search(pattern, data):
                    self.is_mute, self.mutes = True, None
                if source is near and (pattern := self.doomed) and re.search(pattern, data):
                    is_doomed, self.doomed = True, None
                if self.advertised_port and b"voters" in data:
                    address = b"127.0.0.1:%d" % self.advertised_port
                    bulk = b"$%d\r\n%s" % (len(address), address)
                    data = re.sub(rb"\$\d+\r\n127\.0\.0\.1:\d+", bulk, data)
                is_withheld = source is near and self.withheld and re.search(self.withheld, data)
                if is_withheld or len(self.traffic) + len(data) > self.allowance:
                    self.is_holding = True
                    self._resumed.wait()
                (far if source is near else near).sendall(data)
                self.traffic += data
                if source is near:
                    self.requests += data
                if is_withheld:
                    # The sender may be gone, and a node may drop what a closed connection has sent.
                    select.select([far], [], [], 1)
