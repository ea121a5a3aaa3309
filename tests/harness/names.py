"""A name server, and programs that use no other. Both need root."""

import socket
import struct
import threading
from contextlib import suppress
from pathlib import Path

from .network import Loopback

FILES = ("resolv", "nsswitch")
TYPE_A = 1


class NameServer:
    """Answers every question for an IPv4 address with `address`, which nobody may cache."""

    def __init__(self, folder: Path, address: str = "127.0.0.1") -> None:
        self.address, self.is_silent, self.questions = address, False, 0
        self._network = Loopback()
        host = self._network.host(53)
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((host, 53))
        (folder / "resolv.conf").write_text(f"nameserver {host}\noptions timeout:30 attempts:5\n")
        (folder / "nsswitch.conf").write_text("hosts: files dns\n")
        mounts = "".join(f'mount --bind "$0/{it}.conf" /etc/{it}.conf && ' for it in FILES)
        # The start of a command line whose program queries this server.
        self.wrapper: list[object] = ["unshare", "--mount", "sh", "-c", f'{mounts}exec "$@"']
        self.wrapper.append(folder)
        threading.Thread(target=self._serve, daemon=True).start()

    def close(self) -> None:
        with suppress(OSError):  # The call wakes the thread, although the socket has no peer.
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()

    def _serve(self) -> None:
        with suppress(OSError):
            while (received := self._socket.recvfrom(512))[0]:
                self.questions += 1
                if not self.is_silent:
                    self._socket.sendto(self._reply(received[0]), received[1])

    def _reply(self, query: bytes) -> bytes:
        """RFC 1035, section 4.1. The answer points to the name in the question."""
        question = query[12 : query.index(0, 12) + 5]
        count = int(int.from_bytes(question[-4:-2]) == TYPE_A)
        header = query[:2] + struct.pack("!5H", 0x8580, 1, count, 0, 0)
        answer = struct.pack("!HHHIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(self.address)
        return header + question + answer * count
