"""How the data of a mount stays reachable after its entry is lost."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from caveau.server.access.requests.request import CoreRequest
from caveau.server.namespaces.lost_mounts import owner_keys
from caveau.server.sys.deletions import _entry_of_type
from caveau.tests.server.harness import Server


@pytest.fixture
async def server():
    server = await Server(keep_deleted_for=3600).start(("kv-v1", "kv-v2"))
    yield server
    await server.core.stop()


async def test_a_recovered_mount_can_get_another_type_after_an_attempt_with_kv(server):
    await server.call("update", "kv-v1/a", {"a": "b"})
    mount = server.tenant.router["kv-v1/"]
    deletion = SimpleNamespace(mount=replace(mount.entry, recovered=True), folder=mount.prefix)
    entry = await _entry_of_type(CoreRequest("update", "", None, _root=server.tenant.store), deletion, "transit")
    assert (entry.type, entry.uuid) == ("transit", mount.entry.uuid)


async def test_the_data_of_a_mount_names_the_entries_that_lead_to_it(server):
    id_ = (await server.call("update", "sys/namespaces/home")).data["id"]
    for namespace in ("", "home/"):
        await server.call("update", f"{namespace}sys/mounts/secret", {"type": "kv"})
        await server.call("update", f"{namespace}secret/wifi", {"password": "1"})
    stored = await server.keys_stored()
    owners = {owner for key in stored for owner in owner_keys(key)}
    assert owners <= set(stored)
    assert {f"core/namespaces/{id_}", f"namespaces/root/{server.tenant.router['secret/'].entry.key}"} < owners
