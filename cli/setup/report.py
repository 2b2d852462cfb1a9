"""What people have to keep, and what they can do next."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from pathlib import Path

from ...framework.files import write_private
from .. import terminal
from ..invocation import Invocation
from . import program
from .first_login import Server
from .service import Service
from .site import Site

PROFILE = Path("/etc/profile.d/caveau.sh")
"""Tells the clients in new terminals where the server is."""


def keep(run: Invocation, site: Site, here: Server, password: str, recovery_key: str, totp_urls: list[str]) -> None:
    """Show the password and the keys, or save them to the file that the user names. ``totp_urls`` has the keys for a
    new authenticator. Raises OSError."""
    text = (
        f"Address         {here.address}/ui/\n"
        "User            admin\n"
        f"Password        {password}\n"
        f"Recovery key    {recovery_key or 'was shown before'}\n"
        f"Unseal key      {site.unseal_key.read_text()}\n"
    ) + "".join(f"Authenticator   {url}\n" for url in totp_urls)
    if saved := run.flags.text("save"):
        write_private(Path(saved), text.encode(), user=int(os.environ.get("SUDO_UID", -1)))
        run.say(f"\nThe password and the keys are in {saved}. Move it to a safe place outside this machine.")
    elif run.once(
        lambda: run.say(f"\nKeep this in a safe place outside this machine. It is shown only once:\n\n{text}")
    ):
        raise OSError


def settings(site: Site, here: Server) -> str:
    """The settings of clients on this machine, for a shell."""
    return f"export VAULT_ADDR={here.local} VAULT_CACERT={site.authority}"


def next_steps(site: Site, here: Server, server: Service) -> str:
    others = f"Other machines have to trust {site.authority}."
    if site.authority.read_bytes():
        others += f""" Phones find the steps here, after a
warning, because they do not know the server yet:

{_to_scan(f"{here.address}/ui/#/trust/pki")}"""
    caveau = "caveau" if site.system or shutil.which("caveau") else shlex.quote(str(program.script()))
    return f"""{server.state()}

Log in and save a secret, here or at {here.address}/ui/:

  {settings(site, here)}
  {caveau} login -method=userpass username=admin
  {caveau} kv put -mount=secret wifi password=hunter2

Then turn on two-factor authentication for admin: in the web UI, or with "{caveau} mfa enable".

{others}

Copy {site.snapshots} to another machine regularly, and keep the unseal key elsewhere:
whoever has both can read every secret, and nobody can open a snapshot without the key."""


def _to_scan(address: str) -> str:
    """An address with its QR code, which only terminals can show."""
    if not terminal.shows_blocks(sys.stdout):
        return f"  {address}"
    return f"  {address}\n\n{terminal.qr_code(address)}"
