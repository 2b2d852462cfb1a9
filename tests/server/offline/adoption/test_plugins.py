"""Migration of mounts that use an external plugin, and of the plugin catalog."""

import asyncio
import shutil
from base64 import b64encode

import pytest
from caveau.common.errors import Unavailable
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt

from .conftest import restart
from .old_data import mount
from .old_tokens import lease

pytestmark = pytest.mark.peer

LEASE = "rooms/key/a/" + "l" * 24


@pytest.fixture(scope="module")
def program():
    return rooms()


def entries(program, **overrides):
    """Build the storage entries of a server that has the plugin mounted."""
    registration = {
        "name": "rooms", "type": "secret", "version": "v1.4.0", "command": "rooms", "args": ["secret"], "env": ["A=b"],
        "sha256": b64encode(bytes.fromhex(program.sha256)).decode(), "oci_image": "", **overrides,
    }  # fmt: skip
    issued = lease(LEASE)
    issued[f"sys/expire/id/{LEASE}"]["secret"]["internal_data"] = {"secret_type": "key", "key": "a-1"}
    return {
        "core/plugin-catalog/secret/rooms/v1.4.0": registration,
        "core/plugin-catalog/pinned/secret/rooms": {"name": "rooms", "type": "secret", "version": "v1.4.0"},
        "core/mounts/1": mount("rooms/", "rooms", "1", plugin_version="v1.4.0", running_sha256=program.sha256),
        "logical/1/room/a": {"floor": 7, "tags": ["x"]},
        "logical/1/key/a-1": b"valid",
        **issued,
    }


async def test_a_plugin_keeps_working_with_its_data(program, tmp_path):
    await asyncio.to_thread(shutil.copy, program.path, tmp_path / "rooms")
    server = await Server(plugin_directory=str(tmp_path)).start()
    report = await adopt(server, entries(program))
    assert not report.warnings
    await restart(server)
    assert (await server.call("read", "rooms/room/a")).data == {"floor": 7, "tags": ["x"]}
    catalog_entry = await server.call("read", "sys/plugins/catalog/secret/rooms", {"version": "v1.4.0"})
    assert (catalog_entry.data["sha256"], catalog_entry.data["args"]) == (program.sha256, ["secret"])
    assert (await server.call("read", "sys/plugins/pins/secret/rooms")).data["version"] == "v1.4.0"
    await server.call("update", "sys/leases/revoke", {"lease_id": LEASE, "sync": True})
    assert not [key for key in await server.plain() if "/key/a" in key]
    await server.seal()


async def test_a_missing_plugin_binary_is_reported(program, tmp_path):
    server = await Server(plugin_directory=str(tmp_path)).start()
    report = await adopt(server, entries(program))
    assert [(left.path, "No such file" in left.reason) for left in report.warnings] == [("rooms/", True)]
    await restart(server)
    with pytest.raises(Unavailable, match="No such file"):
        await server.call("read", "rooms/room/a")
    await asyncio.to_thread(shutil.copy, program.path, tmp_path / "rooms")
    await server.call("update", "sys/plugins/reload/backend", {"mounts": ["rooms/"]})
    assert (await server.call("read", "rooms/room/a")).data["floor"] == 7
    await server.seal()


async def test_a_plugin_in_a_container_is_reported(program):
    server = await Server().start()
    report = await adopt(server, entries(program, oci_image="rooms", sha256=""))
    assert "sys/plugins/catalog/secret/rooms/v1.4.0" in [left.path for left in report.warnings]
    await server.seal()


async def test_a_registered_plugin_replaces_an_unsupported_builtin_engine(program, tmp_path):
    """An example is Kerberos, which is built into Vault."""
    await asyncio.to_thread(shutil.copy, program.path, tmp_path / "rooms")
    server = await Server(plugin_directory=str(tmp_path)).start()
    stored = {"core/mounts/1": mount("rooms/", "rooms", "1"), "logical/1/room/a": {"floor": 7, "tags": ["x"]}}
    report = await adopt(server, stored)
    assert "rooms/" in report.preserved
    await restart(server)
    await server.call("update", "sys/plugins/catalog/secret/rooms", {"command": "rooms", "sha256": program.sha256})
    assert (await server.call("read", "rooms/room/a")).data == {"floor": 7, "tags": ["x"]}
    assert (await server.call("read", "sys/mounts/rooms")).data["plugin_version"] == "v1.4.0"
    await server.seal()
