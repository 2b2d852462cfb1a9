"""Mounts of external plugins: which version they run, and what happens if the binary is missing."""

import asyncio
import hashlib
import os
import shutil
import signal
from contextlib import suppress

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, Unavailable
from caveau.server.mounts import catalog
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server
from caveau.tests.support.problems import appears
from caveau.tests.support.waiting import eventually

pytestmark = pytest.mark.peer


@pytest.fixture(scope="module")
def program():
    return rooms()


@pytest.fixture
def directory(program, tmp_path):
    shutil.copy(program.path, tmp_path / "rooms")
    return tmp_path


@pytest.fixture
async def server(directory):
    server = await Server(plugin_directory=str(directory)).start()
    yield server
    await server.seal()


async def register(server, program, path="secret/rooms", version="v1.4.0", *, args=(), sha256=""):
    """Write a catalog entry directly to storage, because registering through the API would start the plugin."""
    kind, _, name = path.partition("/")
    registration = catalog.PluginRegistration("rooms", sha256 or program.sha256, tuple(args or (kind,)))
    await server.tenant.store.run(lambda txn: catalog.register(txn, kind, name, version, registration))


async def read_mount(server, point="rooms"):
    return (await server.call("read", f"sys/mounts/{point}")).data


async def test_a_registered_plugin_is_mounted(server, program):
    data = {"command": "rooms", "sha256": program.sha256}
    await server.call("update", "sys/plugins/catalog/secret/rooms", data)
    for path, data in (
        ("a", {"type": "rooms"}), ("b", {"type": "plugin", "plugin_name": "rooms"}),
        ("c", {"type": "plugin", "config": {"plugin_name": "rooms"}}),
    ):  # fmt: skip
        await server.call("update", f"sys/mounts/{path}", data)
        await server.call("update", f"{path}/room/x", {"floor": 1})
        mount = await read_mount(server, path)
        assert (mount["type"], mount["running_sha256"]) == ("rooms", program.sha256)
        assert "deprecation_status" not in mount


async def test_a_mount_keeps_its_version_until_it_is_reloaded(server, program):
    for version in ("v1.2.0", "v1.10.0"):
        await register(server, program, "auth/guests", version=version)
    await server.call("update", "sys/auth/guests", {"type": "guests"})

    async def versions():
        mount = await read_mount(server, "auth/guests")
        return mount["plugin_version"], mount["running_plugin_version"]

    assert await versions() == ("v1.10.0", "v1.10.0")
    await server.call("update", "sys/auth/guests/tune", {"plugin_version": "1.2.0"})
    assert await versions() == ("v1.2.0", "v1.10.0")
    await server.call("update", "sys/plugins/reload/auth/guests")
    assert await versions() == ("v1.2.0", "v1.2.0")
    for version in ("v9", "", "x"):
        with pytest.raises(InvalidRequest):
            await server.call("update", "sys/auth/guests/tune", {"plugin_version": version})
    with pytest.raises(InvalidRequest, match="not found in the catalog"):
        await server.call("update", "sys/auth/more", {"type": "guests", "config": {"plugin_version": "v9.0.0"}})


async def test_a_pinned_version_is_used_by_all_mounts(server, program):
    for version in ("v1.2.0", "v1.10.0"):
        await register(server, program, "auth/guests", version=version)
    await server.call("update", "sys/auth/old", {"type": "guests"})
    await server.call("update", "sys/plugins/pins/auth/guests", {"version": "v1.2.0"})
    await server.call("update", "sys/auth/new", {"type": "guests"})
    await server.call("update", "sys/plugins/reload/backend", {"plugin": "guests"})
    for point in ("old", "new"):
        assert (await read_mount(server, f"auth/{point}"))["running_plugin_version"] == "v1.2.0"
    with pytest.raises(InvalidRequest, match="pinned to version"):
        await server.call("update", "sys/auth/more", {"type": "guests", "config": {"plugin_version": "v1.10.0"}})
    with pytest.raises(InvalidRequest, match="is in effect"):
        await server.call("update", "sys/auth/new/tune", {"plugin_version": "v1.10.0"})


async def test_a_plugin_can_replace_a_builtin_engine_in_new_mounts(server, program):
    await server.call("update", "sys/mounts/before", {"type": "totp"})
    for name in ("totp", "kv"):
        await register(server, program, f"secret/{name}")
    builtin = {"plugin_version": "v2.0.1+builtin.vault"}
    for point, params in {
        "new": {"type": "totp"},
        "own": {"type": "totp", "config": builtin},
        "kv": {"type": "kv"},
    }.items():
        await server.call("update", f"sys/mounts/{point}", params)
    await server.call("update", "sys/plugins/reload/backend", {"plugin": "totp"})
    checksums = [(await read_mount(server, point))["running_sha256"] for point in ("before", "new", "own", "kv")]
    assert checksums == ["", program.sha256, "", ""]
    with pytest.raises(InvalidRequest, match="cannot read the data"):
        await server.call("update", "sys/mounts/before/tune", {"plugin_version": "v1.4.0"})
    with pytest.raises(InvalidRequest, match="cannot select non-builtin version"):
        await server.call("update", "sys/mounts/more", {"type": "kv", "config": {"plugin_version": "v1.4.0"}})


async def test_a_broken_plugin_is_reported_when_it_is_mounted(server, program):
    await register(server, program, "secret/changed", sha256="00" * 32)
    await register(server, program, "secret/other", args=["auth"])
    for kind, problem in (("changed", "checksum"), ("other", "auth")):
        with pytest.raises(CaveauError, match=problem):
            await server.call("update", f"sys/mounts/{kind}", {"type": kind})
        assert server.tenant.router.get(f"{kind}/") is None


async def test_a_missing_binary_affects_only_its_mount(server, program, directory):
    await register(server, program)
    await server.call("update", "sys/mounts/rooms", {"type": "rooms"})
    await server.call("update", "sys/mounts/kv", {"type": "kv"})
    await server.call("update", "rooms/room/x", {"floor": 1})
    lease = (await server.call("read", "rooms/key/x")).lease_id
    await server.seal()
    await asyncio.to_thread((directory / "rooms").rename, directory / "moved")
    await server.unseal()
    await server.call("update", "kv/a", {"b": "c"})
    with pytest.raises(Unavailable, match=r"No such file.*reload rooms/"):
        await server.call("read", "rooms/room/x")
    with pytest.raises(CaveauError):
        await server.call("update", "sys/leases/revoke", {"lease_id": lease, "sync": True})
    assert (await read_mount(server))["type"] == "rooms"
    await asyncio.to_thread((directory / "moved").rename, directory / "rooms")
    await server.call("update", "sys/plugins/reload/backend", {"mounts": ["rooms"]})
    assert (await server.call("read", "rooms/room/x")).data["floor"] == 1
    await server.call("update", "sys/leases/revoke", {"lease_id": lease, "sync": True})


async def test_a_mount_of_a_plugin_that_is_no_longer_registered(server, program):
    await register(server, program)
    await server.call("update", "sys/mounts/rooms", {"type": "rooms"})
    await server.call("delete", "sys/plugins/catalog/secret/rooms", {"version": "v1.4.0"})
    await server.call("read", "rooms/counts")
    await server.seal()
    await server.unseal()
    with pytest.raises(Unavailable, match=r"not found in the catalog: rooms, version=v1\.4\.0"):
        await server.call("read", "rooms/counts")
    await register(server, program)
    await server.call("update", "sys/plugins/reload/backend", {"plugin": "rooms"})
    await server.call("read", "rooms/counts")


@pytest.fixture
async def restart(directory, monkeypatch):
    """Yield a function that seals a server and starts a new one on the same store, with the given settings."""
    monkeypatch.setattr("caveau.plugins.engine._UNSEAL_WAIT_SECONDS", 60.0)  # a busy machine starts plugins slowly
    started = []

    async def start(old, **config):
        await old.seal()
        new = Server(old.store, plugin_directory=str(directory), **config)
        new.root, new.keys = old.root, old.keys
        await new.unseal()
        started.append(new)
        return new

    yield start
    for server in started:
        await server.seal()


async def test_a_namespace_cannot_use_plugins_unless_the_operator_allows_it(server, program, directory):
    await register(server, program)
    await register(server, program, "auth/guests")
    await register(server, program, "database/folder", version="v1.0.0")
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/database", {"type": "database"})
    for path, data in {
        "sys/mounts/rooms": {"type": "rooms"},
        "sys/auth/guests": {"type": "guests"},
        "database/config/files": {"plugin_name": "folder", "folder": str(directory), "verify_connection": False},
    }.items():
        with pytest.raises(InvalidRequest, match="may not use the external plugin"):
            await server.call("update", f"team/{path}", data)


@pytest.mark.slow
async def test_stored_mounts_of_a_denied_plugin_keep_their_data_and_only_revoke(server, program, directory, restart):
    await register(server, program)
    await register(server, program, "database/folder", version="v1.0.0")
    await asyncio.to_thread((directory / "root").write_text, "first")
    server = await restart(server, namespaces_with_server_credentials=("team",))
    await server.call("update", "sys/namespaces/team")
    connection = {"folder": str(directory), "username": "root", "password": "first", "allowed_roles": "*"}
    for path, data in {
        "sys/mounts/rooms": {"type": "rooms"},
        "rooms/room/x": {"floor": 1},
        "sys/mounts/database": {"type": "database"},
        "database/config/files": {"plugin_name": "folder", **connection},
        "database/roles/app": {"db_name": "files"},
    }.items():
        await server.call("update", f"team/{path}", data)
    issued = {path: await server.call("read", path) for path in ("team/rooms/key/x", "team/database/creds/app")}

    server = await restart(server)
    for path, response in issued.items():
        with pytest.raises(CaveauError, match="may not use the external plugin"):
            await server.call("read", path)
        await server.call("update", "team/sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert not await asyncio.to_thread((directory / issued["team/database/creds/app"].data["username"]).exists)

    server = await restart(server, plugins_for_all_namespaces=("rooms",))
    assert (await server.call("list", "team/rooms/room")).data["keys"] == ["x"]


async def test_namespaces_use_what_the_root_namespace_has_registered(server, program, restart):
    server = await restart(server, plugins_for_all_namespaces=("rooms",))
    await register(server, program)
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/mounts/rooms", {"type": "rooms"}, namespace="team/")
    await server.call("update", "rooms/room/x", {"floor": 1}, namespace="team/")
    assert (await server.call("list", "rooms/room", namespace="team/")).data["keys"] == ["x"]


async def test_a_registered_plugin_manages_databases(server, program, directory):
    await register(server, program, "database/folder", version="v1.0.0")
    await server.call("update", "sys/mounts/database", {"type": "database"})
    await asyncio.to_thread((directory / "root").write_text, "first")
    settings = {"folder": str(directory), "username": "root", "password": "first", "allowed_roles": "*"}
    await server.call("update", "database/config/files", {"plugin_name": "folder", **settings})
    await server.call("update", "database/roles/app", {"db_name": "files"})
    user = (await server.call("read", "database/creds/app")).data
    assert await asyncio.to_thread((directory / user["username"]).read_text) == user["password"]
    with pytest.raises(InvalidRequest, match="not found in the catalog"):
        await server.call("update", "database/config/x", {"plugin_name": "folder", "plugin_version": "v2", **settings})


async def test_a_reload_in_the_root_namespace_reaches_all_namespaces(server, program, restart):
    server = await restart(server, plugins_for_all_namespaces=("rooms",))
    await register(server, program)
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/rooms", {"type": "rooms"})
    await register(server, program, version="v2.0.0")
    await server.call("update", "sys/plugins/pins/secret/rooms", {"version": "v2.0.0"})
    assert not (await server.call("update", "sys/plugins/reload/secret/rooms")).warnings
    assert (await server.call("read", "team/sys/mounts/rooms")).data["running_plugin_version"] == "v2.0.0"


async def test_unfinished_work_is_rolled_back_or_listed_when_its_mount_is_removed(server, program, restart):
    server = await restart(server, plugins_for_all_namespaces=("rooms",))
    await register(server, program)
    await server.call("update", "sys/namespaces/team")
    for namespace, room in (("", "attic"), ("", "stuck"), ("team/", "attic"), ("team/", "stuck")):
        await server.call("update", f"{namespace}sys/mounts/{room}", {"type": "rooms"})
        await server.call("update", f"{namespace}{room}/half/{room}")
    for path in ("sys/mounts/attic", "sys/mounts/stuck", "sys/namespaces/team"):
        await server.call("delete", path)
    await appears(server.core, "abandoned_credentials", "team/stuck/")
    listed = (await server.call("read", "sys/problems/abandoned-credentials")).data["credentials"]
    assert sorted(entry["lease_id"] for entry in listed) == ["stuck/", "team/stuck/"]


async def test_a_reload_restarts_a_database_plugin_or_says_why_it_cannot(server, program, directory):
    await register(server, program, "database/folder", version="v1.0.0")
    await server.call("update", "sys/mounts/database", {"type": "database"})
    settings = {"plugin_name": "folder", "folder": str(directory), "allowed_roles": "*"}
    await server.call("update", "database/config/files", settings)
    down = {**settings, "folder": "/nowhere", "verify_connection": False}  # which is no reason for a reload to fail
    await server.call("update", "database/config/down", down)
    await server.call("update", "database/roles/app", {"db_name": "files"})
    await server.call("read", "database/creds/app")
    (hung,) = server.tenant.namespaces.plugins.process_pool._shared.values()
    os.kill(hung.pid, signal.SIGSTOP)
    try:
        async with asyncio.timeout(30):
            await server.call("update", "sys/plugins/reload/database/folder")
            await server.call("read", "database/creds/app")
    finally:
        with suppress(ProcessLookupError):
            os.kill(hung.pid, signal.SIGCONT)
    await register(server, program, "database/folder", version="v1.0.0", sha256="00" * 32)
    with pytest.raises(InvalidRequest, match=r"'files' was closed.*registered checksum"):
        await server.call("update", "sys/plugins/reload/database/folder")
    await server.call("delete", "sys/plugins/catalog/database/folder", {"version": "v1.0.0"})
    with pytest.raises(InvalidRequest, match="not found in the catalog"):
        await server.call("update", "database/reload/folder")


async def test_a_hung_auth_plugin_does_not_delay_the_revocation_of_its_tokens(server, program):
    await register(server, program, "auth/guests")
    await server.call("update", "sys/auth/guests", {"type": "guests"})
    await server.call("update", "auth/guests/guest/ann", {"password": "x"})
    token = (await server.call("update", "auth/guests/login/ann", {"password": "x"}, token="")).auth["client_token"]
    (hung,) = server.tenant.namespaces.plugins.process_pool._reference_counts
    os.kill(hung.pid, signal.SIGSTOP)
    disabling = asyncio.create_task(server.call("delete", "sys/auth/guests"))
    try:
        async with asyncio.timeout(30):  # shorter than a call to the plugin may take
            while await server.tenant.tokens.lookup(server.tenant.store, token) is not None:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        assert not disabling.done()
    finally:
        os.kill(hung.pid, signal.SIGCONT)
        await disabling


async def test_a_plugin_that_has_crashed_restarts_from_its_current_registration(server, program, directory):
    def upgrade():
        binary = (directory / "rooms").read_bytes() + b"new"
        (directory / "new").write_bytes(binary)
        shutil.copymode(directory / "rooms", directory / "new")
        (directory / "new").replace(directory / "rooms")
        return hashlib.sha256(binary).hexdigest()

    await server.call("update", "sys/plugins/catalog/secret/rooms", {"command": "rooms", "sha256": program.sha256})
    await server.call("update", "sys/mounts/rooms", {"type": "rooms"})
    sha256 = await asyncio.to_thread(upgrade)
    await server.call("update", "sys/plugins/catalog/secret/rooms", {"command": "rooms", "sha256": sha256})
    assert (await read_mount(server))["running_sha256"] == program.sha256
    (process,) = server.tenant.namespaces.plugins.process_pool._reference_counts
    os.kill(process.pid, signal.SIGKILL)
    await eventually(lambda: not process.alive)
    await server.call("update", "rooms/room/x", {"floor": 1})
    assert (await read_mount(server))["running_sha256"] == sha256


async def test_a_deregistered_database_override_does_not_become_the_built_in_plugin(server, program, directory):
    name = "postgresql-database-plugin"
    await register(server, program, f"database/{name}", version="v1.0.0")
    await server.call("update", "sys/mounts/database", {"type": "database"})
    await server.call("update", "database/config/files", {"plugin_name": name, "folder": str(directory)})
    await server.call("delete", f"sys/plugins/catalog/database/{name}", {"version": "v1.0.0"})
    with pytest.raises(InvalidRequest, match="not found in the catalog"):
        await server.call("update", f"database/reload/{name}")
    built_in = {"plugin_version": "", "connection_url": "postgres://u:p@127.0.0.1:1/db", "verify_connection": False}
    await server.call("update", "database/config/files", built_in)


async def test_registering_a_plugin_as_kv_warns_that_it_is_not_used(server, program):
    registration, advice = {"command": "rooms", "sha256": program.sha256}, {"X-Caveau-Advice": "true"}
    response = await server.call("update", "sys/plugins/catalog/secret/kv", registration, headers=advice)
    assert "always use the built-in engine" in response.warnings[0]
