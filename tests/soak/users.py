"""The login of one program: NAME.credentials with a password, or NAME.pem with a certificate."""

import re
from dataclasses import dataclass
from pathlib import Path

from .cluster import admin, insist, replace_file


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

    def add_password(self) -> None:
        """The old one still logs in."""
        new = insist("exec ACL GENPASS").strip()
        insist(f"exec ACL SETUSER {self.name} >{new}")
        replace_file(self.file, Path(self.file).read_text().replace(self.password, new))

    def remove_old_password(self) -> None:
        insist(f"exec ACL SETUSER {self.name} resetpass >{self.password}")

    def renew_certificates(self) -> None:
        login, _ = Path(self.file).read_text().split("[ca]")
        replace_file(self.file, f"{login}[ca]\n{Path('ca.pem').read_text()}")
        if self.has_certificate:
            replace_file(f"{self.name}.pem", insist(f"cert issue {self.name}"))
