"""The login of one program: NAME.credentials with a password, or NAME.pem with a certificate."""

import re
from dataclasses import dataclass
from pathlib import Path

from .cluster import admin, replace_file


@dataclass
class User:
    name: str
    rights: str
    has_certificate: bool = False

    @property
    def file(self) -> str:
        return f"{self.name}.credentials"

    @property
    def password(self) -> str:
        [password] = re.findall("^password = (.*)", Path(self.file).read_text(), re.MULTILINE)
        return str(password)

    def create(self) -> None:
        admin(f"user add {self.name} {self.rights} --out {self.file}")
        self.renew_certificates()

    def add_password(self) -> str:
        """Returns the old one, which still logs in."""
        old, new = self.password, admin("exec ACL GENPASS").strip()
        admin(f"exec ACL SETUSER {self.name} >{new}")
        replace_file(self.file, Path(self.file).read_text().replace(old, new))
        return old

    def remove_password(self, password: str) -> None:
        admin(f"exec ACL SETUSER {self.name} <{password}")

    def renew_certificates(self) -> None:
        login, _ = Path(self.file).read_text().split("[ca]")
        replace_file(self.file, f"{login}[ca]\n{Path('ca.pem').read_text()}")
        if self.has_certificate:
            replace_file(f"{self.name}.pem", admin(f"cert issue {self.name}"))
