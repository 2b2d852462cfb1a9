"""Nodes that join, change leadership, leave, and renew their certificates under load."""

import asyncio
import time
from dataclasses import replace

import pytest
from caveau.common.clock import rfc3339
from caveau.common.errors import InvalidRequest, StoreError, Unavailable
from caveau.framework.tls.certificates import new_key
from caveau.server.cluster import proof
from caveau.server.cluster.admission import NODE_PREFIX, JoinRequest
from caveau.server.cluster.settings import JoinTarget
from caveau.server.seal.init import initialize
from caveau.server.seal.root_key import WrongShares
from caveau.storage.raft.interface import MembershipRefused, NotLeader, Server
from caveau.tests.simulation.plugin import also_real
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from .members import Member, cluster, members

pytestmark = pytest.mark.simulated


def voters(member: Member) -> list[str]:
    return [server.id for server in member.cluster.engine.status.configuration.voters]


def ids(member: Member) -> list[str]:
    return [server.id for server in member.cluster.engine.status.configuration.servers]


async def wait_for_leader(*nodes: Member) -> Member:
    """Wait until one of ``nodes`` is the leader, and return the leader with the highest term."""
    await eventually(lambda: any(node.is_leader for node in nodes))
    return max((node for node in nodes if node.is_leader), key=lambda node: node.cluster.engine.status.term)


@also_real
async def test_a_node_joins_with_the_unseal_key_and_replicates_the_data(tmp_path):
    async with members(tmp_path, "a", "b") as (a, b):
        key = await a.initialize()
        await a.cluster.write({"some/key": b"value"})
        await b.join(a)
        status = await b.seal.status()
        assert (status["initialized"], status["sealed"], status["t"], status["n"]) == (True, True, 1, 1)
        assert ids(a) == ["a"]
        with pytest.raises(WrongShares, match="unable to retrieve stored keys"):
            await b.seal.unseal("ab" * 32)
        assert ids(a) == ["a"]
        await b.seal.unseal(key)
        await eventually(lambda: not b.seal.sealed)
        assert (ids(a), voters(a)) == (["a", "b"], ["a"])
        assert await b.cluster.read("some/key") == b"value"
        assert b.cluster.engine.leader.id == "a"
        await b.join(a)  # Joining again is a no-op.
        assert ids(a) == ["a", "b"]


async def test_maintenance_continues_after_an_unexpected_failure(tmp_path, monkeypatch):
    monkeypatch.setattr("caveau.server.cluster.cluster._TICK_SECONDS", 0.01)
    async with members(tmp_path, "a") as (a,):
        await a.initialize()
        old = a.cluster.tls.credentials
        with monkeypatch.context() as patch:
            patch.delattr("os.memfd_create", raising=False)
            patch.setattr("tempfile.tempdir", str(tmp_path / "missing"))  # a new certificate then needs a file there
            a.clock.advance(17 * 3600)
            await appears(a.seal, "cluster", "maintenance")
        await clears(a.seal, "cluster", "maintenance")
        assert a.cluster.tls.credentials.not_after > old.not_after


async def test_nodes_can_join_concurrently(tmp_path):
    async with members(tmp_path, *"abcde") as (a, *others):
        key = await a.initialize()
        await asyncio.gather(*(other.join(a, key) for other in others))
        assert sorted(ids(a)) == ["a", "b", "c", "d", "e"]


async def test_unseal_can_be_retried_after_a_rejected_join(tmp_path, monkeypatch):
    async with members(tmp_path, "a", "b") as (a, b):
        key = await a.initialize()
        await b.join(a)
        a.clock.advance(3600)  # The operator enters the key much later.
        add = a.cluster.engine.add
        monkeypatch.setattr(a.cluster.engine, "add", reject_membership)
        with pytest.raises(StoreError, match="not now"):
            await b.seal.unseal(key)
        monkeypatch.setattr(a.cluster.engine, "add", add)
        await b.seal.unseal(key)
        await b.seal.unseal(key)  # Its state is still being replicated.
        await eventually(lambda: not b.seal.sealed)


async def reject_membership(server: Server) -> None:
    raise MembershipRefused("not now")


async def test_a_join_token_is_single_use_and_expires(tmp_path):
    async with members(tmp_path, "a", "b", "c") as (a, b, c):
        key = await a.initialize()
        token = await a.create_join_token(60)
        late = await a.create_join_token(60)
        await b.join(a, token=token)
        with pytest.raises(InvalidRequest, match=r"has joined a cluster|already initialized"):
            await initialize(b.seal, secret_shares=1, secret_threshold=1)
        await eventually(lambda: b.cluster.engine.status.last_applied >= a.cluster.engine.status.commit_index)
        assert b.seal.sealed  # It has all the data, but no unseal key yet.
        await b.seal.unseal(key)
        assert not b.seal.sealed
        for used in (token, token[:-2] + "AA"):
            with pytest.raises(Exception, match=r"invalid, already used or expired|invalid answer"):
                await c.join(a, token=used)
        a.clock.advance(61)
        with pytest.raises(Exception, match="invalid, already used or expired"):
            await c.join(a, token=late)
        with pytest.raises(InvalidRequest, match="invalid join token"):
            await c.join(a, token="hvs.abc")
        assert ids(a) == ["a", "b"]


async def test_concurrent_nodes_cannot_share_a_join_token(tmp_path):
    async with members(tmp_path, "a", "b", "c") as (a, b, c):
        await a.initialize()
        token = await a.create_join_token(60)
        outcomes = await asyncio.gather(b.join(a, token=token), c.join(a, token=token), return_exceptions=True)
        assert len(ids(a)) == 2
        assert ["invalid, already used or expired" in str(error) for error in outcomes if error] == [True]


async def test_a_new_node_logs_clock_skew(tmp_path, caplog):
    async with members(tmp_path, "a", "b", "c") as (a, b, c):
        key = await a.initialize()
        b.clock.now = a.clock.now + 3000
        await b.join(a, key)
        assert "clock skew detected" not in caplog.text
        c.clock.now = a.clock.now - 4000
        await c.join(a, token=await a.create_join_token(60))
        assert f"is {rfc3339(int(c.clock.now))} on this node and {rfc3339(int(a.clock.now))} in" in caplog.text


async def test_a_join_token_stays_valid_until_the_replaced_node_is_removed(tmp_path):
    async with members(tmp_path, "a", "b", "c") as (a, b, c):
        key = await a.initialize()
        await b.join(a, key)
        token = await a.create_join_token(60)
        c.cluster.address = b.cluster.address
        with pytest.raises(StoreError, match="is the address of node b: if this node replaces it, first run: operator"):
            await c.join(a, token=token)
        await a.cluster.remove("b")
        await c.join(a, token=token)
        assert ids(a) == ["a", "c"]


@pytest.mark.parametrize("field", ["server_id", "cluster_addr", "non_voter", "public_key"])
async def test_a_join_request_that_was_modified_in_transit_is_rejected(tmp_path, field):
    own_key, other_key = (
        proof.encode(new_key().public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
        for _ in range(2)
    )
    async with members(tmp_path, "a", "b", "c") as (a, b, c):
        await a.initialize()
        admission = a.cluster.admission
        name, secret = proof.parse_token(await a.create_join_token(60))
        request = JoinRequest(
            "b", b.cluster.address, non_voter=True, public_key=own_key, token=name, keeps_disk_id=True
        )
        request = replace(request, answer=proof.prove(secret, "node", *request.claims))
        other = JoinRequest("c", c.cluster.address, non_voter=False, public_key=other_key)

        with pytest.raises(InvalidRequest, match="invalid answer"):
            await admission.admit(replace(request, **{field: getattr(other, field)}))
        assert ids(a) == ["a"]
        await admission.admit(request)
        assert ids(a) == ["a", "b"]


async def test_a_node_that_would_not_keep_its_disk_id_is_rejected(tmp_path):
    key = proof.encode(new_key().public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    async with members(tmp_path, "a", "b") as (a, b):
        await a.initialize()
        name, secret = proof.parse_token(await a.create_join_token(60))
        request = JoinRequest("b", b.cluster.address, public_key=key, token=name)
        with pytest.raises(InvalidRequest, match="too old for this cluster"):
            await a.cluster.admission.admit(replace(request, answer=proof.prove(secret, "node", *request.claims)))
        assert ids(a) == ["a"]


async def test_a_node_does_not_join_without_the_term_of_its_admission(tmp_path, monkeypatch):
    async with members(tmp_path, "a", "b") as (a, b):
        await a.initialize()
        admit = a.cluster.admission.admit

        async def admit_without_term(request):
            return await admit(request) | {"term": None}

        monkeypatch.setattr(a.cluster.admission, "admit", admit_without_term)
        with pytest.raises(StoreError, match="too old for this node"):
            await b.join(a, token=await a.create_join_token(60))
        assert not b.cluster.engine.status.configuration.servers


async def test_challenges_are_single_use_expire_and_are_bound_to_a_node(tmp_path):
    async with members(tmp_path, "a") as (a,):
        await a.initialize()
        admission = a.cluster.admission
        join_request = JoinRequest("b", "127.0.0.1:1", False, "", "", "")
        with pytest.raises(InvalidRequest, match="no expected answer"):
            await admission.admit(join_request)
        for after, expected in ((0, "invalid answer"), (0, "no expected answer")):
            if expected == "invalid answer":
                await admission.create_challenge("b")
            a.clock.advance(after)
            with pytest.raises(InvalidRequest, match=expected):
                await admission.admit(join_request)
        await admission.create_challenge("b")
        a.clock.advance(601)
        with pytest.raises(InvalidRequest, match="no expected answer"):
            await admission.admit(join_request)
        for bad in ("", "a b", "x" * 65, "-"):
            with pytest.raises(InvalidRequest, match="server_id"):
                await admission.create_challenge(bad)


@pytest.mark.advisory("HCSEC-2024-26", "CVE-2024-8185")
async def test_the_number_of_unanswered_challenges_is_limited(tmp_path):
    """Anyone can request challenges, so reaching the limit must not keep a real node from joining."""
    async with members(tmp_path, "a", "b") as (a, b):
        key = await a.initialize()
        admission = a.cluster.admission
        for number in (*range(1000), 0, 1000):
            await admission.create_challenge(f"node-{number}")
        for node, expected in (("node-1", "no expected answer"), ("node-0", "invalid answer"), ("node-2", "invalid")):
            with pytest.raises(InvalidRequest, match=expected):
                await admission.admit(JoinRequest(node, "127.0.0.1:1", False, "", "", ""))
        for node in ("node-0", "node-2"):
            await admission.create_challenge(node)
        await b.join(a, key)
        assert ids(a) == ["a", "b"]


async def test_a_new_node_cannot_take_the_id_of_a_voter(tmp_path):
    async with cluster(tmp_path, "a", "b") as ((a, _), key):
        async with members(tmp_path / "again", "b") as (other,):
            await other.join(a)
            with pytest.raises(Exception, match="already has a node with the node_id b"):
                await other.seal.unseal(key)
        assert voters(a) == ["a", "b"]


async def test_a_rejection_is_reported_despite_other_join_targets(tmp_path):
    """When all nodes share one configuration, the join targets include the node itself."""
    async with cluster(tmp_path, "a", "b") as ((a, _), key), members(tmp_path / "again", "b") as (new,):
        targets = [JoinTarget(leader_api_addr=node.api) for node in (new, a, new)]
        await new.cluster.joining.join(*targets, non_voter=False)
        with pytest.raises(StoreError, match="already has a node with the node_id b") as refused:
            await new.seal.unseal(key)
        assert refused.value.status == 400


async def test_a_non_voter_that_lost_its_disk_joins_again_and_gets_everything(tmp_path):
    async with members(tmp_path, "a") as (a,):
        key = await a.initialize()
        engine = a.cluster.engine
        for folder in (tmp_path, tmp_path / "again"):
            async with members(folder, "c") as (c,):
                await c.join(a, key, non_voter=True)
                await eventually(lambda c=c: c.cluster.engine.status.last_applied == engine.status.last_index)
                await eventually(
                    lambda: [peer.match_index for peer in engine.status.peers] == [engine.status.last_index]
                )


async def test_a_new_node_is_promoted_once_stable_unless_it_is_a_permanent_non_voter(tmp_path):
    async with members(tmp_path, "a", "b", "c") as (a, b, c):
        key = await a.initialize()
        await b.join(a, key)
        await c.join(a, key, non_voter=True)
        await eventually(lambda: all(peer.connected and peer.match_index == a.cluster.engine.status.last_index
                                for peer in a.cluster.engine.status.peers))  # fmt: skip
        await a.cluster.autopilot.tick()
        a.clock.advance(-3600)  # The clock is corrected backwards.
        await a.cluster.autopilot.tick()
        a.clock.advance(9)
        await a.cluster.autopilot.tick()
        assert voters(a) == ["a"]
        a.clock.advance(2)
        await a.cluster.autopilot.tick()
        await a.cluster.autopilot.tick()
        assert voters(a) == ["a", "b"]
        await a.cluster.demote("b")
        await a.cluster.autopilot.tick()
        assert voters(a) == ["a"]
        await a.cluster.promote("c")
        assert voters(a) == ["a", "c"]


async def test_autopilot_does_not_promote_a_demoted_node(tmp_path, monkeypatch):
    async with cluster(tmp_path, "a", "b") as ((a, _), _):
        await eventually(lambda: all(peer.connected for peer in a.cluster.engine.status.peers))
        await a.cluster.autopilot.tick()
        a.clock.advance(3600)
        demote = a.cluster.engine.demote

        async def then_tick(node: str) -> None:
            await demote(node)
            await a.cluster.autopilot.tick()

        monkeypatch.setattr(a.cluster.engine, "demote", then_tick)
        await a.cluster.demote("b")
        assert voters(a) == ["a"]
        with pytest.raises(MembershipRefused, match="node c is not a member"):
            await a.cluster.demote("c")
        assert await a.cluster.read(NODE_PREFIX + "c") is None


async def test_the_leader_reports_a_member_that_stays_away(tmp_path, monkeypatch):
    monkeypatch.setattr("caveau.server.cluster.autopilot._MIN_DEAD_SECONDS", 0.0)
    async with cluster(tmp_path, "a", "b", "c") as ((a, _, c), key):
        await c.seal.seal()
        await appears(a.seal, "cluster_member", "node c")
        await c.seal.unseal(key)
        await clears(a.seal, "cluster_member")


async def test_a_node_without_quorum_logs_the_unreachable_peers(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", "c", "d") as ((a, _, c, d), key):
        await d.seal.seal()
        await eventually(lambda: "d" not in a.cluster.engine.status.connected)
        for _ in range(20):
            await a.cluster.run_maintenance()
        assert "cannot reach" not in caplog.text  # three of four are enough
        await c.seal.seal()
        await eventually(lambda: len(a.cluster.missing_voters()) == 2)
        for _ in range(20):
            await a.cluster.run_maintenance()
        assert caplog.text.count(f"cannot reach c at {c.cluster.address}, d at {d.cluster.address}: start and") == 1
        await appears(a.seal, "cluster", "quorum")
        for node in (c, d):
            await node.seal.unseal(key)
        await clears(a.seal, "cluster")


@also_real
async def test_leadership_moves_when_the_leader_steps_down_or_is_sealed(tmp_path):
    async with cluster(tmp_path, "a", "b", "c") as ((a, b, c), key):
        await a.cluster.step_down()
        second = await wait_for_leader(b, c)
        assert not a.is_leader
        assert a.cluster.metrics.leadership_lost.current.count == 1
        await second.cluster.write({"some/key": b"1"})
        with pytest.raises(NotLeader):
            await a.cluster.write({"some/key": b"2"})
        await second.seal.seal()
        third = await wait_for_leader(*{a, b, c} - {second})
        await third.cluster.write({"some/key": b"3"})
        await second.seal.unseal(key)  # It issues its own certificate from its local data.
        await eventually(lambda: second.cluster.engine.leader is not None)
        await eventually(lambda: second.cluster.engine.status.last_applied >= third.cluster.engine.status.commit_index)
        assert await second.cluster.read("some/key") == b"3"


async def test_a_removed_node_is_no_longer_a_member(tmp_path):
    async with cluster(tmp_path, "a", "b", "c") as ((a, b, c), key):
        await a.cluster.remove("c")
        assert ids(a) == ["a", "b"]
        assert await a.cluster.read(NODE_PREFIX + "c") is None
        await eventually(lambda: ids(b) == ["a", "b"])
        await eventually(lambda: c.cluster.engine.status.removed)
        await c.seal.seal()
        with pytest.raises(Unavailable, match="node c was removed from the cluster"):
            await c.seal.unseal(key)
        await a.cluster.write({"some/key": b"1"})


async def test_certificates_are_renewed_and_connections_stay(tmp_path):
    async with cluster(tmp_path, "a", "b") as ((a, b), _):
        engine = a.cluster.engine
        old = a.cluster.tls.credentials
        await a.cluster.run_maintenance()
        assert a.cluster.tls.credentials is old
        links = {node: list(connections) for node, connections in a.store.transport._connections.items()}
        for member in (a, b):
            member.clock.advance(17 * 3600)
            await member.cluster.run_maintenance()
        assert a.cluster.tls.credentials is not old
        assert a.cluster.tls.credentials.not_after > old.not_after
        await a.cluster.write({"some/key": b"1"})
        assert {node: list(connections) for node, connections in a.store.transport._connections.items()} == links
        for connections in links.values():  # New connections use the new certificates.
            for link in connections:
                link.close()
        await eventually(lambda: set(a.store.transport._connections.get("b", ())) - set(links["b"]))
        await eventually(lambda: all(peer.connected for peer in engine.status.peers))
        await a.cluster.write({"some/key": b"2"})


async def test_members_report_their_identity_and_whether_they_are_active(tmp_path):
    async with cluster(tmp_path, "a", "b") as ((a, b), _):
        for member in (a, b):
            for server in member.cluster.engine.status.configuration.servers:
                description = await member.cluster.fetch_node_info(server)
                assert (description.id, description.cluster_addr) == (server.id, f"https://{server.address}")
                assert bool(description.active_since) == (server.id == "a")


class Echo(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(data.upper())


class Reader(asyncio.Protocol):
    def __init__(self):
        self.data = asyncio.get_running_loop().create_future()

    def data_received(self, data):
        self.data.set_result(data)


async def test_a_follower_can_connect_to_the_leader(tmp_path):
    async with cluster(tmp_path, "a", "b") as ((a, b), key):
        seen = []

        class Server(Echo):
            def connection_made(self, transport):
                super().connection_made(transport)
                seen.append(a.cluster.find_member(transport))

        a.cluster.set_forwarding_protocol(Server)
        await a.seal.seal()
        await a.seal.unseal(key)
        if await wait_for_leader(a, b) is b:
            await b.cluster.step_down()
            await eventually(lambda: a.is_leader)
        await eventually(lambda: b.cluster.engine.leader is not None and b.cluster.engine.leader.id == "a")
        transport, reader = await b.cluster.connect_to_leader(Reader)
        transport.write(b"hello")
        assert await asyncio.wait_for(reader.data, 60) == b"HELLO"
        assert [server.id for server in seen] == ["b"]
        transport.abort()
        with pytest.raises(NotLeader):
            await a.cluster.connect_to_leader(Reader)


@also_real
async def test_a_node_retries_joining_until_the_cluster_exists(tmp_path):
    async with members(tmp_path, "a", "b") as (a, b):
        b.cluster.joining.start_retry_join(JoinTarget(leader_api_addr=a.api), non_voter=False)
        await asyncio.sleep(0)
        key = await a.initialize()
        await eventually(lambda: b.seal.pending_join is not None)
        await b.seal.unseal(key)
        await eventually(lambda: not b.seal.sealed)
        assert ids(a) == ["a", "b"]


async def test_a_certificate_from_when_the_clock_was_ahead_is_replaced(tmp_path):
    """Otherwise the other nodes would reject it for hours, which could cost the quorum."""
    async with cluster(tmp_path, "a", "b") as ((a, b), _):
        correct_time = b.clock.now
        b.clock.now = time.time() + 3 * 3600  # before the clock is synchronized
        await b.cluster.renew_certificate()
        b.clock.now = correct_time
        await b.cluster.run_maintenance()
        old = list(a.store.transport._connections["b"])
        for link in old:
            link.close()
        await eventually(lambda: not set(a.store.transport._connections.get("b", old)) & set(old))
