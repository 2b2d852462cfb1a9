"""The output of the setup: the credentials to keep, and the next steps."""

import os
import shlex
import shutil
import sys
from ipaddress import ip_address
from pathlib import Path
from textwrap import indent
from urllib.parse import urlsplit

from ..cli import terminal
from ..cli.invocation import Invocation
from ..common.host.files import write_private
from . import installation, own_ca
from .endpoint import Endpoint
from .local_server import LocalServer
from .service import Service
from .site import LOCAL_NAMES, Site, load_config, machine_names

PROFILE_PATH = Path("/etc/profile.d/caveau.sh")
"""The shell profile script that sets the server's address and CA certificate for new login shells."""


def _describe_unseal_key(site: Site) -> str:
    """After a rotation to another file, the setup's file has the old key, which opens no new snapshot."""
    from ..storage.seals.static import decode_key

    sources = [seal.options.get("current_key") for seal in load_config(site).active_seals]
    if f"file://{site.unseal_key}" in sources and (key := decode_key(site.unseal_key.read_bytes())):
        return key.hex()
    return f"is not shown, because the seal in {site.config_file} was changed"


def deliver_credentials(
    run: Invocation,
    site: Site,
    local_server: LocalServer,
    password: str,
    recovery_key: str,
    totp_urls: list[str],
    root_token: str = "",
) -> None:
    """Print the password and the keys, or write them to the file in ``-save``.

    ``totp_urls`` are the keys for a new authenticator, and ``root_token`` is for an administrator who cannot log in.
    Raises OSError if the output cannot be written.
    """
    text = (
        f"Address         {local_server.address}/ui/\n"
        "User            admin\n"
        f"Password        {password}\n"
        f"Recovery key    {recovery_key or 'was shown before'}\n"
        f"Unseal key      {_describe_unseal_key(site)}\n"
    ) + "".join(f"Authenticator   {url}\n" for url in totp_urls)
    if root_token:
        text += f"Root token      {root_token}\n"
    if saved := run.flags.get_string("save"):
        write_private(Path(saved), text.encode(), user=int(os.environ.get("SUDO_UID", -1)))
        run.echo(f"\nThe password and the keys are in {saved}. Move it to a safe place outside this machine.")
    elif run.print_once(
        lambda: run.echo(f"\nKeep this in a safe place outside this machine. It is shown only once:\n\n{text}")
    ):
        raise OSError


def shell_exports(site: Site, local_server: LocalServer) -> str:
    """Return the shell command that sets VAULT_ADDR and VAULT_CACERT for clients on this machine."""
    if local_server.has_own_certificate or own_ca.has_issued_certificate(site):
        return f"export VAULT_ADDR={local_server.local} VAULT_CACERT={site.ca_file}"
    address = local_server.local if local_server.local.startswith("http:") else local_server.address
    return f"unset VAULT_CACERT; export VAULT_ADDR={shlex.quote(address)}"


def _proxy_advice(site: Site, local_server: LocalServer) -> str:
    endpoint = Endpoint.from_config(site)
    listeners = endpoint.proxy_listeners
    advice = (
        f"Your reverse proxy must forward to {listeners.describe(endpoint.port)}, and set X-Forwarded-For. "
        f"In a Caddyfile:\n\n{indent(listeners.caddyfile(local_server.address, endpoint.port), '  ')}"
    )
    if listeners.has_login_listener:
        advice += (
            "\n\nReplace HOME_SUBNET with your home's own subnets, such as 192.168.1.0/24. Never list all private "
            "ranges: tunnels and Docker give visitors from the internet a private address."
        )
    return advice


def _tls_advice(site: Site, local_server: LocalServer) -> str:
    """Return what it takes for other devices to connect without a certificate warning."""
    if local_server.local.startswith("http:"):
        return _proxy_advice(site, local_server)
    if not (local_server.has_own_certificate or own_ca.has_issued_certificate(site)):
        return "When the certificate is renewed, the server loads it within a minute, without a restart."
    advice = f"Other machines must trust the CA certificate {site.ca_file}."
    if fingerprint := own_ca.fingerprint(site):
        advice += (
            f" Its SHA-256 fingerprint is:\n\n  {fingerprint}\n\n"
            "On a phone, open this link for instructions. Expect a certificate warning until the CA is trusted:\n\n"
            f"{_url_with_qr_code(f'{local_server.address}/ui/#/trust/pki/listener')}"
        )
    return advice


def _dns_advice(local_server: LocalServer) -> str:
    """Return a paragraph on making the public address lead to this machine, or "" if it is the machine's own."""
    host = urlsplit(local_server.address).hostname or ""
    if host in (*LOCAL_NAMES, *machine_names()):
        return ""
    try:
        ip_address(host)
    except ValueError:
        return f"Make sure that {host} points to this machine in your network's DNS.\n\n"
    return f"Make sure that this machine has the IP address {host}, or choose another address with -new-name.\n\n"


def _public_address_advice(local_server: LocalServer) -> str:
    """Return a paragraph for a server from before the setup stored a public address, or else ""."""
    if local_server.has_public_address:
        return ""
    return (
        "The server has no public address, which links, passkeys and a restore use. To store one, run this command "
        f"again with -new-name={urlsplit(local_server.address).hostname or 'HOST'}\n\n"
    )


def address_steps(site: Site, local_server: LocalServer, runner: Service, tasks: list[str]) -> str:
    """Return the closing message after a restore or a change of the address."""
    remaining = "".join(f"\n  - {task}" for task in tasks)
    return (
        f"{runner.status_message()}\n\n{_dns_advice(local_server)}"
        f"Log in at {local_server.address}/ui/, or use the CLI on this machine after:\n\n"
        f"  {shell_exports(site, local_server)}\n\n{_tls_advice(site, local_server)}"
    ) + (remaining and f"\n\nWhat this command cannot fix:\n{remaining}")


def after_lockdown(site: Site, local_server: LocalServer, runner: Service, tasks: list[str]) -> str:
    """Return the closing message of a lockdown. It must not advise trusting the CA, whose key has leaked too."""
    paragraphs = [
        runner.status_message(),
        f"Log in with the new password, on this machine:\n\n  {shell_exports(site, local_server)}\n"
        "  caveau login -method=userpass username=admin",
        *tasks,
    ]
    if local_server.has_own_certificate or own_ca.has_issued_certificate(site):
        paragraphs.append(terminal.wrap(
            "The leaked keys reveal the key of this server's CA, so an attacker can pose as the server. Do not log in "
            'from another device until you have followed "Replace a leaked CA" in docs/theft.md.'
        ))  # fmt: skip
    return "\n\n".join(paragraphs)


def next_steps(site: Site, local_server: LocalServer, runner: Service) -> str:
    """Return the closing message: how to log in, trust the CA, and back up the snapshots."""
    caveau = "caveau" if site.system or shutil.which("caveau") else shlex.quote(str(installation.executable_path()))
    return (
        f"{runner.status_message()}\n\n{_public_address_advice(local_server)}{_dns_advice(local_server)}"
        f"Log in and save a secret, with the CLI or at {local_server.address}/ui/:\n\n"
        f"  {shell_exports(site, local_server)}\n"
        f"  {caveau} login -method=userpass username=admin\n"
        f"  {caveau} kv put -mount=secret wifi password=hunter2\n\n"
        "To start a service with its secrets, import them and add its host. That prints the commands for the host:\n\n"
        f"  {caveau} kv import secret/HOST/SERVICE .env\n"
        f"  {caveau} machine add HOST -read=secret/HOST/\n\n"
        f"Then set up passkeys and two-factor authentication at {local_server.address}/ui/#/account\n"
        "Do this before you add users and applications, because passkeys may need another address.\n\n"
        f"{_tls_advice(site, local_server)}\n\n"
        f"Copy {site.snapshots} to another machine regularly, and store the unseal key separately.\n"
        "Anyone who has both can read every secret. Without the key, a snapshot cannot be restored."
    )


def _url_with_qr_code(address: str) -> str:
    """Format a URL for output, followed by its QR code if stdout is a terminal that can show one."""
    if not terminal.supports_qr_code(sys.stdout):
        return f"  {address}"
    return f"  {address}\n\n{terminal.qr_code(address)}"
