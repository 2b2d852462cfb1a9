"""Which members autopilot promotes and removes, tested with a fake Raft engine."""

import orjson
import pytest
from caveau.common.clock import FakeClock
from caveau.common.errors import InvalidRequest
from caveau.server.cluster.addresses import MemberAddresses
from caveau.server.cluster.admission import NODE_PREFIX
from caveau.server.cluster.autopilot import Autopilot, AutopilotSettings
from caveau.server.cluster.cluster import Cluster as RealCluster
from caveau.storage.raft.interface import Configuration, Peer, Role, Server, Status


class Engine:
    """A fake engine for node ``a``, which is the leader from the start."""

    is_leader = True

    def __init__(self, *servers: Server) -> None:
        self.servers = {"a": Server("a", "a:1")} | {server.id: server for server in servers}
        self.peers = {server.id: Peer(server.id, True, 100, 0.1) for server in servers}

    @property
    def status(self) -> Status:
        return Status(
            "a", Role.LEADER, 1, self.servers["a"], 1, 100, 100, 100,
            Configuration(tuple(self.servers.values()), 1), peers=tuple(self.peers.values()),
        )  # fmt: skip

    async def promote(self, node: str) -> None:
        self.servers[node] = Server(node, f"{node}:1")


class Cluster:
    def __init__(self, *servers: Server) -> None:
        self.engine = Engine(*servers)
        self.clock = FakeClock()
        self.stored: dict[str, bytes] = {}
        self.removed: list[str] = []
        self.autopilot = Autopilot(self, MemberAddresses(self))  # type: ignore[arg-type]

    async def read(self, key: str) -> bytes | None:
        return self.stored.get(key)

    read_member_record = RealCluster.read_member_record  # type: ignore[assignment]

    async def write(self, entries: dict[str, bytes]) -> None:
        self.stored |= entries

    async def remove(self, node: str) -> None:
        self.removed.append(node)
        del self.engine.servers[node], self.engine.peers[node]

    @property
    def voters(self) -> set[str]:
        return {server.id for server in self.engine.servers.values() if server.voter}


async def test_a_non_voter_is_promoted_after_being_continuously_healthy():
    cluster = Cluster(Server("b", "b:1", voter=False), Server("c", "c:1", voter=False))
    cluster.stored[NODE_PREFIX + "c"] = orjson.dumps({"non_voter": True})
    await cluster.autopilot.tick()
    cluster.clock.advance(9)
    cluster.engine.peers["b"] = Peer("b", True, 100, 11.0)
    await cluster.autopilot.tick()  # it was silent for too long
    cluster.engine.peers["b"] = Peer("b", True, 100, 0.1)
    await cluster.autopilot.tick()
    cluster.clock.advance(9)
    await cluster.autopilot.tick()
    assert cluster.voters == {"a"}
    cluster.clock.advance(1)
    await cluster.autopilot.tick()
    await cluster.autopilot.tick()
    assert cluster.voters == {"a", "b"}


@pytest.mark.parametrize("peer", [Peer("b", False, 100, 0.1), Peer("b", True, 100, 10.1), Peer("b", True, -901, 0.1)])
def test_a_disconnected_silent_or_lagging_peer_is_unhealthy(peer):
    cluster = Cluster(Server("b", "b:1"))
    cluster.engine.peers["b"] = peer
    assert [health.healthy for health in cluster.autopilot.check_health(AutopilotSettings())] == [True, False]


async def test_dead_servers_are_removed_down_to_min_quorum():
    cluster = Cluster(*(Server(name, f"{name}:1") for name in "bcde"))
    for name in "de":
        cluster.engine.peers[name] = Peer(name, False, 50, 90000.0)
    await cluster.autopilot.tick()
    assert cluster.removed == []  # Cleanup is not enabled.
    await cluster.autopilot.configure({"cleanup_dead_servers": True, "min_quorum": 4})
    await cluster.autopilot.tick()
    assert cluster.removed == []  # It has only just become leader, so the threshold has not passed.
    cluster.clock.advance(86401)
    await cluster.autopilot.tick()
    await cluster.autopilot.tick()
    assert cluster.removed == ["d"]  # min_quorum is 4.


async def test_a_node_that_restarts_is_not_removed():
    cluster = Cluster()
    changes = {"cleanup_dead_servers": True, "min_quorum": 3, "dead_server_last_contact_threshold": 10.0}
    (warning,) = await cluster.autopilot.configure(changes)
    assert "was raised to 1m" in warning
    assert (await cluster.autopilot.settings()).dead_server_last_contact_threshold == 60


async def test_half_of_the_voters_is_not_removed_however_silent():
    cluster = Cluster(*(Server(name, f"{name}:1") for name in "bcd"))
    await cluster.autopilot.configure({"cleanup_dead_servers": True, "min_quorum": 3})
    for name in "cd":
        cluster.engine.peers[name] = Peer(name, False, 50, 90000.0)
    await cluster.autopilot.tick()
    cluster.clock.advance(86401)
    await cluster.autopilot.tick()
    assert cluster.removed == []


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"cleanup_dead_servers": True, "min_quorum": 2}, "should at least be 3"),
        ({"max_trailing_logs": -1}, "must not be negative"),
    ],
)
async def test_invalid_settings_are_rejected(changes, problem):
    cluster = Cluster()
    with pytest.raises(InvalidRequest, match=problem):
        await cluster.autopilot.configure(changes)
    assert not cluster.stored


async def test_metrics_show_how_many_members_can_fail():
    cluster = Cluster(Server("b", "b:1"), Server("c", "c:1"))

    def gauges():
        return {" ".join((key.name, *(text for _, text in key.labels))): value for key, value in measure()}

    measure = cluster.autopilot.gauges
    assert not gauges()
    await cluster.autopilot.tick()
    assert (gauges()["autopilot.healthy"], gauges()["autopilot.failure_tolerance"]) == (1, 1)
    cluster.engine.peers["c"] = Peer("c", False, 100, 60.0)
    await cluster.autopilot.tick()
    assert gauges() == {
        "autopilot.healthy": 0, "autopilot.failure_tolerance": 0,
        "autopilot.node.healthy a": 1, "autopilot.node.healthy b": 1, "autopilot.node.healthy c": 0,
    }  # fmt: skip
    cluster.engine.is_leader = False
    assert not gauges()


@pytest.mark.parametrize(
    ("state", "is_problem"),
    [({"caught_up": False}, False), ({"needs_snapshot": True}, True), ({"seconds_without_progress": 11.0}, True)],
)
async def test_a_node_that_responds_but_lacks_data_is_not_promoted(state, is_problem):
    cluster = Cluster(Server("b", "b:1", voter=False))
    cluster.engine.peers["b"] = Peer("b", True, 50, 0.1, **state)
    for _ in range(2):
        await cluster.autopilot.tick()
        cluster.clock.advance(60)
    assert cluster.voters == {"a"}
    assert cluster.autopilot.failures() == ({"b": "node b at b:1 is lagging behind"} if is_problem else {})
