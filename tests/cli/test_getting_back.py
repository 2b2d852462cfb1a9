"""Every way of getting something back returns the same values, with the same access for everybody."""

import asyncio
import re
from pathlib import Path

import orjson
import pytest
from caveau.common.errors import NotFound, PermissionDenied, UnsupportedPath
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.server.identity.grants.harness import GrantsServer, rules
from caveau.tests.server.overhttp import serving

WIFI, SCHOOL, TAXES, DELETED = NAMES = ("family/wifi", "family/kids/school", "taxes/2026", "family/diary")
ENDPOINTS = ("data", "metadata", "undelete", "destroy", "restore", "deleted")
SNAPSHOT = "operator raft snapshot"
RESTORE = f"{SNAPSHOT} restore {{snapshot}}"
LOSSES = [f"kv metadata delete v2/{WIFI}", "grant remove -group=family v2/family/"]

# The commands that lose something, and those that get it back. {undo} is the file that the last restore has named.
WAYS = {
    "bin for secrets": ([f"kv metadata delete v2/{WIFI}"], [f"kv restore v2/{WIFI}"]),
    "bin for mounts": (["secrets disable v2/"], ["secrets restore v2/"]),
    "undelete": ([f"kv delete v2/{WIFI}"], [f"kv undelete -versions=1 v2/{WIFI}"]),
    "rollback": ([f"kv put v2/{WIFI} a=wrong"], [f"kv rollback -version=1 v2/{WIFI}"]),
    "undone move of a secret": ([f"kv move v2/{WIFI} v2/taxes/wifi"], [f"kv move v2/taxes/wifi v2/{WIFI}"]),
    "undone move of a folder": (["kv move v2/family/ v2/home/"], ["kv move v2/home/ v2/family/"]),
    "recovered secret": (
        [f"kv metadata delete v2/{WIFI}", f"delete v2/deleted/{WIFI}"],
        [f"{SNAPSHOT} recover -keys-file={{keys}} -write {{snapshot}} v2/{WIFI}"],
    ),
    "restore": (LOSSES, [RESTORE]),
    "undo of a restore": ([f"{SNAPSHOT} restore {{early}}"], [f"{SNAPSHOT} restore {{undo}}"]),
}


@pytest.fixture
async def server(tmp_path):
    store = SqliteStore(tmp_path / "data")
    await store.open()
    server = await GrantsServer(store, keep_deleted_for=3600).start()
    yield server
    await server.core.stop()
    await store.close()


async def share(server):
    """Give each user another kind of access. ``late`` gets a grant only after a secret was deleted."""
    await server.group("family", "member", "denied")
    await server.grant("family", {"v2/family/": "editor", "v2/family/kids/": "reader"}, "group")
    await server.grant("guest", {f"v2/{WIFI}": "reader"})
    await server.grant("job", {"v2/taxes/": "writer"})
    await server.policy("denied", rules(**{"v2/+/+/kids/*": "deny"}))
    await server.policy("accountant", rules(**{"v2/data/taxes/*": "read"}))
    await server.call("delete", f"v2/metadata/{DELETED}")
    server.clock.advance(1)
    await server.grant("late", {"v2/family/": "editor"})


async def observe(server, tokens):
    """Return what each user can read, sees in the recycle bin, and is allowed to do."""

    async def read(token, path, field):
        try:
            response = await server.call("read", path, token=token)
        except (NotFound, PermissionDenied, UnsupportedPath) as error:
            return type(error).__name__
        return orjson.loads(orjson.dumps(response.data)).get(field)

    paths = [f"v2/{endpoint}/{name}" for endpoint in ENDPOINTS for name in NAMES]
    return {
        user: {
            "values": {name: await read(token, f"v2/data/{name}", "data") for name in NAMES},
            "deleted": await read(token, f"v2/deleted/{DELETED}", "current_version"),
            "capabilities": (await server.call("update", "sys/capabilities-self", {"paths": paths}, token)).data,
        }
        for user, token in tokens.items()
    }


@pytest.mark.parametrize(("losses", "recoveries"), WAYS.values(), ids=WAYS)
async def test_values_and_access_come_back(server, caveau, tmp_path, monkeypatch, losses, recoveries):
    files = {name: tmp_path / name for name in ("early", "snapshot", "keys")}

    async def run(*commands):
        for command in commands:
            server.clock.advance(1)
            result = await asyncio.to_thread(caveau, *command.format(**files).split())
            assert result.code == 0, result.err
            if undo := re.search(r"/\S+before-restore-\S+\.snap", result.out + result.err):
                files["undo"] = Path(undo[0])

    for name in NAMES:
        await server.call("update", f"v2/data/{name}", {"data": {"a": name}})
    tokens = {user: await server.user(user) for user in ("member", "denied", "guest", "job", "accountant", "late")}
    tokens["root"] = server.root
    await asyncio.to_thread(files["keys"].write_text, server.keys[0])
    async with serving(server) as client:
        monkeypatch.setenv("VAULT_ADDR", f"http://{client.listener.address}")
        monkeypatch.setenv("VAULT_TOKEN", server.root)
        await run(f"{SNAPSHOT} save {{early}}")
        await share(server)
        await run(f"{SNAPSHOT} save {{snapshot}}")
        before = await observe(server, tokens)
        assert (before["member"]["deleted"], before["late"]["deleted"]) == (1, "NotFound")
        await run(*losses)
        assert await observe(server, tokens) != before
        await run(*recoveries)
        assert await observe(server, tokens) == before
