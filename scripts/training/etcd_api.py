"""Clients of the etcd API, with as much of HTTP/2 and Protocol Buffers as they need."""

import asyncio
import struct
from itertools import count as counting
from random import Random

from mixes import value
from wire import HOST, Connection, expect

DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, WINDOW = 0, 1, 3, 4, 6, 7, 8
END, ACK, END_HEADERS = 1, 1, 4
FRAME_MAX = 16384


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def message(*fields: bytes | int | None) -> bytes:
    """The fields 1, 2 and so on. None leaves one out."""
    out = b""
    for number, field in enumerate(fields, 1):
        if isinstance(field, int):
            out += varint(number << 3) + varint(field)
        elif field is not None:
            out += varint(number << 3 | 2) + varint(len(field)) + field
    return out


def revision(reply: bytes) -> int:
    """Field 3 of the header, which comes first and has only numbers."""
    numbers, number, shift = [], 0, 0
    for byte in reply[2 : 2 + reply[1]]:
        number, shift = number | (byte & 127) << shift, shift + 7
        if byte < 128:
            numbers.append(number)
            number = shift = 0
    return dict(zip(numbers[::2], numbers[1::2], strict=True))[3 << 3]


class Grpc(Connection):
    """It reads no headers: a call that ends without a message has failed."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        super().__init__(reader, writer)
        self.streams, self.room, self.table = counting(1, 2), 65535, list[tuple[str, str]]()
        self.received: dict[int, bytes] = {}
        self.ended: set[int] = set()
        self.output = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        self.frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 1 << 30))
        self.frame(WINDOW, 0, 0, struct.pack(">I", 1 << 30))

    def frame(self, kind: int, flags: int, stream: int, body: bytes) -> None:
        self.output += struct.pack(">IBI", len(body) << 8 | kind, flags, stream) + body

    def header(self, name: str, text: str) -> bytes:
        """Like other clients, it sends the index of a header that it has sent before."""
        if (name, text) in self.table:
            return bytes([128 + 62 + self.table.index((name, text))])
        self.table.insert(0, (name, text))
        return b"\x40%c%b%c%b" % (len(name), name.encode(), len(text), text.encode())

    def begin(self, method: str) -> int:
        stream = next(self.streams)
        head = b"\x83\x86" + self.header(":path", f"/etcdserverpb.{method}")
        head += self.header(":authority", HOST) + self.header("content-type", "application/grpc")
        self.frame(HEADERS, END_HEADERS, stream, head + self.header("te", "trailers"))
        self.received[stream] = b""
        return stream

    async def send(self, stream: int, request: bytes, flags: int = 0) -> None:
        """No stream sends enough to fill its own window."""
        data = struct.pack(">BI", 0, len(request)) + request
        while data:
            while self.room == 0:
                await self.read_frame()
            size = min(self.room, len(data), FRAME_MAX)
            self.frame(DATA, flags if size == len(data) else 0, stream, data[:size])
            self.room, data = self.room - size, data[size:]

    async def read_frame(self) -> None:
        if self.output:
            self.writer.write(self.output)
            self.output = b""
        word, flags, stream = struct.unpack(">IBI", await self.reader.readexactly(9))
        kind, body = word & 255, await self.reader.readexactly(word >> 8)
        expect(kind != GOAWAY, f"no GOAWAY: {body!r}")
        if kind == DATA:
            self.received[stream] += body
        elif kind in (SETTINGS, PING) and not flags:
            self.frame(kind, ACK, 0, body if kind == PING else b"")
        elif kind == WINDOW and stream == 0:
            self.room += int.from_bytes(body, "big")
        if kind == RESET or (kind in (DATA, HEADERS) and flags & END):
            self.ended.add(stream)

    async def receive(self, stream: int) -> bytes:
        while len(data := self.received[stream]) < (end := 5 + int.from_bytes(data[1:5], "big")):
            expect(stream not in self.ended, "a reply to a gRPC call")
            await self.read_frame()
        self.received[stream] = data[end:]
        return data[5:end]

    async def call(self, method: str, *requests: bytes) -> bytes:
        """Makes the calls at once, and returns the last reply."""
        streams = []
        for request in requests:
            streams.append(self.begin(method))
            await self.send(streams[-1], request, END)
        return [await self.receive(stream) for stream in streams][-1]


async def store(grpc: Grpc, chance: Random, count: int) -> None:
    """Plain writes and reads, one at a time and several at once."""
    for turn in range(count):
        keys = [b"/config/service-%d" % chance.randrange(5000) for _ in range(1 + turn % 2 * 9)]
        await grpc.call("KV/Put", *(message(key, value(chance).encode()) for key in keys))
        await grpc.call("KV/Range", *map(message, keys))


async def controller(grpc: Grpc, chance: Random, count: int) -> None:
    """Compares and swaps, lists and watches like Kubernetes, and keeps a lease."""
    lease = chance.getrandbits(60)
    start, end = b"/registry/%x/" % lease, b"/registry/%x0" % lease
    await grpc.call("Lease/LeaseGrant", message(3600, lease))
    watch, renewals = grpc.begin("Watch/Watch"), grpc.begin("Lease/LeaseKeepAlive")
    await grpc.send(watch, message(message(start, end, None, None, None, 1)))
    await grpc.receive(watch)
    known: dict[bytes, int] = {}
    for turn in range(count):
        key = start + b"pod-%d" % chance.randrange(30)
        unchanged = message(None, 2, key, None, None, known.get(key, 0))
        put = message(None, message(key, value(chance).encode(), None if turn % 4 else lease))
        reply = await grpc.call("KV/Txn", message(unchanged, put, message(message(key))))
        known[key] = revision(reply)
        await grpc.receive(watch)
        await grpc.call("KV/Range", message(key))
        if turn % 5 == 0:
            await grpc.call("KV/Range", message(start, end, 20))
            await grpc.send(renewals, message(lease))
            await grpc.receive(renewals)
        if turn % 7 == 0:
            await grpc.call("KV/DeleteRange", message(key, None, 1))
            await grpc.receive(watch)
            del known[key]
    await grpc.call("Lease/LeaseRevoke", message(lease))


async def compactor(grpc: Grpc, _: Random, count: int) -> None:
    """Keeps the last `count` revisions."""
    latest = revision(await grpc.call("KV/Range", message(b"/")))
    await grpc.call("KV/Compact", message(latest - count))
