"""A revoked token can still be on a page that the disk has failed to overwrite."""

import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest
from caveau.server.repair.outcome import Fate
from caveau.storage.raft.log.segment import RECORD_HEADER_BYTES
from caveau.storage.repair.alarm import Alarm
from caveau.storage.repair.location import Location
from caveau.storage.sqlite_wal import PAGE_BYTES
from caveau.tests.storage.repair.stores import overwrite, write_raft

from .test_outdated_pages import write_node_whose_log_ends_early


@pytest.fixture
def revocation(history):
    """Return the storage key of the revoked token, and the entries that its revocation has deleted."""
    (key,) = {key for batch in history.batches for key in batch if "/token/id/" in key and key not in history.entries}
    created, deleted = (batch for batch in history.batches if key in batch)
    return key, {name: created[name] for name in deleted}


def put_back(location, entries):
    with closing(sqlite3.connect(location.database)) as database, database:
        database.executemany("INSERT INTO entries VALUES (?, ?)", entries.items())


def assert_revoked(history, location):
    assert Alarm.load(location) is not None
    assert not history.run(location, lambda server: server.alive(history.revoked))
    assert history.run(location, lambda server: server.alive(history.root))


@pytest.mark.parametrize("kind", ["raft", "sqlite"])
def test_a_token_whose_lease_was_deleted_does_not_survive(history, files, revocation, kind):
    location, (key, entries) = files(kind), revocation
    put_back(location, {key: entries[key]})
    assert history.run(location, lambda server: server.alive(history.revoked))
    assert history.repair(location).fates == {key: Fate.WITHHELD}
    assert_revoked(history, location)


@pytest.mark.parametrize("has_keys", [True, False])
@pytest.mark.parametrize("lost", ["the end", "a later entry"])
def test_a_token_that_a_damaged_log_revokes_does_not_survive(history, revocation, tmp_path, lost, has_keys):
    key, entries = revocation
    if lost == "the end":
        location = write_node_whose_log_ends_early(history, tmp_path, [entries], [dict.fromkeys(entries)])
    else:
        writes = [history.entries, dict.fromkeys(entries), {"lost" * 9: None}, {}, {}]
        location = Location.find(write_raft(tmp_path / "node", writes, trailing=4))
        put_back(location, entries)
        (segment,) = location.directory.glob("*.wal")
        overwrite(segment, b"lost" * 9, bytes(RECORD_HEADER_BYTES))
    assert history.repair(location, keys=None if has_keys else []).fates[key] is Fate.WITHHELD
    assert_revoked(history, location)


def test_an_outdated_value_raises_the_alarm_although_the_log_corrects_it(history, files):
    location, key = files("raft"), history.key("/late-11")

    async def encrypt(server):
        return server.core.seal.barrier.encrypt(key, b"{}")

    put_back(location, {key: history.run(location, encrypt)})
    assert "were outdated" in history.repair(location).lost_writes[0]
    assert Alarm.load(location) is not None
    assert history.stored(location) == history.entries


def test_a_page_that_the_tree_leaves_out_raises_the_alarm(history, files):
    location = files("sqlite")
    content = location.database.read_bytes()
    start = content.index(history.entries[history.key("/late-11")]) // PAGE_BYTES * PAGE_BYTES
    overwrite(location.database, len(content), content[start : start + PAGE_BYTES])
    overwrite(location.database, 28, (len(content) // PAGE_BYTES + 1).to_bytes(4))  # the number of pages
    assert "were outdated" in history.repair(location).lost_writes[0]
    assert Alarm.load(location) is not None


def test_valid_tokens_and_tokens_that_are_being_expired_are_not_damage(history, files, tmp_path):
    async def create_tokens(server):
        await server.call("update", "sys/namespaces/home")
        await server.call("update", "home/auth/token/create", {"policies": ["default"]})
        await server.token(["kept"], ttl="5h")
        await server.token(["kept"], num_uses=2, no_parent=True)
        tokens = server.core.namespaces.tokens
        expired = tokens.hash(await server.token(["kept"], ttl="1h"))
        server.clock.advance(3700)
        await server.tenant.store.run(tokens.prepare_to_expire, 3, expired)
        entries = server.store.copy()
        assert [key.split("/")[3] for key in entries if key.endswith(expired)].count("lease") == 0
        assert tokens.storage_key(expired) in entries
        return entries

    entries = history.run(files("sqlite"), create_tokens)
    assert not history.repair(replace(history, batches=[entries]).write("sqlite", tmp_path / "intact")).has_damage
