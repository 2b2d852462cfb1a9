"""Fixtures for an in-process server with the engine at ``ldap/``, and for a subtree of a real directory per test."""

import asyncio
import contextlib
import itertools
import time
from collections.abc import AsyncIterator
from typing import Any

import pytest
from caveau.framework import Response
from caveau.tests.auth.directory import BASE, MANAGER, MANAGER_PASSWORD, Directory
from caveau.tests.server.harness import Server

_numbers = itertools.count(time.time_ns())


class Accounts:
    """Test harness for the mounted engine and the directory. ``place`` is the DN of this test's subtree."""

    def __init__(self, server: Server, directory: Directory) -> None:
        self.server, self.directory = server, directory
        self.place = f"ou=test{next(_numbers)},{BASE}"
        self.creation = (
            f"dn: uid={{{{.Username}}}},{self.place}\nobjectClass: inetOrgPerson\ncn: {{{{.Username}}}}\n"
            "sn: {{.RoleName}}\nuserPassword: {{.Password}}\n"
        )
        self.deletion = f"dn: uid={{{{.Username}}}},{self.place}\nchangetype: delete\n"

    async def __call__(self, op: str, path: str, data: dict[str, Any] | None = None, /, **fields: Any) -> Any:
        return (await self.call(op, path, data, **fields)).data

    async def call(self, op: str, path: str, data: dict[str, Any] | None = None, /, **fields: Any) -> Response:
        return await self.server.call(op, f"ldap/{path}", {**(data or {}), **fields})

    async def configure(self, **fields: Any) -> Response:
        settings = {"url": self.directory.url, "binddn": MANAGER, "bindpass": MANAGER_PASSWORD}
        return await self.call("update", "config", {**settings, "userdn": self.place, "userattr": "uid", **fields})

    async def add(self, *names: str, password: str = "first", **attributes: str) -> None:
        """Create accounts directly in the directory, bypassing the engine."""

        def work() -> None:
            with self.directory.admin() as admin:
                for name in names:
                    values = {"cn": name, "sn": name, "userPassword": password, **attributes}
                    assert admin.add(self.dn(name), ["inetOrgPerson", "racfUser"], values), admin.result

        await asyncio.to_thread(work)

    def dn(self, name: str) -> str:
        return f"uid={name},{self.place}"

    async def login(self, name: str, password: str) -> bool:
        """Return whether the directory accepts a bind with this name or DN and password."""

        def work() -> bool:
            import ldap3

            server = ldap3.Server(self.directory.url, get_info=ldap3.NONE)
            connection = ldap3.Connection(server, name if "=" in name else self.dn(name), password)
            is_bound = connection.bind()
            connection.unbind()
            return bool(is_bound)

        return await asyncio.to_thread(work)

    async def works(self, role: str) -> bool:
        """Return whether a static role's credentials work. Retries if the password is rotated before the bind."""
        tried = None
        while (creds := await self("read", f"static-cred/{role}"))["password"] != tried:
            tried = creds["password"]
            if await self.login(creds["username"], tried):
                return True
        return False

    async def attributes(self, name: str) -> dict[str, list[str]]:
        """Return the attributes of an account."""

        def work() -> dict[str, list[str]]:
            with self.directory.admin() as admin:
                admin.search(self.dn(name), "(uid=*)", attributes=["*"])
                return dict(admin.response[0]["attributes"])

        return await asyncio.to_thread(work)

    async def entries(self) -> list[str]:
        """Return the sorted uids of all entries in this test's subtree."""

        def work() -> list[str]:
            with self.directory.admin() as admin:
                results = admin.extend.standard.paged_search(self.place, "(uid=*)", attributes=["uid"], paged_size=500)
                return sorted(entry["attributes"]["uid"][0] for entry in results)

        return await asyncio.to_thread(work)

    async def settled(self) -> None:
        """Wait until no intents are left to recover."""
        await self.server.wait_for_intents()

    async def end(self, lease_id: str) -> None:
        """Revoke a lease synchronously."""
        await self.server.call("update", "sys/leases/revoke", {"lease_id": lease_id, "sync": True})


@contextlib.asynccontextmanager
async def start_harness(ldap: Directory, *mounts: str) -> AsyncIterator[Accounts]:
    """Start a server with ``mounts``, and create an empty subtree in the directory."""
    server = Server()
    server.clock.now = time.time()
    harness = Accounts(await server.start(mounts), ldap)

    def prepare() -> None:
        with ldap.admin() as admin:
            assert admin.add(harness.place, "organizationalUnit"), admin.result

    await asyncio.to_thread(prepare)
    yield harness
    with contextlib.suppress(Exception):
        await server.seal()
    await asyncio.to_thread(ldap.set_password, MANAGER, MANAGER_PASSWORD)


@pytest.fixture
async def accounts(ldap: Directory) -> AsyncIterator[Accounts]:
    async with start_harness(ldap, "ldap") as harness:
        await harness.configure()
        yield harness
