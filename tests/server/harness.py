"""A complete server without the HTTP layer, backed by an in-memory store and a fake clock."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from typing import Any

from caveau.common.clock import FakeClock
from caveau.common.errors import PermissionDenied
from caveau.framework import Response
from caveau.framework.storage import Batch
from caveau.server.access.requests.request import LogicalRequest
from caveau.server.clock.server_clock import ServerClock
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.mounts import plugins
from caveau.server.mounts.mounts import Mount, MountEntry
from caveau.server.namespaces.tenant import Tenant
from caveau.server.seal.init import initialize
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.support.waiting import eventually

for _kind in ("secret", "auth"):
    for _name in plugins.installed(_kind):  # Importing reads files, which tests must not do on the event loop.
        plugins.load(_kind, _name)
plugins.installed("audit")


class SlowStore(InmemStore):
    """An in-memory store that yields to the event loop on every access, as a real store would."""

    async def get(self, key: str) -> bytes | None:
        await asyncio.sleep(0)
        return await super().get(key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        await asyncio.sleep(0)
        return await super().list(prefix, after, limit)

    def commit(self, batch: Batch) -> Awaitable[None]:
        done = super().commit(batch)

        async def yield_then_commit() -> None:
            await asyncio.sleep(0)
            await done

        return yield_then_commit()


async def enable(tenant: Tenant, entry: MountEntry) -> Mount:
    """Mount an engine. Unlike ``sys/mounts``, this also works for types that only a test adds to ``own_engines``."""
    return await tenant.store.run(lambda txn: tenant.mounts.enable(txn, entry))


class Server:
    """A ``Core`` with client helpers. ``root`` is the root token, ``keys`` are the unseal keys, and ``call`` sends a
    request. With ``notices_jumps``, ``clock`` is the system clock of a ``ServerClock``, as in a real server.
    Deletions are permanent, as on a dev server, unless ``keep_deleted_for`` is given.
    """

    def __init__(self, store: InmemStore | None = None, *, notices_jumps: bool = False, **config: Any) -> None:
        self.clock = FakeClock()
        self.store = store or InmemStore()
        clock = ServerClock(self.clock) if notices_jumps else self.clock
        self.core = Core(ServerConfig(**{"keep_deleted_for": 0} | config), self.store, ShamirSeal(), clock=clock)
        self.root = ""
        self.keys: list[str] = []
        self._ids = itertools.count(1)

    @property
    def tenant(self) -> Tenant:
        return self.core.unsealed()

    async def start(self, mounts: tuple[str, ...] = ()) -> Server:
        """Initialise with one key share, unseal, and mount each engine type in ``mounts`` at a path of the same
        name.
        """
        init_result = await initialize(self.core.seal, secret_shares=1, secret_threshold=1, stay_open=True)
        self.keys, self.root = init_result["keys_base64"], init_result["root_token"]
        for kind in mounts:
            await self.call("update", f"sys/mounts/{kind}", {"type": kind})
        return self

    async def unseal(self) -> None:
        await self.core.seal.unseal(self.keys[0])

    async def unseal_during(self, request: Callable[[], Awaitable[Any]]) -> list[Any]:
        """Unseal while starting a new request in every iteration of the event loop, and return their results and
        errors.
        """
        requests = []
        unsealing = asyncio.create_task(self.unseal())

        def start() -> None:
            if not unsealing.done():
                requests.append(asyncio.ensure_future(request()))
                unsealing.get_loop().call_soon(start)

        start()
        await unsealing
        return await asyncio.gather(*requests, return_exceptions=True)

    async def seal(self) -> None:
        await self.core.seal.seal()

    async def call(
        self, op: str, path: str, data: dict[str, Any] | None = None, token: str | None = None, **request_fields: Any
    ) -> Response:
        """Send a request and return the response. Raises CaveauError if the request fails.

        The root token is used by default. Pass ``token=""`` for an unauthenticated request.
        """
        if op in ("list", "scan") and not path.endswith("/"):
            path += "/"
        return await self.core.handle(
            LogicalRequest(
                f"request-{next(self._ids)}",
                op,
                path,
                token=self.root if token is None else token,
                data=data or {},
                **({"remote_address": "127.0.0.1"} | request_fields),
            )
        )

    async def token(self, policies: list[str] | None = None, *, by: str | None = None, **params: Any) -> str:
        """Create a token and return it. ``by`` is the parent token, and ``at`` overrides the creation endpoint."""
        path = params.pop("at", "auth/token/create")
        if policies is not None:
            params["policies"] = policies
        response = await self.call("update", path, params, by)
        text: str = response.auth["client_token"]
        return text

    async def policy(self, name: str, rules: str) -> None:
        await self.call("update", f"sys/policies/acl/{name}", {"policy": rules})

    async def lookup(self, token: str) -> dict[str, Any]:
        response = await self.call("update", "auth/token/lookup", {"token": token})
        data: dict[str, Any] = response.data
        return data

    async def alive(self, token: str) -> bool:
        """Return whether the token is still valid."""
        try:
            await self.lookup(token)
        except PermissionDenied:
            return False
        return True

    async def reap(self) -> int:
        """Process the expiry entries that are due, as the background task would."""
        return await self.tenant.expiry.reap(self.clock.time())

    async def wait_for_intents(self) -> None:
        """Wait until the background task has settled every intent."""

        async def are_settled() -> bool:
            stored = await self.keys_stored("namespaces/")
            return not any("sys/intent/" in key for key in stored) and not await self.tenant.intents.all()

        await eventually(are_settled)

    async def keys_stored(self, prefix: str = "") -> list[str]:
        """Return every key in the physical store under ``prefix``."""
        keys, folders = [], [prefix]
        while folders:
            folder = folders.pop()
            for name in await self.store.list(folder):
                (folders if name.endswith("/") else keys).append(folder + name)
        return keys

    async def plain(self) -> dict[str, bytes]:
        """Return every entry under ``namespaces/``, decrypted with the barrier."""
        return {
            key: self.core.seal.barrier.decrypt(key, ciphertext)
            for key in await self.keys_stored("namespaces/")
            if (ciphertext := await InmemStore.get(self.store, key)) is not None
        }
