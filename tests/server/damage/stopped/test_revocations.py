"""The repair of a stopped server undoes neither a lockdown nor the revocation of an auth method."""

import asyncio
import json
from contextlib import asynccontextmanager

from caveau.storage.location import Location
from caveau.tests.server.damaging import forget
from caveau.tests.server.identity.accounts import add_user, log_in
from caveau.tests.server.leaking import lock_down
from caveau.tests.server.snapshots.snapshotting import on_disk, save
from caveau.tests.storage.damage.stores import overwrite

from .conftest import History


@asynccontextmanager
async def repaired(stopped, directory, **options):
    history = History([], {}, None, stopped.keys, "", "")
    await asyncio.to_thread(lambda: history.repair(Location.find(directory), **options))
    async with on_disk("sqlite", directory, start=False) as server:
        server.keys, server.root = stopped.keys, stopped.root
        await server.unseal()
        yield server


async def key_ids(server):
    response = await server.call("read", "identity/oidc/.well-known/keys")
    return {key["kid"] for key in (json.loads(response.body) if response.body else response.data)["keys"]}


async def test_a_token_whose_mount_is_gone_is_revoked(tmp_path):
    async with on_disk("sqlite", tmp_path) as stopped:
        await add_user(stopped, "bob")
        token = await log_in(stopped, "bob")
        await forget(stopped, *await stopped.keys_stored("namespaces/root/sys/lease/id/auth/userpass/"))
        await stopped.call("delete", "sys/auth/userpass")
        await stopped.reap()
        assert await stopped.alive(token)
    async with repaired(stopped, tmp_path) as server:
        assert not await server.alive(token)
        assert await server.alive(server.root)


async def test_an_oidc_key_from_before_a_lockdown_gets_new_pairs(tmp_path):
    directory, snapshot = tmp_path / "data", tmp_path / "old.snap"
    async with on_disk("sqlite", directory) as stopped:
        await stopped.call("update", "identity/oidc/key/app", {"algorithm": "ES256"})
        await stopped.call("update", "identity/oidc/role/app", {"key": "app"})
        leaked = await key_ids(stopped)
        await asyncio.to_thread(snapshot.write_bytes, await save(stopped))
        await lock_down(stopped)
        entry = await stopped.store.get("namespaces/root/identity/oidc/key/app")
    await asyncio.to_thread(lambda: overwrite(Location.find(directory).database, entry[20:40], bytes(20)))
    async with repaired(stopped, directory, snapshot=snapshot) as server:
        assert len(await key_ids(server) - leaked) == 2
        assert not await key_ids(server) & leaked


async def test_an_exact_copy_of_a_leaked_oidc_key_brings_back_nothing_that_was_deleted(tmp_path):
    directory, snapshot = tmp_path / "data", tmp_path / "old.snap"
    async with on_disk("sqlite", directory) as stopped:
        await stopped.call("update", "identity/oidc/key/app", {"algorithm": "ES256"})
        await stopped.call("update", "identity/oidc/role/app", {"key": "app"})
        await stopped.policy("gone", 'path "*" { capabilities = ["read"] }')
        leaked = await key_ids(stopped)
        await asyncio.to_thread(snapshot.write_bytes, await save(stopped))
        entry = await stopped.store.get("namespaces/root/identity/oidc/key/app")
    # Only the end of an entry is in the digest.
    await asyncio.to_thread(lambda: overwrite(Location.find(directory).database, entry[-16:], bytes(16)))
    async with on_disk("sqlite", directory, start=False) as restarted:
        restarted.keys, restarted.root = stopped.keys, stopped.root
        await restarted.unseal()
        await lock_down(restarted)
        await restarted.call("delete", "sys/policies/acl/gone")
    async with repaired(restarted, directory, snapshot=snapshot) as server:
        assert not await key_ids(server) & leaked
        assert "gone" not in (await server.call("list", "sys/policies/acl")).data["keys"]
