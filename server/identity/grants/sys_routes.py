"""``sys/grants``: shares KV secrets and folders with entities and groups."""

from contextlib import suppress
from dataclasses import field
from typing import Annotated, Any, Final

from ....common.errors import InvalidRequest, NotFound, existing
from ....framework import Field, NoParams, Params, Response, delete, list_, patch, read, update
from ....framework.toolkit.kv_backend import noop_handler
from ....framework.wire import ANY_CASE
from ...access.policy.kv_grants import MountGrants, endpoints_of, is_folder
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests, constant_handler
from ...mounts.route_groups import RouteGroup
from .holders import Holder, Holders, authorize_granting, authorize_reading, may_see

_KINDS: Final = ("entity", "group")
_HOLDER_PATHS: Final = tuple(f"{kind}/{key}" for kind in _KINDS for key in ("id/{id}", "name/{name:some}"))
_GRANT_PATHS: Final = tuple(f"grants/{holder}" for holder in _HOLDER_PATHS)
# Subrequests authorize these routes.
_ROUTE_OPTIONS: Final[dict[str, Any]] = {"in_namespaces": True, "any_token": True, "not_in_vault": True}
_MAX_LISTED_GRANTS: Final = 10_000


class HolderParams(Params):
    id: Annotated[str, Field("ID of the entity or group.", path=True)] = ""
    name: Annotated[str, Field("Name of the entity or group; not case-sensitive.", ANY_CASE, path=True)] = ""


class GrantsParams(HolderParams):
    dry_run: Annotated[bool, Field("Return the result and its warnings, but change nothing.")] = False
    grants: Annotated[dict[str, Any], Field(
        "The level (reader, editor or writer) for each literal path, such as secret/team/ for a folder or "
        "secret/team/wifi for a secret."
    )] = field(default_factory=dict)  # fmt: skip


class GrantSearchParams(Params):
    path: Annotated[str, Field("Show only the grants that apply to this secret or folder, or to anything in it.")] = ""


class GrantRoutes(RouteGroup):
    holders: Holders

    @read("grants", node="any", **_ROUTE_OPTIONS)
    async def search_grants(self, req: CoreRequest, p: GrantSearchParams) -> Response:
        """Show the grants of all entities and groups that the caller may read."""
        match = self.holders.router.match(p.path)
        scopes = [(mount, "") for mount in self.holders.router] if not p.path else [match] if match else []
        grants = list[dict[str, str]]()
        for mount, name in scopes:
            if not endpoints_of(mount):
                continue
            async for holder in self.holders.in_mount(req, mount):
                mount_grants = MountGrants(holder.record.grants, mount.entry.uuid)
                deciding = mount_grants.deciding_path(name)
                paths = [
                    *([] if deciding is None else [deciding]),
                    *(mount_grants.inside(name) if is_folder(name) else ()),
                ]
                if not paths or not may_see(req, holder):
                    continue
                if len(grants) >= _MAX_LISTED_GRANTS:
                    return Response(
                        {"grants": grants}, warnings=["The list of grants is truncated. Specify a path to narrow it."]
                    )
                await Subrequests(req).send("read", holder.path, handler=noop_handler)
                await authorize_reading(req, holder)
                holder_fields = {"kind": holder.directory.kind, "id": holder.record.id, "name": holder.record.name}
                grants += [
                    holder_fields | {"path": mount.point + path, "level": mount_grants.levels[path]} for path in paths
                ]
        return Response({"grants": grants})

    @list_(*(f"grants/{kind}/name" for kind in _KINDS), node="any", **_ROUTE_OPTIONS)
    async def list_grant_holders(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the names of the entities or groups that have grants which the caller may read."""
        kind = _holder_kind(req)
        caller = Subrequests(req)
        names = {
            holder.record.name
            for mount in self.holders.router
            if endpoints_of(mount)
            async for holder in self.holders.in_mount(req, mount)
            if holder.directory.kind == kind and caller.may("read", holder.policy_path)
        }
        listing = constant_handler({"keys": sorted(names)})
        response = await caller.send("list", f"identity/{kind}/name/", handler=listing)
        return {"keys": existing(response.data["keys"])}

    @read(*_GRANT_PATHS, node="any", **_ROUTE_OPTIONS)
    async def read_grants(self, req: CoreRequest, p: HolderParams) -> Response:
        """Show the grants of an entity or group.

        This requires the read capability on the entity or group, and on sys/policies/acl/grant-ID.
        """
        holder = await self._requested_holder(req, p)
        await authorize_reading(req, holder)
        levels = self.holders.levels_by_path(holder.record.grants)
        warning = (
            f"{holder.label} also has grants in disabled mounts, which return if a mount is restored. To remove them, "
            "replace or delete all of its grants."
        )
        return Response({"grants": levels}, warnings=[warning] * (len(levels) < len(holder.record.grants)))

    @update(*_GRANT_PATHS, restricts=True, **_ROUTE_OPTIONS)
    async def write_grants(self, req: CoreRequest, p: GrantsParams) -> Response:
        """Replace all grants of an entity or group. The response has a warning if a grant reduces its access.

        This requires the read and update capabilities on the entity or group, and update on sys/policies/acl/grant-ID.
        """
        return await self._update_grants(req, p, keep_others=False)

    @patch(*_GRANT_PATHS, restricts=True, **_ROUTE_OPTIONS)
    async def patch_grants(self, req: CoreRequest, p: GrantsParams) -> Response:
        """Add or change some grants of an entity or group, and keep the others. A level of null removes a grant.

        This requires the same capabilities as replacing all grants.
        """
        return await self._update_grants(req, p, keep_others=req.data.get("grants") is not None)

    @delete(*_GRANT_PATHS, loses="nothing", restricts=True, **_ROUTE_OPTIONS)
    async def delete_grants(self, req: CoreRequest, p: HolderParams) -> None:
        """Remove all grants of an entity or group.

        This requires the same capabilities as replacing all grants.
        """
        with suppress(NotFound):  # the grants were deleted with their holder
            holder = await self._requested_holder(req, p)
            await authorize_granting(req, holder)
            await self.holders.set_grants(req, holder, ())

    async def _requested_holder(self, req: CoreRequest, p: HolderParams) -> Holder:
        """Return the entity or group that the request names. Raises NotFound if it does not exist."""
        return await self.holders.find(req, _holder_kind(req), p.id, p.name)

    async def _update_grants(self, req: CoreRequest, p: GrantsParams, *, keep_others: bool) -> Response:
        """Authorize and apply a change to an entity's or group's grants. With ``keep_others``, grants that are not
        named are kept.
        """
        holder = await self._requested_holder(req, p)
        await authorize_granting(req, holder)
        if "grants" not in p.given:
            raise InvalidRequest("missing grants")
        grants = self.holders.apply_grant_changes(holder.record.grants if keep_others else (), p.grants)
        warnings = await self.holders.set_grants(req, holder, grants, dry_run=p.dry_run)
        return Response({"grants": self.holders.levels_by_path(grants)}, warnings=warnings)


def _holder_kind(req: CoreRequest) -> str:
    """Return whether the request path refers to an ``entity`` or a ``group``, as that word."""
    return next(segment for segment in req.path.split("/") if segment in _KINDS)
