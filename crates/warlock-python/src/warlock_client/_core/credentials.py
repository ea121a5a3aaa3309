"""Reads credentials files. No message quotes what may hold a password."""

import codecs
import os
import re
from pathlib import Path

File = str | os.PathLike[str]

FILE_BYTES_MAX = 1024 * 1024
# `openssl` writes these before a certificate, and they are no settings.
ANNOTATIONS = ("subject", "issuer")


class Source:
    """A file, which may be replaced at any time."""

    def __init__(self, path: File) -> None:
        self.text = read_file(path)
        self.path = Path(os.fsdecode(path)).absolute()

    def read(self) -> str:
        # A pipe can be read only once.
        if self.path.is_file():
            self.text = read_file(self.path)
        return self.text


def read_file(path: File) -> str:
    if not os.fspath(path):
        raise ValueError("the path of a credentials or certificate file is empty")
    with open(path, "rb") as file:
        content = file.read(FILE_BYTES_MAX + 1)
    if len(content) > FILE_BYTES_MAX:
        raise ValueError(f"{path} has more than 1 MiB, which is too much for credentials")
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        content = content.decode("utf-16", errors="replace").encode()
    return b"\n".join(content.splitlines()).decode(errors="surrogateescape")


def read_credentials(source: Source) -> dict[str, str]:
    """The values of `username`, `password`, `ca`, `certificate` and `key` that the file has."""
    text, path = source.read(), source.path
    if re.search("[\0\udc80-\udcff]", text):
        raise ValueError(f"{path} is not text in UTF-8")
    parts: dict[str, str] = {}
    section, is_in_block = None, False
    for number, raw in enumerate(text.split("\n"), 1):
        # Files get concatenated, so any line may begin with a byte order mark.
        line, where = raw.removeprefix("\ufeff").strip(), f"{path}, line {number}"
        if not line or line.startswith("#"):
            continue
        setting = re.fullmatch(r"(\w+)\s*=\s*(.*)", line)
        if setting and setting[1] in ("user", "password"):
            name = "username" if setting[1] == "user" else "password"
            if not setting[2]:
                raise ValueError(f"{where}: the {setting[1]} has no value")
            if name in parts:
                raise ValueError(f"{where}: the {setting[1]} is given twice")
            parts[name] = setting[2]
        elif heading := re.fullmatch(r"\[(ca|certificate|key)]", line):
            if heading[1] in parts:
                raise ValueError(f"{where}: {line} is given twice: join the two sections")
            section, is_in_block = heading[1], False
            parts[section] = ""
        elif (
            not section
            or line.startswith("[")
            or (setting and not is_in_block and setting[1] not in ANNOTATIONS)
        ):
            raise ValueError(f"{where}: expected user =, password =, [ca], [certificate] or [key]")
        else:
            parts[section] += line + "\n"
            if marks := re.findall("-----(BEGIN|END) ", line):
                is_in_block = marks[-1] == "BEGIN"
    # An empty file is a secret that was not mounted, rather than a wish not to log in.
    if not parts:
        raise ValueError(f"{path}: there are no credentials in it")
    for name, value in parts.items():
        if not value:
            raise ValueError(f"{path}: the section [{name}] is empty")
    return parts
