"""The output of the setup: the credentials to keep, and the next steps."""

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
"""The shell profile script that sets the server's address and CA certificate for new login shells."""


def keep(
    run: Invocation, site: Site, local_server: Server, password: str, recovery_key: str, totp_urls: list[str]
) -> None:
    """Print the password and the keys, or write them to the file in ``-save``.

    ``totp_urls`` are the keys for a new authenticator. Raises OSError if the output cannot be written.
    """
    text = (
        f"Address         {local_server.address}/ui/\n"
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


def settings(site: Site, local_server: Server) -> str:
    """Return the shell command that exports VAULT_ADDR and VAULT_CACERT for clients on this machine."""
    return f"export VAULT_ADDR={local_server.local} VAULT_CACERT={site.authority}"


def next_steps(site: Site, local_server: Server, runner: Service) -> str:
    """Return the closing message: how to log in, trust the CA, and back up the snapshots."""
    trust_advice = f"Other machines have to trust {site.authority}."
    if site.authority.read_bytes():
        trust_advice += f""" Phones find the steps here, after a
warning, because they do not know the server yet:

{_to_scan(f"{local_server.address}/ui/#/trust/pki")}"""
    caveau = "caveau" if site.system or shutil.which("caveau") else shlex.quote(str(program.script()))
    return f"""{runner.state()}

Log in and save a secret, here or at {local_server.address}/ui/:

  {settings(site, local_server)}
  {caveau} login -method=userpass username=admin
  {caveau} kv put -mount=secret wifi password=hunter2

Then turn on two-factor authentication for admin: in the web UI, or with "{caveau} mfa enable".

{trust_advice}

Copy {site.snapshots} to another machine regularly, and keep the unseal key elsewhere:
whoever has both can read every secret, and nobody can open a snapshot without the key."""


def _to_scan(address: str) -> str:
    """Format a URL for output, followed by its QR code if stdout is a terminal that can show one."""
    if not terminal.shows_blocks(sys.stdout):
        return f"  {address}"
    return f"  {address}\n\n{terminal.qr_code(address)}"
