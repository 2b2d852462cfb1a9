"""The engines of a dev server that return fixed data with a real lease: for ``seed``, and for ``-dev-leased-kv``."""

from dataclasses import replace
from typing import Annotated, Any, override

from ..common.records import record_class
from ..framework import Engine, Field, InvalidRequest, Lease, Params, Request, Response, existing
from ..framework.leases import renew, revoke
from ..framework.routes import delete, list_, read, update
from ..framework.stored_record import StoredRecord, later_field
from ..framework.wire import ANY, SECONDS

_PREFIX = "secret/"


@record_class(frozen=True, slots=True)
class LeasedSecret(StoredRecord):
    """``values`` holds the data of the next reads. The last one is repeated."""

    values: list[dict[str, Any]]
    ttl: int = 0
    max_ttl: int = 0
    renewable: bool = True
    has_lease: bool = later_field(True, ignorable=True)


class SecretPath(Params):
    path: Annotated[str, Field("Path of the secret.")]


class SecretData(SecretPath):
    open = True


class SeedParams(SecretPath):
    data: Annotated[Any, Field("Fields of the secret, or a list of them for successive reads.", ANY)] = None
    ttl: Annotated[int, Field("Duration of each lease.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Time after which a lease cannot be renewed any further.", SECONDS)] = 0
    renewable: Annotated[bool, Field("If false, the leases cannot be renewed.")] = True
    lease: Annotated[bool, Field("If false, reads return no lease, as those of a static role.")] = True


class _LeasedSecrets(Engine):
    @read("{path:path}", writes=True)
    async def read_secret(self, req: Request, p: SecretData) -> Response:
        """Read a secret, with a new lease."""
        secret = LeasedSecret.load(existing(await req.storage.get(_PREFIX + p.path)))
        data, *later = secret.values
        if later:
            req.storage.put(_PREFIX + p.path, replace(secret, values=later).dump())
        lease = Lease("secret", secret.ttl, secret.max_ttl, secret.renewable)
        return Response(data, lease=lease if secret.has_lease else None)

    @list_("{path:path}")
    async def list_secrets(self, req: Request, p: SecretPath) -> dict[str, Any]:
        """List the secrets and folders in a folder."""
        return {"keys": existing(await req.storage.list(f"{_PREFIX}{p.path}".rstrip("/") + "/"))}

    @delete("{path:path}")
    async def delete_secret(self, req: Request, p: SecretPath) -> None:
        """Delete a secret. Its leases remain."""
        req.storage.delete(_PREFIX + p.path)

    @renew("secret")
    async def renew_lease(self, req: Request, lease: Lease, increment: int) -> Lease:
        return lease

    @revoke("secret")
    async def revoke_lease(self, req: Request, lease: Lease) -> None:
        """Nothing outside the lease has to be deleted."""


class SeededCredentials(_LeasedSecrets):
    """Stands in for a secrets engine that generates credentials, and returns the ones that a test has seeded."""

    @update("seed")
    async def seed(self, req: Request, p: SeedParams) -> None:
        """Set the data and the lease that a path returns."""
        values = p.data if isinstance(p.data, list) else [p.data]
        if not (p.path and values and all(value and isinstance(value, dict) for value in values)):
            raise InvalidRequest("a leased secret needs a path, and its fields or a list of them in data")
        req.storage.put(_PREFIX + p.path, LeasedSecret(values, p.ttl, p.max_ttl, p.renewable, p.lease).dump())

    @update("{path:path}")
    async def generate(self, req: Request, p: SecretData) -> Response:
        """Like a read. Clients generate some credentials with a write, such as those of aws/sts."""
        return await self.read_secret(req, p)


class LeasedKv(_LeasedSecrets):
    """Store arbitrary secrets, as KV version 1 does. Each read creates a lease."""

    @update("{path:path}", exists="secret_exists")
    async def write_secret(self, req: Request, p: SecretData) -> None:
        """Write a secret. Its field ttl or lease is the duration of its leases, and makes them renewable."""
        if not (p.path and p.extra):
            raise InvalidRequest("missing data fields" if p.path else "missing path")
        ttl = p.extra.get("ttl", p.extra.get("lease"))
        try:
            seconds = SECONDS.parse(ttl or 0)
        except ValueError:  # as in Vault, the field may have another meaning
            seconds = 0
        req.storage.put(_PREFIX + p.path, LeasedSecret([dict(p.extra)], seconds, renewable=ttl is not None).dump())

    async def secret_exists(self, req: Request, p: SecretPath) -> bool:
        return await req.storage.get(_PREFIX + p.path) is not None

    @renew("secret")
    @override
    async def renew_lease(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Like Vault, return the secret's current data."""
        stored = await req.storage.get(_PREFIX + lease.id.removeprefix(req.mount_point).rpartition("/")[0])
        return replace(lease, renewal_response=Response(stored and LeasedSecret.load(stored).values[0]))
