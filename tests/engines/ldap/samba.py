"""Samba as an Active Directory domain controller that serves only LDAP, on its own loopback address.

Needs root and the Debian packages samba, samba-ad-provision, samba-dsdb-modules and samba-vfs-modules.
"""

import contextlib
import os
import random
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from caveau.tests.auth.directory import certificates
from caveau.tests.support.peers import wait_for_ports
from caveau.tests.support.tools import find

REALM, BASE = "house.example", "DC=house,DC=example"
ADMINISTRATOR, PASSWORD = f"CN=Administrator,CN=Users,{BASE}", "Adm1n-passw0rd"
_CONFIG = """
[global]
realm = {realm}
workgroup = HOUSE
netbios name = DC1
server role = active directory domain controller
server services = ldap
interfaces = {address}/8
bind interfaces only = yes
private dir = {home}/private
lock directory = {home}
state directory = {home}/state
cache directory = {home}/cache
pid directory = {home}
ncalrpc dir = {home}/ncalrpc
vfs objects = dfs_samba4 acl_xattr xattr_tdb
tls certfile = {home}/server.pem
tls keyfile = {home}/server-key.pem
tls cafile = {home}/ca.pem
"""


@dataclass(frozen=True, slots=True)
class Domain:
    """A running domain controller. ``ca`` is the PEM certificate of the CA that signed its TLS certificate."""

    address: str
    ca: str

    @property
    def url(self) -> str:
        return f"ldap://{self.address}"

    @property
    def tls_url(self) -> str:
        return f"ldaps://{self.address}"


@contextlib.contextmanager
def domain(home: Path) -> Iterator[Domain]:
    """Provision and run a domain controller in ``home``."""
    if os.geteuid():
        pytest.skip("needs root, to listen on Samba's ports")
    samba = find("samba")
    address = f"127.{random.randrange(32, 250)}.{random.randrange(250)}.{random.randrange(1, 250)}"
    for name, text in certificates(address).items():
        (home / name).write_text(text)
        (home / name).chmod(0o600)  # Samba refuses a key that others can read
    provision = [
        "samba-tool", "domain", "provision", f"--realm={REALM}", "--domain=HOUSE", "--server-role=dc",
        "--host-name=dc1", f"--adminpass={PASSWORD}", f"--targetdir={home}", f"--host-ip={address}",
        "--dns-backend=NONE", "--option=vfs objects=dfs_samba4 acl_xattr xattr_tdb",
    ]  # fmt: skip
    subprocess.run(provision, check=True, capture_output=True)
    (home / "smb.conf").write_text(_CONFIG.format(realm=REALM, address=address, home=home))
    with (home / "log").open("wb") as log:
        process = subprocess.Popen(
            [samba, "-i", "--debug-stdout", "-M", "single", "-s", home / "smb.conf"],
            stdin=subprocess.PIPE, stdout=log, stderr=log,
        )  # fmt: skip
    try:
        _wait_until_listening(process, address, home / "log")
        yield Domain(address, (home / "ca.pem").read_text())
    finally:
        process.terminate()
        process.communicate()


def _wait_until_listening(process: subprocess.Popen[bytes], address: str, log: Path) -> None:
    wait_for_ports(process, log, 636, host=address)
