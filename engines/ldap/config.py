"""The configuration of the engine: the connection to the directory, and the settings for password rotation."""

import re
from collections.abc import Sequence
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field
from ...framework.clients.ldap import settings as shared
from ...framework.clients.ldap.settings import DirectorySettings
from ...framework.toolkit.schedules import AutomatedRotation

KEY = "config"
_USER_ATTRIBUTE_BY_SCHEMA = {"openldap": "cn", "ad": "userPrincipalName", "racf": "racfid"}
_ATTRIBUTE_NAME = re.compile(r"[A-Za-z0-9][\w.;-]*", re.ASCII)
_CREDENTIAL_TYPES = ("password", "phrase")
_REPLICATION_SECONDS = 86400.0  # How long some replicas may accept only the previous password.
_ONLY_IF_SET = ("password_policy", "length", "self_managed")


@record_class(frozen=True, slots=True)
class Config(AutomatedRotation, DirectorySettings):
    """The stored configuration. The rotation schedule applies to ``bindpass``."""

    url: shared.Url = shared.DEFAULT_URL
    binddn: Annotated[
        str, Field("DN of the account that manages the others; with upndomain, its name without the domain.")
    ] = ""
    bindpass: shared.BindPassword = field(default="", repr=False)
    userdn: Annotated[str, Field("Base DN under which to search for users.")] = ""
    userattr: Annotated[
        str, Field("Attribute that contains the username. Defaults to cn, userPrincipalName (ad) or racfid (racf).")
    ] = ""
    upndomain: Annotated[str, Field("Domain of the accounts in Active Directory: log in as BINDDN@UPNDOMAIN.")] = ""
    schema: Annotated[
        str,
        Field(
            "Directory schema: openldap, ad for Active Directory, or racf.", choices=tuple(_USER_ATTRIBUTE_BY_SCHEMA)
        ),
    ] = "openldap"
    credential_type: Annotated[
        str, Field("For racf, whether to rotate passwords or password phrases.", choices=_CREDENTIAL_TYPES)
    ] = "password"
    password_policy: Annotated[
        str, Field("Password policy for new passwords. By default, they have 64 characters.", names_policy="password")
    ] = ""
    length: Annotated[int, Field("Length of new passwords without a policy.", deprecated=True)] = 0
    starttls: shared.StartTls = False
    insecure_tls: shared.InsecureTls = False
    tls_min_version: shared.LowestTls = "tls12"
    tls_max_version: shared.HighestTls = "tls12"
    certificate: shared.Certificate = ""
    client_tls_cert: shared.ClientCertificate = ""
    client_tls_key: shared.ClientKey = field(default="", repr=False)
    request_timeout: shared.RequestTimeout = shared.REQUEST_SECONDS
    connection_timeout: shared.ConnectionTimeout = shared.CONNECTION_SECONDS
    skip_static_role_import_rotation: Annotated[
        bool, Field("If true, do not rotate an account's password when its static role is created.")
    ] = False
    self_managed: Annotated[
        bool, Field("If true, no binddn is used: each static role's account rotates its own password.")
    ] = False
    last_bindpass: str = field(default="", repr=False)
    rotated: float = 0.0  # When last_bindpass was replaced.

    @property
    def user_attribute(self) -> str:
        """The attribute that holds usernames: ``userattr``, or the default for the schema."""
        return self.userattr or _USER_ATTRIBUTE_BY_SCHEMA[self.schema]

    @property
    def bind_name(self) -> str:
        """The name to bind with: ``binddn`` if it is a DN, otherwise its user principal name."""
        return self.principal(self.binddn) if "=" not in self.binddn else self.binddn

    def principal(self, name: str) -> str:
        """Return ``name@upndomain`` if ``upndomain`` is set and ``name`` has no domain, and otherwise ``name``."""
        return f"{name}@{self.upndomain}" if self.upndomain and "@" not in name else name

    def bind_passwords(self, pending: Sequence[str], now: float) -> list[str]:
        """Return the passwords that the directory may accept, the most likely first."""
        last = [self.last_bindpass] if now < self.rotated + _REPLICATION_SECONDS else []
        return [self.bindpass, *reversed(pending), *last]

    def with_password(self, password: str, now: float) -> Config:
        """Return a copy with a rotated ``bindpass``, which keeps the previous one and schedules the next rotation."""
        return replace(
            self, bindpass=password, last_bindpass=self.bindpass, rotated=now, due=self.due_after(now)
        )  # fmt: skip

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is wrong."""
        AutomatedRotation.check(self)
        self.check_directory()
        if self.self_managed:
            if self.binddn or self.bindpass:
                raise InvalidRequest("self_managed and binddn or bindpass are mutually exclusive")
        elif not self.binddn:
            raise InvalidRequest(
                "binddn is required: set it to the DN of the account that changes the other accounts' passwords"
            )
        if not _ATTRIBUTE_NAME.fullmatch(self.user_attribute):
            raise InvalidRequest(f"userattr {self.userattr[:64]!r} is not the name of an attribute")
        if self.password_policy and self.length:
            raise InvalidRequest("cannot set both 'password_policy' and 'length'")
        if self.length and not 8 <= self.length <= 255:
            raise InvalidRequest("length must be 8 to 255")
        if self.due_after(0.0) and not self.bindpass:
            raise InvalidRequest("there is no password to rotate: set binddn and bindpass first")

    def warnings(self) -> list[str]:
        """Return warnings about settings with which the engine cannot work."""
        warnings = []
        if not self.bindpass and not self.self_managed:
            warnings.append("bindpass is missing: the directory cannot be used without it")
        if self.schema == "ad" and not self.encrypted:
            warnings.append("Active Directory changes passwords only over TLS: use an ldaps:// URL or starttls")
        return warnings

    @override
    def wire(self) -> dict[str, Any]:
        """Return the configuration as API response data, with the time of the last ``bindpass`` rotation, and without
        the client TLS certificate or unset optional fields.
        """
        data = AutomatedRotation.wire(self)
        for name in ("client_tls_cert", *(name for name in _ONLY_IF_SET if not data[name])):
            del data[name]
        if self.rotated:
            data["last_bind_password_rotation"] = rfc3339(self.rotated)
        return data | {"userattr": self.user_attribute}
