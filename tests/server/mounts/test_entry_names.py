"""Storage keys are named in the user's terms."""

from caveau.server.mounts.entry_names import EntryNames
from caveau.tests.server.damaging import damage, key_ending
from caveau.tests.server.harness import Server


async def test_entries_are_named_by_their_mount_and_namespace_or_by_ids_without_the_keys():
    server = await Server().start()
    await server.call("update", "sys/namespaces/home")
    await server.call("update", "home/sys/mounts/secret", {"type": "kv-v2"})
    await server.call("update", "home/secret/data/family/wifi", {"data": {"a": "b"}})
    await server.policy("kids", 'path "a" { capabilities = ["read"] }')
    key = await key_ending(server, "/family/wifi/1")
    _, namespace_id, _, uuid, *_ = key.split("/")

    names = await EntryNames.load(server.tenant.store)
    assert names.describe(key) == "secret/family/wifi, version 1, in namespace home/"
    assert names.describe(await key_ending(server, "/kids")) == "policy kids"
    assert names.describe("namespaces/root/sys/token/id/abc") == "a token"
    assert names.describe("core/root-handover") == "the root key for standbys"
    assert names.describe("c\x1bre/x") == "storage entry c\\x1bre/x"
    unknown_mount = f"family/wifi, version 1, in the secrets engine with UUID {uuid}, in namespace"
    assert EntryNames().describe(key) == f"{unknown_mount} with ID {namespace_id}"

    await damage(server, f"core/mounts/{uuid}")
    assert (await EntryNames.load(server.tenant.store)).describe(key) == f"{unknown_mount} home/"
    await server.seal()
