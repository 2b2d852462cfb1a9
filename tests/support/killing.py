"""Helpers that kill Caveau while it works on an external system, such as a database or an LDAP directory.

caveau = Caveau(tmp_path)
with caveau.run():
    ...  # enable and configure the engine
    leases = kill_during_requests(caveau, "database/creds/web", 1000)
with caveau.run():
    revoke_all_leases(caveau, "database/creds/web", leases)
...  # the external system has no leftover users
"""

import asyncio
import contextlib
import json
import os
import signal
import urllib.request
from collections.abc import AsyncIterator, Iterable, Iterator
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import aiohttp
from caveau.tests.support.peers import CAVEAU, CAVEAU_CONFIG, server_at
from caveau.tests.support.waiting import until

_MAX_CONNECTIONS = 32


class Caveau:
    """A server process whose data persists across restarts. Calling it sends an API request."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.keys: dict[str, Any] = {}

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        """Start the server, initialize it on first use, and unseal it."""
        with server_at(self.home, CAVEAU, CAVEAU_CONFIG) as server:
            self.address, self.pid = server.address, server.pid
            if not self.keys:
                self.keys = self("PUT", "sys/init", secret_shares=1, secret_threshold=1)
            self("PUT", "sys/unseal", key=self.keys["keys"][0])
            yield

    @property
    def headers(self) -> dict[str, str]:
        return {"X-Vault-Token": self.keys["root_token"]} if self.keys else {}

    def __call__(self, method: str, path: str, **body: Any) -> Any:
        data = json.dumps(body).encode() if method not in ("GET", "LIST") else None
        request = urllib.request.Request(f"{self.address}/v1/{path}", data, self.headers, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.loads(response.read() or b"{}")

    def list_keys(self, path: str) -> list[str]:
        """Return the keys of a LIST request, or an empty list on 404."""
        try:
            keys: list[str] = self("LIST", path)["data"]["keys"]
        except HTTPError as error:
            if error.code != 404:
                raise
            return []
        return keys

    def kill(self) -> None:
        os.kill(self.pid, signal.SIGKILL)


def kill_during_requests(caveau: Caveau, path: str, count: int, method: str = "GET") -> list[str]:
    """Request ``count`` credentials concurrently, and kill the server after half of the responses.

    Returns the lease IDs that were received.
    """
    leases = list[str]()

    async def request(session: aiohttp.ClientSession) -> None:
        with contextlib.suppress(aiohttp.ClientError, OSError):  # the server is dead
            async with session.request(method, f"{caveau.address}/v1/{path}") as response:
                body = await response.json()
            assert response.status == 200, body
            leases.append(body["lease_id"])
            if len(leases) == count // 2:
                caveau.kill()

    async def request_all() -> None:
        # With this connection limit, the last request waits for an earlier response, so the server dies before it can
        # respond to all of them.
        async with _client(caveau, count // 2) as session, asyncio.TaskGroup() as group:
            for _ in range(count):
                group.create_task(request(session))

    asyncio.run(request_all())
    assert count // 2 <= len(leases) < count
    return leases


def revoke_all_leases(caveau: Caveau, path: str, leases: Iterable[str]) -> int:
    """Revoke ``leases``, and wait until the server has rolled back all unfinished operations.

    Leases whose responses were lost are revoked too, since no client has their credentials. Returns the number of those
    leases.
    """
    asyncio.run(_revoke(caveau, leases))
    lost = [f"{path}/{name}" for name in caveau.list_keys(f"sys/leases/lookup/{path}")]
    asyncio.run(_revoke(caveau, lost))
    until(lambda: not caveau.list_keys("sys/intents"), problem=lambda: caveau("LIST", "sys/intents"))
    return len(lost)


async def _revoke(caveau: Caveau, leases: Iterable[str]) -> None:
    async with _client(caveau, _MAX_CONNECTIONS) as session, asyncio.TaskGroup() as group:

        async def revoke(lease: str) -> None:
            async with session.put(f"{caveau.address}/v1/sys/leases/revoke", json={"lease_id": lease}) as response:
                assert response.status == 204, await response.text()

        for lease in leases:
            group.create_task(revoke(lease))


@contextlib.asynccontextmanager
async def _client(caveau: Caveau, max_connections: int) -> AsyncIterator[aiohttp.ClientSession]:
    timeout = aiohttp.ClientTimeout(total=300)
    connector = aiohttp.TCPConnector(limit=max_connections)
    async with aiohttp.ClientSession(headers=caveau.headers, timeout=timeout, connector=connector) as session:
        yield session
