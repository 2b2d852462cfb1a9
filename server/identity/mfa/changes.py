"""The only code that changes a user's factors: TOTP keys with their recovery codes, and passkeys.

A login never becomes easier without proof or permission, so ``change_factors`` needs an ``Authority``:

- ``as_administrator``: the caller may administer the user's MFA.
- ``Proofs.owner`` and ``Proofs.confirm_registration``: the user proves a current factor, from a direct login.
- ``Requirements.release_entity``: the factors disappear with their entity.
- ``remove_passkeys_without_2fa``: no login needs the passkeys, and the user's password is being replaced.
- ``Enrollments.authorize``: a user without a second factor sets one up, during a login or through an invitation.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from ....common.errors import InvalidRequest, PermissionDenied
from ....common.records import record_class
from ....framework.messages import NOTHING
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ..store.mfa_records import PASSKEY_METHOD_ID, Enforcement, Secret, TotpSettings
from ..store.passkey_records import Passkey
from ..store.records import Profile
from ..store.store import IdentityStore
from .enforcer import MfaEnforcer
from .status import TwoFactor

ADD_PATH: Final = "identity/mfa/method/totp/admin-generate"
REMOVE_PATH: Final = "identity/mfa/method/totp/admin-destroy"


@record_class(frozen=True, slots=True)
class Change:
    """The IDs of the MFA methods for which an entity gains and loses factors. Passkeys have ``PASSKEY_METHOD_ID``."""

    entity_id: str
    added: frozenset[str] = frozenset()
    removed: frozenset[str] = frozenset()


Authority = Callable[[CoreRequest, Change], Awaitable[None]]
"""Raises PermissionDenied or InvalidRequest unless the request may make the change."""


async def change_factors(
    identity: IdentityStore,
    req: CoreRequest,
    entity_id: str,
    authority: Authority,
    *,
    keys: Mapping[str, Secret | None] = NOTHING,
    add_passkeys: Sequence[Passkey] = (),
    remove_passkeys: Collection[Passkey] = (),
) -> None:
    """Change an entity's factors if ``authority`` allows it. ``keys`` maps method IDs to new keys, or to None."""
    added = {id_ for id_, key in keys.items() if key is not None} | ({PASSKEY_METHOD_ID} if add_passkeys else set())
    removed = {id_ for id_, key in keys.items() if key is None} | ({PASSKEY_METHOD_ID} if remove_passkeys else set())
    await authority(req, Change(entity_id, frozenset(added), frozenset(removed)))

    # The records are read only now, because a proof has marked its code as used or advanced a signature counter.
    view = identity.view(req)
    for method_id, key in keys.items():
        if key is None:
            identity.mfa.secrets(method_id).delete(view, entity_id)
        else:
            old = await identity.mfa.key(view, method_id, entity_id)
            used = old.used if old is not None and old.totp == key.totp else key.used
            identity.mfa.secrets(method_id).put(view, entity_id, replace(key, used=used))
    if add_passkeys or remove_passkeys:
        removed_ids = {passkey.id for passkey in remove_passkeys}
        kept = [passkey for passkey in await identity.passkeys.of(view, entity_id) if passkey.id not in removed_ids]
        identity.passkeys.replace_passkeys(view, entity_id, (*kept, *add_passkeys))


async def remove_factors(
    identity: IdentityStore, req: CoreRequest, entity_id: str, authority: Authority | None = None
) -> None:
    """Remove all factors of an entity, including damaged ones, by default as an administrator."""
    view = identity.view(req)
    method_ids = await identity.mfa.held_by(view, entity_id)
    passkeys = {PASSKEY_METHOD_ID} if await identity.passkeys.has_any(view, entity_id) else set()
    await (authority or as_administrator)(req, Change(entity_id, removed=frozenset({*method_ids, *passkeys})))
    for method_id in method_ids:
        identity.mfa.secrets(method_id).delete(view, entity_id)
    if passkeys:
        identity.passkeys.replace_passkeys(view, entity_id, ())


async def remove_passkeys_without_2fa(
    identity: IdentityStore, two_factor: TwoFactor, req: CoreRequest, entity_id: str, mounts: Collection[str] | None
) -> None:
    """Remove the passkeys that were added through these auth mounts (None: any), unless the user has 2FA.

    Anyone who knew the password could have added one, which would become a second factor when the user turns on 2FA.
    With 2FA, they stay, because replacing the password must not get around it. Raises StorageDamaged.
    """
    passkeys = await identity.passkeys_of(req, entity_id)
    if passkeys and not (await two_factor.status(req, await identity.profile_of(req, entity_id))).enabled:
        kept = tuple(passkey for passkey in passkeys if mounts is not None and passkey.mount_accessor not in mounts)
        identity.passkeys.replace_passkeys(identity.view(req), entity_id, kept)


async def as_administrator(req: CoreRequest, change: Change) -> None:
    """Require ``admin-generate`` for the factors that are added, and ``admin-destroy`` for those that are removed."""
    if path := missing_permission(req, change):
        raise PermissionDenied(
            f"permission denied: this request affects a user's MFA, so it requires the capability update for {path}"
        )


def missing_permission(req: CoreRequest, change: Change) -> str:
    """Return a path that the caller would need for the change and may not update, or ""."""
    for path, method_ids in ((REMOVE_PATH, change.removed), (ADD_PATH, change.added)):
        # The pipeline has authorized a request to the path itself, possibly with an approval.
        if req.mount.point + req.path != path:
            for method_id in method_ids:
                if not Subrequests(req).may("update", path, {"method_id": method_id, "entity_id": change.entity_id}):
                    return path
    return ""


@record_class
class Enrollments:
    """Decides whether users may set up their first second factor."""

    _identity: IdentityStore
    _mfa: MfaEnforcer
    _two_factor: TwoFactor

    async def authorize(self, req: CoreRequest, change: Change, *, assigned: bool = False) -> None:
        """The caller has proved only the user's first factor, or holds an invitation, which stands in for it.

        An enforcement without ``self_enrollment`` leaves it to administrators to issue factors. ``assigned`` is true if
        one has allowed this enrollment.
        """
        profile = await self._identity.profile_of(req, change.entity_id)
        status = await self._two_factor.status(req, profile)
        if status.enabled:
            raise InvalidRequest("your account has a second factor: log in with it before you add another one")
        if not assigned and any(map(status.is_assigned, change.added)):
            raise InvalidRequest("an administrator who manages MFA must set up the second factor for your logins")

    async def close(self, req: CoreRequest, profile: Profile, enforcements: Iterable[Enforcement]) -> None:
        """Store a ``passkey_only`` secret for a user whose passkey satisfies an enforcement that has self-enrollment.

        A release without passkeys would otherwise consider the user to have no second factor, and would let anyone who
        has the password enroll an authenticator app. This needs no authority, because nobody ever sees the key.
        """
        store, txn = self._identity.mfa, self._identity.view(req)
        rules = [rule for rule in enforcements if rule.self_enrollment and rule.accepts_passkeys]
        for id_ in (id_ for rule in rules for id_ in rule.mfa_method_ids):
            match = await self._mfa.find_method(req, id_)
            if match and isinstance(match[1].settings, TotpSettings) and not await store.key(txn, id_, profile.id):
                store.secrets(id_).put(txn, profile.id, Secret(match[1].settings.new_key(), passkey_only=True))
