"""Intents keep an external system and the store eventually consistent, no matter at which step the server crashes."""

import asyncio
from typing import Annotated, Any

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound, PermissionDenied, Unavailable
from caveau.framework import (
    Engine,
    Field,
    Intent,
    Lease,
    NoParams,
    Params,
    Request,
    Response,
    View,
    delete,
    read,
    recover,
    revoke,
    update,
)
from caveau.server.access.requests import uncancelled
from caveau.server.mounts.mounts import MountEntry
from caveau.storage.inmem import InmemStore
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.harness import Server, enable
from caveau.tests.support.problems import appears, clears
from hypothesis import given, settings
from hypothesis import strategies as st

SETTLE_DELAY_SECONDS = 61.0  # Seconds until the server checks for intents whose request ended without settling them.


class ExternalSystem:
    """A fake external system with users and an administrator password.

    ``left`` is the number of steps, in this system or in the store, until the server crashes. A crash is simulated by
    blocking the step forever.
    """

    def __init__(self) -> None:
        self.users: set[str] = set()
        self.password = "first"
        self.down = False
        self.left: int | None = None
        self.dead = asyncio.Event()
        self.created = asyncio.Event()
        self.users_created = 0
        self.undone: list[str] = []

    async def step(self) -> None:
        if self.left is not None:
            self.left -= 1
            if self.left < 0:
                self.dead.set()
                await asyncio.Event().wait()
        await asyncio.sleep(0)
        if self.down:
            raise ConnectionError("the database is away")


class CrashingStore(InmemStore):
    """A store whose commits are crash points, both before the write and before it is acknowledged."""

    def __init__(self, elsewhere: ExternalSystem, other: InmemStore | None = None) -> None:
        super().__init__()
        self.elsewhere = elsewhere
        if other is not None:
            self._values, self._keys = dict(other._values), list(other._keys)

    def commit(self, batch: Any) -> Any:
        async def later() -> None:
            down, self.elsewhere.down = self.elsewhere.down, False
            await self.elsewhere.step()
            await super(CrashingStore, self).commit(batch)
            await self.elsewhere.step()
            self.elsewhere.down = down

        return later() if self.elsewhere.left is not None else super().commit(batch)


class Name(Params):
    name: Annotated[str, Field("Name.")] = "web"


class Accounts(Engine):
    """An engine that manages accounts in the external system."""

    def __init__(self, context: Any, elsewhere: ExternalSystem) -> None:
        super().__init__(context)
        self.elsewhere = elsewhere
        self.pause: asyncio.Event | None = None
        self.meddle: Any = None

    @read("creds/{name}", writes=True, external=True)
    async def creds(self, req: Request, p: Name) -> Response:
        """Create a user with a lease."""
        self.elsewhere.users_created += 1
        details = {"user": f"u{self.elsewhere.users_created}"}
        await req.intend("user", details)
        await self._create(details["user"])
        return Response(data=details, lease=Lease("user", internal=details))

    @update("static/{name}", external=True)
    async def static(self, req: Request, p: Name) -> None:
        """Create a permanent user, and write to a storage entry that other requests share."""
        await req.storage.get("shared")
        await req.intend("static", {"user": p.name})
        await self._create(p.name)
        req.storage.put(f"static/{p.name}", b"x")
        req.storage.put("shared", b"x")
        if self.meddle:
            await self.meddle()

    @update("rotate", external=True)
    async def rotate(self, req: Request, p: NoParams) -> None:
        """Rotate the administrator password."""
        old = await req.storage.get("password")
        new = f"{(old or b'first').decode()}+"
        await req.intend("password", {"new": new})
        await self.elsewhere.step()
        self.elsewhere.password = new
        await self.elsewhere.step()
        req.storage.put("password", new.encode())

    async def rotate_in_the_background(self) -> None:
        system = self.context.system
        assert system is not None
        old = await system.transact(lambda view: view.get("password"))
        new = f"{(old or b'first').decode()}+"
        async with system.intend("password", {"new": new}) as intent:
            await self.elsewhere.step()
            self.elsewhere.password = new
            await self.elsewhere.step()

            async def keep(view: View) -> None:
                view.put("password", new.encode())

            await system.transact(keep, settles=intent)

    @update("careless", external=True)
    async def careless(self, req: Request, p: NoParams) -> None:
        """Record an intent that has no recovery handler."""
        await req.intend("nothing", {})

    @update("plain")
    async def plain(self, req: Request, p: NoParams) -> None:
        """Record an intent in a handler that is must be declared as an external route and may therefore be retried."""
        await req.intend("user", {"user": "x"})

    @delete("static/{name}", external=True)
    async def drop_static(self, req: Request, p: Name) -> None:
        """Remove a user. If the removal is interrupted, recovery completes it."""
        await req.intend("removal", {"user": p.name})
        await self._drop(p.name)
        req.storage.delete(f"static/{p.name}")

    async def _create(self, user: str) -> None:
        await self.elsewhere.step()
        self.elsewhere.users.add(user)
        self.elsewhere.created.set()
        if self.pause:
            await self.pause.wait()
        await self.elsewhere.step()

    async def _drop(self, user: str) -> None:
        await self.elsewhere.step()
        self.elsewhere.users.discard(user)
        self.elsewhere.undone.append(user)
        await self.elsewhere.step()

    @revoke("user", external=True)
    async def end(self, req: Request, lease: Lease) -> None:
        await self._drop(lease.internal["user"])

    @recover("static")
    async def undo_static(self, req: Request, intent: Intent) -> None:
        # An earlier request may have created the user.
        if await req.storage.get(f"static/{intent.details['user']}") is None:
            await self._drop(intent.details["user"])

    @recover("removal")
    async def finish_removal(self, req: Request, intent: Intent) -> None:
        await self._drop(intent.details["user"])
        req.storage.delete(f"static/{intent.details['user']}")

    @recover("password")
    async def settle_password(self, req: Request, intent: Intent) -> None:
        await self.elsewhere.step()
        if self.elsewhere.password == intent.details["new"]:
            req.storage.put("password", intent.details["new"].encode())


class Scenario:
    """A server with the engine mounted at ``db/``, and the external system that it manages."""

    def __init__(self) -> None:
        self.elsewhere = ExternalSystem()
        self.server = self._server(CrashingStore(self.elsewhere))

    def _server(self, store: InmemStore) -> Server:
        server = Server(store)
        server.core.core_engines["accounts"] = lambda context: Accounts(context, self.elsewhere)
        return server

    async def start(self) -> Scenario:
        await self.server.start()
        await enable(self.server.tenant, MountEntry.new("db/", "accounts"))
        return self

    @property
    def engine(self) -> Accounts:
        mount = self.server.tenant.router.get("db/")
        assert mount is not None
        assert isinstance(mount.engine, Accounts)
        return mount.engine

    async def until_death(self, work: Any, steps: int) -> bool:
        """Run ``work`` on a server that crashes after ``steps`` steps, and return whether it crashed.

        After a crash, ``server`` is a new, sealed server with the same stored data.
        """
        before = asyncio.all_tasks()
        self.elsewhere.left, self.elsewhere.dead = steps, asyncio.Event()
        task = asyncio.ensure_future(work)
        death = asyncio.ensure_future(self.elsewhere.dead.wait())
        await asyncio.wait({task, death}, return_when=asyncio.FIRST_COMPLETED)
        died = self.elsewhere.dead.is_set()
        old = self.server
        if died:
            self.server = self._server(CrashingStore(self.elsewhere, old.store))
            self.server.keys, self.server.root, self.server.clock = old.keys, old.root, old.clock
            self.server.core.clock = old.clock
        rest = asyncio.all_tasks() - before - {task}
        for pending in rest | {task}:
            pending.cancel()
        results = await asyncio.gather(task, *rest, return_exceptions=True)
        self.elsewhere.left = None
        if died:
            await old.core.stop()
        elif isinstance(results[0], BaseException) and not isinstance(results[0], CaveauError):
            raise results[0]
        return died

    async def again(self) -> None:
        """Unseal the new server after a crash, and run the work that is due."""
        await self.server.unseal()
        await self.server.reap()

    async def check(self) -> None:
        """Assert that the external system matches the store and that no intent is left."""
        plain = await self.server.plain()
        prefix = self.server.tenant.router.get("db/").prefix  # type: ignore[union-attr]
        static = {key.rpartition("/")[2] for key in plain if key.startswith(f"{prefix}static/")}
        leases = [await self.server.tenant.leases.get(self.server.tenant.store, id_)
                  async for id_ in self.server.tenant.leases.index.walk("db/")]  # fmt: skip
        leased = {lease.internal["user"] for lease in leases}  # type: ignore[union-attr]
        assert self.elsewhere.users == static | leased
        assert self.elsewhere.password == plain.get(f"{prefix}password", b"first").decode()
        assert not [key for key in plain if "sys/intent/" in key or ".intent." in key]


@pytest.fixture
async def world():
    world = await Scenario().start()
    yield world
    await world.server.core.stop()


async def start_paused_request(world: Scenario) -> tuple[asyncio.Future[Response], asyncio.Event]:
    """Start a request that pauses after creating a user. Return the request, and the event that resumes it."""
    pause = world.engine.pause = asyncio.Event()
    request = asyncio.ensure_future(world.server.call("update", "db/static/web"))
    await world.elsewhere.created.wait()
    return request, pause


async def _error(world: Scenario, op: str, path: str) -> str:
    with pytest.raises(CaveauError) as caught:
        await world.server.call(op, path)
    return str(caught.value)


CALLS = {
    "creds": ("read", "db/creds/web"),
    "static": ("update", "db/static/web"),
    "rotate": ("update", "db/rotate"),
    "drop": ("delete", "db/static/old"),
}


@pytest.mark.parametrize("what", [*CALLS, "background"])
async def test_a_server_may_crash_at_every_step(what):
    died, steps = True, 0
    while died:
        world = await Scenario().start()
        await world.server.call("update", "db/static/old")
        background = what == "background"
        work = world.engine.rotate_in_the_background() if background else world.server.call(*CALLS[what])
        died = await world.until_death(work, steps)
        if died:
            await world.again()
        await world.check()
        steps += 1
        await world.server.core.stop()
    assert steps > 6  # There are steps before and after two commits, and around the external call.


async def test_successful_requests_are_not_undone():
    world = await Scenario().start()
    await world.server.call(*CALLS["creds"])
    await world.server.call(*CALLS["static"])
    await world.server.call(*CALLS["rotate"])
    world.server.clock.advance(SETTLE_DELAY_SECONDS)
    await world.server.reap()
    assert world.elsewhere.users == {"u1", "web"}
    assert world.elsewhere.password == "first+"
    await world.check()
    await world.server.core.stop()


@settings(max_examples=40, deadline=None)
@given(st.lists(st.tuples(st.lists(st.sampled_from(sorted(CALLS)), min_size=1, max_size=4), st.integers(0, 60)),
                min_size=1, max_size=5))  # fmt: skip
def test_the_store_and_the_other_system_agree_after_any_crash(lives):
    """Run concurrent requests on servers that crash one after another, even during recovery."""

    async def scenario() -> None:
        world = await Scenario().start()
        for calls, steps in lives:

            async def life(calls=calls) -> None:
                if world.server.core.sealed:
                    await world.server.unseal()
                    await world.server.reap()
                await asyncio.gather(*(world.server.call(*CALLS[call]) for call in calls), return_exceptions=True)

            await world.until_death(life(), steps)
        if world.server.core.sealed:
            await world.again()
        world.server.clock.advance(3600)
        await world.server.reap()
        await world.check()
        await world.server.core.stop()

    asyncio.run(scenario())


async def test_a_request_that_fails_leaves_nothing(world):
    async def meddle() -> None:
        async def change(txn: Any) -> None:
            txn.put(world.server.tenant.router.get("db/").prefix + "shared", b"theirs")

        await world.server.tenant.store.run(change)

    world.engine.meddle = meddle
    with pytest.raises(Unavailable):
        await world.server.call("update", "db/static/web")
    await asyncio.gather(*world.server.tenant.running_tasks())
    assert world.elsewhere.undone == ["web"]
    await world.check()


async def test_unsettled_intents_are_retried_and_listed(world):
    async def fail() -> None:
        world.elsewhere.down = True
        raise InvalidRequest("no")

    world.engine.meddle = fail
    assert await _error(world, "update", "db/static/web") == "no"
    await asyncio.gather(*world.server.tenant.running_tasks())
    intents = (await world.server.call("list", "sys/intents")).data
    [info] = intents["key_info"].values()
    assert (info["path"], info["kind"], info["failures"]) == ("db/static/web", "static", 1)
    assert info["error"] == "the database is away"
    assert "details" not in info
    for failures in range(2, 14):
        world.server.clock.advance(3600)
        await world.server.reap()
        [info] = (await world.server.call("list", "sys/intents")).data["key_info"].values()
        assert info["failures"] == failures
    [id_] = intents["keys"]
    await appears(world.server.core, "recovery", f"sys/intents/{id_}")
    assert "the database is away" in await _error(world, "update", f"sys/intents/{id_}/recover")
    assert world.elsewhere.users == {"web"}
    world.elsewhere.down = False
    await world.server.call("update", f"sys/intents/{id_}/recover")
    await world.check()
    await clears(world.server.core, "recovery")
    with pytest.raises(NotFound):
        await world.server.call("list", "sys/intents")
    assert "has no entry with this ID" in await _error(world, "update", f"sys/intents/{id_}/recover")
    metrics = world.server.core.metrics
    assert any("rollback.attempt.db-" in timing.key.name for timing in metrics._timings.values())


async def test_work_without_a_request_leaves_nothing_either(world):
    system = world.engine.context.system

    async def fail():
        async with system.intend("static", {"user": "web"}):
            world.elsewhere.users.add("web")
            raise ConnectionError

    with pytest.raises(ConnectionError):
        await fail()
    await asyncio.gather(*world.server.tenant.running_tasks())
    await world.engine.rotate_in_the_background()
    assert (world.elsewhere.undone, world.elsewhere.password) == (["web"], "first+")
    await world.check()
    with pytest.raises(TypeError):
        async with system.intend("nothing", {}):
            pass
    await world.server.call("delete", "sys/mounts/db")
    with pytest.raises(InvalidRequest, match="out of service"):
        async with system.intend("static", {}):
            pass


async def test_another_mount_is_disabled_without_waiting_for_a_database_that_hangs(world):
    hangs = asyncio.Event()

    async def fail() -> None:
        world.elsewhere.step = hangs.wait
        raise InvalidRequest("no")

    world.engine.meddle = fail
    await _error(world, "update", "db/static/web")
    assert world.server.tenant.running_tasks("recover ")
    await world.server.call("update", "sys/mounts/other", {"type": "kv"})
    await asyncio.wait_for(world.server.call("delete", "sys/mounts/other"), 30)
    assert world.server.tenant.running_tasks("recover ")
    del world.elsewhere.step
    hangs.set()


async def test_a_mount_whose_work_is_being_undone_is_disabled_after_that(world):
    hangs = asyncio.Event()

    async def fail() -> None:
        world.elsewhere.step = hangs.wait
        raise InvalidRequest("no")

    world.engine.meddle = fail
    await _error(world, "update", "db/static/web")
    disabling = asyncio.ensure_future(world.server.call("delete", "sys/mounts/db"))
    await asyncio.wait({disabling}, timeout=0.05)
    assert not disabling.done()
    del world.elsewhere.step
    hangs.set()
    await asyncio.wait_for(disabling, 30)
    assert world.elsewhere.undone == ["web"]


async def test_an_operator_may_delete_an_intent(world):
    async def fail() -> None:
        world.elsewhere.down = True
        raise InvalidRequest("no")

    world.engine.meddle = fail
    await _error(world, "update", "db/static/web")
    await asyncio.gather(*world.server.tenant.running_tasks())
    [id_] = (await world.server.call("list", "sys/intents")).data["keys"]
    with pytest.raises(PermissionDenied):
        await world.server.call("delete", f"sys/intents/{id_}", token=await world.server.token(["default"]))
    # The mount cannot be disabled until the intent is settled.
    problem = await _error(world, "delete", "sys/mounts/db")
    assert "the database is away" in problem
    assert f"delete sys/intents/{id_}" in problem
    await world.server.call("delete", f"sys/intents/{id_}")
    await world.server.call("delete", f"sys/intents/{id_}")
    world.elsewhere.down = False
    world.server.clock.advance(7200)
    await world.server.reap()
    assert world.elsewhere.users == {"web"}
    await world.server.call("delete", "sys/mounts/db")


async def test_a_deleted_intent_does_not_return_if_its_running_recovery_fails(world):
    is_recovering, fails = asyncio.Event(), asyncio.Event()

    async def step() -> None:
        is_recovering.set()
        await fails.wait()
        raise ConnectionError("the database is away")

    async def fail() -> None:
        world.elsewhere.step = step
        raise InvalidRequest("no")

    world.engine.meddle = fail
    await _error(world, "update", "db/static/web")
    await is_recovering.wait()
    [id_] = (await world.server.call("list", "sys/intents")).data["keys"]
    await world.server.call("delete", f"sys/intents/{id_}")
    fails.set()
    await asyncio.gather(*world.server.tenant.running_tasks())
    assert not await world.server.tenant.intents.all()
    assert (await world.server.call("read", "sys/problems")).data["problems"] == []


async def test_an_in_flight_request_is_not_undone(world):
    request, pause = await start_paused_request(world)
    for _ in range(3):
        world.server.clock.advance(SETTLE_DELAY_SECONDS)
        await world.server.reap()
    with pytest.raises(NotFound):
        await world.server.call("list", "sys/intents")
    assert not world.elsewhere.undone
    pause.set()
    await request
    world.server.clock.advance(SETTLE_DELAY_SECONDS)
    await world.server.reap()
    await world.check()


async def test_a_request_that_outlives_a_sealing_is_waited_for(world):
    request, pause = await start_paused_request(world)
    await world.server.seal()
    await world.server.unseal()
    world.server.clock.advance(SETTLE_DELAY_SECONDS)
    await world.server.reap()
    assert world.elsewhere.users == {"web"}
    pause.set()
    with pytest.raises(CaveauError):
        await request
    world.server.clock.advance(SETTLE_DELAY_SECONDS)
    await world.server.reap()
    await world.check()


async def test_intents_of_another_node_are_settled_only_after_its_request_has_ended():
    elsewhere = ExternalSystem()
    async with cluster() as two:
        for tenant in two.nodes:
            tenant.core.core_engines["accounts"] = lambda context: Accounts(context, elsewhere)
        first, second = two.nodes
        tenant = first.tenant
        await enable(tenant, MountEntry.new("db/", "accounts"))
        tenant.router.get("db/").engine.pause = pause = asyncio.Event()
        request = asyncio.ensure_future(first.call("update", "db/static/web"))
        await elsewhere.created.wait()
        two.set_leader(1)
        await two.wait_until_settled()
        for _ in range(2):
            second.clock.advance(44)
            await second.reap()
        with pytest.raises(NotFound):
            await second.call("list", "sys/intents")
        with pytest.raises(InvalidRequest, match="may still be running on the previous active node"):
            await second.call("delete", "sys/mounts/db")
        assert elsewhere.users == {"web"}
        pause.set()
        with pytest.raises(CaveauError):  # The node is no longer the leader, so it stores nothing.
            await request
        assert not elsewhere.undone
        second.clock.advance(3)
        await second.reap()
        assert elsewhere.undone == ["web"]
        assert not [key for key in await second.plain() if "sys/intent/" in key]


async def test_external_work_that_takes_too_long_is_cancelled_and_undone(world, monkeypatch):
    monkeypatch.setattr("caveau.server.pipeline.transactions.EXTERNAL_TIMEOUT_SECONDS", 0.01)
    world.engine.pause = asyncio.Event()
    with pytest.raises(Unavailable, match="no response within 60 seconds"):
        await world.server.call("update", "db/static/web")
    await asyncio.gather(*world.server.tenant.running_tasks())
    assert (world.elsewhere.users, world.elsewhere.undone) == (set(), ["web"])


async def test_a_client_disconnect_leaves_a_consistent_state(world):
    request, pause = await start_paused_request(world)
    request.cancel()
    await asyncio.gather(request, return_exceptions=True)
    pause.set()
    await asyncio.gather(*uncancelled._running_tasks)
    await world.check()


async def test_intents_are_declared(world):
    with pytest.raises(TypeError, match="neither recover nor revoke 'nothing'"):
        await world.server.call("update", "db/careless")
    with pytest.raises(TypeError, match="must be declared as an external route"):
        await world.server.call("update", "db/plain")
    await Request("update", "x", None).intend("user", {})  # type: ignore[arg-type]  # without a server


async def test_intents_are_deleted_with_their_namespace(world):
    server = world.server
    await server.call("update", "sys/namespaces/ns")
    namespace = server.core.namespaces.tree.by_path("ns/")
    tenant = await server.core.namespaces.tenant(namespace)
    await enable(tenant, MountEntry.new("db/", "accounts"))

    async def fail() -> None:
        world.elsewhere.down = True
        raise InvalidRequest("no")

    tenant.router.get("db/").engine.meddle = fail
    await _error(world, "update", "ns/db/static/web")
    await asyncio.gather(*tenant.running_tasks())
    assert len((await server.call("list", "ns/sys/intents")).data["keys"]) == 1
    with pytest.raises(NotFound):
        await server.call("list", "sys/intents")
    await server.call("delete", "sys/namespaces/ns")
    await asyncio.gather(*server.core.namespaces._deletions)
    assert not [key for key in await server.plain() if "intent" in key]
