"""``ssh``: connect to a host with a certificate or a one-time password from the SSH secrets engine."""

from __future__ import annotations

import contextlib
import getpass
import os
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from .. import files, terminal
from ..command import Arity, Command
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError, Client
from ..invocation import Invocation
from .ssh_destination import find_destination

_DEFAULT_KEY_FILES = ("id_ed25519", "id_ecdsa", "id_rsa")
_EXTENSIONS = (
    "permit-X11-forwarding", "permit-agent-forwarding", "permit-port-forwarding", "permit-pty", "permit-user-rc",
)  # fmt: skip


def ssh(run: Invocation) -> int:
    """Get SSH credentials in the selected ``-mode``, run ssh with them, and return its exit code."""
    user, host, port = find_destination(run.args)
    user = user or getpass.getuser()
    if not run.flags.get_string("role"):
        raise CommandError("No -role specified. Specify the role of the SSH secrets engine to log in with.", 1)
    match run.flags.get_string("mode"):
        case "ca":
            return _connect_with_certificate(run, user)
        case "otp":
            return _connect_with_otp(run, user, host, port)
        case mode:
            raise CommandError(f"Unknown SSH mode: {mode or '(none)'}. Use -mode=ca or -mode=otp.", 1)


def _connect_with_certificate(run: Invocation, user: str) -> int:
    """Have the user's public key signed, and run ssh with the certificate. ``-no-exec`` only prints it."""
    public, private = _key_files(run)
    body = {"public_key": files.read_text(str(public)), "cert_type": "user"}
    with run.on_error(f"failed to sign public key {public}"):
        secret = _sign_for_user(run, body, user) or {}
    if run.flags.get_bool("no-exec"):
        return run.print_secret(secret, run.flags.get_string("field"))
    with tempfile.TemporaryDirectory() as directory:
        certificate = Path(directory, "certificate.pub")
        certificate.write_text(_require_field(secret, "signed_key"))
        options = ["-i", str(private), "-o", f"CertificateFile={certificate}"]
        if mount := run.flags.get_string("host-key-mount-point").strip("/"):
            with run.on_error("failed to get host signing key"):
                key = run.client.request("GET", f"{mount}/public_key").body.decode()
            known_hosts = Path(directory, "known_hosts")
            known_hosts.write_text(f"@cert-authority {run.flags.get_string('host-key-hostnames')} {key}")
            return _run_ssh(run, [*options, *_host_key_options("yes", str(known_hosts))])
        return _run_ssh(run, [*options, *_host_key_options_from_flags(run)])


def _sign_for_user(run: Invocation, body: dict[str, str], user: str) -> Secret | None:
    """Request a certificate for ``-valid-principals``, or else for the remote user.

    If the role denies an account from ``-l`` or ``-o User``, request the caller's own name instead. Hosts admit people
    to a shared account by that name, with ``AuthorizedPrincipalsFile``.
    """
    principals = run.flags.get_string("valid-principals")
    try:
        return _sign_key(run, body | {"valid_principals": principals or user})
    except APIError as error:
        is_explicit = principals or any(argument.startswith(f"{user}@") for argument in run.args)
        if error.status in (400, 403) and not is_explicit and (own_name := getpass.getuser()) != user:
            with contextlib.suppress(APIError):  # The first error names the account that the user asked for.
                secret = _sign_key(run, body | {"valid_principals": own_name})
                terminal.error(f"The principal {user} was denied, so the certificate is for {own_name}.")
                return secret
        raise


def _sign_key(run: Invocation, body: dict[str, str]) -> Secret | None:
    """Request an SSH certificate with all the usual extensions, as the Vault CLI does.

    If the role rejects them, retry without extensions so that its defaults apply.
    """
    path = f"{_mount_path(run)}/sign/{run.flags.get_string('role')}"
    try:
        return _client(run).write(path, body | {"extensions": dict.fromkeys(_EXTENSIONS, "")})
    except APIError as e:
        if "extensions" not in str(e):
            raise
        return _client(run).write(path, body)


def _client(run: Invocation) -> Client:
    return run.echoing_client if run.flags.get_bool("no-exec") else run.client


def _connect_with_otp(run: Invocation, user: str, host: str, port: str) -> int:
    """Generate a one-time password for the host, and run ssh with it, through sshpass if that is installed."""
    try:
        address = socket.getaddrinfo(host, None)[0][4][0]
    except OSError as e:
        raise CommandError(f"Error resolving the ssh hostname: {host}: {e.strerror}", 1) from e
    with run.on_error("failed to generate credential"):
        path = f"{_mount_path(run)}/creds/{run.flags.get_string('role')}"
        secret = _client(run).write(path, {"ip": address, "username": user}) or {}
    if run.flags.get_bool("no-exec"):
        return run.print_secret(secret, run.flags.get_string("field"))
    options = ["-p", port or _require_field(secret, "port"), *_host_key_options_from_flags(run)]
    password = _require_field(secret, "key")
    if sshpass := shutil.which("sshpass"):
        return _run_ssh(run, options, [sshpass, "-e"], {"SSHPASS": password})
    terminal.error("Enter this password at the SSH prompt. If sshpass is installed, it is entered automatically.")
    print(f"OTP for the session is: {password}", flush=True)
    return _run_ssh(run, options)


def _run_ssh(
    run: Invocation, options: list[str], wrapper: list[str] | None = None, extra_env: dict[str, str] | None = None
) -> int:
    """Run ssh, prefixed by the ``wrapper`` command if there is one, and return its exit code."""
    command = [*(wrapper or []), run.flags.get_string("ssh-executable"), *options, *run.args]
    try:
        return subprocess.run(command, env=os.environ | (extra_env or {}), check=False).returncode  # noqa: S603
    except OSError as e:
        raise CommandError(f"failed to run ssh command: {command[0]}: {e.strerror}") from e


def _host_key_options_from_flags(run: Invocation) -> list[str]:
    """Return the ssh options for host key checking that the flags specify."""
    return _host_key_options(
        run.flags.get_string("strict-host-key-checking"), run.flags.get_string("user-known-hosts-file")
    )


def _host_key_options(strict: str, known_hosts: str) -> list[str]:
    """Return the ssh options that set StrictHostKeyChecking and, if given, UserKnownHostsFile."""
    file = ["-o", f"UserKnownHostsFile={known_hosts}"] if known_hosts else []
    return ["-o", f"StrictHostKeyChecking={strict}", *file]


def _key_files(run: Invocation) -> tuple[Path, Path]:
    """Return the paths of the user's public and private key.

    If only one is given, the other is derived from it. If neither is, a key in ``~/.ssh`` is used.
    """
    public, private = (run.flags.get_string(f"{kind}-key-path") for kind in ("public", "private"))
    if not public and not private:
        ssh_directory = Path.home() / ".ssh"
        private = next(
            (str(ssh_directory / name) for name in _DEFAULT_KEY_FILES if (ssh_directory / f"{name}.pub").exists()), ""
        )
        if not private:
            raise CommandError("Could not find an SSH public key. Specify with -public-key-path.", 1)
    return Path(public or f"{private}.pub"), Path(private or public.removesuffix(".pub"))


def _mount_path(run: Invocation) -> str:
    return run.flags.get_string("mount-point").strip("/")


def _require_field(secret: Secret, name: str) -> str:
    """Return a field of the response data as a string. Raises CommandError if it is missing."""
    data: dict[str, Any] = secret.get("data") or {}
    if name not in data:
        raise CommandError(f"the server's response contains no {name}")
    return str(data[name])


SSH = Command(
    "ssh",
    ssh,
    "Connects to a host over SSH, with a certificate (-mode=ca) or a one-time password (-mode=otp)\n"
    "from the SSH secrets engine. Arguments after the host or after -- are passed to ssh.\n\n"
    "    $ caveau ssh -mode=ca -role=admins ann@web.example.com",
    usage="[options] username@ip [ssh options]",
    arity=Arity(1, None, "1-n"),
    formats=True,
    field=True,
    forwards_args=True,
    flags=(
        Flag("mode", "string", 'Authentication mode: "ca" (signed certificate) or "otp" (one-time password).'),
        Flag("mount-point", "string", "Mount path of the SSH secrets engine. The default is ssh/.", "ssh/"),
        Flag("no-exec", "bool", "Print the certificate or the one-time password, and do not connect to the host."),
        Flag("role", "string", "Name of the role in the SSH secrets engine."),
        Flag(
            "strict-host-key-checking",
            "string",
            'Value of the ssh option StrictHostKeyChecking. The default is "ask".',
            "ask",
            env="SSH_STRICT_HOST_KEY_CHECKING",
        ),
        Flag("user-known-hosts-file", "string", "SSH's option UserKnownHostsFile.", env="SSH_USER_KNOWN_HOSTS_FILE"),
        Flag(
            "host-key-hostnames",
            "string",
            "In CA mode: hosts to which -host-key-mount-point applies, separated by commas. The default is all.",
            "*",
            env="SSH_HOST_KEY_HOSTNAMES",
        ),
        Flag(
            "host-key-mount-point",
            "string",
            "In CA mode: mount path of the SSH secrets engine that signs host keys. If set, only hosts "
            "with a certificate from that engine are trusted.",
            env="SSH_HOST_KEY_MOUNT_POINT",
        ),
        Flag("private-key-path", "string", "In CA mode: path of your SSH private key. The default is a key in ~/.ssh."),
        Flag("public-key-path", "string", "In CA mode: path of the SSH public key to sign."),
        Flag("ssh-executable", "string", "The SSH executable. The default is ssh.", "ssh", env="SSH_EXECUTABLE"),
        Flag(
            "valid-principals",
            "string",
            "In CA mode: principals of the certificate, separated by commas. The default is the SSH user name.",
        ),
    ),
)
