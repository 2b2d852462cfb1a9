"""Engines that issue leases, for tests and benchmarks, and a server with one mounted at ``db/``."""

from collections.abc import Mapping
from typing import Annotated, Any

from caveau.common.errors import InvalidRequest
from caveau.framework import Engine, Field, Lease, Params, Request, Response, read, renew, revoke, update
from caveau.server.mounts.mounts import MountConfig, MountEntry
from caveau.server.namespaces.tenant import Tenant
from caveau.tests.server.harness import Server, enable


class RoleParams(Params):
    name: Annotated[str, Field("Name of the role.")]
    ttl: Annotated[int, Field("Seconds a lease of it is to last.")] = 0
    max_ttl: Annotated[int, Field("Seconds it may last at most.")] = 0
    renewable: Annotated[bool, Field("Whether it can be renewed.")] = True


class UsersEngine(Engine):
    """Issues dynamic users of a fake in-memory database."""

    def __init__(self, context: Any) -> None:
        super().__init__(context)
        self.users: dict[str, int] = {}  # Revocation attempts per user, whether or not the user still exists.
        self.present: set[str] = set()
        self.broken = ""  # If set, revocations fail with this message.
        self.renewals: list[int] = []
        self.made = 0

    def _lease(self, kind: str, p: RoleParams) -> tuple[str, Lease]:
        self.made += 1
        user = f"u{self.made}"
        self.present.add(user)
        return user, Lease(kind, p.ttl, p.max_ttl, p.renewable, {"user": user})

    @read("creds/{name}", writes=True, external=True)
    async def creds(self, req: Request, p: RoleParams) -> Response:
        """Create a user in the external system."""
        user, lease = self._lease("user", p)
        return Response(data={"user": user}, lease=lease)

    @read("clash/{name}", writes=True, external=True)
    async def clash(self, req: Request, p: RoleParams) -> Response:
        """Create a user, then write a key that a concurrent request may conflict with."""
        user, lease = self._lease("user", p)
        await req.storage.get("clash")
        await self.mid_request_hook()
        req.storage.put("clash", b"mine")
        return Response(data={"user": user}, lease=lease)

    @update("inner/{name}", writes=True)
    async def inner(self, req: Request, p: RoleParams) -> Response:
        """Create a user that exists only in storage."""
        user, lease = self._lease("inner", p)
        req.storage.put(f"inner/{user}", b"x")
        return Response(data={"user": user}, lease=lease)

    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        return ("user", {"user": internal["username"]}) if secret_type == "creds" else None

    async def mid_request_hook(self) -> None:
        """Do nothing. Tests replace this hook to run code in the middle of a request."""

    @renew("user")
    async def extend(self, req: Request, lease: Lease, increment: int) -> Lease:
        assert self.context.system is not None
        self.renewals.append(self.context.system.lease_ttl(lease, increment))
        await self.mid_request_hook()
        return lease

    @renew("inner")
    async def extend_inner(self, req: Request, lease: Lease, increment: int) -> Lease:
        self.renewals.append(increment)
        await self.mid_request_hook()
        return lease

    @revoke("user", external=True)
    async def drop(self, req: Request, lease: Lease) -> None:
        user = lease.internal["user"]
        self.users[user] = self.users.get(user, 0) + 1
        if self.broken:
            raise RuntimeError(self.broken)
        self.present.discard(user)

    @revoke("inner")
    async def drop_inner(self, req: Request, lease: Lease) -> None:
        req.storage.delete(f"inner/{lease.internal['user']}")
        self.present.discard(lease.internal["user"])


class CodesEngine(Engine):
    """Issues numbers that exist only in storage and are deleted with their lease. Revoking the number ``broken``
    fails.
    """

    broken = ""

    @update("code/{name}", writes=True)
    async def code(self, req: Request, p: RoleParams) -> Response:
        """Issue the next number."""
        number = str(len(await req.storage.list("code/")) + 1)
        req.storage.put(f"code/{number}", b"x")
        return Response(data={"code": number}, lease=Lease("code", 60, internal={"code": number}))

    @renew("code")
    async def extend(self, req: Request, lease: Lease, increment: int) -> Lease:
        return lease

    @revoke("code")
    async def end(self, req: Request, lease: Lease) -> None:
        req.storage.delete(f"code/{lease.internal['code']}")
        if lease.internal["code"] == self.broken:
            raise RuntimeError("it cannot end")


async def serve(store: Any = None, **config: Any) -> tuple[Server, UsersEngine]:
    """Start a server with the engine at ``db/``. The default lease TTL is 1 hour, and the maximum is 10 hours."""
    server = await Server(store).start()
    return server, await mount(server, **config)


async def mount(
    server: Server, path: str = "db/", default: int = 3600, maximum: int = 36000, tenant: Tenant | None = None
) -> UsersEngine:
    """Mount the engine, by default in the root namespace."""
    server.core.core_engines["users"] = UsersEngine
    entry = MountEntry.new(path, "users", config=MountConfig(default_lease_ttl=default, max_lease_ttl=maximum))
    mounted = await enable(tenant or server.tenant, entry)
    assert isinstance(mounted.engine, UsersEngine)
    return mounted.engine


async def issue_lease(db: Server, path: str = "db/creds/web", token: str | None = None, **params: Any) -> str:
    """Request a secret and return its lease ID."""
    return (await db.call("read", path, params, token)).lease_id


async def lookup(db: Server, id_: str) -> dict[str, Any]:
    return (await db.call("update", "sys/leases/lookup", {"lease_id": id_})).data


async def alive(db: Server, id_: str) -> bool:
    try:
        await lookup(db, id_)
    except InvalidRequest:
        return False
    return True
