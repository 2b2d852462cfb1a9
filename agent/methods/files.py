"""Auto-auth methods that read credentials from files.

The files are read again for each login. Credentials whose file was deleted after reading are kept in memory.
"""

import logging
import os
from dataclasses import field
from pathlib import Path
from typing import Any, override

from ...cli.http.client import Client
from ...common.logs.logs import values
from ...common.records import record_class
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text
from ...server.config.directives import directive
from ...server.config.values import FLAG, SECONDS, TEXT
from .method import CREDENTIAL_POLL_SECONDS, Method, NoCredentials

_log = logging.getLogger("caveau.agent.auth")

SERVICE_ACCOUNT_TOKEN = "/var/run/secrets/kubernetes.io/serviceaccount/token"


def read_credential_file(path: str) -> str:
    """Return the stripped text of a file, or an empty string if it does not exist.

    Raises NoCredentials if the file is not text, and OSError if it cannot be read.
    """
    try:
        return decode_file_text(Path(path).read_bytes()).strip()
    except FileNotFoundError:
        return ""
    except UnicodeDecodeError:
        raise NoCredentials(f"{path} {NOT_TEXT_MESSAGE}") from None


@record_class(slots=True)
class _FileSecret:
    """A secret from a file. ``text`` is the last known one."""

    text: str = field(default="", repr=False)
    _last_read: str = field(default="", repr=False)  # as it was in the file

    def fetch(self, path: str, description: str, remove: bool, follow: bool = False) -> bool:
        """Read the file, and delete it if ``remove`` is set. If it is a symbolic link, ``follow`` deletes its target
        instead. Returns whether there is a new secret in it."""
        text = read_credential_file(path)
        if text and remove:
            try:
                os.unlink(os.path.realpath(path) if follow else path)
            except OSError as error:  # for example in a read-only Kubernetes volume
                _log.warning(
                    "cannot delete the %s after reading", description, extra=values(path=path, error=error.strerror)
                )
        if not (text or self.text):
            raise NoCredentials(f"no {description} found in {path}")
        if not text or text == self._last_read:
            return False
        self.text = self._last_read = text
        return True

    def has_changed(self, path: str) -> bool:
        """Return whether the file has a secret other than the one last read."""
        return read_credential_file(path) not in ("", self._last_read)


class _SingleSecretMethod(Method):
    """An auth method with a single secret in a file. Subclasses declare the directives."""

    what: str
    path: str
    remove = False
    follow = False
    secret: _FileSecret

    def read_secret(self) -> str:
        """Read the file again, and return the most recent secret."""
        self.secret.fetch(self.path, self.what, self.remove, self.follow)
        return self.secret.text

    @override
    def has_new_credentials(self) -> bool:
        return self.secret.has_changed(self.path)


@record_class(slots=True, kw_only=True)
class Jwt(_SingleSecretMethod):
    role: str = directive(TEXT, "")
    path: str = directive(TEXT, "")
    remove: bool = directive(FLAG, True, "remove_jwt_after_reading")
    follow: bool = directive(FLAG, False, "remove_jwt_follows_symlinks")
    check_seconds: float = directive(SECONDS, CREDENTIAL_POLL_SECONDS, "jwt_read_period")
    secret: _FileSecret = field(default_factory=_FileSecret)
    what = "token"
    required = ("path", "role")

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        return "login", {"role": self.role, "jwt": self.read_secret()}


@record_class(slots=True, kw_only=True)
class Password(_SingleSecretMethod):
    """Any auth method that takes a username and a password."""

    username: str = directive(TEXT, "")
    path: str = directive(TEXT, "", "password_file_path")
    remove: bool = directive(FLAG, True, "remove_password_after_reading")
    follow: bool = directive(FLAG, False, "remove_password_follows_symlinks")
    check_seconds: float = directive(SECONDS, CREDENTIAL_POLL_SECONDS, "password_read_period")
    secret: _FileSecret = field(default_factory=_FileSecret)
    what = "password"
    required = ("username", "password_file_path")

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        return f"login/{self.username}", {"password": self.read_secret()}


@record_class(slots=True, kw_only=True)
class TokenFile(_SingleSecretMethod):
    """An existing token. It is looked up instead of a login."""

    path: str = directive(TEXT, "", "token_file_path")
    secret: _FileSecret = field(default_factory=_FileSecret)
    what = "token"
    required = ("token_file_path",)

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        return "", {"token": self.read_secret()}


@record_class(slots=True, kw_only=True)
class Kubernetes(Method):
    role: str = directive(TEXT, "")
    token_path: str = directive(TEXT, SERVICE_ACCOUNT_TOKEN)
    required = ("role",)

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        """Return the login path and a body with the role and the service account token from its file. Raises
        NoCredentials if there is no token.
        """
        path = self.token_path or SERVICE_ACCOUNT_TOKEN
        if not (token := read_credential_file(path)):
            raise NoCredentials(f"no token found in {path}")
        return "login", {"role": self.role, "jwt": token}


@record_class(slots=True, kw_only=True)
class AppRole(Method):
    role_id_file_path: str = directive(TEXT, "")
    secret_id_file_path: str = directive(TEXT, "")
    remove_secret_id_file_after_reading: bool = directive(FLAG, True)
    secret_id_response_wrapping_path: str = directive(TEXT, "")
    role_id: _FileSecret = field(default_factory=_FileSecret)
    secret_id: _FileSecret = field(default_factory=_FileSecret)
    wrapped: str = field(default="", repr=False)  # a wrapping token that has not been unwrapped yet
    required = ("role_id_file_path",)

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        """Return the login path and a body with the role ID and the secret ID from their files. If so configured,
        delete the secret ID file after reading it, and unwrap the secret ID through ``client``.
        """
        self.role_id.fetch(self.role_id_file_path, "role id", remove=False)
        params = {"role_id": self.role_id.text}
        if self.secret_id_file_path:
            remove = self.remove_secret_id_file_after_reading
            if self.secret_id.fetch(self.secret_id_file_path, "secret id", remove):
                self.wrapped = self.secret_id.text if self.secret_id_response_wrapping_path else ""
            if self.wrapped:
                self.secret_id.text = self._unwrap_secret_id(client, self.wrapped)
                self.wrapped = ""
            params["secret_id"] = self.secret_id.text
        return "login", params

    def _unwrap_secret_id(self, client: Client, token: str) -> str:
        """Unwrap a secret ID. Raises NoCredentials if the wrapping token was not created by the expected path."""
        expected = self.secret_id_response_wrapping_path.strip("/")
        lookup = client.write("sys/wrapping/lookup", {"token": token}) or {}
        path = (lookup.get("data") or {}).get("creation_path")
        if path != expected:
            raise NoCredentials(
                f"the wrapped secret ID was created by {path}, not by {expected}: it may have been intercepted"
            )
        secret = client.with_settings(token=token).write("sys/wrapping/unwrap") or {}
        secret_id = (secret.get("data") or {}).get("secret_id")
        if not isinstance(secret_id, str):
            raise NoCredentials("the wrapping token does not contain a secret ID")
        return secret_id


@record_class(slots=True, kw_only=True)
class Certificate(Method):
    name: str = directive(TEXT, "")
    ca_cert: str = directive(TEXT, "")
    client_cert: str = directive(TEXT, "")
    client_key: str = directive(TEXT, "")
    reload: bool = directive(FLAG, False)
    check_seconds: float = directive(SECONDS, CREDENTIAL_POLL_SECONDS, "reload_period")
    used: str = ""

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        """Return the login path and a body with the certificate role's name, if one is set. Record the contents of the
        client certificate, so that a change can be detected.
        """
        self.used = read_credential_file(self.client_cert) if self.client_cert else ""
        return "login", {"name": self.name} if self.name else {}

    @override
    def client(self, client: Client) -> Client:
        """Return a copy of ``client`` that uses this method's CA certificate, client certificate and key, where they
        are set.
        """
        tls_overrides = {
            name: getattr(self, name) for name in ("ca_cert", "client_cert", "client_key") if getattr(self, name)
        }
        return client.with_settings(tls=client.settings.tls._replace(**tls_overrides))

    @override
    def has_new_credentials(self) -> bool:
        return self.reload and bool(self.client_cert) and read_credential_file(self.client_cert) not in ("", self.used)
