"""Repairs the model's storage as the guide describes, and checks the guarantees of docs/details/repair.md."""

import asyncio
import base64
import shutil
import sqlite3
from contextlib import closing, suppress
from dataclasses import dataclass, replace

from caveau.common.errors import CaveauError
from caveau.server.damage.stopped.run import Declined
from caveau.server.mounts.layout import ENTITY_INDEX_KEY
from caveau.server.seal.generate_root import decode_token
from caveau.storage.encryption.barrier import ROOT
from caveau.storage.location import Location
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.store import RaftStore
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.server.damage.test_damaged_entries import repair
from caveau.tests.server.harness import Server

from .model import DAMAGED, DENIED, secret_value


@dataclass
class Result:
    """What the API shows after a repair.

    ``damaged`` has the keys that the verification names. ``is_reported`` means that the repair has told the operator
    about a loss.
    """

    observed: dict
    has_alarm: bool
    damaged: set
    is_reported: bool


async def damaged_keys(server):
    await server.core.storage_monitor.verify()
    status = (await server.call("read", "sys/storage/verify")).data
    assert not status["last_error"]
    return {problem["subject"] for problem in status["problems"] if problem["kind"] in ("entry", "file")}


async def generate_root_token(server):
    server.core.config = replace(server.core.config, enable_unauthenticated_access=("generate-root",))
    attempt = (await server.call("update", "sys/generate-root/attempt", token="")).data
    body = {"key": server.keys[0], "nonce": attempt["nonce"]}
    encoded = (await server.call("update", "sys/generate-root/update", body, "")).data["encoded_token"]
    return decode_token(encoded, attempt["otp"])["token"]


async def _restore_mounts(model, server):
    uuids = [uuid for uuid in await server.tenant.store.list("core/deletions/") if uuid in model.mounts]
    for uuid in uuids:
        entry = model.mounts[uuid]
        body = {"path": entry.path, "type": entry.type}
        try:
            await server.call("update", f"sys/deletions/{uuid}/restore", body)
        except CaveauError as error:  # other damage can prevent this, and then the mount stays unreachable
            with suppress(CaveauError):
                accessor = entry.accessor if entry.accessor in str(error) else "new"
                await server.call("update", f"sys/deletions/{uuid}/restore", body | {"accessor": accessor})
    if uuids and await damaged_keys(server):  # only now does the server know the rules for their data
        await repair(server)


async def _inspect(model, server, is_reported):
    try:
        server.root = await generate_root_token(server)
        await server.call("read", "sys/mounts")
    except CaveauError as error:
        raise AssertionError(f"the unseal key is not enough to get back in: {error}") from error
    await server.reap()
    await _restore_mounts(model, server)
    damaged = await damaged_keys(server)
    observed = {name: await model.observe(server, name) for name in model.probes}
    return Result(observed, server.core.storage_health.has("lost_writes"), damaged, is_reported)


def check(model, result, lost_keys):
    """Check that intact objects are kept, that no wrong value is served, and that no loss is silent."""
    for name, expected in model.expected.items():
        observed = result.observed[name]
        if "/" in name and observed not in (DENIED, DAMAGED):
            assert observed == {"value": secret_value(*name.split("/"))}
        if expected == DENIED and observed not in (DENIED, DAMAGED):
            assert result.has_alarm, f"{name} was revoked"
        if expected != DENIED and model.needs[name].isdisjoint(lost_keys):
            assert observed == expected, f"{name} was intact"
        if observed != expected:
            assert result.has_alarm or result.damaged or result.is_reported, f"{name} has changed silently"


def repair_stopped(model, location, has_snapshot, *, allow_older=True):
    """Return the result, or None if the repair advises a restore instead."""
    before = location.database.read_bytes()
    snapshot = model.history.snapshot if has_snapshot else None
    try:
        outcome = model.history.repair(location, snapshot=snapshot, allow_older=allow_older)
    except Declined as error:
        if "worse than restoring the snapshot /" not in str(error) or location.database.read_bytes() != before:
            raise
        return None
    kept = location.database if outcome.saved_in is None else outcome.saved_in / location.database.name
    assert kept.read_bytes() == before, "no copy was kept"
    return model.history.run(Location.find(location.path), lambda server: _inspect(model, server, outcome.has_loss))


def repair_running(model, location, damage, has_snapshot):
    """Start a server on the intact files at ``location``, write the entries in ``damage``, and repair them."""

    async def run():
        store = RaftStore(Driver("one", location.path)) if location.is_raft else SqliteStore(location.path)
        store.location = location
        await store.open()
        server = Server(store)
        server.keys = model.history.keys
        try:
            await server.unseal()
            server.root = await generate_root_token(server)
            await asyncio.to_thread(_overwrite, location, damage)
            server.tenant.store.invalidate()
            actions, tried = {}, set()
            while (damaged := await damaged_keys(server)) - tried:  # like ``operator verify -repair``
                tried |= damaged
                older = {key: base64.b64encode(model.older[key]).decode() for key in damaged & model.older.keys()}
                actions |= await repair(server, **({"entries": older, "allow_older": [*older]} if has_snapshot else {}))
            assert tried >= damage.keys(), "the verification has missed an entry"
            saved = await asyncio.to_thread(_saved_entries, location)
            for key, value in damage.items():
                stored = await store.get(key)
                is_revoked = stored is None and "revoked" in actions.values()  # with the token that it belongs to
                is_kept = stored == value or base64.b64encode(value) in saved
                # Both are derived from other data, and the repair of any entry deletes the second.
                assert is_kept or is_revoked or key in (ROOT, ENTITY_INDEX_KEY), f"no copy of {key} was kept"
            has_alarm = server.core.storage_health.has("lost_writes")
            await server.seal()  # so that nothing comes from a cache
            await server.unseal()
            # An entry that was restored without an alarm is an exact copy.
            lossless = {"repaired"} if has_alarm else {"repaired", "restored"}
            return await _inspect(model, server, bool(damaged or set(actions.values()) - lossless))
        finally:
            await server.core.stop()
            await store.close()

    return asyncio.run(run())


def _overwrite(location, entries):
    with closing(sqlite3.connect(location.database, isolation_level=None)) as database:
        database.executemany("INSERT INTO entries VALUES (?, ?)", entries.items())


def _saved_entries(location):
    return b"".join(file.read_bytes() for file in location.directory.glob("*damaged-*/entries.jsonl"))


def repair_both_ways(model, image, directory, damage, has_snapshot):
    """Check the guarantees for the same damaged entries on a stopped and on a running server."""
    stopped, running = (Location.find(shutil.copytree(image.directory, directory / name)) for name in "ab")
    _overwrite(stopped, damage)
    results = repair_stopped(model, stopped, has_snapshot), repair_running(model, running, damage, has_snapshot)
    for result in results:
        check(model, result, damage)
    return results
