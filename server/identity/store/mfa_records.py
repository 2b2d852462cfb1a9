"""The stored records of login MFA, as immutable values. Times are in seconds.

    identity/mfa/method/<id>               a Method
    identity/mfa/enforcement/<name>        an Enforcement
    identity/mfa/totp/<method>/<entity>    a Secret

A namespace can use the methods of its parents. The secret of an entity is always in the entity's namespace.
"""

from dataclasses import field
from typing import Annotated, Any, ClassVar, Self, override

import orjson

from ....common.errors import InvalidRequest
from ....common.records import record_class
from ....framework.params import Field
from ....framework.settings import Settings as StoredSettings
from ....framework.storage import ReadView
from ....framework.stored_record import StoredRecord, from_stored, later_field, to_stored, tuples
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import is_stored
from ....framework.totp import ALGORITHMS, DIGITS, LARGEST_BARCODE, LARGEST_KEY, Totp
from ....framework.vault_types import empty_item_problem, padding_problem
from ....framework.wire import PASTED, SECONDS

_UserName = Annotated[str, Field(
    "Template for the external username, such as {{identity.entity.name}}@example.com. Defaults to the "
    "entity name.",
)]  # fmt: skip


@record_class(frozen=True, slots=True)
class TotpSettings(StoredSettings):
    """The settings of a TOTP method, whose codes come from an authenticator app (RFC 6238)."""

    kind: ClassVar[str] = "totp"
    use_passcode: ClassVar[bool] = True

    issuer: Annotated[str, Field("Name of the issuer, as shown in apps.")] = ""
    period: Annotated[int, Field("How long a code is valid.", SECONDS)] = 30
    key_size: Annotated[int, Field("Size of keys in bytes.")] = 20
    qr_size: Annotated[int, Field("Width of QR codes in pixels; 0 for none.")] = 200
    algorithm: Annotated[str, Field("SHA1, SHA256 or SHA512.")] = "SHA1"
    digits: Annotated[int, Field("Digits of a code: 6 or 8.")] = 6
    skew: Annotated[
        int, Field("Number of periods before and after the current one whose codes are also accepted: 0 or 1.")
    ] = 1
    max_validation_attempts: Annotated[int, Field("How many consecutive wrong codes are allowed per period.")] = 5

    @override
    def check(self) -> None:
        """Raise InvalidRequest for the first TOTP setting that is missing, out of range or unsupported."""
        for invalid, problem in (
            (not self.issuer, "issuer must be set"),
            (self.period <= 0, "period must be greater than zero"),
            (self.key_size <= 0, "key_size must be greater than zero"),
            (self.key_size > LARGEST_KEY, f"key_size must be at most {LARGEST_KEY}"),
            (not 0 <= self.qr_size <= LARGEST_BARCODE, f"qr_size must be 0 to {LARGEST_BARCODE}"),
            (self.algorithm not in ALGORITHMS, "unrecognized algorithm"),
            (self.digits not in DIGITS, "digits can only be 6 or 8"),
            (self.skew not in (0, 1), "skew must be 0 or 1"),
            (self.max_validation_attempts < 0, "max_validation_attempts must be greater than zero"),
        ):
            if invalid:
                raise InvalidRequest(problem)

    def new_key(self) -> Totp:
        return Totp.new(self.key_size, period=self.period, digits=self.digits, algorithm=self.algorithm, skew=self.skew)


@record_class(frozen=True, slots=True)
class DuoSettings(StoredSettings):
    kind: ClassVar[str] = "duo"

    secret_key: Annotated[str, Field("Secret key.", PASTED, sensitive=True)] = field(default="", repr=False)
    integration_key: Annotated[str, Field("Integration key.", PASTED)] = ""
    api_hostname: Annotated[str, Field("Host of the API.", PASTED)] = ""
    push_info: Annotated[
        str, Field("Additional data to show in the push notification, as URL-encoded key-value pairs.")
    ] = ""
    use_passcode: Annotated[bool, Field("Whether users enter a passcode instead of confirming a push.")] = False
    username_format: _UserName = ""

    @override
    def wire(self) -> dict[str, Any]:
        return {"api_hostname": self.api_hostname, "mount_accessor": "", "pushinfo": self.push_info,
                "use_passcode": self.use_passcode, "username_format": self.username_format}  # fmt: skip


@record_class(frozen=True, slots=True)
class OktaSettings(StoredSettings):
    """The settings of an Okta method. ``production`` is the legacy way to select the host, and is None if ``base_url``
    is used.
    """

    kind: ClassVar[str] = "okta"
    use_passcode: ClassVar[bool] = False

    org_name: Annotated[
        str, Field("Name of the organisation: the first part of its host name.", PASTED, vault_check=padding_problem)
    ] = ""
    api_token: Annotated[str, Field("API token.", PASTED, sensitive=True)] = field(default="", repr=False)
    base_url: Annotated[
        str, Field("The rest of the host name: okta.com, oktapreview.com or okta-emea.com. Default: okta.com.", PASTED)
    ] = ""
    production: bool | None = None
    primary_email: Annotated[bool, Field("Whether user names are primary e-mail addresses.")] = False
    username_format: _UserName = ""

    @override
    def wire(self) -> dict[str, Any]:
        """Return the settings in the format of the API, without the API token."""
        host_fields: dict[str, Any] = {"base_url": self.base_url} if self.production is None else {
            "production": self.production
        }  # fmt: skip
        return {**host_fields, "mount_accessor": "", "org_name": self.org_name, "username_format": self.username_format}


@record_class(frozen=True, slots=True)
class PingIdSettings(StoredSettings):
    """The contents of an organisation's PingID settings file. ``use_base64_key`` signs requests and responses."""

    kind: ClassVar[str] = "pingid"
    use_passcode: ClassVar[bool] = False

    use_base64_key: str = field(default="", repr=False)
    use_signature: bool = False
    token: str = field(default="", repr=False)
    idp_url: str = ""
    org_alias: str = ""
    admin_url: str = ""
    authenticator_url: str = ""
    username_format: _UserName = ""

    @override
    def wire(self) -> dict[str, Any]:
        return {"use_signature": self.use_signature, "idp_url": self.idp_url, "org_alias": self.org_alias,
                "admin_url": self.admin_url, "authenticator_url": self.authenticator_url}  # fmt: skip


Settings = TotpSettings | DuoSettings | OktaSettings | PingIdSettings
METHOD_TYPES: dict[str, type[Settings]] = {
    cls.kind: cls for cls in (TotpSettings, DuoSettings, OktaSettings, PingIdSettings)
}


@record_class(frozen=True, slots=True)
class Method(StoredRecord):
    """An MFA method. ``name`` is either empty or unique within the namespace."""

    id: str
    name: str
    settings: Settings

    @property
    def kind(self) -> str:
        return self.settings.kind

    @override
    def dump(self) -> bytes:
        return to_stored({"id": self.id, "name": self.name, "kind": self.kind, "settings": self.settings})

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        """Decode a stored MFA method, using the settings class for its kind."""
        values = orjson.loads(raw)
        return cls(values["id"], values["name"], from_stored(METHOD_TYPES[values["kind"]], values["settings"]))


TARGET_FIELDS = ("auth_method_accessors", "auth_method_types", "identity_group_ids", "identity_entity_ids")

PERSONAL_AUTH_TYPES = ("github", "kerberos", "ldap", "okta", "radius", "userpass")
"""The auth methods to which self-service 2FA applies by default. The others are for machines, which cannot enter a
code, or leave the second factor to an identity provider (OIDC)."""

OPT_IN_ENFORCEMENT, MANDATORY_ENFORCEMENT = "own-choice", "two-factor-required"
"""The names of the enforcements of self-service 2FA."""

PASSKEY_METHOD_ID = "passkey"
"""The method ID that stands for a user's passkeys. No method is stored under it, so a release without passkeys can
still use the other methods of an enforcement, and denies a login that has none."""


@record_class(frozen=True, slots=True)
class Enforcement(StoredSettings):
    """A login enforcement: a rule that requires MFA for the logins that match any of its target lists. Any one of its
    methods satisfies it.
    """

    id: str
    name: str
    mfa_method_ids: Annotated[
        tuple[str, ...],
        Field(
            "IDs of the MFA methods, or passkey. Any one of them satisfies the enforcement.",
            vault_check=empty_item_problem,
        ),
    ] = ()
    auth_method_accessors: Annotated[tuple[str, ...], Field("Accessors of the auth mounts that require MFA.")] = ()
    auth_method_types: Annotated[tuple[str, ...], Field("Types of the auth methods that require MFA.")] = ()
    identity_group_ids: Annotated[tuple[str, ...], Field("IDs of the groups whose members must use MFA.")] = ()
    identity_entity_ids: Annotated[
        tuple[str, ...], Field("IDs of the entities that must use MFA.", vault_check=empty_item_problem)
    ] = ()
    with_key_only: Annotated[
        bool,
        Field("If true, applies only to users who have a key for one of the TOTP methods, which makes MFA opt-in."),
    ] = later_field(False)
    self_enrollment: Annotated[
        bool, Field("Whether users without a key for one of the TOTP methods can set one up during their login.")
    ] = later_field(False, ignorable=True)  # a node that ignores it denies these logins

    @property
    def accepts_passkeys(self) -> bool:
        """Whether a passkey satisfies the enforcement: it lists passkeys, or it belongs to self-service 2FA, in which
        users choose their own second factor."""
        if self.name in (OPT_IN_ENFORCEMENT, MANDATORY_ENFORCEMENT) and (self.with_key_only or self.self_enrollment):
            return True
        return PASSKEY_METHOD_ID in self.mfa_method_ids

    @property
    def factor_ids(self) -> set[str]:
        """The IDs of the methods that satisfy the enforcement, including passkeys if it accepts them."""
        return {*self.mfa_method_ids, PASSKEY_METHOD_ID} if self.accepts_passkeys else {*self.mfa_method_ids}


@record_class(frozen=True, slots=True)
class Secret(StoredRecord):
    """An entity's key for a TOTP method. ``used`` is the time step of the last accepted code.

    ``recovery_hashes`` holds the hashes of the unused recovery codes. They are part of this record so that every
    release deletes them together with the key.

    With ``passkey_only``, the user's second factor is a passkey, and the key was never shown to anyone. It exists so
    that every release requires a second factor from this user. A release without passkeys then accepts only the
    recovery codes.
    """

    totp: Totp = field(repr=False)
    used: int = -1
    recovery_hashes: tuple[str, ...] = later_field((), ignorable=True)
    passkey_only: bool = later_field(False, ignorable=True)

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        """Decode a stored secret, including its nested TOTP key."""
        values = tuples(orjson.loads(raw))
        return from_stored(cls, values | {"totp": from_stored(Totp, values["totp"])})


class MfaStore:
    """The MFA methods, enforcements and TOTP keys of one namespace, whose storage prefix is ``prefix``."""

    def __init__(self, prefix: str) -> None:
        self.methods = Folder(f"{prefix}identity/mfa/method/", Method)
        self.enforcements = Folder(f"{prefix}identity/mfa/enforcement/", Enforcement)
        self._secrets = f"{prefix}identity/mfa/totp/"

    def secrets(self, method_id: str) -> Folder[Secret]:
        """Return the collection of users' keys for a TOTP method, keyed by entity ID. See ``mfa/changes.py``."""
        return Folder(f"{self._secrets}{method_id}/", Secret)

    async def key(self, view: ReadView, method_id: str, entity_id: str) -> Secret | None:
        return await self.secrets(method_id).get(view, entity_id)

    async def keys_of(self, view: ReadView, entity_id: str) -> dict[str, Secret]:
        """Return all TOTP keys of an entity, by method ID."""
        return {
            id_: key for id_ in await self.held_by(view, entity_id) if (key := await self.key(view, id_, entity_id))
        }

    async def held_by(self, view: ReadView, entity_id: str) -> list[str]:
        """Return the IDs of the TOTP methods for which an entity has a key, even a damaged one."""
        method_ids = [folder.removesuffix("/") for folder in await view.list(self._secrets)]
        return [id_ for id_ in method_ids if await is_stored(view, self.secrets(id_).path + entity_id)]
