"""Which requests count towards a quota."""

import pytest
from caveau.server.access.quotas.enforcement import login_role
from caveau.server.access.requests.request import LogicalRequest


@pytest.mark.parametrize("role", ["", "app"])
async def test_the_check_before_a_large_body_does_not_count_as_a_request(server, role):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "sys/quotas/rate-limit/q", {"path": "auth/approle/", "role": role, "rate": 1})
    for _ in range(3):
        assert await server.core.pipeline.check_sender(LogicalRequest("id", "update", "auth/approle/login")) == ""


@pytest.mark.parametrize("path", ["role/app", "unknown"])
async def test_only_a_login_has_a_role(server, path):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    request = LogicalRequest("id", "update", f"auth/approle/{path}")
    assert await login_role(server.tenant.store, server.tenant.router["auth/approle/"], path, request) == ""
