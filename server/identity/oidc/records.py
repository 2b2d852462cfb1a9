"""The stored records of OIDC, as immutable values. They are at ``oidc/<kind>/<name>`` in the mount.

Times are in seconds since the epoch, and lifetimes in seconds.
"""

from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any, Self, override

import orjson

from ....common.formats.redirect_uris import is_allowed_redirect
from ....common.records import record_class
from ....framework import Field
from ....framework.settings import Settings
from ....framework.storage import ReadView
from ....framework.stored_record import from_stored, later_field, tuples
from ....framework.toolkit.folder import Folder
from ....framework.vault_types import no_problem
from ....framework.wire import SECONDS
from ..store.records import Profile
from ..store.refresh_grants import RefreshGrant
from .protected_addresses import CALLBACK_PATH, MAX_HOST_LENGTH, host_of, is_wildcard, origin_at
from .signing import KeyPair

DAY = 86400
ANY = "*"
GATE_PROVIDER = "default"  # through which users log in to protected applications
GATE_LOGIN_SECONDS = 30 * DAY


@record_class(frozen=True, slots=True)
class Key(Settings):
    """A named key, with the signing pair, the next pair (already published), and retired public keys."""

    algorithm: Annotated[str, Field("Signing algorithm: RS256, RS384, RS512, ES256, ES384, ES512 or EdDSA.")] = "RS256"
    rotation_period: Annotated[int, Field("How often to rotate the signing key.", SECONDS)] = DAY
    verification_ttl: Annotated[int, Field("How long to publish a retired signing key.", SECONDS)] = DAY
    allowed_client_ids: Annotated[
        tuple[str, ...], Field("Client IDs of the roles and clients that may sign with the key. Use * to allow all.")
    ] = ()
    next_rotation: float = 0.0
    signing: KeyPair | None = None  # None for the default key before its first use
    following: KeyPair | None = None
    # Pairs of the time until which a JWK is published, and the JWK. After that time, it only verifies logout requests.
    retired: tuple[tuple[float, Mapping[str, str]], ...] = ()

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        """Decode a stored key, including its key pairs and retired public keys."""
        values = tuples(orjson.loads(raw))
        for name in ("signing", "following"):
            values[name] = values[name] and from_stored(KeyPair, values[name])
        values["retired"] = tuple((until, jwk) for until, jwk in values["retired"])
        return from_stored(cls, values)

    def jwks(self, now: float) -> list[Mapping[str, str]]:
        """Return the public keys that currently verify this key's tokens: the current, next and unexpired retired
        ones.
        """
        current = [pair.jwk for pair in (self.signing, self.following) if pair]
        return current + [jwk for until, jwk in self.retired if until > now]

    def allows(self, client_id: str) -> bool:
        return ANY in self.allowed_client_ids or client_id in self.allowed_client_ids


@record_class(frozen=True, slots=True)
class Role(Settings):
    key: Annotated[str, Field("Name of the key that signs the tokens.")] = ""
    client_id: Annotated[str, Field("Audience of the tokens. Defaults to a random ID.")] = ""
    template: Annotated[str, Field("Additional claims, as a JSON template, optionally in base64.")] = ""
    ttl: Annotated[int, Field("How long a token is valid.", SECONDS)] = DAY


@record_class(frozen=True, slots=True)
class Config(Settings):
    issuer: Annotated[str, Field(
        "Scheme, host and optional port of the issuer in identity tokens; by default the server's own address.",
    )] = ""  # fmt: skip


@record_class(frozen=True, slots=True)
class Assignment(Settings):
    """The entities and groups that may log in to a client."""

    entity_ids: Annotated[tuple[str, ...], Field("IDs of the assigned entities.")] = ()
    group_ids: Annotated[tuple[str, ...], Field("IDs of the assigned groups.")] = ()


@record_class(frozen=True, slots=True)
class Scope(Settings):
    template: Annotated[str, Field("The claims, as a JSON template, optionally in base64.")] = ""
    description: Annotated[str, Field("Description of the scope.")] = ""


@record_class(frozen=True, slots=True)
class Client(Settings):
    """An application that authenticates its users with this server."""

    client_id: Annotated[str, Field(
        "ID of the client: up to 128 letters, digits, dots, hyphens and underscores, and not a UUID. Defaults to a "
        "random ID. It cannot be changed later. If a key, provider or role already names the ID, you need update on "
        "that object. A client with the ID of a deleted one gets a new secret, and the old codes and tokens stay "
        "invalid.",
    )] = ""  # fmt: skip
    client_secret: str = field(default="", repr=False)  # empty for a public client
    key: Annotated[str, Field("Name of the key that signs the tokens. It cannot be changed later.")] = "default"
    redirect_uris: Annotated[tuple[str, ...], Field(
        "Allowed redirect URIs. A request must use one of them exactly, except for the port of a loopback address.",
    )] = ()  # fmt: skip
    assignments: Annotated[
        tuple[str, ...], Field("Assignments of entities and groups that may log in; allow_all allows everybody.")
    ] = ()
    client_type: Annotated[str, Field(
        "Client type: confidential (uses a client secret, and optionally PKCE) or public (must use PKCE). It cannot be "
        "changed later.",
    )] = "confidential"  # fmt: skip
    id_token_ttl: Annotated[int, Field("How long an ID token is valid.", SECONDS)] = DAY
    access_token_ttl: Annotated[int, Field("How long an access token is valid.", SECONDS)] = DAY
    authorization_code: Annotated[
        bool, Field("If true, users can log in with the authorization code flow.", vault_check=no_problem)
    ] = True
    client_credentials: Annotated[
        bool,
        Field(
            "If true, the client can obtain its own tokens with the client credentials flow.", vault_check=no_problem
        ),
    ] = False
    protected_address: Annotated[str, Field(
        "For an application without a login of its own: its address, as https://HOST or https://*.DOMAIN. A reverse "
        "proxy then checks each request at /gate/NAME, and the client gets no tokens. It cannot be added or removed "
        "later.",
    )] = later_field("")  # fmt: skip
    require_mfa: Annotated[bool, Field(
        "For a protected application: if true, a login needs a second factor or a passkey. Turning it on ends the "
        "existing logins.", vault_check=no_problem,
    )] = later_field(False)  # fmt: skip
    login_ttl: Annotated[int, Field(
        "For a protected application: how long after logging in to Caveau a user must do so again. With 0, a login to "
        "the application lasts 30 days. Shortening it ends the existing logins.",
        SECONDS, vault_check=no_problem,
    )] = later_field(0)  # fmt: skip
    excluded_hosts: tuple[str, ...] = later_field(())  # the hosts of other applications under a wildcard address
    # A node can safely ignore the following fields, because it then issues and reveals less.
    public_paths: Annotated[tuple[str, ...], Field(
        "For a protected application: paths that need no login. Each is exact, such as /health, or a prefix, such as "
        "/api/*.",
    )] = later_field((), ignorable=True)  # fmt: skip
    upstream: Annotated[str, Field(
        "For a protected application: the URL at which the proxy reaches it. Only the generated configuration uses it.",
    )] = later_field("", ignorable=True)  # fmt: skip
    standard_scopes: Annotated[
        bool, Field("If true, the client can request the built-in scopes profile, email and groups.")
    ] = later_field(False, ignorable=True)
    refresh_token_ttl: Annotated[int, Field(
        "How long after a login the client can refresh its tokens. With 0, it gets no refresh tokens.", SECONDS,
        vault_check=no_problem,
    )] = later_field(0, ignorable=True)  # fmt: skip
    refresh_token_reuse_interval: Annotated[int, Field(
        "How long a used refresh token is still accepted, for clients that refresh concurrently. At most 60 seconds.",
        SECONDS, vault_check=no_problem,
    )] = later_field(0, ignorable=True)  # fmt: skip
    post_logout_redirect_uris: Annotated[
        tuple[str, ...], Field("URIs to which the client may have users redirected after a logout.")
    ] = later_field((), ignorable=True)
    display_name: Annotated[str, Field(
        "Name that users see on their dashboard and on the login page. Defaults to the client's name. A name of more "
        "than 64 characters is ignored with a warning.",
    )] = later_field("", ignorable=True)  # fmt: skip
    # Random if the client ID was chosen. It distinguishes the client from a deleted one that had the same ID.
    # A protected application gets a new one with each new address, and when its rules for logins become stricter.
    instance: str = later_field("", ignorable=True)

    @property
    def uses_extensions(self) -> bool:
        """Whether the client has a setting that Vault lacks. Other clients get exactly Vault's claims and tokens."""
        return bool(
            self.standard_scopes or self.refresh_token_ttl or self.post_logout_redirect_uris or self.protected_address
        )

    @property
    def has_redirect(self) -> bool:
        return bool(self.protected_address or self.redirect_uris)

    def gate_origin(self, host: str, login_host: str) -> str:
        """Return this protected application's origin at a visitor's host, or "" if the host is not one of its own."""
        origin = origin_at(self.protected_address, host) if len(host) <= MAX_HOST_LENGTH else ""
        if is_wildcard(self.protected_address) and host_of(origin) in (login_host, *self.excluded_hosts):
            return ""
        return origin

    def allows_redirect(self, uri: str, login_host: str) -> bool:
        if not self.protected_address:
            return is_allowed_redirect(uri, self.redirect_uris)
        origin = self.gate_origin(uri.removeprefix("https://").partition("/")[0], login_host)
        return bool(origin) and uri == origin + CALLBACK_PATH

    def has_gate_login(self, grant: RefreshGrant) -> bool:
        """Return whether a grant is a login to this protected application, since it got its current address."""
        return self.is_same(grant.client_id, grant.client_instance)

    @override
    def wire(self) -> dict[str, Any]:
        """Omit some settings unless they are set, so that they do not change the responses for other clients."""
        optional = ["display_name", "upstream"]
        if not self.protected_address:
            optional += "protected_address", "public_paths", "require_mfa", "login_ttl"
        return {name: value for name, value in Settings.wire(self).items() if value or name not in optional}

    def is_same(self, client_id: str, instance: str) -> bool:
        """Return whether a code or token that records this client ID and instance was issued to this client."""
        return (client_id, instance) == (self.client_id, self.instance)


@record_class(frozen=True, slots=True)
class Provider(Settings):
    issuer: Annotated[str, Field(
        "Scheme, host and optional port at which clients reach this server. Defaults to the server's "
        "address.",
    )] = ""  # fmt: skip
    allowed_client_ids: Annotated[
        tuple[str, ...], Field("IDs of the clients that may use the provider. Use * to allow all.")
    ] = ()
    scopes_supported: Annotated[tuple[str, ...], Field("Scopes that applications can request.")] = ()
    instance: str = later_field("", ignorable=True)  # random for each new issuer

    def allows(self, client_id: str) -> bool:
        return ANY in self.allowed_client_ids or client_id in self.allowed_client_ids


@record_class(frozen=True, slots=True)
class Code(Settings):
    """An issued authorization code, without the code itself. ``auth_time`` is 0 if the claim is omitted."""

    provider: str
    client_id: str
    entity_id: str
    redirect_uri: str
    scopes: tuple[str, ...]
    expires: float
    nonce: str = ""
    code_challenge: str = ""
    code_challenge_method: str = ""
    auth_time: int = 0
    # key of the user's token; empty unless that is a direct login and the client uses extensions
    session: str = later_field("", ignorable=True)
    client_instance: str = later_field("")
    # A used code is kept for as long as its tokens are valid, so that a second use can revoke them.
    is_used: bool = later_field(False)
    grant_name: str = later_field("")  # set if the code was exchanged for a refresh token
    source: str = later_field("", ignorable=True)  # see ``session.source_token``
    is_delegated: bool = later_field(False, ignorable=True)  # the user's token is not a direct login
    has_mfa: bool = later_field(False, ignorable=True)  # as in ``RefreshGrant``
    browser_id: str = later_field("")  # for a protected application; see ``store/browsers.py``
    login_site: str = later_field("", ignorable=True)  # as in ``RefreshGrant``


class OidcCollections:
    """The OIDC record collections of a mount, by kind. Each mount has its own instance, because decoded records are
    cached.
    """

    def __init__(self) -> None:
        self.keys = Folder("oidc/key/", Key, {"default": Key(allowed_client_ids=(ANY,))})
        self.roles = Folder("oidc/role/", Role)
        self.settings = Folder("oidc/config/", Config, {"issuer": Config()})
        self.assignments = Folder("oidc/assignment/", Assignment, {"allow_all": Assignment((ANY,), (ANY,))})
        self.scopes = Folder("oidc/scope/", Scope)
        self.clients = Folder("oidc/client/", Client)
        self.providers = Folder("oidc/provider/", Provider, {"default": Provider(allowed_client_ids=(ANY,))})
        self.codes = Folder("oidc/code/", Code)

    async def is_assigned(self, view: ReadView, client: Client, identity: Profile) -> bool:
        """Return whether a client's assignments include the entity, directly or through a group."""
        for name in client.assignments:
            assignment = await self.assignments.get(view, name) or Assignment()
            if ANY in assignment.entity_ids or identity.id in assignment.entity_ids:
                return True
            if any(group.id in assignment.group_ids for group in identity.groups):
                return True
        return False
