"""Makes the settings of TLS from text in PEM."""

import base64
import os
import re
import ssl
import tempfile
from typing import Any

CERTIFICATE_LABELS = ("CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE")


def tls_context(parts: dict[str, Any]) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if "ca" in parts:
        context.load_verify_locations(cadata=b"".join(authorities(parts["ca"])))
    else:
        context.load_default_certs()
    if "key" in parts and "certificate" not in parts:
        raise ValueError("a key needs its certificate: give ssl_certfile or [certificate] too")
    if "certificate" in parts:
        keys = [it for it in blocks(parts.get("key", parts["certificate"])) if "KEY" in it[0]]
        chain = [it for it in blocks(parts["certificate"]) if "KEY" not in it[0]]
        pem = "".join(
            f"-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"
            for label, body in chain + keys
        )
        try:
            load_identity(context, pem.encode("ascii", "replace"))
        except ssl.SSLError as error:
            raise ValueError("give a client certificate and its key, in plain PEM") from error
    return context


def authorities(text: str) -> list[bytes]:
    """Every certificate of a CA file, in DER. OpenSSL alone would skip some silently."""
    found, probe = [], ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for number, (label, body) in enumerate(blocks(text), 1):
        try:
            if label not in CERTIFICATE_LABELS:
                raise ValueError("another label")
            der = first_element(base64.b64decode("".join(body.split()), validate=True))
            probe.load_verify_locations(cadata=der)
        except (ValueError, IndexError, ssl.SSLError):
            raise ValueError(
                f"certificate {number} of the CA is damaged or no certificate: replace or remove it"
            ) from None
        found.append(der)
    if not found:
        raise ValueError("the CA holds no certificate in PEM")
    return found


def blocks(text: str) -> list[tuple[str, str]]:
    """The label and the body of each block. A block without its end has an empty body."""
    found = []
    for piece in text.split("-----BEGIN ")[1:]:
        label, _, rest = piece.partition("-----")
        body, end, _ = rest.partition(f"-----END {label}-----")
        found.append((label, re.sub(r"\s*\n\s*", "\n", body.strip()) if end else ""))
    return found


def first_element(der: bytes) -> bytes:
    """Drops the trust settings that follow a trusted certificate."""
    if der[1] < 0x80:
        return der[: 2 + der[1]]
    start = 2 + der[1] - 0x80
    return der[: start + int.from_bytes(der[2:start], "big")]


def load_identity(context: ssl.SSLContext, pem: bytes) -> None:
    """The module ssl reads a key only from a file. On Linux, that file needs no folder."""
    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("identity"), "wb", buffering=0) as memory:
            memory.write(pem)
            return context.load_cert_chain(f"/proc/self/fd/{memory.fileno()}", password="")
    with tempfile.NamedTemporaryFile(buffering=0) as file:  # Only this user can read it.
        file.write(pem)
        context.load_cert_chain(file.name, password="")
