"""What the engine does with a lost entry, for each risk, each source of copies, and each choice of the operator."""

import pytest
from caveau.framework.errors import CorruptEntry
from caveau.framework.repair import Fate
from caveau.server.maintenance.integrity.engine import PLACEHOLDER, Choices, Copy, RepairEngine
from caveau.server.maintenance.integrity.objects import Objects, UncachedView
from caveau.server.mounts.layout import ROOT
from caveau.storage.bit_flips import flip_bit
from caveau.storage.inmem import InmemStore
from caveau.tests.server.harness import Server

POLICY, WEBHOOK, QUOTA, AUDIT = f"{ROOT.prefix}sys/policy/a", "core/webhooks/a", "core/quotas/a", "core/audit/device/a"
GARBAGE, DAMAGED = bytes(range(60)), "damaged"


class Entries(UncachedView):
    """A server's entries as the target of a repair, which writes immediately."""

    def __init__(self, server):
        self.barrier, self.entries = server.core.seal.barrier, server.store.copy()
        super().__init__(InmemStore(), self.barrier.decrypt)
        self.view, self.has_keys, self.has_alarm, self.older = self, True, False, {}
        self.stored.replace(self.entries)

    def restore(self, storage, key, ciphertext):
        assert storage is self
        self.entries[key] = ciphertext
        self.stored.replace({key: value for key, value in self.entries.items() if value is not None})

    def put(self, key, value, *, new=False):
        self.restore(self, key, self.barrier.encrypt(key, value))

    def delete(self, key):
        self.restore(self, key, None)

    def copies(self, key):
        return [Copy(GARBAGE[::-1], Fate.REPAIRED), *self.older.get(key, ())]

    async def run(self, key, step):
        assert key in self.entries  # a running server keeps a copy of that entry
        return await step(self)

    async def raise_alarm(self):
        self.has_alarm = True

    def key(self, part):
        (key,) = [key for key in self.entries if part in key]
        return key

    async def value(self, key):
        try:
            return await self.get(key)
        except CorruptEntry:
            return DAMAGED

    async def incomplete(self):
        objects, keys = Objects(), [key for key, value in self.entries.items() if value and ROOT.prefix in key]
        return {needed: key for key in keys for needed in await objects.missing(self, key)}

    async def repair(self, *damaged, **choices):
        engine = RepairEngine(self, 2e9, Choices(**choices))
        await engine.repair(damaged, await self.incomplete() if self.has_keys else {})
        return engine


@pytest.fixture
async def server():
    server = await Server().start(("kv-v2",))
    for value in "12":
        server.before = server.store.copy()
        await server.call("update", "kv-v2/data/wifi", {"data": {"value": value}})
    yield server
    await server.seal()


@pytest.mark.parametrize(
    ("key", "stored", "copy", "choice", "fate", "value", "has_alarm"),
    [
        (POLICY, GARBAGE, Fate.REPAIRED, None, Fate.REPAIRED, b"copy", False),
        (POLICY, GARBAGE, Fate.OLDER, None, Fate.LOST, DAMAGED, False),
        (POLICY, GARBAGE, None, None, Fate.LOST, DAMAGED, True),
        (POLICY, PLACEHOLDER, None, None, Fate.LOST, DAMAGED, False),
        (POLICY, GARBAGE, Fate.OLDER, "allow_older", Fate.OLDER, b"copy", False),
        (POLICY, GARBAGE, None, "discard", Fate.DISCARDED, None, True),
        (WEBHOOK, GARBAGE, Fate.OLDER, None, Fate.LOST, DAMAGED, False),
        (WEBHOOK, GARBAGE, None, None, Fate.LOST, DAMAGED, False),
        (WEBHOOK, PLACEHOLDER, Fate.OLDER, None, Fate.DISCARDED, None, True),
        (QUOTA, GARBAGE, Fate.OLDER, None, Fate.OLDER, b"copy", True),
        (QUOTA, GARBAGE, None, None, Fate.LOST, DAMAGED, False),
        (AUDIT, GARBAGE, Fate.OLDER, None, Fate.OLDER, b"copy", True),
        (AUDIT, GARBAGE, None, None, Fate.DISCARDED, None, True),
        (QUOTA, None, Fate.OLDER, "discard", None, None, False),  # a request has deleted it in the meantime
    ],
    ids=lambda value: "garbage" if value == GARBAGE else getattr(value, "name", None),
)
async def test_the_risk_of_an_entry_decides_its_fate(server, key, stored, copy, choice, fate, value, has_alarm):
    entries = Entries(server)
    entries.restore(entries, key, stored)
    entries.older[key] = [Copy(entries.barrier.encrypt(key, b"copy"), copy)] if copy else []
    engine = await entries.repair(key, **({choice: [key]} if choice else {}))
    assert (engine.fates.get(key), await entries.value(key), entries.has_alarm) == (fate, value, has_alarm)
    assert engine.withheld == ({key} if copy and value == DAMAGED else set())


@pytest.mark.parametrize("loss", ["damaged", "missing", "outdated"])
async def test_metadata_is_rebuilt_from_its_newest_copy(server, loss):
    entries = Entries(server)
    key = entries.key("/metadata/")
    older = server.before[key]
    entries.restore(entries, key, {"damaged": GARBAGE, "missing": None, "outdated": older}[loss])
    oldest = entries.barrier.encrypt(key, b"not the newest copy")
    entries.older[key] = [Copy(value, Fate.OLDER) for value in ([oldest] if loss == "outdated" else [older, oldest])]
    assert ((await entries.repair(key)).fates, entries.has_alarm) == ({key: Fate.REBUILT}, True)

    await server.store.commit({key: entries.entries[key]})
    server.tenant.store.invalidate()
    versions = (await server.call("read", "kv-v2/metadata/wifi")).data["versions"]
    assert [version["deletion_time"][:4] for version in versions.values()] == ["", "2033"]


async def test_a_version_whose_secret_has_no_metadata_is_obsolete_only_if_it_may_have_been_deleted(server):
    entries = Entries(server)
    key = entries.key("/versions/wifi/2").replace("wifi", "deleted")
    entries.restore(entries, key, PLACEHOLDER)
    assert await entries.incomplete() == {(metadata := key.replace("versions/deleted/2", "metadata/deleted")): key}
    engine = RepairEngine(entries, 0, Choices())
    await engine.repair([key], {})
    assert (engine.fates, await entries.value(key), await entries.value(metadata)) == ({key: Fate.REPAIRED}, None, None)


async def test_an_object_with_two_damaged_entries_stays_damaged(server):
    entries = Entries(server)
    version = entries.key("/versions/wifi/2")
    for key in (version, entries.key("/metadata/")):
        entries.restore(entries, key, GARBAGE)
    assert await entries.incomplete() == {}
    assert (await entries.repair(version)).fates == {version: Fate.LOST}


async def test_a_damaged_token_is_revoked_without_an_alarm(server):
    entries = Entries(server)
    entries.restore(entries, token := entries.key("/token/id/"), GARBAGE)
    assert ((await entries.repair(token)).fates, entries.has_alarm) == ({token: Fate.REVOKED}, False)


async def test_without_keys_nothing_is_rebuilt_and_the_data_of_mounts_is_left_alone(server):
    entries = Entries(server)
    version, token = entries.key("/versions/wifi/2"), entries.key("/token/id/")
    entries.has_keys, entries.older[version] = False, [Copy(entries.entries[version], Fate.OLDER)]
    for key in (version, token):
        entries.restore(entries, key, GARBAGE)
    assert (await entries.repair(version, token, discard=[version])).fates == {version: Fate.LOST, token: Fate.LOST}


async def test_a_missing_version_is_named_and_can_be_discarded(server):
    entries = Entries(server)
    version, metadata = entries.key("/versions/wifi/2"), entries.key("/metadata/")
    assert await entries.incomplete() == {}
    entries.delete(version)
    assert await entries.incomplete() == {version: metadata}
    assert (await entries.repair(discard=[version])).fates == {version: Fate.DISCARDED}
    assert await entries.incomplete() == {}


async def test_an_entry_that_was_completed_after_the_verification_is_left_alone(server):
    entries = Entries(server)
    engine = RepairEngine(entries, 0, Choices())
    version = entries.key("/versions/wifi/2")
    entries.older[version] = [Copy(entries.entries[version], Fate.OLDER)]
    await engine.repair([version], {entries.key("/metadata/"): version})
    assert (engine.fates, entries.entries) == ({}, server.store.copy())


async def test_an_outdated_entry_is_not_replaced_with_itself(server):
    entries = Entries(server)
    key = entries.key("/metadata/")
    entries.restore(entries, key, server.before[key])
    entries.older[key] = [Copy(server.before[key], Fate.REPAIRED)]
    assert (await entries.repair()).fates == {key: Fate.REBUILT}
    assert await entries.incomplete() == {}


@pytest.mark.parametrize("part", ["/revoked/", "/revoked-by/", "mount"])
async def test_a_missing_half_of_a_revocation_and_a_missing_mount_are_named(server, part):
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    await server.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "9h"})
    await server.call("update", "pki/roles/lan", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    serial = (await server.call("update", "pki/issue/lan", {"common_name": "a.lan"})).data["serial_number"]
    await server.call("update", "pki/revoke", {"serial_number": serial})
    entries = Entries(server)
    record, line = entries.key("/revoked/"), entries.key("/revoked-by/")
    entries.put(record, (await entries.get(record)).replace(b",0]", b",1]"))  # with a reason, as from an ACME client
    entries.put(f"{line}.1", entries.barrier.decrypt(line, entries.entries.pop(line)))
    assert await entries.incomplete() == {}
    key = entries.key(f"/core/mounts/{entries.key('/revoked/').split('/')[3]}" if part == "mount" else part)
    entries.delete(key)
    assert list(await entries.incomplete()) == [key]


@pytest.mark.parametrize("part", ["nonce", "tag", "bit", "key", "key of an entry that was written again"])
async def test_an_entry_is_recovered_exactly_from_what_is_left_of_it(server, part):
    entries = Entries(server)
    intact, key = entries.barrier.encrypt(POLICY, b"exact"), POLICY
    if part.startswith("key"):
        entries.restore(entries, key := f"{POLICY[:-1]}c", intact)
        if part != "key":
            entries.put(POLICY, b"newer")
    else:
        damaged = {"nonce": intact[:17] + GARBAGE, "tag": GARBAGE + intact[-16:], "bit": flip_bit(intact, 150)}
        entries.restore(entries, key, damaged[part])
    if part in ("nonce", "tag"):
        entries.older[key] = [Copy(value, Fate.OLDER) for value in (entries.barrier.encrypt(key, b"other"), intact)]
    assert ((await entries.repair(key)).fates, entries.has_alarm) == ({key: Fate.REPAIRED}, False)
    assert await entries.value(POLICY) == (b"newer" if "again" in part else b"exact")
    assert key == POLICY or await entries.value(key) is None


async def test_the_search_for_flipped_bits_is_bounded(server, monkeypatch):
    entries, keys = Entries(server), [f"{QUOTA}{number:02}" for number in range(18)]
    monkeypatch.setattr("caveau.server.maintenance.integrity.engine._MAX_SEARCHED_BITS", 8 * 40 * 17)
    for key in keys:
        entries.restore(entries, key, flip_bit(entries.barrier.encrypt(key, bytes(7)), 150))  # of 40 bytes
    assert list((await entries.repair(*keys)).fates.values()) == [Fate.REPAIRED] * 17 + [Fate.LOST]


@pytest.mark.parametrize("has_keys", [True, False])
async def test_an_entry_is_restored_with_those_that_it_needs(server, has_keys):
    entries = Entries(server)
    metadata, version = entries.key("/metadata/"), entries.key("/versions/wifi/1")
    for key, stored in {metadata: GARBAGE, version: None}.items():
        entries.older[key] = [Copy(entries.entries[key], Fate.REPAIRED)]
        entries.restore(entries, key, stored)
    entries.has_keys = has_keys  # without them, the metadata is unreadable
    assert list((await entries.repair(metadata)).fates) == ([metadata, version] if has_keys else [metadata])


async def test_the_rules_of_a_lost_mount_apply_to_its_data(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password_hash": "$2a$05$" + "a" * 53})
    entries = Entries(server)
    user = entries.key("/user/ann").replace("/user/", "/uid/")
    entries.entries[user] = server.core.seal.barrier.encrypt(user, b"ann")
    mount = entries.key(f"/core/auth/{user.split('/')[3]}")
    for key in (mount, user):
        entries.older[key] = [Copy(entries.entries[key], Fate.OLDER)]
        entries.restore(entries, key, PLACEHOLDER)
    assert (await entries.repair(user, mount)).fates == {mount: Fate.DETACHED, user: Fate.DISCARDED}
