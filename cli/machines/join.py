"""``machine join``: exchanges a join code for the machine's credential, and stores that on this host."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import ip_address

from ...common.host.files import write_private
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text
from ..command import Command
from ..errors import CommandError
from ..files import read_text
from ..flags import Flag
from ..http import transport
from ..http.client import APIError, ClientError, RawResponseError
from ..http.reverse_proxy import proxy_headers
from ..http.transport import TransportError
from ..invocation import Invocation
from .credentials import (
    DIRECTORY_VARIABLE,
    MachineCredential,
    has_joined,
    is_verification_error,
    load_credential,
    require_private,
    store_credential,
)
from .join_code import MAX_CODE_LENGTH, JoinCode, decode_join_code
from .pinned_ca import fetch_pinned_ca

_TIMEOUT_SECONDS = 20.0


def join(run: Invocation) -> int:
    if run.args:
        raise CommandError("Run this command without arguments, which other users can see. It prompts for the code.", 1)
    code = decode_join_code(_read_code(run))
    try:
        server = _choose_server(run, code)
        with _writable_directory(server.directory):
            credential = _redeem(_verify_server(run, server, code), code)
            store_credential(credential)
    except (ClientError, TransportError, OSError) as e:
        raise CommandError(f"Error joining as {code.name}: {e}") from e
    return run.echo(
        f"Success! Joined {credential.address} as {code.name}. The credential is in {credential.directory}.\n\n"
        f"{sync_advice()}"
    )


def sync_advice(path: str = "PATH") -> str:
    """Return the commands with which a host that has joined uses a secret."""
    import shlex

    return (
        f"In each project's directory, let Caveau manage the .env file. Name that project's secret:\n\n"
        f"    caveau sync add {shlex.quote(path)}\n\n"
        "Then install the service that keeps these files current:\n\n    caveau sync install\n\n"
        f"For a job such as a backup, use: caveau exec -secret={shlex.quote(path)} -- PROGRAM"
    )


def is_unprotected(address: transport.Address) -> bool:
    """Return whether requests would leave this host without TLS."""
    with suppress(ValueError):
        if address.host == "localhost" or ip_address(address.host).is_loopback:
            return False
    return address.scheme != "https"


def _read_code(run: Invocation) -> str:
    if sys.stdin.isatty():
        return run.prompt("Join code (will be hidden): ", lambda reason: f"Cannot read the join code: {reason}")
    try:
        return decode_file_text(sys.stdin.buffer.read(MAX_CODE_LENGTH))
    except UnicodeDecodeError:
        raise CommandError(f"The join code {NOT_TEXT_MESSAGE}.", 1) from None


def _choose_server(run: Invocation, code: JoinCode) -> MachineCredential:
    """Return a credential that has only the local name and the server's location."""
    address = transport.parse_address(run.flags.get_string("address") or code.address)
    if address.scheme == "unix":
        raise CommandError("The server's address must start with https:// or http://.", 1)
    if address.scheme != "https" and _requires_own_ca(address, code):
        raise CommandError("This join code requires the server's own CA, so the address must start with https://.", 1)
    if is_unprotected(address) and not run.flags.get_bool("allow-http"):
        raise CommandError(
            f"{address.text} does not use TLS, so this host cannot verify the server. If the network is encrypted, "
            "for example by a VPN, add -allow-http.",
            1,
        )
    name = (run.flags.get_string("name") or code.name).lower()
    server = MachineCredential(name, address.text + address.prefix, code.namespace, headers=proxy_headers(address, {}))
    if has_joined(name) and not run.flags.get_bool("force"):
        old = load_credential(name)
        if (old.address, old.namespace) != (server.address, server.namespace):
            raise CommandError(
                f"This user has already joined {old.address}/{old.namespace} as {name}. Add -force to replace that "
                "credential, or -name to keep both.",
                1,
            )
    return server


@contextmanager
def _writable_directory(directory: str) -> Iterator[None]:
    """Prove that a credential can be stored before the code is used up. Removes the directory if it stays empty."""
    os.makedirs(os.path.dirname(directory), 0o700, exist_ok=True)
    os.makedirs(directory, 0o700, exist_ok=True)
    try:
        require_private(directory)
        probe = os.path.join(directory, f"probe.{os.getpid()}")
        write_private(probe, b"\n")
        os.unlink(probe)
        yield
    finally:
        with suppress(OSError):
            os.rmdir(directory)


def _trust_options(run: Invocation, server: MachineCredential, code: JoinCode) -> Iterator[MachineCredential]:
    if path := run.flags.get_string("ca-cert"):
        if "BEGIN CERTIFICATE" not in (ca_pem := read_text(path)):
            raise CommandError(f"{path} has no certificate in PEM format.", 1)
        yield server._replace(ca_pem=ca_pem.encode("ascii", "ignore").decode())  # ssl rejects accents in comments
        return
    address = transport.parse_address(server.address)
    if code.ca_fingerprint and (pem := fetch_pinned_ca(address, code.ca_mount, code.ca_fingerprint, _TIMEOUT_SECONDS)):
        yield server._replace(ca_pem=pem, ca_mount=code.ca_mount, ca_fingerprint=code.ca_fingerprint)
    if not _requires_own_ca(address, code):
        yield server


def _requires_own_ca(address: transport.Address, code: JoinCode) -> bool:
    return code.requires_own_ca(is_same_address=address.text == transport.parse_address(code.address).text)


def _verify_server(run: Invocation, server: MachineCredential, code: JoinCode) -> MachineCredential:
    """Return ``server`` with the CA that verifies its certificate. The join code is not sent."""
    reasons = []
    for option in _trust_options(run, server, code):
        try:
            option.client(_TIMEOUT_SECONDS).with_settings(namespace="").request("GET", "sys/seal-status")
        except APIError:
            pass  # a proxy may block this path, but the handshake has succeeded
        except ClientError as e:
            if not is_verification_error(e):
                raise
            reasons.append(str(e.__cause__).partition("\n")[0])
            continue
        return option
    reasons.append("it does not have the CA that the code names")
    raise CommandError(
        f"Cannot verify the server at {server.address}, so the join code was not sent: {reasons[0]}\n"
        "Check that the server is unsealed, and that this host's clock is correct. If the certificate is from a "
        "private CA other than the server's own, add -ca-cert=FILE. If it is from a public CA, create a code with "
        "-ca=system."
    )


def _redeem(server: MachineCredential, code: JoinCode) -> MachineCredential:
    """Use up the code, and return the credential after a successful login with it."""
    client = server.client(_TIMEOUT_SECONDS)
    advice = f'To get a new one, run "caveau machine new-code {code.name}" as an administrator.'
    try:
        data = client.with_settings(token=code.wrapping_token).request_data("PUT", "sys/wrapping/unwrap")
    except APIError as e:
        if e.status != 400 or isinstance(e, RawResponseError):
            raise
        raise CommandError(
            f"The join code has expired or was already used. {advice} If someone else may have used it, add -revoke."
        ) from e
    fields = {name: data.get(name) for name in ("mount", "role_id", "secret_id")}
    if not all(isinstance(value, str) for value in fields.values()):
        raise CommandError(f"The join code does not contain a machine's credential. {advice}")
    credential = server._replace(mount=data["mount"], role_id=data["role_id"], secret_id=data["secret_id"])
    try:
        token = credential.log_in(client)["client_token"]
    except ClientError as e:
        reason = e.reason if isinstance(e, APIError) else e
        raise CommandError(f"The login failed: {reason}\nThe join code may have been revoked. {advice}") from e
    with suppress(ClientError):  # it expires anyway
        client.with_settings(token=token).write("auth/token/revoke-self")
    return credential


JOIN = Command(
    "join",
    join,
    "Reads a join code from a prompt or standard input, verifies the server, and stores the machine's credential.\n"
    "Run it on the host, as the user that starts the services. It needs no token, and ignores VAULT_ADDR.\n\n"
    f"The credential is stored in ~/.config/caveau-machines, or in ${DIRECTORY_VARIABLE}. Headers for a reverse\n"
    "proxy in VAULT_HEADERS are stored with it.\n\n"
    "    $ caveau machine join",
    summary="Store a machine's credential on this host",
    arity=None,
    http=False,
    flags=(
        Flag("address", "string", "Address of the server, if this host cannot reach the one in the join code."),
        Flag("allow-http", "bool", "Accept a remote address without TLS. Use this only in an encrypted network."),
        Flag("ca-cert", "string", "PEM file with the CA of the server's certificate, if that is another private CA."),
        Flag("force", "bool", "Replace a credential that has the same name but belongs to another server."),
        Flag("name", "string", "Name under which to store the credential. The default is the machine's name."),
    ),
)
