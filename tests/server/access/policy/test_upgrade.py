"""Policies that earlier releases stored without ``template_slashes``. tests/upgrades runs the real releases."""

import orjson
import pytest
from caveau.server.access.policy.upgrade import ambiguous_policies, report_ambiguous_policies, upgrade_policies

FIRST, SECOND = {"version": "0.1.0+g8a6bddba", "installed": 100.0}, {"version": "0.1.0+gc20ecf6a", "installed": 200.0}
BY_NAME = 'path "kv/{{identity.entity.name}}" { capabilities = ["read"] }'
BY_ID = 'path "kv/{{identity.entity.id}}" { capabilities = ["read"] }'


async def upgrade(server, history, modified, **texts):
    """Store policies as an earlier release did at the time ``modified``, and upgrade them."""
    store, namespaces = server.tenant.store, [server.tenant.namespace]

    async def write(txn):
        for name, text in texts.items():
            record = {"text": text, "version": 1, "modified": modified}
            txn.put(f"{namespaces[0].prefix}sys/policy/{name}", orjson.dumps(record))

    await store.run(write)
    await upgrade_policies(store, namespaces, history)
    await report_ambiguous_policies(store, namespaces)


async def allows_slashes(server, name):
    return (await server.call("read", f"sys/policies/acl/{name}")).data["allow_slashes_in_identity_templates"]


async def marked(server):
    return [name for _, name in await ambiguous_policies(server.tenant.store.list)]


@pytest.mark.parametrize(("history", "modified", "expected"), [([FIRST], 150, False), ([FIRST, SECOND], 250, True)])
async def test_a_policy_keeps_the_meaning_that_its_writer_gave_it(server, history, modified, expected):
    await upgrade(server, history, modified, p=BY_NAME)
    assert (await allows_slashes(server, "p"), await marked(server)) == (expected, [])


async def test_a_policy_of_unknown_meaning_denies_slashes_and_is_reported_until_it_is_written(server, caplog):
    await upgrade(server, [FIRST, SECOND], 150, name=BY_NAME, id=BY_ID)
    assert (await allows_slashes(server, "name"), await marked(server)) == (False, ["name"])
    assert "ambiguous policies: sys/policies/acl/name. " in caplog.text
    await server.policy("name", BY_NAME)
    assert await marked(server) == []


async def test_a_policy_that_an_earlier_release_has_deleted_is_no_longer_reported(server):
    await upgrade(server, [FIRST, SECOND], 150, name=BY_NAME)
    await server.tenant.store.remove(f"{server.tenant.namespace.prefix}sys/policy/name")
    await upgrade(server, [FIRST, SECOND], 150)
    assert await marked(server) == []
