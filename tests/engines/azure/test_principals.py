"""Requests that are sent to Azure together."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.azure.principals import _MAX_CONCURRENT_REQUESTS, _run_concurrently


async def test_a_failure_is_reported_only_when_no_request_is_in_progress():
    """Otherwise Azure could add a principal to a group after the rollback has removed it."""
    failed, finished = asyncio.Event(), []

    async def fail():
        await asyncio.sleep(0)
        failed.set()
        raise InvalidRequest("denied")

    async def succeed():
        await failed.wait()
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        finished.append(True)

    with pytest.raises(InvalidRequest, match="denied"):
        await _run_concurrently(fail(), *(succeed() for _ in range(2 * _MAX_CONCURRENT_REQUESTS)))
    assert len(finished) == _MAX_CONCURRENT_REQUESTS - 1
