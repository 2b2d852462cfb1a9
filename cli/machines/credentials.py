"""The credentials that ``caveau machine join`` stores on a host, and the client that uses them."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import json
import os
import re
import ssl
import sys
from collections.abc import Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import Any, NamedTuple

from ..errors import CommandError
from ..http import transport
from ..http.client import APIError, Client
from ..http.settings import DEFAULT_TIMEOUT_SECONDS, Settings
from ..http.transport import Headers, Response, TransportError

DIRECTORY_VARIABLE = "CAVEAU_MACHINES_DIR"
OFFLINE_DIRECTORY, SET_ASIDE_DIRECTORY = "offline", "set-aside"  # within a machine's directory
_FILE_NAME = "credential.json"
_FORMER_FILE_NAME = "former-credentials.json"
_NAME_PATTERN = re.compile(r"\w[\w.@-]{0,127}", re.ASCII)


class MachineCredential(NamedTuple):
    """``name`` is the machine's name on this host. ``namespace`` and ``mount`` end in a slash unless they are empty.

    The server is verified with ``ca_pem``, or the system's CAs if that is empty. With ``ca_fingerprint``, a renewed
    ``ca_pem`` is downloaded from ``ca_mount`` when necessary. ``headers`` are for a reverse proxy with its own login.
    """

    name: str
    address: str
    namespace: str = ""
    mount: str = ""
    role_id: str = ""
    secret_id: str = ""
    ca_pem: str = ""
    ca_mount: str = ""
    ca_fingerprint: str = ""
    headers: Mapping[str, str] = MappingProxyType({})

    def __repr__(self) -> str:
        return f"<credential of the machine {self.name}>"

    @property
    def directory(self) -> str:
        return machine_directory(self.name)

    def client(self, timeout: float = DEFAULT_TIMEOUT_SECONDS) -> Client:
        """Return a client without a token. It ignores the environment, connects directly and follows no redirects."""
        settings = Settings(
            transport.parse_address(self.address),
            transport.TLS(ca_cert_pem=self.ca_pem),
            namespace=self.namespace,
            headers=self.headers,
            follow_redirects=False,
            timeout=timeout,
            is_composed=True,
            uses_proxy=False,
        )
        return _MachineClient(settings, self)

    def log_in(self, client: Client) -> dict[str, Any]:
        """Log in through a client from ``client()``, and return the response's ``auth``. Raises ClientError."""
        body = {"role_id": self.role_id, "secret_id": self.secret_id}
        auth: dict[str, Any] = (client.write(f"auth/{self.mount}login", body) or {}).get("auth") or {}
        if not auth.get("client_token"):
            raise APIError("the login returned no token; check that no MFA enforcement applies to the machine", 403)
        return auth


class _MachineClient(Client):
    """Downloads the server's renewed CA certificate when the stored one no longer works, because it has expired."""

    def __init__(self, settings: Settings, credential: MachineCredential) -> None:
        super().__init__(settings)
        self._credential = credential

    def with_settings(self, **changes: Any) -> Client:
        return _MachineClient(self.settings._replace(**changes), self._credential)

    def _send(self, method: str, url: str, headers: Headers, content: bytes | None) -> Response:
        try:
            return super()._send(method, url, headers, content)
        except TransportError as error:
            credential, settings = self._credential, self.settings
            if not (credential.ca_fingerprint and is_verification_error(error)):
                raise
            from .pinned_ca import fetch_pinned_ca

            renewed = fetch_pinned_ca(
                settings.address, credential.ca_mount, credential.ca_fingerprint, settings.timeout
            )
            if not renewed:
                raise
        # The handshake failed, so the request was not sent yet. The download is kept only if it verifies the server,
        # and only in memory, because a write could undo a concurrent join.
        retry = Client(settings._replace(tls=transport.TLS(ca_cert_pem=renewed)))
        response = retry._send(method, url, headers, content)
        self.settings = retry.settings
        return response


def is_verification_error(error: BaseException | None) -> bool:
    """Return whether a request failed because the server's certificate was not accepted."""
    return error is not None and (
        isinstance(error, ssl.SSLCertVerificationError) or is_verification_error(error.__cause__)
    )


def machine_directory(name: str) -> str:
    """Return the private directory of a machine on this host. Raises CommandError for an invalid name.

    It does not depend on ``XDG_CONFIG_HOME``, which a login shell may set and a systemd unit does not.
    """
    if not _NAME_PATTERN.fullmatch(name):
        raise CommandError(f"{name!a} is not a valid name for a machine.", 1)
    return os.path.join(machines_directory(), name.lower())


def machines_directory() -> str:
    return os.path.abspath(os.environ.get(DIRECTORY_VARIABLE) or os.path.expanduser("~/.config/caveau-machines"))


def joined_machines() -> list[str]:
    """Return the names under which this user has joined. Raises CommandError if they cannot be listed."""
    try:
        names = os.listdir(machines_directory())
    except (FileNotFoundError, NotADirectoryError):
        return []
    except OSError as e:
        raise CommandError(f"Cannot read {e.filename}: {e.strerror}", 1) from e
    return sorted(name for name in names if _NAME_PATTERN.fullmatch(name) and has_joined(name))


def default_machine() -> str:
    """Return the name of this user's only machine. Raises CommandError if there is none, or more than one."""
    names = joined_machines()
    if not names:
        raise CommandError('This user has not joined as a machine. Run "caveau machine join" first.', 1)
    if len(names) > 1:
        raise CommandError(f"This user has joined as several machines. Select one with -machine: {', '.join(names)}", 1)
    return names[0]


def has_joined(name: str) -> bool:
    return os.path.exists(os.path.join(machine_directory(name), _FILE_NAME))


def load_credential(name: str) -> MachineCredential:
    """Raises CommandError if this user has not joined as ``name``, or if the file is damaged or not private."""
    directory = machine_directory(name)
    path = os.path.join(directory, _FILE_NAME)
    try:
        require_private(directory)
        with open(path, "rb") as file:
            raw = file.read()
    except FileNotFoundError:
        raise CommandError(
            f'This user has not joined as the machine {name}: {path} does not exist. Run "caveau machine join" as the '
            "user that runs this command.",
            1,
        ) from None
    except OSError as e:
        raise CommandError(f"Cannot read {path}: {e.strerror}", 1) from e
    with suppress(ValueError, TypeError, KeyError, AttributeError, TransportError):
        stored = json.loads(raw)
        credential = MachineCredential(name.lower(), *(stored[field] for field in MachineCredential._fields[1:]))
        if all(isinstance(value, str) for value in (*credential[:-1], *credential.headers.values())):
            transport.parse_address(credential.address)
            return credential
    raise CommandError(f'{path} is damaged. Run "caveau machine join -force" with a new join code.', 1)


def store_credential(credential: MachineCredential) -> None:
    """Replace the credential in its existing directory. Raises OSError."""
    from ...common.host.files import write_private  # imported lazily, because few commands need that package

    if keys := _keys_of_copies(credential):
        directory = os.path.join(credential.directory, SET_ASIDE_DIRECTORY)
        os.makedirs(directory, 0o700, exist_ok=True)
        write_private(os.path.join(directory, _FORMER_FILE_NAME), json.dumps(keys).encode())
    fields = credential._asdict() | {"headers": dict(credential.headers)}
    write_private(os.path.join(credential.directory, _FILE_NAME), json.dumps(fields, indent=2).encode())


def former_credentials(credential: MachineCredential) -> list[MachineCredential]:
    """Return the replaced credentials, which are kept only to decrypt the copies from their time."""
    path = os.path.join(credential.directory, SET_ASIDE_DIRECTORY, _FORMER_FILE_NAME)
    with suppress(FileNotFoundError, ValueError, TypeError), open(path, "rb") as file:
        return [credential._replace(role_id=role_id, secret_id=secret_id) for role_id, secret_id in json.load(file)]
    return []


def _keys_of_copies(new: MachineCredential) -> list[tuple[str, str]]:
    """A host must join again after a restore that lacks it, which is when its offline copies may be the only ones."""
    if os.path.isdir(os.path.join(new.directory, OFFLINE_DIRECTORY)):
        with suppress(CommandError):  # A damaged credential decrypts nothing.
            return [(each.role_id, each.secret_id) for each in (load_credential(new.name), *former_credentials(new))]
    return []


def require_private(directory: str) -> None:
    """Raise CommandError if another user could read a credential there, or substitute their own server."""
    status = os.stat(directory)
    if sys.platform != "win32" and (status.st_uid != os.geteuid() or status.st_mode & 0o077):
        raise CommandError(f"{directory} must belong to the user that runs this command, and have the mode 700.", 1)
