"""Once a write has failed and a read has not seen it, it never takes effect, whichever nodes are paused."""

from __future__ import annotations

import random
import secrets
from unittest.mock import AsyncMock

import pytest
from caveau.server.cluster import request_forwarder
from caveau.server.http.client_presence import ClientPresence

from .late_writes import LateWriteSearch
from .servers import three_servers

pytestmark = pytest.mark.simulated


async def search(folder, faults):
    async with three_servers(folder) as servers:
        late_writes = LateWriteSearch(servers, random.Random(secrets.token_hex()))  # which follows from the seed
        violations = await late_writes.run(faults)
    print(*late_writes.history, sep="\n")
    assert late_writes.failed_writes, "the faults had no effect"
    return violations


@pytest.mark.slow
async def test_no_write_is_late_or_lost(tmp_path):
    assert await search(tmp_path, faults=5) == []


@pytest.mark.long
@pytest.mark.parametrize("run", range(10))
async def test_no_write_is_late_or_lost_in_a_long_search(tmp_path, run):
    assert await search(tmp_path, faults=30) == []


@pytest.mark.long
@pytest.mark.parametrize("checks_term", [False, True])
async def test_the_search_finds_late_writes_if_servers_ignore_that_a_client_has_gone(
    tmp_path, monkeypatch, checks_term
):
    """Without the term as well, the servers behave like those of 0.3.0."""
    monkeypatch.setattr(ClientPresence, "require_waiting", lambda connection: None)
    monkeypatch.setattr(ClientPresence, "confirm_waiting", AsyncMock())
    if not checks_term:
        monkeypatch.setattr(request_forwarder, "_MAX_TERM_DIGITS", 0)
    violations = await search(tmp_path, faults=10)
    assert violations
    assert all(violation.endswith("written late") for violation in violations)
