"""The request that the server's own handlers receive."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from caveau.server.access.policy.control import Factor
from caveau.server.access.requests.request import CoreRequest, LogicalRequest


async def test_the_attempts_of_a_request_share_work_that_must_run_once():
    request, work = LogicalRequest("id", "update", "a"), AsyncMock(side_effect=["first", "second"])
    for _ in range(2):
        assert await CoreRequest("update", "a", None, logical_request=request).once(work) == "first"


@pytest.mark.parametrize("connection", [None, SimpleNamespace(disconnected=True)])
def test_only_a_request_with_a_connection_can_lose_its_client(connection):
    request = LogicalRequest("id", "update", "a", connection=connection)
    assert CoreRequest("update", "a", None, logical_request=request).client_disconnected == bool(connection)


@pytest.mark.parametrize(
    "single_use", [{}, {"approved": (Factor("managers"),)}, {"wrap_ttl": 60}, {"parent": object()}]
)
def test_only_a_read_that_the_client_can_repeat_waits_for_memory(single_use):
    congested = SimpleNamespace(reserve_memory=lambda owner, address, size: "waiting")
    request = LogicalRequest("id", "read", "a", connection=congested, **single_use)
    waiting = CoreRequest("read", "a", None, logical_request=request).reserve_memory(1 << 20)
    assert waiting == (None if single_use else "waiting")
