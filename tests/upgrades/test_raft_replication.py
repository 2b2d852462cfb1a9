"""A cluster is upgraded from the previous release node by node under writes, and goes back."""

import asyncio
import shutil
import sys
from itertools import count

import pytest
from caveau.lab.links import RelayNetwork
from caveau.lab.shape import Link
from caveau.storage.raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from caveau.tests.server.cluster.servers import ServerCluster
from caveau.tests.support import released
from caveau.tests.support.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.fixture(autouse=True)
def _loop_never_blocks():
    """Allow blocking calls, because the servers are other processes."""


class MixedCluster(ServerCluster):
    command: list[str]

    async def launch(self, n):
        await self.servers[n].start([*self.command, "server", f"-config={self._folder / f'n{n}.hcl'}"])

    async def applied_index(self, n):
        return (await self.request_with_retries(n, "GET", "sys/leader"))["raft_applied_index"]

    async def replace(self, n, missed_megabytes):
        """Restart a node with ``command``, wait until it has caught up, and return whether it needed a snapshot."""
        await self.servers[n].stop()
        state_files, other = set(self._folder.glob(f"n{n}/**/state-*.sqlite3")), (n + 1) % 3
        for number in range(2 * missed_megabytes):
            await self.request_with_retries(other, "PUT", f"lab/large{number % 6}", {"v": "x" * 500_000})
        await self.launch(n)
        await self.unseal(n)
        await self.request_with_retries(other, "PUT", "lab/marker", {"v": "x"})
        goal = await self.applied_index(other)

        async def has_caught_up():
            return await self.applied_index(n) >= goal

        await eventually(has_caught_up, 120)
        return state_files != set(self._folder.glob(f"n{n}/**/state-*.sqlite3"))


async def test_entries_and_snapshots_are_replicated_during_an_upgrade(tmp_path):
    cluster = MixedCluster(3, RelayNetwork(3, Link(), ServerCluster.services, plain=True), tmp_path / "cluster")
    cluster.command = released.command(released.NEWEST)
    acknowledged = set()

    async def keep_writing():
        for number in count():
            await cluster.request_with_retries(await cluster.wait_for_leader(), "PUT", f"lab/k/{number}", {"v": "x"})
            acknowledged.add(str(number))

    try:
        await cluster.start()
        async with asyncio.TaskGroup() as group:
            writer = group.create_task(keep_writing())
            cluster.command = [sys.executable, "-m", "caveau"]
            leader, written = await cluster.wait_for_leader(), len(acknowledged)
            assert await cluster.replace((leader + 1) % 3, 22)
            await cluster.replace((leader + 2) % 3, 0)
            await cluster.replace(leader, 0)
            assert len(acknowledged) > written
            writer.cancel()
        for n in range(3):
            assert acknowledged <= set((await cluster.request_with_retries(n, "LIST", "lab/k"))["data"]["keys"])
    finally:
        await cluster.stop()


async def test_an_emptied_voter_with_the_previous_release_rejoins(tmp_path):
    cluster = MixedCluster(3, RelayNetwork(3, Link(), ServerCluster.services, plain=True), tmp_path / "cluster")
    cluster.command = [sys.executable, "-m", "caveau"]
    try:
        await cluster.start()
        leader = await cluster.wait_for_leader()
        emptied = 1 if leader == 2 else 2
        await cluster.request_with_retries(leader, "PUT", "lab/key", {"v": "x"})
        await cluster.servers[emptied].stop()
        shutil.rmtree(tmp_path / "cluster" / f"n{emptied}")
        cluster.command = released.command(released.NEWEST)
        await cluster.launch(emptied)
        await cluster.unseal(emptied)
        assert (await cluster.request_with_retries(emptied, "GET", "lab/key"))["data"] == {"v": "x"}
    finally:
        await cluster.stop()


async def test_a_disk_is_replaced_during_an_upgrade_and_the_cluster_restarts_after_a_lockdown(tmp_path):
    cluster = MixedCluster(3, RelayNetwork(3, Link(), ServerCluster.services, plain=True), tmp_path / "cluster")
    cluster.command = released.command(released.NEWEST)
    data, current = tmp_path / "cluster/n2", [sys.executable, "-m", "caveau"]

    async def swap_disk(removed, inserted):
        await cluster.servers[2].stop()
        data.rename(tmp_path / removed)
        (tmp_path / inserted).mkdir(exist_ok=True)
        (tmp_path / inserted).rename(data)
        await cluster.launch(2)
        await cluster.request_with_retries(2, "GET", "sys/seal-status")

    async def is_removed():
        await cluster.request(2, "PUT", "sys/unseal", {"key": cluster.key})
        return (await cluster.request(2, "GET", "sys/health"))[0] == 530

    try:
        await cluster.start()
        await cluster.request_with_retries(0, "PUT", "lab/key", {"v": "x"})
        cluster.command = current
        await swap_disk("old", "new")  # a leader with the previous release admits it
        await cluster.unseal(2)
        await cluster.wait_for_voters()
        for n in (1, 0):
            await cluster.replace(n, 0)
        await eventually(lambda: all(s.disk_id for s in UnsealCopy.load(data / UNSEAL_COPY).configuration.servers))
        await swap_disk("new", "old")
        await eventually(is_removed, ignoring=TimeoutError)
        await swap_disk("old", "new")
        await cluster.unseal(2)
        body = {"keys": [cluster.key], "secret_shares": 1, "secret_threshold": 1}
        new = (await cluster.request_with_retries(2, "PUT", "sys/lockdown", body))["data"]
        body = {"key": new["keys"][0], "nonce": new["verification_nonce"]}
        await cluster.request_with_retries(2, "PUT", new["verification_path"], body)
        cluster.key, cluster.token = new["keys"][0], new["root_token"]
        for n in range(3):
            await cluster.replace(n, 0)
            assert (await cluster.request_with_retries(n, "GET", "lab/key"))["data"] == {"v": "x"}
        members = (await cluster.request_with_retries(0, "GET", "sys/storage/raft/configuration"))["data"]["config"]
        assert sorted(server["node_id"] for server in members["servers"] if server["voter"]) == ["n0", "n1", "n2"]
    finally:
        await cluster.stop()
