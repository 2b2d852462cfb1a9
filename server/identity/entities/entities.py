"""Routes for ``entity`` (formerly ``persona``), which address entities by ID or by name."""

from dataclasses import field, replace
from typing import Annotated, Any, Final

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest, PermissionDenied, existing
from ....framework import Field, NoParams, Params, Response, delete, list_, read, update
from ....framework.vault_types import empty_item_problem, metadata_problem
from ....framework.wire import ANY_CASE
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Router
from ...mounts.route_groups import RouteGroup
from ..base import (
    METADATA,
    AliasFormatter,
    IdOrName,
    LookupParams,
    check_name,
    find_update_target,
    list_response,
    look_up,
    requested_fields,
)
from ..credentials.credentials import CredentialRevoker
from ..credentials.kinds import Event
from ..mfa.requirements import Requirements
from ..store.email_addresses import TAKEN_MESSAGE
from ..store.records import Entity, display_policies, new_id
from ..store.store import IdentityStore

_DISABLED_SELF_WARNING: Final = (
    "You have disabled your own entity, and can no longer log in. Another administrator can enable it again. If there "
    'is none, run "caveau setup -new-password" on a server that "caveau setup" installed, or generate a root token.'
)
_SHARED_EMAIL_WARNING: Final = (
    "Another entity has this email address, so applications do not receive it as verified for this one."
)


class EntityParams(Params):
    id: Annotated[str, Field("ID of the entity to update.")] = ""
    name: Annotated[str, Field("Name of the entity. Defaults to a random name for a new entity.", ANY_CASE)] = ""
    metadata: Annotated[dict[str, str], replace(METADATA, vault_check=metadata_problem)] = field(default_factory=dict)
    policies: Annotated[
        tuple[str, ...],
        Field("Policies that apply to the entity's tokens, in addition to the token policies.", names_policy="acl"),
    ] = ()
    disabled: Annotated[bool, Field("If true, the entity's tokens and logins are denied.")] = False
    unique_email: Annotated[
        bool, Field("If true, reject a new email in the metadata that another entity has, instead of warning about it.")
    ] = False


class PersonaParams(EntityParams):
    entity_id: Annotated[str, Field("Accepted for older clients; ignored.", deprecated=True)] = ""
    mount_accessor: Annotated[str, Field("Accepted for older clients; ignored.", deprecated=True)] = ""


class BatchParams(Params):
    entity_ids: Annotated[tuple[str, ...], Field("IDs of the entities.", vault_check=empty_item_problem)] = ()


class EntityRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    revoker: CredentialRevoker
    requirements: Requirements

    @update("entity", "entity/id/{id}", "entity/name/{name:some}", revokes=True, checks_absence=True)
    async def write_entity(self, req: CoreRequest, p: EntityParams) -> Response:
        """Create an entity, or update the one with the given ID or name. Omitted parameters keep their values.

        A map or list replaces the old value completely. Names are case-insensitive.
        """
        entities, view, now = self.identity.entities, self.identity.view(req), self.clock.time()
        old = await find_update_target(req, view, entities, p, "entity not found from id")
        check_name(p.name, old)
        entity = old or Entity(new_id(), p.name or await entities.generate_name(view), now, now)
        entity = replace(entity, **requested_fields(p, "entity"), last_update_time=now)
        if "disabled" in p.given:
            entity = replace(entity, disabled=p.disabled)
        warnings = list[str]()
        if old is not None and old.disabled != entity.disabled:
            # Enabling revokes too, so that it never revives a credential.
            warnings = (await self.revoker.revoke(req, Event.DISABLED, entity)).warnings
        await self.requirements.save_entity(req, entity, old)
        if await self.identity.emails.is_taken(view, entity, old):
            if p.unique_email:
                raise InvalidRequest(TAKEN_MESSAGE)
            warnings.append(_SHARED_EMAIL_WARNING)
        if entity.disabled and req.caller.entity_id in (entity.id, *entity.merged):
            # Vault allows this, so clients may rely on it. Offboarding, which is our own operation, rejects it.
            return Response(status=200, warnings=[_DISABLED_SELF_WARNING, *warnings])
        if old is not None:
            return Response(status=200, warnings=warnings)
        return Response({"aliases": None, "id": entity.id, "name": entity.name}, warnings=warnings)

    @update("persona", "persona/id/{id}", checks_absence=True)
    async def write_persona(self, req: CoreRequest, p: PersonaParams) -> Response:
        """Create or update an entity. This is the legacy name of the entity endpoint.

        As Vault's has neither policies nor disabled, changing these also requires update on the entity endpoint.
        """
        entities, view = self.identity.entities, self.identity.view(req)
        old = await find_update_target(req, view, entities, p, "entity not found from id")
        policies, disabled = (old.policies, old.disabled) if old else ((), False)
        changes_policies = set(requested_fields(p, "entity").get("policies", policies)) != set(policies)
        if changes_policies or ("disabled" in p.given and p.disabled != disabled):
            # On identity/entity, the ID is a parameter, which a rule can deny in order to allow only new entities.
            bodies = {"identity/entity": {**req.data, "id": p.id} if p.id else req.data}
            if old:
                bodies[f"identity/entity/id/{old.id}"] = req.data
            if not any(Subrequests(req).may("update", path, body) for path, body in bodies.items()):
                raise PermissionDenied(
                    f"permission denied: policies and disabled require update on {' or '.join(bodies)}"
                )
        return await self.write_entity(req, p)

    @read("entity/id/{id}", "entity/name/{name:some}", restricts=True)  # a revocation needs the ID for a name
    async def read_entity(self, req: CoreRequest, p: IdOrName) -> dict[str, Any]:
        """Read an entity, including its aliases and groups."""
        return await self._format_entity(req, await self.identity.entities.find(self.identity.view(req), p.id, p.name))

    @delete("entity/id/{id}", "entity/name/{name:some}", loses="details", revokes=True)
    async def delete_entity(self, req: CoreRequest, p: IdOrName) -> Response | None:
        """Delete an entity and its aliases, and revoke its tokens and their leases."""
        entity = await self.identity.entities.find(self.identity.view(req), p.id, p.name)
        warnings = [] if entity is None else await self._delete(req, entity)
        return Response(warnings=warnings) if warnings else None

    @update("entity/batch-delete", revokes=True)
    async def delete_entities(self, req: CoreRequest, p: BatchParams) -> Response | None:
        """Delete several entities. Unknown IDs are ignored."""
        if not p.entity_ids:
            raise InvalidRequest("missing entity ids to delete")
        warnings = list[str]()
        for id_ in p.entity_ids:
            if (entity := await self.identity.entities.get(self.identity.view(req), id_)) is not None:
                warnings += await self._delete(req, entity)
        return Response(warnings=[*dict.fromkeys(warnings)]) if warnings else None

    @list_("entity/id")
    async def list_entities(self, req: CoreRequest, p: NoParams) -> Response:
        """List the IDs of all entities, with their names and aliases.

        An entity that the caller may read also has its full_name, from the metadata key "name".
        """
        mounts, caller = AliasFormatter(self.router), Subrequests(req)
        info: dict[str, Any] = {}
        async for _, entity in self.identity.entities.items(self.identity.view(req)):
            info[entity.id] = {"name": entity.name}
            full_name = (entity.metadata or {}).get("name")
            if full_name and caller.may("read", f"identity/entity/id/{entity.id}"):
                info[entity.id]["full_name"] = full_name
            if entity.aliases:
                info[entity.id]["aliases"] = [mounts.format_summary(alias) for alias in entity.aliases]
        return list_response(info)

    @list_("entity/name")
    async def list_entity_names(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the names of all entities."""
        entities = self.identity.entities.items(self.identity.view(req))
        return {"keys": existing([entity.name async for _, entity in entities])}

    @update("lookup/entity", writes=False)
    async def lookup_entity(self, req: CoreRequest, p: LookupParams) -> dict[str, Any] | None:
        """Look up an entity by ID, name or alias."""
        entity = await look_up(self.router, self.identity.view(req), self.identity.entities, p)
        return None if entity is None else await self._format_entity(req, entity)

    async def _delete(self, req: CoreRequest, entity: Entity) -> list[str]:
        """Return warnings about what could not be revoked."""
        await self.requirements.release_entity(req, entity)
        warnings = await self.revoker.revoke_for_deleted_entity(req, entity)
        await self.identity.delete(self.identity.view(req), entity)
        return warnings

    async def _format_entity(self, req: CoreRequest, entity: Entity | None) -> dict[str, Any]:
        """Format an entity for a read response. Raises NotFound if ``entity`` is None."""
        entity = existing(entity)
        mounts = AliasFormatter(self.router)
        profile = await self.identity.profile_of(req, entity.id)
        direct, inherited = ([group.id for group in groups] for groups in (profile.direct, profile.inherited))
        suspended = [group.id for group in profile.suspended if group not in profile.groups]
        return {
            "aliases": [mounts.format_alias(alias, entity.id) for alias in entity.aliases],
            "creation_time": rfc3339(entity.creation_time),
            "direct_group_ids": direct,
            "disabled": entity.disabled,
            "group_ids": direct + inherited,
            "id": entity.id,
            "inherited_group_ids": inherited,
            "last_update_time": rfc3339(entity.last_update_time),
            "merged_entity_ids": entity.merged or None,
            "metadata": entity.metadata or None,
            "name": entity.name,
            "namespace_id": req.namespace.id,
            "policies": display_policies(entity),
        } | ({"suspended_group_ids": suspended} if suspended else {})
