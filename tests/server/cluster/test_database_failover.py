"""Fails over a real PostgreSQL primary to its synchronous replica, while clients read and write on three servers."""

import asyncio
import random
import shutil
from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from caveau.lab.links import network
from caveau.lab.shape import Link
from caveau.tests.server.cluster.rounds import NODES, Round, Rounds, format_summary
from caveau.tests.server.cluster.servers import PostgresqlCluster
from caveau.tests.support.postgresql import Cluster, cluster
from caveau.tests.support.postgresql_relay import Relay
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.long]

_FAILURES = ("silent primary", "read-only switchover", "crash", "crash with unreplicated commits", "switchover")
_REPLICA_DOWNTIME_SECONDS = 1.0  # for the clients to send writes that only the primary receives


@pytest.fixture(autouse=True)
def _loop_never_blocks() -> None:
    """Allow blocking calls. The servers are separate processes, and this loop only starts them and writes files."""


def configure(server: Cluster, name: str, value: str) -> None:
    server.psql(f"ALTER SYSTEM SET {name} = '{value}'")
    server.psql("SELECT pg_reload_conf()")


class ReplicatedDatabase:
    """A primary that acknowledges a commit only after its replica has stored it, and ways to swap their roles."""

    def __init__(self, primary: Cluster, replica: Cluster) -> None:
        self.primary, self.replica = primary, replica
        configure(primary, "synchronous_standby_names", "*")
        self.rebuild_replica()

    def rebuild_replica(self) -> None:
        """Replace the replica's data with a copy of the primary's, and wait until it replicates synchronously."""
        self.replica.stop("immediate")
        data = self.replica.directory / "data"
        shutil.rmtree(data)
        source = ("-h", "127.0.0.1", "-p", str(self.primary.port), "-U", "caveau")
        self.replica.run("pg_basebackup", *source, "-D", "data", "--write-recovery-conf", "--checkpoint=fast", "-N")
        with (data / "postgresql.conf").open("a") as file:
            file.write(f"port = {self.replica.port}\n")
        self.replica.start()
        until(lambda: self.primary.psql("SELECT sync_state FROM pg_stat_replication") == "sync")

    def promote_replica(self) -> None:
        """Swap the roles. The new primary serves reads, and its commits wait until ``rebuild_replica`` is called."""
        self.replica.run("pg_ctl", "-D", "data", "-w", "promote")
        self.primary, self.replica = self.replica, self.primary


class ReplicatedCluster(PostgresqlCluster):
    """A cluster whose ``connection_url`` lists both database hosts, so that each server has to find the primary."""

    replica_relay: Relay

    def _storage_config(self, n: int) -> str:
        primary, replica = (relay.address for relay in (self.relays[n], self.replica_relay))
        return super()._storage_config(n).replace(f"@{primary}/", f"@{primary},{replica}/")


class FailoverRounds(Rounds):
    """Rounds in which the primary fails as ``failure`` describes, and returns as the replica of its successor."""

    database: ReplicatedDatabase
    servers: ReplicatedCluster
    failure: str

    async def _inject_fault(self, *_) -> None:
        database = self.database
        if self.failure == "read-only switchover":
            await asyncio.to_thread(configure, database.primary, "default_transaction_read_only", "on")
            await asyncio.sleep(_REPLICA_DOWNTIME_SECONDS)
        elif self.failure == "silent primary":
            for relay in (*self.servers.relays, self.servers.replica_relay):
                if relay.leads_to(database.primary):
                    relay.cut()
            await asyncio.to_thread(database.primary.stop, "immediate")
        elif self.failure == "crash with unreplicated commits":
            await asyncio.to_thread(database.replica.stop)
            await asyncio.sleep(_REPLICA_DOWNTIME_SECONDS)
            await asyncio.to_thread(database.primary.stop, "immediate")
            await asyncio.to_thread(database.replica.start)
        else:
            await asyncio.to_thread(database.primary.stop, "fast" if self.failure == "switchover" else "immediate")
        await asyncio.to_thread(database.promote_replica)

    async def _recover(self, round_: Round) -> None:
        if self.failure in ("read-only switchover", "silent primary"):  # service must resume while the fault lasts
            await asyncio.to_thread(configure, self.database.primary, "synchronous_standby_names", "")
            for node in NODES:
                await self.servers.request_with_retries(node, "POST", "lab/probe", {"a": "b"})
            await asyncio.to_thread(configure, self.database.primary, "synchronous_standby_names", "*")
        await asyncio.to_thread(self.database.rebuild_replica)
        for relay in (*self.servers.relays, self.servers.replica_relay):
            relay.heal()
        await super()._recover(round_)


@pytest.fixture
def replicated_database() -> Iterator[ReplicatedDatabase]:
    with cluster() as primary, cluster() as replica:
        yield ReplicatedDatabase(primary, replica)


@pytest.mark.timeout(900)
async def test_a_failover_loses_no_acknowledged_write_and_causes_no_stale_read(tmp_path: Path, replicated_database):
    """Every history must be linearizable, and every server must return every version that was acknowledged."""
    net = network(len(NODES), Link(), ReplicatedCluster.services, shim=False)
    servers = ReplicatedCluster(len(NODES), net, tmp_path / "nodes", replicated_database.primary)
    rounds = FailoverRounds(servers, None, random.Random(0))
    rounds.database, rounds.servers = replicated_database, servers
    async with AsyncExitStack() as cleanup:
        cleanup.push_async_callback(net.stop)
        await net.start()
        servers.replica_relay = await Relay(replicated_database.replica, servers.relay_host).start()
        cleanup.push_async_callback(servers.replica_relay.stop)
        cleanup.push_async_callback(servers.stop)
        await servers.start()
        cleanup.push_async_callback(rounds.close)
        await rounds.start()
        for rounds.failure in _FAILURES:
            async for round_ in rounds.run(1, ["database crashes"]):
                assert not round_.violations, rounds.failure
                assert max(round_.writes) > round_.ended, rounds.failure
        assert not await rounds.verify_all_rounds()
    assert replicated_database.primary.psql("SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 8, 1)") == "6", (
        "each promotion starts a new timeline"
    )
    print(format_summary(rounds.done))
