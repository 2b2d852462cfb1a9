"""The stored configuration of a database connection, and the redaction of its secrets.

``details`` are the settings of the plugin, which the API calls ``connection_details``.
"""

import contextlib
import re
from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any, override
from urllib.parse import unquote

from ...common.errors import InvalidRequest
from ...common.formats.globs import matches
from ...common.records import record_class
from ...framework.formats.jsontext import dumps, loads
from ...framework.params import Field
from ...framework.stored_record import from_stored, later_field, to_stored
from ...framework.toolkit.schedules import AutomatedRotation
from ...framework.wire import STRINGS, parse_bool

_SECRET_SETTINGS = frozenset({"password", "private_key", "service_account_json", "pem_bundle", "pem_json"})
_PATH_OR_PEM_SETTINGS = frozenset({"client_cert", "client_key"})
_PASSWORD_IN_URL = re.compile(r"(^[^:]*:(?!//)|://[^:/?]*:)(.*)(?=@)|([?&](?:ssl)?password=)([^&]*)", re.DOTALL)
_KEYWORD_DSN = re.compile(r"\s*\w[\w ]*=")
_MYSQL_DSN = re.compile(r"@\w*[(/]")
_PASSWORD_IN_KEYWORDS = re.compile(
    r"(\b(?:(?:ssl)?password|pwd)\s*=\s*)('(?:[^'\\]|\\.)*'|.*?)(?=(?:\s|;\s*)\w[\w ]{0,40}=|;?\s*$)",
    re.DOTALL | re.IGNORECASE,
)
_PLACEHOLDERS = ("{{password}}", "'{{password}}'")


@record_class(frozen=True, slots=True)
class Connection(AutomatedRotation):
    """A stored connection. ``details`` are the plugin's settings. The rotation schedule applies to the root user."""

    plugin_name: Annotated[
        str, Field("Name of the database plugin, such as postgresql-database-plugin.", form_required=True)
    ] = ""
    plugin_version: Annotated[str, Field("Version of a registered plugin. Built-in plugins have only one version.")] = (
        ""
    )
    allowed_roles: Annotated[tuple[str, ...], Field("Roles that may use the connection. Supports * wildcards.")] = ()
    root_rotation_statements: Annotated[
        tuple[str, ...], Field("Statements that rotate the password of the root user.", STRINGS)
    ] = ()
    password_policy: Annotated[str, Field("Password policy for new passwords.", names_policy="password")] = ""
    skip_static_role_import_rotation: Annotated[
        bool, Field("If true, do not rotate a user's password when its static role is created.")
    ] = False
    details: Mapping[str, Any] = field(default_factory=dict, repr=False)
    # Whether to verify the connection before changes are stored.
    verify_connection: bool = later_field(True, ignorable=True)
    # Whether ``plugin_version`` names a registered plugin. Built-in plugins accept and ignore any version.
    is_external: bool = later_field(False, ignorable=True)

    @classmethod
    @override
    def load(cls, raw: bytes) -> Connection:
        return from_stored(cls, loads(raw))

    @override
    def dump(self) -> bytes:
        return to_stored(self)

    def check_role_allowed(self, role: str) -> None:
        """Raise InvalidRequest if ``role`` is not in the connection's ``allowed_roles``."""
        if not matches(role, self.allowed_roles):
            raise InvalidRequest(f'"{role}" is not an allowed role')

    @property
    def plugin_settings(self) -> bytes:
        """The serialized plugin name, version and details. The plugin must be reopened only if these change."""
        return dumps([self.plugin_name, self.plugin_version, self.details])

    def password_policy_for(self, credential_config: Mapping[str, Any]) -> str:
        """Return the password policy of a role on this connection."""
        return credential_config.get("password_policy") or self.password_policy

    @property
    def root_user(self) -> str:
        """The name of the root user. Raises InvalidRequest if the settings do not allow its password to be rotated."""
        username, url = str(self.details.get("username") or ""), str(self.details.get("connection_url") or "")
        if not username or (url and "{{password}}" not in url):
            raise InvalidRequest(
                "unable to rotate root credentials: set username and password, and use {{username}} and {{password}} "
                "in connection_url"
            )
        return username

    @property
    def self_managed(self) -> bool:
        """Whether the connection has no root user, so that the users of static roles rotate their own passwords."""
        return is_enabled(self.details, "self_managed")

    def with_user(self, username: str, password: str) -> Connection:
        """Return a copy of the connection that logs in as ``username``."""
        return replace(self, details={**self.details, "username": username, "password": password})

    def with_password(self, password: str) -> Connection:
        return replace(self, details={**self.details, "password": password})

    @property
    def rotation_settings(self) -> dict[str, Any]:
        """The settings for automatic rotation of the root password."""
        names = ("rotation_period", "rotation_schedule", "rotation_window", "disable_automated_rotation")
        return {name: getattr(self, name) for name in names}

    @override
    def wire(self) -> dict[str, Any]:
        """Return the connection as API response data, with secrets redacted."""
        return {
            "allowed_roles": self.allowed_roles,
            "connection_details": redact_details(self.details),
            "password_policy": self.password_policy,
            "plugin_name": self.plugin_name,
            "plugin_version": self.plugin_version,
            "root_credentials_rotate_statements": self.root_rotation_statements,
            **self.rotation_settings,
            "skip_static_role_import_rotation": self.skip_static_role_import_rotation,
            "verify_connection": self.verify_connection,
        }


def merge_details(old: Mapping[str, Any], updates: Mapping[str, Any]) -> dict[str, Any]:
    """Return the plugin settings ``old`` with ``updates`` applied.

    With ``disable_escaping``, a password for a URL arrives percent-encoded. It is stored decoded, for consistency with
    rotated root passwords, which are never encoded.
    """
    details = {**old, **updates}
    if (
        "password" in updates
        and "://" in str(details.get("connection_url"))
        and is_enabled(details, "disable_escaping")
    ):
        details["password"] = unquote(str(updates["password"]))
    return details


def is_enabled(details: Mapping[str, Any], name: str) -> bool:
    """Return whether a boolean plugin setting is true. Invalid values count as false; the plugin rejects them."""
    with contextlib.suppress(ValueError):
        return parse_bool(details.get(name, False))
    return False


def redact_details(details: Mapping[str, Any]) -> dict[str, Any]:
    """Return the plugin settings without secrets, except for those that ``private_keys`` finds."""
    redacted = {name: value for name, value in details.items() if name not in _SECRET_SETTINGS}
    for name in _PATH_OR_PEM_SETTINGS & redacted.keys():
        if "PRIVATE KEY" in str(redacted[name]):  # The setting holds the key itself rather than a file path.
            del redacted[name]
    if "connection_url" in redacted:
        redacted["connection_url"] = redact_password(str(redacted["connection_url"]))
    return redacted


def private_keys(details: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings that contain a private key, such as ``tls_certificate_key``."""
    return {
        name: value
        for name, value in details.items()
        if "PRIVATE KEY" in str(value) or (name == "tls_certificate_key" and value)
    }


def redact_password(address: str) -> str:
    """Mask the password in a URL or key/value connection string, unless it is the ``{{password}}`` placeholder."""
    keywords = _KEYWORD_DSN.match(address)
    if keywords:
        address = _PASSWORD_IN_KEYWORDS.sub(lambda match: _mask_match(match, match[1], match[2]), address)
    if not keywords or _MYSQL_DSN.search(address):  # the name of a MySQL user can look like a keyword
        address = _PASSWORD_IN_URL.sub(
            lambda match: _mask_match(match, match[1] or match[3], match[2] or match[4]), address
        )
    return address


def _mask_match(match: re.Match[str], prefix: str, password: str) -> str:
    """Return the replacement for a password match: ``prefix`` and a mask, or the match itself for a placeholder."""
    return match[0] if password in _PLACEHOLDERS else f"{prefix}xxxxx"


def connection_warnings(details: Mapping[str, Any]) -> list[str]:
    """Return warnings about plugin settings that expose secrets or lack a password."""
    warnings = []
    address = str(details.get("connection_url", ""))
    if "{{password}}" in address and not details.get("password") and not is_enabled(details, "self_managed"):
        warnings.append("password is missing: the database cannot be used without it")
    if redact_password(address) != address:
        warnings.append(
            "Password found in connection_url, use a templated url to enable root rotation and prevent read "
            "access to password information."
        )
    return warnings
