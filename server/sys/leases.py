"""``sys/leases``: look up, list, renew and revoke leases, also under their older paths."""

from __future__ import annotations

from collections import Counter
from typing import Annotated, Any

from ...framework import Field, NoParams, Params, Response, list_, read, update
from ...framework.errors import InvalidRequest, NotFound, existing
from ...framework.messages import tidying
from ...framework.wire import SECONDS
from ..requests.request import CoreRequest
from .base import SystemRoutes, measured

_SHOWN = 10_000  # default number of irrevocable leases in an answer


class LookupParams(Params):
    lease_id: Annotated[str, Field("Id of the lease.")] = ""


class LeaseParams(LookupParams):
    url_lease_id: Annotated[str, Field("Id of the lease, as part of the path.")] = ""

    def id(self) -> str:
        """The id in the path, to which policies apply, or else the one in the body."""
        if not (self.lease_id or self.url_lease_id):
            raise InvalidRequest("lease_id must be specified")
        return self.url_lease_id or self.lease_id


class RenewParams(LeaseParams):
    increment: Annotated[int, Field("Requested lifetime from now; 0 for the original lifetime.", SECONDS)] = 0


class RevokeParams(LeaseParams):
    sync: Annotated[bool, Field("Wait for the revocation; otherwise it continues in the background.")] = True


class ForcedParams(Params):
    prefix: Annotated[str, Field("Path that the leases are under.")]


class PrefixParams(ForcedParams):
    sync: Annotated[bool, Field("Wait for the revocations; otherwise they continue in the background.")] = True


class ListParams(Params):
    prefix: Annotated[str, Field("Path to list.")] = ""


class CountParams(Params):
    type: Annotated[str, Field("Which leases: irrevocable.")] = ""
    include_child_namespaces: Annotated[bool, Field("Include child namespaces.")] = False


class IrrevocableParams(CountParams):
    limit: Annotated[str, Field(f'Maximum number of leases; "none" for all. The default is {_SHOWN}.')] = ""


class LeaseRoutes(SystemRoutes):
    """Leases. Routes that change several leases have no transaction of their own, because each lease is revoked in a
    separate one."""

    @update("leases/lookup", writes=False, in_namespaces=True, node="any")
    @measured("expire.fetch-lease-times")
    async def lookup_lease(self, req: CoreRequest, p: LookupParams) -> dict[str, Any]:
        """Show a lease."""
        if not p.lease_id:
            raise InvalidRequest("lease_id must be specified")
        shown = await req.tenant.leases.describe(req.root, p.lease_id)
        if shown is None:
            raise InvalidRequest("invalid lease")
        if path := req.tenant.namespace.path:
            shown["namespace_path"] = path
        return shown

    @list_("leases/lookup[/{prefix:path}]", sudo=True, in_namespaces=True, node="any")
    async def list_leases(self, req: CoreRequest, p: ListParams) -> dict[str, Any]:
        """List the ids of leases under a path."""
        return {"keys": existing(await req.tenant.leases.index.children(p.prefix.strip("/")))}

    @update("leases/renew[/{url_lease_id:some}]", "renew[/{url_lease_id:some}]", writes=False, in_namespaces=True)
    @measured("expire.renew")
    async def renew_lease(self, req: CoreRequest, p: RenewParams) -> Response:
        """Renew a lease."""
        entry, life = await req.tenant.leases.renew(p.id(), p.increment)
        return Response(lease_id=entry.id, renewable=entry.renewable, lease_duration=life.ttl, warnings=life.warnings)

    @update("leases/revoke[/{url_lease_id:some}]", "revoke[/{url_lease_id:some}]", writes=False, in_namespaces=True)
    async def revoke_lease(self, req: CoreRequest, p: RevokeParams) -> Response | None:
        """Revoke a lease."""
        if p.sync:
            await req.tenant.revocations.revoke(p.id())
            return None
        await req.tenant.revocations.revoke_later(p.id())
        return Response(status=202, body=b"")

    @update("leases/revoke-prefix/{prefix:some}", sudo=True, writes=False, in_namespaces=True)
    @update("revoke-prefix/{prefix:some}", sudo=True, writes=False, in_namespaces=True)
    @measured("expire.revoke-prefix")
    async def revoke_prefix(self, req: CoreRequest, p: PrefixParams) -> Response | None:
        """Revoke all leases under a path."""
        if p.sync:
            await req.tenant.revocations.revoke_prefix(p.prefix)
            return None
        await req.tenant.revocations.revoke_prefix_later(p.prefix)
        return Response(status=202, body=b"")

    @update("leases/revoke-force/{prefix:some}", sudo=True, writes=False, in_namespaces=True)
    @update("revoke-force/{prefix:some}", sudo=True, writes=False, in_namespaces=True)
    @measured("expire.revoke-force")
    async def revoke_force(self, req: CoreRequest, p: ForcedParams) -> None:
        """Delete all leases under a path, even if their revocation fails."""
        await req.tenant.revocations.revoke_prefix(p.prefix, force=True)

    @update("leases/tidy", writes=False, in_namespaces=True)
    async def tidy_leases(self, req: CoreRequest, p: NoParams) -> Response:
        """Revoke leases whose token no longer exists, in the background."""
        return tidying(req.tenant.tidy("leases"))

    @read("leases", sudo=True, in_namespaces=True)
    async def irrevocable_leases(self, req: CoreRequest, p: IrrevocableParams) -> Response:
        """List irrevocable leases, with the reasons."""
        if p.type != "irrevocable":
            raise NotFound
        limit = _limit(p.limit)
        leases = req.tenant.leases
        found = await leases.irrevocable(limit + 1 if limit else 0)
        shown = [
            {"lease_id": entry.id, "mount_id": leases.accessor(entry.id), "error": entry.error}
            for entry in found[: limit or None]
        ]
        warnings = []
        if len(found) > len(shown):
            warnings.append(f'There are more than {limit} irrevocable leases; use limit "none" to get all of them.')
        return Response(data={"lease_count": len(shown), "leases": shown}, warnings=warnings)

    @read("leases/count", in_namespaces=True)
    async def count_leases(self, req: CoreRequest, p: CountParams) -> dict[str, Any]:
        """Count irrevocable leases by mount accessor."""
        if p.type != "irrevocable":
            raise NotFound
        leases = req.tenant.leases
        counts = Counter(map(leases.accessor, await leases.index.given_up()))
        return {"lease_count": counts.total(), "counts": dict(counts)}


def _limit(text: str) -> int:
    """The maximum number of leases to show; 0 for all."""
    if not text:
        return _SHOWN
    if text == "none":
        return 0
    if not text.isascii() or not text.isdigit() or not int(text[:9]):
        raise InvalidRequest("limit must be 'none' or a positive integer")
    return int(text[:9])
