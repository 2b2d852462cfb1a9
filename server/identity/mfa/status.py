"""A user's two-factor authentication (2FA) status. It is derived from the enforcements and keys that logins use."""

import re
from typing import Any

from ....common.records import record_class
from ....framework import Response
from ....framework.totp import Totp, show_key
from ...access.policy.templating import render
from ...access.requests.request import CoreRequest
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount
from ..accounts import Accounts
from ..store.mfa_records import (
    PASSKEY_METHOD_ID,
    DuoSettings,
    Enforcement,
    OktaSettings,
    PingIdSettings,
    Secret,
    TotpSettings,
)
from ..store.records import Profile
from ..store.store import IdentityStore
from .enforcer import MfaEnforcer

_GENERATED_NAME = re.compile(r"entity_[0-9a-f]{8}.*")
_MAX_ACCOUNT_NAME_LENGTH = 64


@record_class(frozen=True, slots=True)
class Authenticator:
    """A TOTP method, and a user's key for it, if there is one."""

    method_id: str
    settings: TotpSettings
    secret: Secret | None = None

    async def generate(self, namespace: Namespace, profile: Profile, mount: Mount | None) -> tuple[Totp, Response]:
        """Generate a key without storing it, and return it with a response that has its URL and QR code. ``mount`` is
        the user's auth mount.
        """
        totp, account = self.settings.new_key(), account_name(namespace, profile, mount)
        response = await show_key(totp.url(self.settings.issuer, account), self.settings.qr_size)
        response.data.update(key=totp.key, account_name=account)
        return totp, response


@record_class(frozen=True, slots=True)
class TwoFactorStatus:
    """A user's 2FA status.

    ``enforcements`` apply to at least one of the user's logins, and ``authenticators`` are their TOTP methods, by ID.
    ``external_ids`` are their Duo, Okta and PingID methods. ``passkeys`` is the number of the user's passkeys.
    """

    enforcements: tuple[Enforcement, ...]
    authenticators: dict[str, Authenticator]
    external_ids: frozenset[str]
    passkeys: int

    @property
    def active(self) -> list[Enforcement]:
        """The enforcements that the user's logins must satisfy, which excludes the opt-in ones without a key."""
        keys = {auth.method_id for auth in self.enrolled}
        return [rule for rule in self.enforcements if not rule.with_key_only or keys & rule.factor_ids]

    @property
    def held(self) -> set[str]:
        """The IDs of the methods for which the user has a key or a passkey."""
        return {auth.method_id for auth in self.enrolled} | ({PASSKEY_METHOD_ID} if self.passkeys else set())

    @property
    def external(self) -> bool:
        """Whether one of the user's logins is subject to Duo, Okta or PingID."""
        return any(self.external_ids & rule.factor_ids for rule in self.active)

    @property
    def enrolled(self) -> list[Authenticator]:
        """The authenticators for which the user has a key."""
        return [auth for auth in self.authenticators.values() if auth.secret is not None]

    @property
    def has_app(self) -> bool:
        return any(auth.secret is not None and not auth.secret.passkey_only for auth in self.enrolled)

    @property
    def enabled(self) -> bool:
        """Whether the user has a second factor that a login requires."""
        return any((self.held | self.external_ids) & rule.factor_ids for rule in self.active)

    @property
    def needs_passkey(self) -> bool:
        """Whether one of the user's logins has no other second factor than a passkey, apart from recovery codes."""
        if any(rule.mfa_method_ids == (PASSKEY_METHOD_ID,) for rule in self.enforcements):
            return True
        return self.enabled and not (self.has_app or self.external)

    def mandatory_enforcements(self, method_id: str) -> list[Enforcement]:
        """Return the enforcements that use this method and apply even if the user has no key."""
        return [rule for rule in self.enforcements if not rule.with_key_only and method_id in rule.mfa_method_ids]

    def is_assigned(self, method_id: str) -> bool:
        """Return whether an enforcement relies on administrators to assign keys for this method."""
        return any(not enforcement.self_enrollment for enforcement in self.mandatory_enforcements(method_id))

    def wire(self) -> dict[str, Any]:
        """Return the status as response data. The fields about passkeys are included only for users who have one."""
        return {
            **({"has_app": self.has_app, "passkeys": self.passkeys} if self.passkeys else {}),
            "enabled": self.enabled,
            "required": any(not rule.with_key_only for rule in self.enforcements),
            "recovery_codes_remaining": sum(len(auth.secret.recovery_hashes) for auth in self.enrolled if auth.secret),
        }


@record_class
class TwoFactor:
    _identity: IdentityStore
    _mfa: MfaEnforcer
    _accounts: Accounts

    async def status(self, req: CoreRequest, profile: Profile) -> TwoFactorStatus:
        """Return an entity's 2FA status, considering the auth mounts on which it has an alias."""
        view = self._identity.view(req)
        enforcements = {
            enforcement.id: enforcement
            for login in await self._accounts.logins(req, profile.entity, former=False)
            if not login.is_purged
            for enforcement in self._mfa.enforcements_for(req.namespace, login.entry, profile)
        }
        authenticators, external_ids = {}, set()
        for enforcement in enforcements.values():
            for id_ in enforcement.mfa_method_ids:
                if (match := await self._mfa.find_method(req, id_)) is None:
                    continue
                if isinstance(settings := match[1].settings, TotpSettings):
                    secret = await self._identity.mfa.key(view, id_, profile.id)
                    authenticators[id_] = Authenticator(id_, settings, secret)
                else:
                    external_ids.add(id_)
        passkeys = await self._identity.passkeys.of(view, profile.id)
        return TwoFactorStatus(tuple(enforcements.values()), authenticators, frozenset(external_ids), len(passkeys))

    async def enrollable_at_login(
        self, req: CoreRequest, mount: Mount, profile: Profile | None
    ) -> dict[str, Authenticator]:
        """Return the TOTP methods, by ID, in which a user may enroll during a login through ``mount``.

        The user has only passed the first factor, so enrollment is never allowed for a user who already has a second
        one.
        """
        matching = self._mfa.enforcements_for(req.namespace, mount.entry, profile)
        ids = {id_ for rule in matching if rule.self_enrollment for id_ in rule.mfa_method_ids}
        if profile is None or not ids:
            return {}
        status = await self.status(req, profile)
        if status.enabled:
            return {}
        return {id_: auth for id_, auth in status.authenticators.items() if id_ in ids and not status.is_assigned(id_)}


def external_username(settings: DuoSettings | OktaSettings | PingIdSettings, profile: Profile) -> str | None:
    """Return the name under which Duo, Okta or PingID knows a user, if the method's template produces one."""
    return render(settings.username_format or "{{identity.entity.name}}", profile, slashes=True, wildcards=True)


def account_name(namespace: Namespace, profile: Profile, mount: Mount | None) -> str:
    """Return the account name that an authenticator app displays: the entity name, or the login name if the entity name
    was generated.
    """
    name = profile.entity.name
    if _GENERATED_NAME.fullmatch(name) and profile.aliases:
        alias = profile.aliases.get(mount.entry.accessor if mount else "") or profile.entity.aliases[0]
        name = alias.metadata.get("email") or alias.name  # an OIDC provider's names are often opaque ids
    if namespace.path:
        name = f"{name} ({namespace.path.rstrip('/')})"
    return name.replace(":", " ")[:_MAX_ACCOUNT_NAME_LENGTH]  # in the URL, a colon separates the issuer
