"""What the token store writes for a token, and when it accepts one."""

import hashlib
from time import gmtime, perf_counter
from unittest.mock import Mock

import pytest
from caveau.common.errors import InvalidRequest, StoredByNewer
from caveau.framework.formats.base64text import encode_urlsafe
from caveau.server.access.expiry.expiry_index import DueEntry, expiry_prefix
from caveau.server.access.tokens import adopted
from caveau.server.access.tokens.entry import ROOT_PATH, lease_id, token_key_of_lease
from caveau.server.access.tokens.generations import FIRST
from caveau.server.mounts.layout import ROOT
from caveau.tests.server.offline.adoption import old_tokens
from caveau.tests.support.adopting import BATCH_KEY, protobuf
from Crypto.Cipher import AES

from .bare import SALT, TEAM, BareTokens

each_namespace = pytest.mark.parametrize("namespace", [ROOT, TEAM], ids=["root", "team"])
VAULT_ACCESSOR = "A" * 24
BATCH_LOGIN = {"type": "batch", "path": "auth/a/login", "entity_id": "ann", "creation_ttl": 60}
DAY = 86400


def suffix(namespace):
    return f".{namespace.id}" if namespace.token_id else ""


@each_namespace
async def test_the_stored_form_of_a_token(bare, namespace):
    """Later releases must find the tokens that this one stores, and derive the same accessors and lease IDs."""
    parent, _ = await bare.create(namespace=namespace.token_id)
    before = bare.stored()
    entry, text = await bare.create(namespace=namespace.token_id, parent=parent.key, creation_ttl=60)
    digest = hashlib.blake2b(text.encode(), key=SALT, digest_size=16).digest()
    cipher = AES.new(hashlib.blake2b(key=SALT, person=b"token accessors", digest_size=32).digest(), AES.MODE_ECB)
    key, now = digest.hex() + suffix(namespace), bare.clock.time()
    assert bare.tokens.salt == SALT  # a repair writes it again from here
    assert text[:4] + text[28:] == "hvs." + suffix(namespace)
    assert (entry.key, entry.accessor) == (key, cipher.encrypt(digest).hex() + suffix(namespace))
    assert bare.stored() == before | {
        f"{namespace.prefix}sys/token/id/{key}": entry.dump(),
        f"{namespace.prefix}sys/token/parent/{parent.key}/{key}": b"",
        f"{namespace.prefix}sys/expire/{int((now + 60) * 1000):012x}.token.{key}": b"",
        f"{namespace.prefix}sys/lease/id/auth/token/create/h{int(now * 1000):012x}{key}": b"",
    }
    assert bare.stored()[bare.tokens.storage_key(key)] == entry.dump()
    assert token_key_of_lease(lease_id(entry), b"") == key
    assert await bare.lookup(text) == await bare.tokens.by_accessor(bare.store, entry.accessor) == entry
    await bare.write(bare.tokens.remove, entry)
    assert bare.stored() == before


@each_namespace
async def test_a_migrated_token_keeps_its_accessor_and_its_lease_id(bare, namespace):
    native, _ = await bare.create(namespace=namespace.token_id)
    before, accessor = bare.stored(), VAULT_ACCESSOR + suffix(namespace)
    key = bare.tokens.hash("s.old" + suffix(namespace))
    entry = bare.entry(key=key, accessor=accessor, lease="auth/old/h1", namespace=namespace.token_id)
    await bare.write(bare.tokens.adopt, entry)
    assert await bare.tokens.by_accessor(bare.store, accessor) == entry
    assert set(await bare.tokens.accessors(bare.store, namespace)) == {accessor, native.accessor}
    assert bare.stored(namespace.prefix)[f"sys/token/accessor/{accessor}"] == key.encode()
    assert token_key_of_lease("auth/old/h1", bare.stored(namespace.prefix)["sys/lease/id/auth/old/h1"]) == key
    await bare.write(bare.tokens.remove, entry)
    assert bare.stored() == before
    assert await bare.tokens.by_accessor(bare.store, accessor) is None


async def test_a_migrated_token_without_an_accessor_gets_one(bare):
    await bare.write(bare.tokens.adopt, bare.entry(key=bare.tokens.hash("s.old")))
    entry = await bare.lookup("s.old")
    assert await bare.tokens.by_accessor(bare.store, entry.accessor) == entry
    assert bare.stored(ROOT.prefix + "sys/lease/id/") == {lease_id(entry): b""}


async def test_a_signed_vault_token_resolves_to_its_id(bare):
    entry, text = await bare.create()
    assert await bare.lookup(old_tokens.signed(text)) == entry
    # Not longer than a token ID, so it is treated as one.
    short = "hvs." + encode_urlsafe(protobuf({3: {1: "a" * 19}}))
    assert len(short) == adopted.MAX_TOKEN_ID_LENGTH
    assert bare.tokens.hash(short) != bare.tokens.hash(adopted.extract_token_id(short))


@pytest.mark.parametrize(
    ("text", "namespace"),
    [("abcd.team1X", "team1X"), ("a.b.c.team1X", "team1X"), ("abc.team1X", ""), ("abcd.other", ""), ("team1X", "")],
)
def test_the_namespace_in_the_text_of_a_token(bare, text, namespace):
    assert bare.tokens.namespace_of(text) == namespace


async def test_any_text_can_be_looked_up(bare):
    assert await bare.lookup("\ud800") is None
    assert await bare.tokens.by_accessor(bare.store, "nonsense") is None


async def test_a_custom_token_id_must_be_unique(bare):
    entry, text = await bare.create("chosen")
    assert (text, await bare.lookup("chosen")) == ("chosen", entry)
    with pytest.raises(InvalidRequest, match="duplicate ID"):
        await bare.create("chosen")


@pytest.mark.parametrize("type_", ["service", "batch"])
async def test_the_tokens_of_a_deleted_namespace_are_invalid(bare, type_):
    entry, text = await bare.create(namespace=TEAM.id, type=type_)
    assert await bare.lookup(text) == entry
    assert await bare.lookup(text.removesuffix(suffix(TEAM))) is None
    assert await bare.lookup(text + suffix(TEAM)) is None
    bare.tokens._namespaces.clear()
    assert await bare.lookup(text) is None
    assert await bare.tokens.by_accessor(bare.store, entry.accessor) is None


async def test_a_batch_token_is_its_encrypted_entry_without_the_fields_for_renewal(bare):
    fields = {"explicit_max_ttl": 5, "period": 5, "renewable": True, "internal": {"a": "b"}}
    entry, text = await bare.create(type="batch", **fields)
    assert entry == bare.entry(type="batch") == await bare.lookup(text)
    assert bare.barrier.decrypt("sys/token/batch", adopted.decode_base64url(text.removeprefix("hvb."))) == entry.dump()
    assert (lease_id(entry), bare.stored()) == ("", {})
    assert await bare.lookup(text + suffix(TEAM)) is None
    assert await bare.lookup("hvb.!") is None
    assert await bare.lookup(text.replace("hvb.", "hvs.", 1)) is None


@each_namespace
@pytest.mark.parametrize("prefix", ["b.", "hvb."])
async def test_a_batch_token_of_an_old_server_is_valid_as_long_as_its_parent(bare, namespace, prefix):
    await bare.create(type="batch")
    bare.clock.advance(old_tokens.NOW - bare.clock.time())
    parent, parent_text = await bare.create(namespace=namespace.token_id)
    text = old_tokens.batch(prefix, f3=parent_text, f16=namespace.id) + suffix(namespace)
    await bare.write(lambda txn: txn.put(adopted.batch_keys(namespace.prefix), adopted.dump_keys({1: BATCH_KEY})))
    assert (await bare.lookup(text)).parent == parent.key
    await bare.write(bare.tokens.remove, parent)
    assert await bare.lookup(text) is None


@each_namespace
async def test_all_batch_tokens_can_be_revoked_repeatedly_including_migrated_ones(bare, namespace):
    bare.clock.advance(old_tokens.NOW - bare.clock.time())
    _, service_token = await bare.create(namespace=namespace.token_id)
    _, batch_token = await bare.create(namespace=namespace.token_id, type="batch")
    migrated_token = old_tokens.batch("hvb.", f3=service_token, f16=namespace.id) + suffix(namespace)
    await bare.write(lambda txn: txn.put(adopted.batch_keys(namespace.prefix), adopted.dump_keys({1: BATCH_KEY})))
    assert await bare.lookup(migrated_token) is not None
    for _ in range(2):
        assert await bare.lookup(batch_token) is not None
        await bare.tokens.revoke_batch_tokens(bare.store, [ROOT.prefix, TEAM.prefix])
        assert await bare.lookup(batch_token) is None
        assert await bare.lookup(migrated_token) is None
        _, batch_token = await bare.create(namespace=namespace.token_id, type="batch")
    assert await bare.lookup(service_token) is not None


@each_namespace
async def test_a_token_that_was_prepared_to_expire_is_revoked_even_if_the_clock_goes_back(bare, namespace):
    entry, _ = await bare.create(namespace=namespace.token_id, creation_ttl=60)
    bare.clock.advance(60)
    await bare.write(bare.tokens.prepare_to_expire, entry.key)
    assert bare.stored(namespace.prefix + "sys/lease/id/") == {}
    (name,) = bare.stored(expiry_prefix(namespace.prefix))
    due = DueEntry.parse("", name)
    assert (due.kind, due.id, gmtime(due.when).tm_year) == ("token", entry.key, 1970)
    bare.clock.advance(-60)
    await bare.write(bare.tokens.expire, entry.key)
    assert await bare.tokens.by_key(bare.store, entry.key) is None


async def test_a_renewed_token_with_limited_uses_does_not_expire_at_its_old_time(bare):
    entry, text = await bare.create(creation_ttl=60, num_uses=1)
    renewed = await bare.write(bare.tokens.extend, entry, 120, bare.clock.time())
    bare.clock.advance(60)
    await bare.write(bare.tokens.expire, entry.key)
    assert await bare.lookup(text) == renewed


async def test_only_an_expired_token_with_a_lease_is_prepared_to_expire(bare):
    renewed, _ = await bare.create(creation_ttl=61)
    without_lease, _ = await bare.create(creation_ttl=60, path=ROOT_PATH)
    bare.clock.advance(60)
    before = bare.stored()
    for key in (renewed.key, without_lease.key, bare.tokens.hash("revoked")):
        await bare.write(bare.tokens.prepare_to_expire, key)
    assert bare.stored() == before


@pytest.mark.parametrize("type_", ["service", "batch"])
async def test_a_restriction_of_a_later_release_is_not_ignored(bare, type_):
    _, text = await bare.create(type=type_, extensions={"only_on": "mondays"})
    with pytest.raises(StoredByNewer):
        await bare.lookup(text)


async def test_renewal_moves_the_expiry(bare):
    entry, text = await bare.create(creation_ttl=60)
    bare.clock.advance(30)
    now = bare.clock.time()
    renewed = await bare.write(bare.tokens.extend, entry, 100, now)
    assert renewed == entry._replace(expire_time=now + 100, last_renewal=now) == await bare.lookup(text)
    assert list(bare.stored(ROOT.prefix + "sys/expire/")) == [f"{int((now + 100) * 1000):012x}.token.{entry.key}"]
    bare.clock.advance(99)
    await bare.write(bare.tokens.expire, entry.key)
    assert await bare.lookup(text) == renewed
    bare.clock.advance(1)
    assert await bare.lookup(text) is None
    assert await bare.tokens.by_accessor(bare.store, entry.accessor) is None
    for _ in range(2):
        await bare.write(bare.tokens.expire, entry.key)
        assert bare.stored() == {}


async def test_a_token_without_limits_neither_expires_nor_is_used_up(bare):
    entry, text = await bare.create()
    assert await bare.write(bare.tokens.use, entry.key) == entry
    await bare.write(bare.tokens.revoke_if_used_up, entry.key)
    await bare.write(bare.tokens.expire, entry.key)
    assert await bare.lookup(text) == entry


async def test_a_token_is_deleted_after_its_last_use(bare):
    entry, text = await bare.create(num_uses=2)
    assert (await bare.write(bare.tokens.use, entry.key)).num_uses == 1
    await bare.write(bare.tokens.revoke_if_used_up, entry.key)
    assert (await bare.write(bare.tokens.use, entry.key)).num_uses == -1
    assert await bare.write(bare.tokens.use, entry.key) is None
    assert await bare.lookup(text) is None
    for _ in range(2):
        await bare.write(bare.tokens.revoke_if_used_up, entry.key)
        assert bare.stored() == {}


async def test_the_lease_of_a_login_counts_for_the_quota_of_its_role(bare):
    index = bare.leases[ROOT.prefix]
    await index.watch("quota", "auth/token/", "", "web")
    entry, _ = await bare.create(login_role="web")
    assert index.watched_count("quota") == 1
    await bare.write(bare.tokens.remove, entry)
    assert index.watched_count("quota") == 0


async def test_metrics_count_creations_and_revocations(bare):
    start = perf_counter()
    await bare.create()
    await bare.create()
    root, _ = await bare.create(policies=("root",), path=ROOT_PATH)
    assert lease_id(root) == ""
    await bare.write(bare.tokens.trees.revoke, root.key)
    timings = {timing.key.name: timing for timing in bare.metrics.all_timings()}
    assert {name: timing.count for name, timing in timings.items()} == {"token.create": 3, "token.revoke-tree": 1}
    assert all(0 < timing.total < perf_counter() - start for timing in timings.values())
    assert bare.metrics.counter("token.create_root").value == 1


async def test_tidy_deletes_only_what_refers_to_missing_tokens(bare):
    parent, _ = await bare.create(namespace=TEAM.id)
    child, _ = await bare.create(namespace=TEAM.id, parent=parent.key)
    await bare.write(lambda txn: txn.put(f"{TEAM.prefix}sys/cubbyhole/{child.key}/a", b""))
    before = bare.stored()
    for key in ("cubbyhole/x/a", "cubbyhole/y/a", *(f"token/parent/{parent.key}/{name}" for name in "xyz")):
        await bare.write(lambda txn, key=key: txn.put(f"{TEAM.prefix}sys/{key}", b""))
    assert await bare.tokens.tidy(bare.store, TEAM) == (3, 2)
    assert bare.stored() == before


async def test_tidy_keeps_the_reference_to_a_token_that_is_created_meanwhile(bare, monkeypatch):
    parent, _ = await bare.create()
    pointer = bare.tokens.children(parent.key) + bare.tokens.hash("chosen")
    await bare.write(lambda txn: txn.put(pointer, b""))
    run = bare.store.run

    async def create_first(handler):
        monkeypatch.undo()
        await bare.create("chosen", parent=parent.key)
        return await run(handler)

    monkeypatch.setattr(bare.store, "run", create_first)
    assert await bare.tokens.tidy(bare.store, ROOT) == (0, 0)
    assert pointer in bare.stored()


async def test_an_accessor_cannot_point_into_the_data_of_a_secrets_engine(bare):
    key = "0" * 32 + f".root/logical/uuid/secret.{TEAM.id}"
    await bare.write(bare.tokens.put, bare.entry(key=key))
    assert await bare.tokens.by_accessor(bare.store, bare.tokens._accessors.from_key(key)) is None


async def test_a_token_is_in_the_index_of_its_entity_until_it_is_revoked(bare):
    index = f"{ROOT.prefix}sys/token/entity/"
    entry, _ = await bare.create(entity_id="ann")
    assert list(bare.stored(index)) == [f"ann/{entry.key}"]
    await bare.write(bare.tokens.trees.revoke, entry.key)
    assert not bare.stored(index)


@pytest.mark.parametrize(("ttl", "is_valid"), [(0, True), (DAY, False), (DAY + 1, True)])
async def test_a_token_that_expires_by_a_time_in_doubt_is_rejected_with_its_descendants(ttl, is_valid):
    bare = BareTokens(notices_jumps=True)
    parent, text = await bare.create(creation_ttl=ttl)
    child, _ = await bare.create(parent=parent.key)
    _, grandchild = await bare.create(parent=child.key)
    bare.clock.step(DAY)
    assert [bool(await bare.lookup(token)) for token in (text, grandchild)] == [is_valid] * 2
    assert bool(await bare.tokens.by_accessor(bare.store, parent.accessor)) is is_valid
    assert await bare.tokens.by_accessor(bare.store, parent.accessor, to_revoke=True) == parent


@pytest.mark.parametrize("kind", ["service", "batch"])
async def test_only_a_service_token_from_a_clock_that_was_ahead_is_accepted(bare, kind):
    _, text = await bare.create(type=kind, creation_time=bare.clock.time() + DAY, creation_ttl=60)
    assert bool(await bare.lookup(text)) is (kind == "service")


@each_namespace
async def test_a_generation_rejects_the_earlier_batch_tokens_that_it_does_not_spare(bare, namespace):
    tokens, now, login = bare.tokens, bare.clock.time(), BATCH_LOGIN | {"namespace": namespace.token_id}
    revoked, spared = [(await bare.create(**login, creation_time=now + 1))[1] for _ in range(2)]
    generation = FIRST.next(now, spared=[tokens.hash(spared)]).cleaned_up()
    await bare.write(tokens.generations.put, namespace.token_id, "ann", generation)
    entry, new = await bare.create(**login)
    assert await bare.lookup(revoked) is None
    assert await bare.lookup(spared)
    assert await bare.lookup(new) == entry


@each_namespace
async def test_the_lease_parent_of_a_later_login_outlasts_a_revocation_and_leaves_nothing_behind(bare, namespace):
    tokens, generation = bare.tokens, FIRST.next(bare.clock.time())
    await bare.write(tokens.generations.put, namespace.token_id, "ann", generation)
    await bare.create(**BATCH_LOGIN, namespace=namespace.token_id)  # The first records when the tokens expire.
    before = bare.stored()
    entry, _ = await bare.create(**BATCH_LOGIN, namespace=namespace.token_id)
    assert bare.stored() == before
    key = await bare.write(tokens.lease_owner, entry)
    assert await tokens.unless_revoked(bare.store, await tokens.by_key(bare.store, key))
    await bare.write(tokens.trees.revoke, key)
    assert bare.stored() == before


async def test_a_batch_token_of_release_0_4_ends_with_its_shared_lease_parent_unless_it_is_spared(bare):
    tokens = bare.tokens
    lease_parent = await bare.write(tokens.lease_owner, (await bare.create(**BATCH_LOGIN))[0])
    revoked, spared = [(await bare.create(**BATCH_LOGIN, parent=lease_parent))[1] for _ in range(2)]
    assert not (await bare.lookup(revoked)).parent
    await bare.write(tokens.trees.revoke, lease_parent)
    assert await bare.lookup(revoked) is None
    await bare.write(tokens.generations.put, "", "ann", FIRST.next(bare.clock.time(), spared=[tokens.hash(spared)]))
    assert await bare.lookup(spared)


async def test_a_lookup_reads_no_ancestors_while_the_time_is_trusted(bare):
    parent, _ = await bare.create()
    child, text = await bare.create(parent=parent.key)
    view = Mock(wraps=bare.store)
    assert await bare.tokens.lookup(view, text) == child
    assert view.get.call_count == 1
