"""A user's two-factor authentication (2FA) status. It is derived from the enforcements and keys that logins use."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from ....framework import Response
from ....framework.records import dataclass
from ....framework.storage import ReadView
from ....framework.totp import Totp, show_key
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount
from ..records import Profile
from .records import Enforcement, Secret, TotpSettings

if TYPE_CHECKING:
    from ...namespaces.tenant import Tenant

_GENERATED_NAME = re.compile(r"entity_[0-9a-f]{8}.*")
_MAX_ACCOUNT_NAME_LENGTH = 64


@dataclass(frozen=True, slots=True)
class Authenticator:
    """A TOTP method, and a user's key for it, if there is one."""

    method_id: str
    settings: TotpSettings
    secret: Secret | None = None

    async def generate(self, namespace: Namespace, profile: Profile, mount: Mount | None) -> tuple[Totp, Response]:
        """Generate a key without storing it, and the response that shows it. ``mount`` is that of the user's login."""
        totp, account = self.settings.new_key(), _account_name(namespace, profile, mount)
        response = await show_key(totp.url(self.settings.issuer, account), self.settings.qr_size)
        response.data.update(key=totp.key, account_name=account)
        return totp, response


@dataclass(frozen=True, slots=True)
class Status:
    """``enforcements`` apply to at least one of the user's logins. ``authenticators`` are their TOTP methods, by id.
    ``external``: whether one of them requires Duo, Okta or PingID."""

    enforcements: tuple[Enforcement, ...]
    authenticators: dict[str, Authenticator]
    external: bool

    @property
    def enrolled(self) -> list[Authenticator]:
        return [each for each in self.authenticators.values() if each.secret is not None]

    def requiring(self, method_id: str) -> list[Enforcement]:
        """The enforcements with this method that also apply if the user has no key."""
        return [each for each in self.enforcements if not each.with_key_only and method_id in each.mfa_method_ids]

    def is_assigned(self, method_id: str) -> bool:
        """Whether an enforcement relies on administrators to decide who gets a key for this method."""
        return any(not each.self_enrollment for each in self.requiring(method_id))

    def wire(self) -> dict[str, Any]:
        return {
            "enabled": bool(self.enrolled) or self.external,
            "required": any(not each.with_key_only for each in self.enforcements),
            "recovery_codes_remaining": sum(len(each.secret.recovery_hashes) for each in self.enrolled if each.secret),
        }


async def status_of(tenant: Tenant, view: ReadView, profile: Profile) -> Status:
    """Return the status of an entity, for the auth mounts on which it has an alias."""
    mfa = tenant.namespaces.mfa
    enforcements = {
        enforcement.id: enforcement
        for mount in tenant.router
        if mount.entry.accessor in profile.aliases
        for enforcement in mfa.matching(tenant.namespace, mount, profile)
    }
    authenticators, external = {}, False
    for enforcement in enforcements.values():
        for id_ in enforcement.mfa_method_ids:
            if (found := await mfa.method(view, tenant.namespace, id_)) is None:
                continue
            if isinstance(settings := found[1].settings, TotpSettings):
                secret = await tenant.identity.mfa.secrets(id_).get(view, profile.id)
                authenticators[id_] = Authenticator(id_, settings, secret)
            elif not enforcement.with_key_only:
                external = True
    return Status(tuple(enforcements.values()), authenticators, external)


async def enrollable_at_login(
    tenant: Tenant, view: ReadView, mount: Mount, profile: Profile | None
) -> dict[str, Authenticator]:
    """The methods, by id, for which a user may set up a key during a login through ``mount``.

    The user has only shown the first factor, so this is never possible for a user who already has a second one.
    """
    matching = tenant.namespaces.mfa.matching(tenant.namespace, mount, profile)
    ids = {id_ for each in matching if each.self_enrollment for id_ in each.mfa_method_ids}
    if profile is None or not ids:
        return {}
    status = await status_of(tenant, view, profile)
    if status.enrolled or status.external:
        return {}
    return {id_: each for id_, each in status.authenticators.items() if id_ in ids and not status.is_assigned(id_)}


def _account_name(namespace: Namespace, profile: Profile, mount: Mount | None) -> str:
    """The name that an authenticator shows: the entity's, or the login name if the entity's was generated."""
    name = profile.entity.name
    if _GENERATED_NAME.fullmatch(name) and profile.aliases:
        alias = profile.aliases.get(mount.entry.accessor if mount else "") or profile.entity.aliases[0]
        name = alias.metadata.get("email") or alias.name  # an OIDC provider's names are often opaque ids
    if namespace.path:
        name = f"{name} ({namespace.path.rstrip('/')})"
    return name.replace(":", " ")[:_MAX_ACCOUNT_NAME_LENGTH]  # in the URL, a colon separates the issuer
