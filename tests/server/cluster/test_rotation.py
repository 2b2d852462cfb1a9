"""Rotation of the cluster CA while the cluster is serving, and while nodes are down."""

import asyncio
import time
from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.cluster.certificates import CA_KEY, ClusterCa, TlsContexts
from caveau.server.cluster.port import HELLO
from caveau.storage.raft.interface import NotLeader
from caveau.tests.support.waiting import eventually

from .members import Member, cluster, members

pytestmark = pytest.mark.simulated


def fingerprints(*nodes: Member) -> set[str]:
    return {node.cluster.rotation.describe()["fingerprint"] for node in nodes}


async def reconnect(*nodes: Member) -> None:
    """Force all Raft connections to reconnect with the nodes' current certificates and trusted CAs."""
    old = {link for node in nodes for links in node.store.transport._connections.values() for link in links}
    for node in nodes:
        for links in list(node.store.transport._connections.values()):
            for link in links:
                link.close()

    def has_reconnected() -> bool:
        connections = [links for node in nodes for links in node.store.transport._connections.values()]
        return sum(map(len, connections)) >= len(nodes) * (len(nodes) - 1) and not any(
            link in old for links in connections for link in links
        )

    await eventually(has_reconnected)


async def finish_overlap(leader: Member, *nodes: Member) -> None:
    """Advance the leader's clock until no node trusts the previous CA."""
    async with asyncio.timeout(120):
        while leader.cluster.rotation.ca.has_previous:
            await eventually(lambda: all(peer.connected for peer in leader.cluster.engine.status.peers))
            await leader.cluster.run_maintenance()
            leader.clock.advance(61)
    await eventually(lambda: not any(node.cluster.rotation.ca.has_previous for node in nodes))


async def test_concurrent_certificate_renewals_do_not_mix(tmp_path):
    async with cluster(tmp_path, "a", "b") as ((a, b), _):
        await asyncio.gather(*(a.cluster.renew_certificate() for _ in range(20)))
        await reconnect(a, b)


@pytest.mark.slow
async def test_all_nodes_switch_to_a_new_ca_and_keep_their_connections(tmp_path, monkeypatch):
    monkeypatch.setattr("caveau.server.cluster.certificates.CA_OVERLAP_SECONDS", 3600.0)
    async with cluster(tmp_path, "a", "b", "c") as ((a, b, c), _):
        old = fingerprints(a, b, c)
        assert len(old) == 1
        before = b.cluster.tls.credentials
        with pytest.raises(NotLeader):
            await b.cluster.rotation.rotate()
        await a.cluster.rotation.rotate()
        with pytest.raises(InvalidRequest, match="previous CA rotation is still in progress"):
            await a.cluster.rotation.rotate()
        await reconnect(a, b, c)  # including nodes that do not know the new CA yet
        await a.cluster.write({"some/key": b"1"})
        await eventually(lambda: fingerprints(a, b, c).isdisjoint(old) and len(fingerprints(a, b, c)) == 1)
        await reconnect(a, b, c)
        assert b.cluster.tls.credentials is not before
        description = a.cluster.rotation.describe()
        assert (description["overlap"], {description["previous_fingerprint"]}) == (True, old)
        await a.cluster.run_maintenance()
        assert a.cluster.rotation.ca.has_previous  # The overlap period is not over yet.

        a.clock.advance(3601)
        links = {link for connections in a.store.transport._connections.values() for link in connections}
        await finish_overlap(a, b, c)
        # There may be one more, because two nodes can dial each other simultaneously.
        assert links <= {link for connections in a.store.transport._connections.values() for link in connections}
        stale = TlsContexts((HELLO,))
        await stale.set_credentials(replace(before, ca_pem=a.cluster.rotation.ca.pem))
        host, port = a.cluster.address.rsplit(":", 1)

        async def greet() -> None:
            reader, writer = await asyncio.open_connection(
                host, int(port), ssl=stale.client(HELLO), server_hostname=host
            )
            try:
                if not await reader.read():
                    raise ConnectionError("it does not say who it is")
            finally:
                writer.transport.abort()

        with pytest.raises(OSError, match=r"does not say who it is|alert"):
            await greet()
        await reconnect(a, b, c)
        await a.cluster.write({"some/key": b"2"})
        await eventually(lambda: all(peer.connected for peer in a.cluster.engine.status.peers))
        await a.cluster.rotation.rotate()  # A second rotation works too.
        await reconnect(a, b, c)


@pytest.mark.slow
async def test_the_previous_ca_is_trusted_until_an_absent_node_returns(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr("caveau.server.cluster.certificates.CA_OVERLAP_SECONDS", 3600.0)
    async with cluster(tmp_path, "a", "b", "c") as ((a, b, c), key):
        await c.seal.seal()
        await a.cluster.rotation.rotate()
        await eventually(lambda: fingerprints(b) == fingerprints(a))
        a.clock.advance(3700)
        for _ in range(3):
            a.clock.advance(61)
            await a.cluster.run_maintenance()
        assert a.cluster.rotation.ca.has_previous
        assert "trusted until node c has been healthy" in caplog.text
        await c.seal.unseal(key)
        await eventually(lambda: fingerprints(c) == fingerprints(a))
        await eventually(lambda: all(peer.connected for peer in a.cluster.engine.status.peers))
        await finish_overlap(a, b, c)
        await reconnect(a, b, c)


async def test_a_new_node_joins_while_both_cas_are_trusted(tmp_path):
    async with cluster(tmp_path, "a", "b") as ((a, b), key), members(tmp_path / "new", "c") as (c,):
        await a.cluster.rotation.rotate()
        await c.join(a, key)
        await eventually(lambda: fingerprints(a, b, c) == fingerprints(a))
        await eventually(lambda: c.cluster.engine.status.last_applied >= a.cluster.engine.status.commit_index)


async def test_the_ca_is_rotated_automatically_after_the_period(tmp_path):
    async with members(tmp_path, "a") as (a,):
        await a.initialize()
        old, rotation = fingerprints(a), a.cluster.rotation
        rotation._period = 5 * 3600.0
        await a.cluster.run_maintenance()
        assert fingerprints(a) == old
        a.clock.advance(5 * 3600 + 1)
        await a.cluster.run_maintenance()
        assert fingerprints(a) != old
        authority = rotation.ca
        assert ClusterCa.load(authority.dump()).describe() == authority.describe()  # including the previous CA
        rotation._period = 0.0
        await a.cluster.run_maintenance()
        assert rotation.ca is authority


async def test_a_ca_from_when_the_clock_was_ahead_is_replaced(tmp_path):
    """Otherwise no node would accept the CA until its future start time."""
    async with members(tmp_path, "a", "b") as (a, b):
        correct_time = a.clock.now
        a.clock.now = time.time() + 3 * 86400
        key = await a.initialize()
        a.clock.now = correct_time
        await a.cluster.run_maintenance()
        await b.join(a, key)


@pytest.mark.slow
async def test_nodes_without_a_ca_can_connect(tmp_path):
    """A snapshot from another storage backend has no cluster CA, and no node can write until they connect."""
    async with cluster(tmp_path, "a", "b", "c", patience=3) as ((a, b, c), key):  # another leader is elected
        await a.cluster.write({CA_KEY: None, "some/key": b"1"})
        await eventually(
            lambda: b.cluster.engine.last_applied == c.cluster.engine.last_applied == a.cluster.engine.last_applied
        )
        for node in (a, b, c):
            await node.seal.seal()
        for node in (a, b):
            await node.seal.unseal(key)
        await eventually(lambda: a.is_leader or b.is_leader)
        await eventually(lambda: fingerprints(a) == fingerprints(b) and a.cluster.rotation.ca.has_previous)
        await c.seal.unseal(key)
        await eventually(lambda: fingerprints(c) == fingerprints(a))
        await reconnect(a, b, c)
