"""Plugins that crash, hang or fail to start. Callers get the reason, and unfinished work is rolled back."""

import asyncio
import hashlib
import os
import signal
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import psutil
import pytest
from caveau.common.errors import CaveauError, InvalidRequest, StoreError
from caveau.plugins import PluginSpec, executable, instance, process
from caveau.plugins import engine as engines
from caveau.plugins.engine import engine_factory
from caveau.plugins.errors import PluginNotStarted
from caveau.plugins.process import PluginProcess, ProcessPool
from caveau.plugins.storage import PluginStorage
from caveau.server.access.leases.leases import Leases
from caveau.server.mounts.mounts import MountEntry
from caveau.server.snapshots import hold
from caveau.storage.inmem import InmemStore
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server, enable
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

pytestmark = pytest.mark.peer

HANDSHAKE = "1|5|unix|/tmp/plugin|grpc|"


@pytest.fixture(scope="module")
def spec():
    return rooms()


@pytest.fixture
def script(tmp_path):
    """Return a function that creates a plugin from a shell script."""

    async def make(text: str) -> PluginSpec:
        path, content = tmp_path / "program", f"#!/bin/sh\n{text}\n".encode()
        await asyncio.to_thread(path.write_bytes, content)
        return PluginSpec("odd", "secret", str(path), hashlib.sha256(content).hexdigest())

    return make


@pytest.fixture
async def server(spec, monkeypatch):
    monkeypatch.setattr(engines, "_UNSEAL_WAIT_SECONDS", 60.0)  # a busy machine takes long to start a plugin
    server = await Server().start()
    server.core.core_engines["rooms"] = engine_factory(spec, pool := ProcessPool())
    await enable(server.tenant, MountEntry.new("rooms/", "rooms"))
    yield server
    await server.seal()
    await pool.close()  # as a server does with its own pool, in case the seal has interrupted the stop of a plugin


def children() -> set[int]:
    """Return the PIDs of the direct child processes. Services of other tests may fork at any time."""
    return {child.pid for child in psutil.Process().children()}


async def wait_for_exit(pid: int) -> None:
    def has_exited() -> bool:
        try:
            os.kill(pid, 0)  # psutil.pid_exists makes a blocking call if the process exits during its check
        except ProcessLookupError:
            return True
        return False

    await eventually(has_exited)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("echo hello; sleep 9", "did not send a valid plugin handshake"),
        ("exit 3", "exited immediately"),
        ("sleep 9", "did not respond within 0.2 seconds"),
        (f"echo '{HANDSHAKE}'; sleep 9", "too old: it has no TLS"),
        (f"echo '{HANDSHAKE.replace('5', '2')}'; sleep 9", "speaks version 2 of the protocol grpc"),
        (f"echo '{HANDSHAKE.replace('grpc', 'netrpc')}'; sleep 9", "of the protocol netrpc"),
        (f"echo '{HANDSHAKE}aGVsbG8'; sleep 9", "a certificate that is not valid"),
        ("echo '1|1|unix|/tmp/plugin'; sleep 9", "too old: it speaks version 1 of the protocol netrpc"),
        ("head -c 100000 /dev/zero; sleep 9", "did not send a valid plugin handshake"),
    ],
)
async def test_a_binary_that_is_not_a_usable_plugin_is_reported_and_killed(script, monkeypatch, text, problem):
    monkeypatch.setattr(process, "START_TIMEOUT_SECONDS", 0.2 if text == "sleep 9" else 60)
    before = await asyncio.to_thread(children)
    with pytest.raises(PluginNotStarted, match=problem):
        await PluginProcess.start(await script(text))
    assert await asyncio.to_thread(children) <= before


async def test_a_binary_with_the_wrong_checksum_does_not_start(script, tmp_path):
    spec = replace(await script(f"touch {tmp_path}/started"), sha256="0" * 64)
    with pytest.raises(InvalidRequest, match="does not match the registered checksum"):
        await PluginProcess.start(spec)
    with pytest.raises(InvalidRequest, match="cannot be read: No such file"):
        await PluginProcess.start(replace(spec, path="/nowhere"))
    assert [file.name for file in await asyncio.to_thread(lambda: [*tmp_path.iterdir()])] == ["program"]


async def test_a_missing_socket_directory_is_reported(spec, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", "/nowhere")
    with pytest.raises(
        PluginNotStarted, match="failed to create a temporary directory for plugin sockets: No such file"
    ):
        await PluginProcess.start(spec)


@pytest.mark.parametrize("has_memfd", [True, False])
async def test_a_binary_that_is_replaced_after_the_check_does_not_start(script, tmp_path, monkeypatch, has_memfd):
    if not has_memfd:
        monkeypatch.setattr(executable, "_create_memfd", lambda: None)
    spec = await script("echo checked; sleep 9")
    real = process.plugin_environment

    def replaced(*args):
        with open(spec.path, "r+b", buffering=0) as file:  # in place, so an open file is no protection
            file.write(f"#!/bin/sh\ntouch {tmp_path}/started\n".encode())
        return real(*args)

    monkeypatch.setattr(process, "plugin_environment", replaced)
    with pytest.raises(PluginNotStarted, match="did not send a valid plugin handshake"):
        await PluginProcess.start(spec)
    assert await asyncio.to_thread(os.listdir, tmp_path) == ["program"]


@pytest.mark.parametrize("missing_from", ["python", "kernel"])
async def test_a_plugin_starts_without_memfd_create(spec, monkeypatch, missing_from):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    if missing_from == "kernel":
        monkeypatch.setattr(executable, "_create_memfd", lambda: None)
    plugin = await PluginProcess.start(spec)
    assert plugin.alive
    await plugin.stop()


async def test_a_mount_whose_initialization_fails_can_be_reconfigured(server, monkeypatch, caplog):
    await server.call("update", "rooms/room/flooded", {"floor": -1})  # makes Initialize fail
    await server.seal()
    monkeypatch.setattr(engines, "ROLLBACK_INTERVAL_SECONDS", 0.02)
    await server.unseal()
    assert "failed to initialize; will retry: a room is flooded" in caplog.text
    await appears(server.core, "plugin", "flooded")
    assert (await server.call("read", "rooms/counts")).data["starts"] == 1
    await server.call("delete", "rooms/room/flooded")
    while (await server.call("read", "rooms/counts")).data["starts"] == 1:
        pass
    await clears(server.core, "plugin")


async def test_a_key_whose_response_is_unusable_is_rolled_back(server):
    with pytest.raises(CaveauError, match="has failed"):
        await server.call("read", "rooms/key/unsendable")
    assert len(keys(await server.plain())) == 2  # the key, and the WAL entry that the plugin asked to delete
    await server.call("read", "rooms/open/door")  # a later request must not commit that deletion
    assert len(keys(await server.plain())) == 2
    with pytest.raises(CaveauError, match="exited before it responded"):
        await server.call("read", "rooms/fail/exit")
    await server.call("read", "rooms/open/door")  # the restart rolls back immediately
    assert keys(await server.plain()) == []


async def test_a_call_that_hangs_times_out_and_does_not_affect_others(server, monkeypatch):
    with monkeypatch.context() as patch:  # The other call has the usual time, because the machine may be busy.
        patch.setattr(instance, "CALL_TIMEOUT_SECONDS", 0.2)
        with pytest.raises(CaveauError, match="is not responding: no response within") as raised:
            await server.call("read", "rooms/fail/hang")
    assert raised.value.status == 503
    assert (await server.call("read", "rooms/open/door")).data == {"open": True}


async def test_sealing_stops_the_plugins(server):
    pid = (await server.call("read", "rooms/request")).data["process"]
    await server.seal()
    await wait_for_exit(pid)
    await server.unseal()
    assert (await server.call("read", "rooms/request")).data["process"] != pid


async def test_a_request_in_progress_completes_although_its_plugin_is_reloaded(server, monkeypatch):
    real, put_started, put_allowed = PluginStorage._put, asyncio.Event(), asyncio.Event()

    async def put(storage, request):
        put_started.set()
        await put_allowed.wait()
        return await real(storage, request)

    with monkeypatch.context() as context:
        context.setattr(PluginStorage, "_put", put)
        put_allowed.set()
        await enable(server.tenant, MountEntry.new("more/", "rooms"))
    old = (await server.call("read", "more/request")).data["process"]
    put_allowed.clear()
    put_started.clear()
    writes = asyncio.create_task(server.call("update", "more/room/attic", {"floor": 3}))
    await put_started.wait()
    mount = server.tenant.router.get("more/")
    await server.tenant.store.run(lambda txn: server.tenant.mounts.rebuild(txn, mount))
    put_allowed.set()
    await writes
    assert (await server.call("read", "more/request")).data["process"] != old  # reloading also helps if it hangs
    assert (await server.call("read", "more/room/attic")).data["floor"] == 3


async def test_sealing_does_not_wait_for_a_plugin_that_is_starting(server, script, monkeypatch):
    monkeypatch.setattr(engines, "_UNSEAL_WAIT_SECONDS", 0.01)
    await server.seal()
    server.core.core_engines["rooms"] = engine_factory(await script("sleep 99"), ProcessPool())
    await server.unseal()
    with pytest.raises(CaveauError, match="is starting; try again") as raised:
        await server.call("read", "rooms/open/door")
    assert raised.value.status == 503
    async with asyncio.timeout(30):
        await server.seal()


async def test_a_missing_binary_does_not_prevent_an_unseal(server, spec, monkeypatch):
    await server.seal()
    server.core.core_engines["rooms"] = engine_factory(replace(spec, path="/nowhere"), ProcessPool())
    await server.unseal()
    with pytest.raises(CaveauError, match="cannot be read: No such file") as raised:
        await server.call("read", "rooms/open/door")
    assert raised.value.status == 503
    await appears(server.core, "mount", "No such file")
    server.core.core_engines["rooms"] = engine_factory(spec, ProcessPool())
    mount = server.tenant.router.get("rooms/")
    await server.tenant.store.run(lambda txn: server.tenant.mounts.rebuild(txn, mount))
    await clears(server.core, "mount")


async def test_a_mount_that_was_not_stored_leaves_no_process(server, monkeypatch):
    pid = (await server.call("read", "rooms/request")).data["process"]
    monkeypatch.setattr(engines, "ROLLBACK_INTERVAL_SECONDS", 0.05)

    async def fail(txn):
        await server.tenant.mounts.enable(txn, MountEntry.new("more/", "rooms"))
        raise InvalidRequest("something else")

    with pytest.raises(InvalidRequest, match="something else"):
        await server.tenant.store.run(fail)
    await server.call("delete", "sys/mounts/rooms")
    await wait_for_exit(pid)


def keys(entries: dict[str, bytes]) -> list[str]:
    """Return the storage keys of the plugin's credentials and WAL entries."""
    return [key for key in entries if "/key/" in key or "/wal/" in key]


@pytest.mark.parametrize(("method", "key"), [("_put", "wal/"), ("_put", "key/"), ("_delete", "wal/")])
async def test_a_plugin_that_is_killed_at_any_step_leaves_no_key(server, monkeypatch, method, key):
    real = getattr(PluginStorage, method)

    async def handle(storage, request):
        reply = await real(storage, request)
        if key in (request.entry.key if method == "_put" else request.key):
            os.kill(pid, signal.SIGKILL)
            await asyncio.Event().wait()  # cancelled when the connection closes
        return reply

    with monkeypatch.context() as context:
        context.setattr(PluginStorage, method, handle)
        await enable(server.tenant, MountEntry.new("more/", "rooms"))
    pid = (await server.call("read", "more/request")).data["process"]
    with pytest.raises(CaveauError, match="exited before it responded"):
        await server.call("read", "more/key/attic")
    assert keys(await server.plain())
    assert (await server.call("read", "more/open/door")).data == {"open": True}
    assert keys(await server.plain()) == []


async def test_a_secret_is_revoked_later_if_the_plugin_is_killed_meanwhile(server, monkeypatch):
    real = PluginStorage._delete

    async def delete(storage, request):
        if pid and request.key.startswith("key/"):
            os.kill(pid.pop(), signal.SIGKILL)
            await asyncio.Event().wait()
        return await real(storage, request)

    pid = []
    with monkeypatch.context() as context:
        context.setattr(PluginStorage, "_delete", delete)
        await enable(server.tenant, MountEntry.new("more/", "rooms"))
    lease = (await server.call("read", "more/key/attic")).lease_id
    pid.append((await server.call("read", "more/request")).data["process"])
    with pytest.raises(CaveauError, match="exited before it responded"):
        await server.call("update", "sys/leases/revoke", {"lease_id": lease, "sync": True})
    assert keys(await server.plain())
    server.clock.advance(3600)
    await server.reap()
    assert keys(await server.plain()) == []
    with pytest.raises(CaveauError, match="invalid lease"):
        await server.call("update", "sys/leases/lookup", {"lease_id": lease})


class RecordingStore(InmemStore):
    """Records the state after each commit, which is what a server would find after a crash at that point."""

    def __init__(self):
        super().__init__()
        self.states = []

    def commit(self, batch):
        done = super().commit(batch)
        self.states.append(self.copy())
        return done


async def test_a_server_that_is_killed_at_any_step_has_a_wal_entry_or_a_lease_for_each_key(spec):
    server = await Server(RecordingStore()).start()
    server.core.core_engines["rooms"] = engine_factory(spec, ProcessPool())
    await enable(server.tenant, MountEntry.new("rooms/", "rooms"))
    server.store.states.clear()
    await server.call("read", "rooms/key/attic")
    states, seen = [*server.store.states], set()
    for state in states:
        server.store.replace(state)
        stored = await server.plain()
        created, in_wal, leased = (
            any(part in key for key in stored) for part in ("/key/attic-", "/wal/", "/rooms/key/")
        )
        assert created <= (in_wal or leased)
        seen.add((created, in_wal, leased))
    assert seen == {(False, True, False), (True, True, False), (True, False, True)}
    await server.seal()


async def test_wal_deletions_of_a_request_do_not_wait_for_other_requests(server):
    hanging = asyncio.create_task(server.call("read", "rooms/fail/hang"))
    pid = (await server.call("read", "rooms/request")).data["process"]
    await asyncio.gather(*(server.call("read", "rooms/key/attic") for _ in range(9)))
    stored = await server.plain()
    assert not [key for key in stored if "/wal/" in key]
    assert len([key for key in stored if "/key/attic-" in key]) == 9
    os.kill(pid, signal.SIGKILL)
    with pytest.raises(CaveauError, match="exited before it responded"):
        await hanging


async def test_a_secret_that_is_not_stored_is_revoked(server, monkeypatch):
    async def fail(*args):
        raise StoreError("the disk is full")

    with monkeypatch.context() as context:
        context.setattr(Leases, "issue", fail)
        with pytest.raises(StoreError):
            await server.call("read", "rooms/key/attic")
    await server.reap()
    assert not [key for key in await server.plain() if "/key/" in key]


@pytest.fixture
def socket_directory():
    """Yield a temporary directory whose path is short enough for unix sockets."""
    with tempfile.TemporaryDirectory() as name:
        yield Path(name)


async def test_a_plugin_exits_when_its_server_is_killed(spec, socket_directory, monkeypatch):
    code = """
import asyncio, sys
from caveau.plugins import PluginSpec
from caveau.plugins.process import PluginProcess

async def main():
    process = await PluginProcess.start(PluginSpec("rooms", "secret", *sys.argv[1:]))
    print(process.pid, flush=True)
    await asyncio.Event().wait()

asyncio.run(main())
"""
    server = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        code,
        spec.path,
        spec.sha256,
        stdout=asyncio.subprocess.PIPE,
        env=os.environ | {"TMPDIR": str(socket_directory)},
    )
    pid = int(await server.stdout.readline())
    server.kill()
    await server.wait()
    await wait_for_exit(pid)
    assert len(await asyncio.to_thread(os.listdir, socket_directory)) == 1
    monkeypatch.setattr(tempfile, "tempdir", str(socket_directory))
    await (await PluginProcess.start(spec)).stop()
    assert await asyncio.to_thread(os.listdir, socket_directory) == []


async def test_a_restored_copy_holds_back_the_initialization_and_rollbacks(server, monkeypatch):
    with pytest.raises(CaveauError, match="has failed"):
        await server.call("read", "rooms/key/unsendable")
    starts = (await server.call("read", "rooms/counts")).data["starts"]
    await server.tenant.store.change({hold.INSTANCE_KEY: hold.OwnInstance("copy", held_for="https://original").dump()})
    await server.seal()
    monkeypatch.setattr(engines, "ROLLBACK_INTERVAL_SECONDS", 0.02)
    await server.unseal()
    with pytest.raises(CaveauError, match="exited before it responded"):
        await server.call("read", "rooms/fail/exit")
    assert (await server.call("read", "rooms/counts")).data["starts"] == starts
    assert len(keys(await server.plain())) == 2  # a restart normally rolls them back
    await server.call("delete", "sys/storage/restore-hold")

    async def is_initialized():
        return (await server.call("read", "rooms/counts")).data["starts"] > starts

    await eventually(is_initialized)
