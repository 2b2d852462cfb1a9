"""When a server may act as the leader, on a clock that moves only when the test says so."""

import asyncio
from types import SimpleNamespace

import pytest
from caveau.storage.postgresql import coordinator, follower
from caveau.storage.postgresql.cluster_rows import DatabaseState, Lease
from caveau.storage.postgresql.database import READ_LEASE_SECONDS, TAKEOVER_WAIT_SECONDS
from caveau.storage.raft.interface import Listener
from caveau.tests.support.waiting import eventually

LEASE_SECONDS = 600.0  # as in conftest.py


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """``now`` is the time, and ``waits`` has the durations for which a server has waited for its predecessor."""
    clock = SimpleNamespace(now=1000.0, waits=[], while_waiting=lambda: asyncio.sleep(0))

    async def sleep(seconds):
        clock.waits.append(seconds)
        await clock.while_waiting()

    for module in (coordinator, follower):
        monkeypatch.setattr(module, "boot_time", lambda: clock.now)
    monkeypatch.setattr(coordinator, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))
    monkeypatch.setattr(coordinator, "_HEARTBEAT_SECONDS", 1.0)
    return clock


class Events(Listener, list):
    def __init__(self, engine):
        engine.subscribe(self)

    def on_leader_ready(self, term):
        self.append(("leads", term))

    def on_follower(self, term, leader):
        self.append(("follows", term))


def stay_standby(engine):
    engine.election.is_vacant = lambda *_, **__: False


async def tick(engine):
    for _ in range(2):  # the first one may have begun before this call
        await engine.refresh(tick=True)


async def take_over(engine):
    """Make one attempt, as if the leader had failed, and return whether it succeeded."""
    stay_standby(engine)
    await engine.refresh()
    engine._takeover = attempt = asyncio.create_task(engine._take_over(engine._state))
    await attempt
    assert engine._takeover is None
    return engine.is_leader


async def test_the_leases_expire_unless_they_are_renewed(member, clock):
    engine = (await member(leads=True)).engine
    await tick(engine)
    began = clock.now
    for elapsed, has_read_lease, leads in [
        (READ_LEASE_SECONDS - 0.01, True, True),
        (READ_LEASE_SECONDS, False, True),
        (LEASE_SECONDS - 0.01, False, True),
        (LEASE_SECONDS, False, False),
    ]:
        clock.now = began + elapsed
        assert (engine.has_lease, engine.is_leader) == (has_read_lease, leads)
    stay_standby(engine)
    events = Events(engine)
    await tick(engine)
    assert (engine.has_lease, engine.is_leader, events) == (False, False, [("follows", 1)])


async def test_a_heartbeat_renews_the_lease_and_tells_the_others(member, clock):
    engine = (await member(leads=True)).engine
    engine.key_term = lambda: 9
    engine.join("a:8201", {"api_addr": "https://a"})
    await tick(engine)
    (first,) = engine.members
    assert (first.node, first.address, first.leads, first.key_term) == (engine.node, "a:8201", 1, 9)
    assert first.info == {"api_addr": "https://a"}
    for beats, pause in ((0, 0.5), (1, 0.5), (2, LEASE_SECONDS - 1), (3, LEASE_SECONDS - 1)):
        clock.now += pause
        await tick(engine)
        assert (engine.is_leader, engine.members[0].heartbeat) == (True, first.heartbeat + beats)


@pytest.mark.parametrize("is_member", [True, False])
async def test_an_outage_ends_when_the_database_works(member, is_member):
    engine = (await member(leads=True)).engine
    if not is_member:
        await engine.leave()
        await tick(engine)
        assert engine.members == []
    engine.outage = "the database is away"
    await eventually(lambda: not engine.outage)


@pytest.mark.parametrize(("predecessor", "waits"), [("failed", True), ("released", False), ("itself", False)])
async def test_a_successor_waits_only_for_a_read_lease_that_may_exist(member, clock, predecessor, waits):
    store = await member(leads=True)
    await store.commit({"k": b"v"})
    old = store.engine
    stay_standby(old)
    new = old if predecessor == "itself" else (await member()).engine
    stay_standby(new)
    if predecessor == "released":
        await old.leave()
    elif predecessor == "itself":
        old._abandon_lease("a test")
    events = Events(new)

    async def while_waiting():
        await tick(new)
        assert not new.is_leader
        assert not new.has_lease

    clock.while_waiting = while_waiting
    new._address = "new:8201"
    assert await take_over(new)
    assert (clock.waits, events[-1], new.has_lease) == ([TAKEOVER_WAIT_SECONDS] * waits, ("leads", 2), True)
    await old.refresh()
    assert old.is_leader == (old is new)
    assert old._state.lease == Lease(2, new.node, "new:8201", new._session_lock, 1, predecessor == "released")
    if old is not new:
        clock.now += 1
        await tick(old)
        assert all(other.leads == 0 for other in old.members if other.node == old.node)


@pytest.mark.parametrize("change", ["epoch = epoch + 1", "commits = commits - 1"])
async def test_a_takeover_is_abandoned_if_the_database_changes_during_the_wait(member, clock, change):
    store = await member(leads=True)
    stay_standby(store.engine)
    await store.commit({"k": b"v"})
    new = (await member()).engine
    events = Events(new)
    clock.while_waiting = lambda: store._read(f"UPDATE caveau_leader SET {change}")
    assert not await take_over(new)
    assert (("leads", 2) in events, new._writer.lease) == (False, None)


async def test_a_takeover_that_fails_gives_up_its_lease(member, clock, caplog):
    stay_standby((await member(leads=True)).engine)
    new = (await member()).engine

    async def fail():
        raise ConnectionResetError("a test")

    clock.while_waiting = fail
    assert not await take_over(new)
    assert new._writer.lease is None
    assert "failed to acquire the lease: postgresql at" in caplog.text
    assert "a test" in caplog.text


def state(epoch, commits, node=None, began=0):
    return DatabaseState(epoch, commits, node and Lease(epoch, node, "", 0, began, False))


@pytest.mark.parametrize(
    ("known", "now", "continues"),
    [
        (state(3, 7, "a"), state(3, 7, "a"), True),
        (state(3, 7, "a"), state(2, 7, "a"), False),
        (state(3, 7, "a"), state(3, 6, "a"), False),
        (state(3, 7, "a"), state(3, 9, "b"), False),
        (state(3, 7, "a"), state(4, 9, "b", began=7), True),
        (state(3, 7, "a"), state(4, 9, "b", began=6), False),
        (state(3, 7, "a"), state(4, 9), True),
        (state(3, 7), state(3, 7, "a"), True),
    ],
)
def test_a_database_that_lacks_commits_is_recognized(known, now, continues):
    assert follower._continues(now, known, applied=7) is continues
