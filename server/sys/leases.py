"""``sys/leases``: looks up, lists, renews and revokes leases, including through the legacy paths."""

from collections import Counter
from collections.abc import Callable
from typing import Annotated, Any

from ...common.errors import InvalidRequest, NotFound, existing
from ...framework import Field, NoParams, Params, Response, list_, read, update
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.messages import tidying
from ...framework.metrics import Metrics
from ...framework.storage import merge_listings
from ...framework.toolkit.intact_reads import IntactView
from ...framework.wire import SECONDS
from ..access.leases.lease import LeaseEntry, account_name, namespace_id_of
from ..access.leases.leases import Leases
from ..access.leases.revocations import Revocations
from ..access.namespaces.routing import Routing
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..mounts.canonical import LEASE_ID, LEASE_PREFIX, resolve_lease_path
from ..mounts.mounts import Router
from ..mounts.route_groups import RouteGroup
from .base import measured

_DEFAULT_LIMIT = 10_000  # irrevocable leases per response


class LookupParams(Params):
    lease_id: Annotated[str, Field("ID of the lease.")] = ""


class LeaseParams(LookupParams):
    url_lease_id: Annotated[str, Field("ID of the lease, as part of the path.", LEASE_ID, alias_of="lease_id")] = ""

    def id(self) -> str:
        """Return the lease ID. One in the path takes precedence over one in the body, because policies are checked
        against the path.
        """
        if not (self.lease_id or self.url_lease_id):
            raise InvalidRequest("lease_id must be specified")
        return self.url_lease_id or self.lease_id


class RenewParams(LeaseParams):
    increment: Annotated[int, Field("Requested TTL, counted from now. If 0, the original TTL is used.", SECONDS)] = 0


class RevokeParams(LeaseParams):
    sync: Annotated[bool, Field("Wait for the revocation; otherwise it continues in the background.")] = True


class ForcedParams(Params):
    prefix: Annotated[str, Field("Path prefix of the leases.", LEASE_PREFIX)]


class PrefixParams(ForcedParams):
    sync: Annotated[bool, Field("Wait for the revocations; otherwise they continue in the background.")] = True


class ListParams(Params):
    prefix: Annotated[str, Field("Path to list.", LEASE_PREFIX)] = ""
    accounts: Annotated[bool, Field("Add key_info with the account of each lease, such as a database user.")] = False


class CountParams(Params):
    type: Annotated[str, Field("Type of leases. Must be irrevocable.")] = ""
    include_child_namespaces: Annotated[bool, Field("Include child namespaces.")] = False


class IrrevocableParams(CountParams):
    limit: Annotated[str, Field(f'Maximum number of leases; "none" for all. The default is {_DEFAULT_LIMIT}.')] = ""


class LeaseRoutes(RouteGroup):
    router: Router
    routing: Routing
    leases: Leases
    revocations: Revocations
    start_tidy: Callable[[], bool]
    metrics: Metrics

    """Lease management. Routes that change several leases do not run in a transaction, because each lease is revoked in
    its own.
    """

    @update("leases/lookup", writes=False, in_namespaces=True, node="any")
    @measured("expire.fetch-lease-times")
    async def lookup_lease(self, req: CoreRequest, p: LookupParams) -> dict[str, Any]:
        """Read a lease's metadata."""
        if not p.lease_id:
            raise InvalidRequest("lease_id must be specified")
        data = await self.leases.describe(root_view(req), await self._stored_id(req, p.lease_id))
        if data is None:
            raise InvalidRequest("invalid lease")
        if path := req.namespace.path:
            data["namespace_path"] = path
        return data

    @list_("leases/lookup[/{prefix:path}]", sudo=True, in_namespaces=True, node="any")
    async def list_leases(self, req: CoreRequest, p: ListParams) -> dict[str, Any]:
        """List the IDs of the leases under a path."""
        children, prefixes = self.leases.index.children, await self._stored_prefixes(req, p.prefix)
        listings = {prefix: await children(prefix) for prefix in prefixes}
        listing: dict[str, Any] = {"keys": existing(merge_listings([*listings.values()]))}
        if p.accounts:
            listing["key_info"], yielder = {}, CooperativeYield()
            for key, prefix in {key: prefix for prefix, names in listings.items() for key in names}.items():
                await yielder.maybe_yield()
                entry = await self.leases.get(IntactView(root_view(req)), f"{prefix.rstrip('/')}/{key}")
                if isinstance(entry, LeaseEntry) and (name := account_name(entry.internal)):
                    listing["key_info"][key] = {"account": name}
        return listing

    @update("leases/renew[/{url_lease_id:some}]", "renew[/{url_lease_id:some}]", writes=False, in_namespaces=True)
    @measured("expire.renew")
    async def renew_lease(self, req: CoreRequest, p: RenewParams) -> Response:
        """Renew a lease."""
        entry, renewal = await self.leases.renew(await self._stored_id(req, p.id()), p.increment)
        return Response(
            data=renewal.data,
            lease_id=entry.id,
            renewable=entry.renewable,
            lease_duration=renewal.ttl,
            warnings=renewal.warnings,
        )

    @update(
        "leases/revoke[/{url_lease_id:some}]",
        "revoke[/{url_lease_id:some}]",
        writes=False,
        in_namespaces=True,
        revokes=True,
    )
    async def revoke_lease(self, req: CoreRequest, p: RevokeParams) -> Response | None:
        """Revoke a lease."""
        id_ = await self._stored_id(req, p.id())
        self._check_namespace(req, id_)
        if p.sync:
            await self.revocations.revoke_or_expire(id_)
            return None
        await self.revocations.revoke_later(id_)
        return Response(status=202, body=b"")

    @update("leases/revoke-prefix/{prefix:some}", sudo=True, writes=False, in_namespaces=True, revokes=True)
    @update("revoke-prefix/{prefix:some}", sudo=True, writes=False, in_namespaces=True, revokes=True)
    @measured("expire.revoke-prefix")
    async def revoke_prefix(self, req: CoreRequest, p: PrefixParams) -> Response | None:
        """Revoke all leases under a path."""
        self._check_prefix(req, p.prefix)
        for prefix in await self._stored_prefixes(req, p.prefix):
            if p.sync:
                await self.revocations.revoke_prefix(prefix, expire=True)
            else:
                await self.revocations.revoke_prefix_later(prefix)
        return None if p.sync else Response(status=202, body=b"")

    @update("leases/revoke-force/{prefix:some}", sudo=True, writes=False, in_namespaces=True, revokes=True)
    @update("revoke-force/{prefix:some}", sudo=True, writes=False, in_namespaces=True, revokes=True)
    @measured("expire.revoke-force")
    async def revoke_force(self, req: CoreRequest, p: ForcedParams) -> None:
        """Delete all leases under a path, even if their revocation fails."""
        self._check_prefix(req, p.prefix)
        for prefix in await self._stored_prefixes(req, p.prefix):
            await self.revocations.revoke_prefix(prefix, force=True)

    @update("leases/tidy", writes=False, in_namespaces=True)
    async def tidy_leases(self, req: CoreRequest, p: NoParams) -> Response:
        """Revoke leases whose token no longer exists, in the background."""
        return tidying(self.start_tidy())

    @read("leases", sudo=True, in_namespaces=True)
    async def irrevocable_leases(self, req: CoreRequest, p: IrrevocableParams) -> Response:
        """List irrevocable leases, each with the error that prevented its revocation."""
        if p.type != "irrevocable":
            raise NotFound
        limit = _parse_limit(p.limit)
        leases = self.leases
        entries = await leases.list_irrevocable(limit + 1 if limit else 0)
        items = [
            {"lease_id": entry.id, "mount_id": leases.mount_accessor(entry.id), "error": entry.error}
            for entry in entries[: limit or None]
        ]
        warnings = []
        if len(entries) > len(items):
            warnings.append(f'There are more than {limit} irrevocable leases; use limit "none" to get all of them.')
        return Response(data={"lease_count": len(items), "leases": items}, warnings=warnings)

    @read("leases/count", in_namespaces=True)
    async def count_leases(self, req: CoreRequest, p: CountParams) -> dict[str, Any]:
        """Count irrevocable leases by mount accessor."""
        if p.type != "irrevocable":
            raise NotFound
        leases = self.leases
        counts = Counter(map(leases.mount_accessor, await leases.index.list_irrevocable()))
        return {"lease_count": counts.total(), "counts": dict(counts)}

    def _check_namespace(self, req: CoreRequest, id_: str) -> None:
        """Reject the ID of another namespace's lease, which is unknown here and would therefore count as revoked."""
        owner = self.routing.tree.live.get(namespace_id_of(id_))
        if owner is not None and owner.id != req.namespace.id:
            raise InvalidRequest("the lease belongs to another namespace: send the request to that namespace")

    def _check_prefix(self, req: CoreRequest, prefix: str) -> None:
        """Reject a prefix of another namespace's leases, whose revocation would succeed without revoking them."""
        self._check_namespace(req, prefix)  # which may be a whole ID
        if self.routing.tree.find(req.namespace.path, f"{prefix}/")[0].id != req.namespace.id:
            raise InvalidRequest("the prefix is in another namespace: send the request to that namespace")

    async def _stored_prefixes(self, req: CoreRequest, prefix: str) -> list[str]:
        """Return the prefixes under which the leases of a path may be stored.

        These are the canonical prefix, which was authorized, and the one that the client sent, because earlier releases
        kept the request's spelling in lease IDs.
        """
        return list(dict.fromkeys((await resolve_lease_path(self.router, root_view(req), prefix), prefix)))

    async def _stored_id(self, req: CoreRequest, id_: str) -> str:
        """Return the ID under which a lease is stored. A client may append a listed key to any spelling of a path."""
        path, slash, key = id_.rpartition("/")
        canonical = await resolve_lease_path(self.router, root_view(req), path) + slash + key
        return (
            id_ if canonical == id_ or await root_view(req).get(self.leases.index.key(id_)) is not None else canonical
        )


def _parse_limit(text: str) -> int:
    """Parse the ``limit`` parameter into the maximum number of leases to return, where 0 means all."""
    if not text:
        return _DEFAULT_LIMIT
    if text == "none":
        return 0
    if not text.isascii() or not text.isdigit() or not int(text[:9]):
        raise InvalidRequest("limit must be 'none' or a positive integer")
    return int(text[:9])
