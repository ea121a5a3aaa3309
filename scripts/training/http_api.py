"""Clients of the HTTP API."""

import json
from random import Random

from mixes import name, value
from wire import HOST, Connection, expect


class Http(Connection):
    async def ask(self, request: str, body: str = "") -> bytes:
        head = f"{request} HTTP/1.1\r\nHost: {HOST}\r\nUser-Agent: training\r\nAccept: */*\r\n"
        if request.startswith("POST") and body:
            head += "Content-Type: application/json\r\n"
        self.writer.write(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        status, *lines = (await self.reader.readuntil(b"\r\n\r\n")).lower().splitlines()
        length = sum(int(it[15:]) for it in lines if it.startswith(b"content-length:"))
        reply = await self.reader.readexactly(length)
        expect(status.split()[1].startswith(b"2"), f"success of {request}: {status + reply!r}")
        return reply


async def application(http: Http, chance: Random, count: int) -> None:
    session = json.loads(await http.ask("POST /v1/sessions?ttl=1h"))["id"]
    for turn in range(count):
        key, lock = f"/v1/keys/page:{chance.randrange(999)}", f"/v1/locks/{chance.getrandbits(48)}"
        await http.ask(f"PUT {key}{chance.choice(('', '?ttl=1h'))}", value(chance))
        await http.ask(f"GET {key}")
        await http.ask(f"GET {key}")
        token = json.loads(await http.ask(f"POST {lock}?ttl=1h&owner=web"))["token"]
        await http.ask(f"DELETE {lock}?token={token}")
        commands = [["INCR", "hits"], ["GET", name(chance)], ["HGETALL", "cart:1"]]
        await http.ask("POST /v1/command", json.dumps(chance.choice([commands, *commands])))
        if turn % 8 == 0:
            await http.ask(f"PUT /v1/sessions/{session}")
    await http.ask(f"DELETE /v1/sessions/{session}")


async def monitor(http: Http, _: Random, count: int) -> None:
    for _turn in range(count):
        await http.ask("GET /metrics")
