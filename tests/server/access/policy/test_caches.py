"""Large policies, and the caches of parsed policies and ACLs, which must never change a decision."""

import asyncio

from caveau.server.access.policy import kv_grants, policies
from caveau.tests.server.identity.grants.harness import GrantsServer, rules

LARGE = rules(**{f"v1/folder-{number}/*": "read" for number in range(1001)})


async def test_concurrent_requests_share_the_work_on_a_large_policy():
    server = await GrantsServer().start()
    await server.policy("large", LARGE)
    token = await server.token(["large"])
    await server.seal()  # This empties the caches.
    await server.unseal()
    first, second = await asyncio.gather(*(server.tenant.policies.acl(server.tenant.store, ("large",)) for _ in "12"))
    assert first is second
    assert await server.allows(token, "read", "v1/folder-1000/a")
    assert not await server.allows(token, "read", "v1/folder-1001/a")
    await server.core.stop()


async def test_an_acl_is_not_compiled_again_when_the_storage_cache_has_dropped_its_policies(server):
    await server.policy("p", rules(a="read"))
    acl = await server.tenant.policies.acl(server.tenant.store, ("p",))
    server.tenant.store.invalidate([f"{server.tenant.namespace.prefix}sys/policy/p"])
    assert await server.tenant.policies.acl(server.tenant.store, ("p",)) is acl


async def test_full_caches_give_the_same_decisions(monkeypatch):
    monkeypatch.setattr(policies, "_MAX_CACHED_ACLS", 1)
    monkeypatch.setattr(kv_grants, "_CACHE_SIZE", 1)
    server = await GrantsServer().start()
    ann = await server.user("ann")
    await server.grant("ann", {"v1/family/": "editor", "v1/taxes/": "reader"})
    await server.policy("taxes", rules(**{"v1/taxes/*": "create"}))
    other = await server.token(["taxes"])
    for _ in range(2):
        allowed = [
            await server.allows(token, op, path, {"a": "b"})
            for token, op in ((ann, "delete"), (other, "read"))
            for path in ("v1/family/a", "v1/taxes/a")
        ]
        assert allowed == [True, False, False, False]
    await server.core.stop()


async def test_an_outdated_expiry_entry_does_not_delete_a_policy(server):
    await server.policy("p", rules(a="read"))
    await server.tenant.store.run(lambda txn: server.tenant.policies.expire(txn, "p"))
    assert (await server.call("read", "sys/policies/acl/p")).data["name"] == "p"
