"""Addresses and logins. No message quotes what may hold a password."""

import ipaddress
import ssl
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any, NamedTuple
from urllib.parse import unquote, unquote_to_bytes, urlsplit

from . import arguments
from .credentials import File, Source, read_credentials
from .tls import authorities, tls_context

PLAIN_SCHEMES = ("redis", "valkey", "tcp", "unix")
TLS_SCHEMES = ("rediss", "valkeys", "tls")
PEM_PARTS = ("ca", "certificate", "key")


class Node(NamedTuple):
    """A host and a port, or the path of a Unix socket and None."""

    host: str
    port: int | None

    def __str__(self) -> str:
        if self.port is None:
            return self.host
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_loopback(self) -> bool:
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host.removesuffix(".") == "localhost"


@dataclass(frozen=True)
class Login:
    """The given nodes, and how to log in to any node."""

    nodes: list[Node]
    username: bytes
    password: bytes = field(repr=False)
    db: int
    tls: ssl.SSLContext | None
    has_certificate: bool

    @classmethod
    def of(cls, nodes: list[Node], parts: dict[str, Any]) -> "Login":
        return cls(
            nodes,
            arguments.text("username", parts.get("username", "")),
            arguments.text("password", parts.get("password", "")),
            arguments.integer("db", parts.get("db", 0), 0, 15),
            tls_context(parts) if parts.get("tls") or parts.keys() & PEM_PARTS else None,
            "certificate" in parts,
        )


class Logins:
    """What an address says comes before what is `given`, and that before the credentials file."""

    def __init__(self, addresses: str | Iterable[str], credentials: File | None, **given: Any):
        self._nodes, in_addresses = parse_addresses(addresses)
        given = {name: value for name, value in given.items() if value is not None}
        self._credentials = None if credentials is None else Source(credentials)
        self._pems = {name: Source(given.pop(name)) for name in PEM_PARTS if name in given}
        self._fixed = given | in_addresses
        self._latest = (parts := self._read()), Login.of(self._nodes, parts)

    @property
    def has_files(self) -> bool:
        return bool(self._credentials or self._pems)

    @property
    def latest(self) -> Login:
        return self._latest[1]

    def reload(self) -> Login:
        """The login from what the files hold now, or else from their last usable version."""
        known, login = self._latest
        with suppress(OSError, ValueError):
            # A file may be half written. That must neither turn TLS off nor change who is trusted.
            if (parts := self._read()) != known and ("ca" in parts or "ca" not in known):
                found = Login.of(self._nodes, parts | ({"tls": True} if login.tls else {}))
                if found.password or found.has_certificate or not login.password:
                    self._latest = parts, found
        return self._latest[1]

    def _read(self) -> dict[str, Any]:
        parts = read_credentials(self._credentials) if self._credentials else {}
        return parts | {name: it.read() for name, it in self._pems.items()} | self._fixed


def parse_addresses(addresses: str | Iterable[str]) -> tuple[list[Node], dict[str, Any]]:
    """The nodes, and the parts of a login that their URLs hold."""
    if isinstance(addresses, str):
        addresses = addresses.split(",")
    addresses = list(addresses) if isinstance(addresses, Iterable) else [addresses]
    if not all(isinstance(it, str) for it in addresses):
        raise TypeError('addresses must be a string such as "127.0.0.1:7001", or a list of them')
    parsed = [parse_address(it.strip()) for it in addresses if it.strip()]
    if not parsed:
        raise ValueError('give the address of at least one node, such as "127.0.0.1:7001"')
    login: dict[str, Any] = {}
    for _, parts in parsed:
        for name, value in parts.items():
            if value and login.setdefault(name, value) != value:
                raise ValueError(f"the addresses differ in their {name}: one holds for all nodes")
    return [node for node, _ in parsed], login


def parse_address(text: str) -> tuple[Node, dict[str, Any]]:
    if text.startswith(("/", "./", "../")):
        return Node(text, None), {}
    if "://" not in text:
        text = f"redis://:{text}" if text.isdigit() else f"redis://{text}"
    try:
        url = urlsplit(text)
        node = Node(url.hostname or "127.0.0.1", 6379 if url.port is None else url.port)
        is_sound = node.port and not url.fragment and b" " not in node.host.encode("idna")
    except ValueError:
        is_sound = False
    if not is_sound:
        raise ValueError(
            "an address is HOST:PORT or a URL, with a port from 1 to 65535, an IPv6 host in "
            "brackets, and a password percent-encoded"
        )
    if url.scheme not in PLAIN_SCHEMES + TLS_SCHEMES:
        raise ValueError("the scheme of an address must be redis://, rediss:// or unix://")
    query = dict(pair.partition("=")[::2] for pair in url.query.split("&") if pair)
    # Another option may ask for protection that it would not get.
    if query.keys() - {"db", "username", "password", "protocol"}:
        raise ValueError("the query of an address may only have db, username and password")
    is_socket = url.scheme == "unix"
    db = query.get("db", "" if is_socket else url.path.strip("/")) or "0"
    if not db.isdecimal():
        raise ValueError("only the number of a database may follow the port of an address")
    return Node(unquote(url.path), None) if is_socket else node, {
        "username": unquote_to_bytes(query.get("username", url.username or "")),
        "password": unquote_to_bytes(query.get("password", url.password or "")),
        "db": int(db),
        "tls": url.scheme in TLS_SCHEMES,
    }


def redis_options(credentials: File, *, pool: ModuleType | None = None) -> dict[str, Any]:
    """The login in a credentials file, as arguments of redis-py: `Redis(host, port, **options)`.

    `from_url` and `ConnectionPool` take other arguments for TLS. For them, name the module that
    they come from: `pool=redis` or `pool=redis.asyncio`.

    The file is read once. Its CA turns TLS on, and redis-py trusts it besides those of the system.
    A file with a client certificate raises `ValueError`: redis-py needs that in a file of its own.
    """
    options: dict[str, Any] = read_credentials(Source(credentials))
    if options.keys() & {"certificate", "key"}:
        raise ValueError(
            f"{credentials}: redis-py cannot take a client certificate from this file: use one "
            "from `warlock-admin user add`, or pass ssl_certfile and ssl_keyfile"
        )
    if "ca" in options:
        ca = "".join(map(ssl.DER_cert_to_PEM_cert, authorities(options.pop("ca"))))
        # By default, redis-py 5 does not check the name in a certificate.
        options |= {"ssl_ca_data": ca, "ssl_check_hostname": True}
        options |= {"connection_class": pool.SSLConnection} if pool else {"ssl": True}
    return options
