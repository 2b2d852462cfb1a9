"""The plugin catalog, and plugin reloads."""

import asyncio
from functools import partial
from importlib.metadata import EntryPoint
from unittest.mock import Mock, patch

import orjson
import pytest
from caveau.common.errors import (
    CaveauError,
    InvalidRequest,
    NotFound,
    Unavailable,
    UnsupportedOperation,
)
from caveau.framework import Context
from caveau.server.mounts.mounts import MountEntry
from caveau.server.namespaces.registered_plugins import HostedEngine, OutOfService
from caveau.server.sys import plugins
from caveau.tests.server.harness import Server


async def test_the_catalogue(server):
    catalogue = (await server.call("read", "sys/plugins/catalog")).data
    assert "kv" in catalogue["secret"]
    assert "cubbyhole" not in catalogue["secret"]
    assert (await server.call("list", "sys/plugins/catalog/secret")).data["keys"] == catalogue["secret"]
    (kv,) = (plugin for plugin in catalogue["detailed"] if plugin["name"] == "kv")
    assert (kv["type"], kv["builtin"]) == ("secret", True)
    details = (await server.call("read", "sys/plugins/catalog/secret/kv")).data
    assert (details["name"], details["builtin"], details["version"]) == ("kv", True, kv["version"])
    with pytest.raises(NotFound):
        await server.call("read", "sys/plugins/catalog/secret/none")


async def test_catalog_paths_require_a_plugin_type(server):
    for op in ("read", "delete"):
        response = await server.call(op, "sys/plugins/catalog/kv")
        assert response.warnings[0].endswith('catalog for "kv"')
        with pytest.raises(UnsupportedOperation):
            await server.call(op, "sys/plugins/catalog/secret")
    with pytest.raises(UnsupportedOperation):
        await server.call("list", "sys/plugins/catalog/none")


async def test_installed_packages_are_uninstalled_not_deregistered(server, monkeypatch):
    await server.call("delete", "sys/plugins/catalog/secret/none")
    third = EntryPoint("third", "third_party.engine:Engine", "caveau.engines")
    monkeypatch.setattr(plugins.plugins, "installed", lambda kind: {"third": third} if kind == "secret" else {})
    with pytest.raises(InvalidRequest, match="uninstall it"):
        await server.call("delete", "sys/plugins/catalog/secret/third")


@pytest.mark.parametrize("path", ["backend", "unknown"])  # The Vault CLI uses "unknown".
async def test_reload_puts_fresh_engines_in_place_and_keeps_the_data(server, path):
    await server.call("update", "kv-v1/a", {"x": "1"})
    before = {path: server.tenant.router.get(path).engine for path in ("kv-v1/", "kv-v2/")}
    await server.call("update", f"sys/plugins/reload/{path}", {"mounts": ["kv-v1"]})
    assert server.tenant.router.get("kv-v1/").engine is not before["kv-v1/"]
    assert server.tenant.router.get("kv-v2/").engine is before["kv-v2/"]
    response = await server.call("update", "sys/plugins/reload/backend", {"plugin": "kv"})
    assert response.data["reload_id"]
    assert server.tenant.router.get("kv-v2/").engine is not before["kv-v2/"]
    assert orjson.loads(orjson.dumps((await server.call("read", "kv-v1/a")).data)) == {"x": "1"}


@pytest.mark.parametrize("body", [{}, {"plugin": "kv", "mounts": ["kv-v1"]}, {"mounts": ["none"]}])
async def test_invalid_reloads_are_rejected(server, body):
    with pytest.raises(InvalidRequest):
        await server.call("update", "sys/plugins/reload/backend", body)


async def test_plugins_of_one_type_are_reloaded(server):
    old = server.tenant.router.get("kv-v1/").engine
    response = await server.call("update", "sys/plugins/reload/auth/kv", {})
    assert response.warnings == ["no plugins were reloaded"]
    assert server.tenant.router.get("kv-v1/").engine is old
    for kind in ("secret", "unknown"):
        response = await server.call("update", f"sys/plugins/reload/{kind}/kv", {})
        assert response.data["reload_id"]
        assert not response.warnings
        assert server.tenant.router.get("kv-v1/").engine is not old
        old = server.tenant.router.get("kv-v1/").engine


async def test_a_built_in_plugin_has_no_other_version_and_a_kind_is_not_a_name(server):
    with pytest.raises(NotFound):
        await server.call("read", "sys/plugins/catalog/secret/kv", {"version": "v9.9.9"})
    with pytest.raises(CaveauError, match="unsupported operation"):
        await server.call("update", "sys/plugins/catalog/secret", {"command": "a", "sha256": "0" * 64})


async def test_reloading_a_database_plugin_without_connections_warns(server):
    await server.call("update", "sys/mounts/db", {"type": "database"})
    name, registered = "postgresql-database-plugin", server.core.namespaces.plugins
    assert await registered.database(server.tenant.store, "", name, "", new=True) is None
    assert (await server.call("update", f"sys/plugins/reload/database/{name}")).warnings == ["no plugins were reloaded"]


async def test_a_plugin_without_its_binary_reports_that_instead_of_working(caplog):
    engine, new_mount = OutOfService(Context("plugin/", active=False), "no binary"), Mock()
    await engine.resume(None)
    assert "no binary" not in caplog.text  # a standby does not need it
    with pytest.raises(InvalidRequest, match="no binary"):
        await engine.setup(None)
    with pytest.raises(Unavailable, match="no binary"):
        await engine.renew_login(None, None)
    with patch.object(HostedEngine, "adopt") as copy_data:
        await engine.adopt(None, new_mount)
    copy_data.assert_awaited_once()
    new_mount.warn.assert_called_once_with("", "no binary")


async def test_a_reload_names_the_mounts_of_other_namespaces_that_it_has_not_reloaded(monkeypatch):
    server = await Server(namespaces_with_server_credentials=("team",)).start()
    for name in ("team", "denied"):
        await server.call("update", f"sys/namespaces/{name}")
        await server.call("read", f"{name}/sys/mounts")
    for tenant in server.tenant.namespaces.tenants()[1:]:
        entry = MountEntry.new("rooms/", "rooms", registered=True)
        await tenant.store.run(partial(tenant.mounts.enable, entry=entry, set_up=False))
    with pytest.raises(InvalidRequest, match=r"incomplete: team/rooms/: plugin not found in the catalog: rooms$"):
        await server.call("update", "sys/plugins/reload/secret/rooms")
    response = await server.call("update", "sys/plugins/reload/backend", {"plugin": "rooms"})
    assert "in other namespaces were not reloaded" in response.warnings[0]
    response = await server.call("update", "denied/sys/plugins/reload/auth/rooms")
    assert response.warnings == ["no plugins were reloaded"]
    monkeypatch.setattr(OutOfService, "setup", OutOfService.resume)
    assert not (await server.call("update", "sys/plugins/reload/secret/rooms")).warnings


async def test_a_reload_puts_a_mount_back_into_service_whose_engine_failed_to_load(server):
    await server.call("update", "kv-v1/a", {"x": "1"})
    engine = type(server.tenant.router["kv-v1/"].engine)
    await server.seal()
    with patch.object(engine, "setup", side_effect=InvalidRequest("not ready")):
        await server.unseal()
        with pytest.raises(InvalidRequest, match="not ready"):
            await server.call("update", "sys/plugins/reload/backend", {"mounts": ["kv-v1"]})
    await server.call("update", "sys/plugins/reload/secret/kv")
    assert (await server.call("read", "kv-v1/a")).data
    assert not server.core.problems.of_kind("mount")


@pytest.fixture
def package(tmp_path, monkeypatch):
    """Install a package with the engine "third", and yield the file that holds its version."""
    (tmp_path / "third_engine.py").write_text("from caveau.framework import Engine")
    (info := tmp_path / "third-1.0.0.dist-info").mkdir()
    (info / "METADATA").write_text("Name: third\nVersion: 1.0.0\n")
    (info / "entry_points.txt").write_text("[caveau.engines]\nthird = third_engine:Engine\n")
    monkeypatch.syspath_prepend(tmp_path)
    plugins.plugins.installed.cache_clear()
    yield info / "METADATA"
    plugins.plugins.installed.cache_clear()


async def test_a_reload_does_not_pretend_to_upgrade_a_python_plugin(package, server):
    await server.call("update", "sys/mounts/third", {"type": "third"})
    assert not (await server.call("update", "sys/plugins/reload/secret/third")).warnings
    await asyncio.to_thread(package.write_text, "Name: third\nVersion: 2.0.0\n")
    assert "restart the server" in (await server.call("update", "sys/plugins/reload/secret/third")).warnings[0]
    assert (await server.call("read", "sys/mounts/third")).data["running_plugin_version"] == "v1.0.0"
