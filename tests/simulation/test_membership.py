"""Random changes of members, disks and keys lose no write, feed no removed disk, and leave a cluster that serves."""

import asyncio
import os
import random
import secrets
import shutil

import pytest
from caveau.server.cluster.cluster import Cluster
from caveau.storage.raft import repair
from caveau.storage.raft.interface import Server
from caveau.storage.raft.transport.gatekeeper import Gatekeeper

from .membership import MembershipSearch, Violation
from .servers import three_servers

pytestmark = pytest.mark.simulated


async def search(folder, steps):
    rng = random.Random(secrets.token_hex())  # which follows from the seed
    async with three_servers(folder, extra_config=rng.choice(("", "", 'seal "peer" {}'))) as servers:
        membership = MembershipSearch(servers, rng)
        try:
            await membership.run(steps)
        finally:
            print(*membership.history, sep="\n")
    await asyncio.to_thread(shutil.rmtree, folder)  # each disk has 16 MiB


@pytest.mark.slow
@pytest.mark.parametrize("run", range(2))
async def test_fixed_sequences(tmp_path, run):
    await search(tmp_path, steps=12)


@pytest.mark.long
@pytest.mark.parametrize("run", range(int(os.environ.get("CAVEAU_MEMBERSHIP_RUNS", "60"))))
async def test_search(tmp_path, run):
    await search(tmp_path, steps=25)


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(("bug", "violation"), [
    ((Server, "accepts_disk", lambda *_: True), "removed disk|is lost|does not serve"),
    ((Cluster, "on_leader_ready", lambda cluster, term: cluster.autopilot.reset()), "a sealed leader"),
    ((Gatekeeper, "judge", Gatekeeper._accept), "copy-of"),
    ((repair, "IDENTITY_FILE_NAMES", ()), "removed disk|is lost|does not serve"),
], ids=["any disk is the member", "a sealed leader stays", "a copy is the member",
        "a survivor keeps its disk ID"])  # fmt: skip
async def test_a_planted_bug_is_found(tmp_path, monkeypatch, bug, violation):
    monkeypatch.setattr(*bug)
    monkeypatch.setattr("caveau.server.cluster.member_reports.MemberReports.sealed", set())

    async def keep_searching():
        for run in range(100):
            await search(tmp_path / str(run), steps=25)

    with pytest.raises(Violation, match=violation):
        await keep_searching()
