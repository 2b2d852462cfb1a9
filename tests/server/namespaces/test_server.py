"""A request can outlive the namespace state that it started with, and must not use state that the server has since
discarded.
"""

from dataclasses import replace

import pytest
from caveau.common.errors import Sealed
from caveau.server.access.requests.request import LogicalRequest


async def test_a_namespace_uses_the_reloaded_configuration(server):
    tenant = server.tenant
    server.core.config = replace(server.core.config, default_lease_ttl=60, max_lease_ttl=120)
    assert tenant.routing.ttls("kv-v1/") == (60, 120)


async def test_a_replaced_namespace_sees_the_current_quotas(server):
    old = server.tenant
    async with server.core.seal.lock:
        await server.core.serve(active=True)
    await server.call("update", "sys/quotas/lease-count/all", {"max_leases": 5})
    assert old.current.quotas.limits_leases
    assert not old.namespaces.in_service
    assert server.tenant.namespaces.in_service


async def test_a_subrequest_fails_after_a_seal(server):
    old = server.tenant
    await server.core.seal.seal()
    with pytest.raises(Sealed):
        await old.hooks.handle_subrequest(LogicalRequest("id", "read", "sys/mounts", token=server.root))
    assert not old.namespaces.in_service
