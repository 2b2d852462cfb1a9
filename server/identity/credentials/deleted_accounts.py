"""Revokes the access of a deleted userpass user or AppRole, and keeps a new account from inheriting its entity."""

from dataclasses import dataclass
from typing import Final, cast

from ....common.errors import StorageDamaged
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.prefix import PrefixView
from ....storage.transactions.store import Store
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...mounts.mounts import Mount
from ..accounts import AppRoleMethod
from ..mfa.enforcer import MfaEnforcer
from ..mfa.status import TwoFactor
from ..own_login_policy import POLICY_NAME
from ..store.records import BY_COMMAND, Alias, Entity
from ..store.store import IdentityStore
from .credentials import CredentialRevoker
from .kinds import Event

_KEPT_WARNING: Final = (
    "The user's entity keeps this name, so a new account with it needs their second factor, and then has their access. "
    "Before you give the name to someone else, run: caveau user offboard NAME"
)
_DAMAGED_ROLE_ID_WARNING: Final = (
    "A record of the role's former role IDs is damaged, so its tokens may have been missed. Run: caveau operator verify"
)


@dataclass
class DeletedAccounts:
    _store: Store
    _identity: IdentityStore
    _revoker: CredentialRevoker
    _mfa: MfaEnforcer
    _two_factor: TwoFactor

    async def revoke(self, req: CoreRequest, alias_name: str, role_name: str) -> list[str]:
        """Handle the deletion of an account of the request's mount, like ``System.account_deleted``."""
        view, mount, warnings = self._identity.view(req), req.mount.entry, list[str]()
        names = await self.former_role_ids(req, req.mount, role_name, warnings) if role_name else {}
        for name, is_vacant in (names | ({alias_name: True} if alias_name else {})).items():
            warnings += await self._revoker.revoke_for_account(req, mount, name, role_name, loses_alias=is_vacant)
            # Offboarding deletes the account in a subrequest, and then decides about the whole entity.
            if is_vacant and req.logical_request.parent is None:
                for entity in await self._identity.entities_to_revoke(view, mount, name):
                    if (alias := entity.alias_on(mount.accessor, name)) and _is_from_command(entity, alias, role_name):
                        warnings += await self._release_name(req, entity, alias)
        return [*dict.fromkeys(warnings)]

    async def former_role_ids(
        self, req: CoreRequest, mount: Mount, role_name: str, warnings: list[str]
    ) -> dict[str, bool]:
        """Return the role IDs that an AppRole may have had, each with whether it is vacant, and add to ``warnings``."""
        engine, storage = cast(AppRoleMethod, mount.engine), IntactView(PrefixView(root_view(req), mount.prefix))
        role_ids = [*await engine.former_role_ids(storage, role_name), *await self._unrecorded_ids(mount, role_name)]
        warnings += [_DAMAGED_ROLE_ID_WARNING] if storage.skipped else []
        return {id_: not await engine.has_role_id(storage, id_, ignore_case=False) for id_ in role_ids}

    async def _unrecorded_ids(self, mount: Mount, role_name: str) -> list[str]:
        """Return the names of the aliases with which a role has logged in. Vault and releases up to 0.11.0 do not
        record a role's former IDs.

        This reads outside the transaction, so that the logins of other roles cannot make it conflict.
        """
        view, accessor, names = IntactView(self._store), mount.entry.accessor, list[str]()
        async for entity in self._identity.entities.on_mount(view, accessor):
            for alias in entity.aliases:
                if (alias.mount_accessor, alias.metadata.get("role_name")) == (accessor, role_name):
                    former = await self._identity.former_logins.owned_by(view, alias.id)
                    names += [alias.name, *(name for _, _, other, name in former if other == accessor)]
        return names

    async def _release_name(self, req: CoreRequest, entity: Entity, alias: Alias) -> list[str]:
        """Delete the alias, so that a new account gets a new entity, unless that would get around a second factor."""
        if await self._needs_second_factor(req, entity):
            return [_KEPT_WARNING]
        view = self._identity.view(req)
        await self._revoker.revoke(req, Event.ALIAS_REMOVED, entity, {alias.mount_accessor})
        await self._identity.former_logins.add(view, alias, req.mount.entry, entity.id, entity.id)
        await self._identity.entities.save(view, entity.without_alias(alias.id), entity)
        return []

    async def _needs_second_factor(self, req: CoreRequest, entity: Entity) -> bool:
        """A factor that anyone with the password could set up during the login would not protect the entity."""
        try:
            profile = await self._identity.profile_of(req, entity.id)
            rules = await self._mfa.required_enforcements(self._identity.view(req), req.namespace, req.mount, profile)
            enrollable = await self._two_factor.enrollable_at_login(req, req.mount, profile)
        except StorageDamaged:
            return True
        return any(enrollable.keys().isdisjoint(rule.mfa_method_ids) for rule in rules)


def _is_from_command(entity: Entity, alias: Alias, role_name: str) -> bool:
    """Return whether identity/user or identity/machine has created an alias. Terraform expects its own to stay.

    Releases up to 0.10.0 do not record that, but these routes leave a policy or a name on the entity.
    """
    if alias.creator:
        return alias.creator == BY_COMMAND
    return entity.name == f"machine-{role_name}" if role_name else any(map(POLICY_NAME.fullmatch, entity.policies))
