"""Once the clocks of a cluster are corrected, nothing is lost, revived or stuck."""

import random
import secrets

import pytest
from caveau.server.cluster import certificates

from . import servers
from .clock_jumps import DURATION_SECONDS, ClockJumpSearch

pytestmark = pytest.mark.simulated


async def search(folder, **options):
    async with servers.three_servers(folder, seconds_ago=DURATION_SECONDS) as three:
        jumps = ClockJumpSearch(three, random.Random(secrets.token_hex()))  # which follows from the seed
        try:
            return await jumps.run(**options)
        finally:
            print(*jumps.history, sep="\n")


@pytest.mark.slow
async def test_a_wrong_clock_leaves_no_damage(tmp_path):
    assert await search(tmp_path, rounds=1) == []


@pytest.mark.slow
async def test_a_standby_reports_its_skew_until_it_is_corrected(tmp_path):
    async with servers.three_servers(tmp_path) as three:
        leader = await three.leader()
        standby = next(node for name, node in three.nodes.items() if name != leader)
        for error in (60, 0):
            standby.machine.clock.error = error

            async def is_reported(error=error):
                skew = (await standby.get("sys/health"))[1]["clock_skew_ms"]
                problems = (await standby.get("sys/problems"))[1]["data"]["problems"]
                return abs(skew / 1000 - error) < 2 and any(p["kind"] == "clock_skew" for p in problems) == bool(error)

            await servers.poll(is_reported, seconds=30)


@pytest.mark.long
@pytest.mark.parametrize("run", range(8))
async def test_a_wrong_clock_leaves_no_damage_in_a_long_search(tmp_path, run):
    assert await search(tmp_path) == []


@pytest.mark.long
async def test_the_search_finds_damage_if_servers_trust_their_clocks(tmp_path, monkeypatch):
    monkeypatch.setattr(servers, "ServerClock", lambda system: system)
    assert await search(tmp_path)


@pytest.mark.long
async def test_the_search_finds_the_lost_quorum_if_nodes_check_dates(tmp_path, monkeypatch):
    """The nodes of 0.3.0 did."""
    monkeypatch.setattr(certificates, "_X509_V_FLAG_NO_CHECK_TIME", 0)
    assert await search(tmp_path) == ["the cluster has lost its quorum"]
