"""The plugin catalog, and plugin reloads."""

from __future__ import annotations

from importlib.metadata import EntryPoint

import orjson
import pytest
from caveau.framework.errors import InvalidRequest, NotFound, UnsupportedOperation
from caveau.server.sys import plugins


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
