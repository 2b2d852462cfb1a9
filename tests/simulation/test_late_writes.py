"""A write that was rejected, or that waited for a node during a long pause, never takes effect after a read."""

import random
import secrets

import pytest
from caveau.server.cluster.late_writes import LateWriteGuard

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
async def test_the_search_finds_late_writes_if_nodes_ignore_their_pauses(tmp_path, monkeypatch):
    monkeypatch.setattr(LateWriteGuard, "check", lambda guard, started_at: None)
    violations = await search(tmp_path, faults=20)
    assert violations
    assert all(violation.endswith("written late") for violation in violations)
