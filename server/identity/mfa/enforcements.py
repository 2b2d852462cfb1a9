"""Routes for ``identity/mfa/login-enforcement``, the rules that determine which logins require MFA."""

from dataclasses import asdict, replace
from typing import Annotated, Any

from ....common.errors import InvalidRequest, existing
from ....framework import Field, NoParams, Params, Response, delete, list_, read, update
from ....framework.leniency import vault_would_reject
from ...access.namespaces.routing import RoutingTable
from ...access.requests.request import CoreRequest
from ...mounts.layout import Namespace
from ...mounts.route_groups import RouteGroup
from ..base import list_response
from ..store.mfa_records import PASSKEY_METHOD_ID, PERSONAL_AUTH_TYPES, TARGET_FIELDS, Enforcement
from ..store.records import new_id
from ..store.store import IdentityStore
from .enforcer import MfaEnforcer


class EnforcementName(Params):
    name: Annotated[str, Field("Name of the enforcement.")]


class EnforcementParams(EnforcementName, fields_of=Enforcement): ...


class EnforcementRoutes(RouteGroup):
    routing: RoutingTable
    identity: IdentityStore
    mfa: MfaEnforcer

    @read("mfa/login-enforcement/{name}")
    async def read_login_enforcement(self, req: CoreRequest, p: EnforcementName) -> dict[str, Any]:
        """Read a login enforcement."""
        return _format_enforcement(
            req.namespace, existing(await self.identity.mfa.enforcements.get(self.identity.view(req), p.name))
        )

    @update("mfa/login-enforcement/{name}")
    async def write_login_enforcement(self, req: CoreRequest, p: EnforcementParams) -> None:
        """Create or update a login enforcement. Omitted lists keep their values.

        The enforcement applies to logins in this namespace and its descendants.

        An enforcement that names an entity follows it into a merge.
        """
        old = await self.identity.mfa.enforcements.get(self.identity.view(req), p.name) or Enforcement(new_id(), p.name)
        lists = p.given & {"mfa_method_ids", *TARGET_FIELDS}
        updates: dict[str, Any] = {name: tuple(dict.fromkeys(getattr(p, name))) for name in lists}
        if not updates.get("mfa_method_ids"):
            raise InvalidRequest("missing method ids")
        for id_ in updates["mfa_method_ids"]:
            if id_ != PASSKEY_METHOD_ID and await self.mfa.find_method(req, id_) is None:
                raise InvalidRequest("one of the provided method ids doesn't exist")
        has_targets = not p.given.isdisjoint(TARGET_FIELDS)
        vault_would_reject("every write must name what the enforcement applies to", when=not has_targets)
        new = replace(old.changed(p), **updates)
        if new.with_key_only and new.mfa_method_ids == (PASSKEY_METHOD_ID,):
            raise InvalidRequest(
                "with_key_only requires a TOTP method: if passkey is the only method, the enforcement would apply to "
                "nobody"
            )
        await self._check_targets(req, updates, new, old)
        if not any(getattr(new, name) for name in TARGET_FIELDS):
            raise InvalidRequest(f"One of {', '.join(TARGET_FIELDS)} must be specified")
        self.identity.mfa.enforcements.put(self.identity.view(req), p.name, new)
        req.on_commit(lambda: self.mfa.enforce(req.namespace, new))

    @delete("mfa/login-enforcement/{name}", loses="details")
    async def delete_login_enforcement(self, req: CoreRequest, p: EnforcementName) -> None:
        """Delete a login enforcement. The logins that it covered no longer have to satisfy it."""
        self.identity.mfa.enforcements.delete(self.identity.view(req), p.name)
        req.on_commit(lambda: self.mfa.enforcements.pop((req.namespace.id, p.name), None))

    @list_("mfa/login-enforcement")
    async def list_login_enforcements(self, req: CoreRequest, p: NoParams) -> Response:
        """List login enforcements."""
        items = self.identity.mfa.enforcements.items(self.identity.view(req))
        return list_response(
            {name: _format_enforcement(req.namespace, enforcement) async for name, enforcement in items}
        )

    async def _check_targets(
        self, req: CoreRequest, updates: dict[str, tuple[str, ...]], enforcement: Enforcement, old: Enforcement
    ) -> None:
        """Raise InvalidRequest if ``updates`` names an auth mount, auth method type, group or entity that does not
        exist.

        The targets of ``old`` can stay, so that what was read can always be written back. The ID of a merged entity
        stands for the entity that it was merged into.
        """
        identity = self.identity
        mounts = [mount.entry for mount in self.routing.mounts() if mount.entry.table == "auth"]
        if not {*(entry.accessor for entry in mounts), *old.auth_method_accessors}.issuperset(
            updates.get("auth_method_accessors", ())
        ):
            raise InvalidRequest("one of the auth method accessors provided is invalid")
        types = {entry.type.removeprefix("ns_") for entry in mounts} | set(old.auth_method_types)
        if enforcement.with_key_only:  # the self-service enforcement names these before they are mounted
            types.update(PERSONAL_AUTH_TYPES)
        if not types.issuperset(updates.get("auth_method_types", ())):
            raise InvalidRequest("one of the auth method types provided is invalid")
        for id_ in updates.get("identity_group_ids", ()):
            if id_ not in old.identity_group_ids and await identity.groups.get(self.identity.view(req), id_) is None:
                raise InvalidRequest("one of the provided group ids doesn't exist")
        for id_ in updates.get("identity_entity_ids", ()):
            if id_ not in old.identity_entity_ids and await identity.profile(self.identity.view(req), id_) is None:
                raise InvalidRequest("one of the provided entity ids doesn't exist")


def _format_enforcement(namespace: Namespace, enforcement: Enforcement) -> dict[str, Any]:
    """Format a login enforcement for the API, with its namespace. Options that Vault lacks are included only if they
    are enabled.
    """
    data = asdict(enforcement)
    for name in ("with_key_only", "self_enrollment"):
        if not data[name]:
            del data[name]  # as in Vault, which does not have these fields
    return data | {"namespace_id": namespace.id, "namespace_path": namespace.path}
