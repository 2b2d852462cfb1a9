"""Tests for key backups in Vault's format. tests/clients exchanges backups with a real server."""

import base64
import contextlib
import json

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.rsa_keys import is_consistent
from caveau.engines.transit.keytypes import KEY_TYPES
from caveau.tests.support.rsa_keys import RSA, RSA_WITH_COMPOSITE_FACTOR
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

SETTINGS = {"exportable": True, "allow_plaintext_backup": True}


async def backup(transit, name="k"):
    return (await transit("read", f"backup/{name}")).data["backup"]


def decode_backup(text):
    return json.loads(base64.b64decode(text))


def encode_backup(archive):
    return base64.b64encode(json.dumps(archive).encode()).decode()


async def read_key(transit, name="k"):
    key = (await transit("read", f"keys/{name}")).data
    return {n: v for n, v in key.items() if n not in ("name", "restore_info")}


@pytest.mark.parametrize("type_", sorted(KEY_TYPES.keys() - {"rsa-3072", "rsa-4096"}))
async def test_every_key_type_round_trips(transit, type_):
    await transit("update", "keys/k", SETTINGS, type=type_, key_size=48 if type_ == "hmac" else 0)
    await transit("update", "keys/k/rotate")
    text = await backup(transit)
    before = await transit.key()
    await transit("update", "restore/copy", backup=text)
    after = await transit.key("copy")
    assert after.versions == before.versions
    assert await read_key(transit, "copy") == await read_key(transit)
    assert after.restore_info == {"time": "2025-06-15T15:06:40Z", "version": 2}
    assert decode_backup(await backup(transit, "copy"))["archived_keys"] == decode_backup(text)["archived_keys"]


@pytest.mark.parametrize(
    "settings",
    [
        {"derived": True},
        {"derived": True, "convergent_encryption": True},
        {"derived": True, "type": "ed25519"},
        {"auto_rotate_period": "2h"},
    ],
    ids=str,
)
async def test_settings_come_back_too(transit, settings):
    await transit("update", "keys/k", SETTINGS | settings)
    await transit("update", "restore/copy", backup=await backup(transit))
    assert await read_key(transit, "copy") == await read_key(transit)
    assert (await transit.key("copy")).versions == (await transit.key()).versions


@pytest.mark.parametrize(
    ("type_", "key"),
    [
        ("ed25519", ed25519.Ed25519PrivateKey.generate()),
        ("ecdsa-p384", ec.generate_private_key(ec.SECP384R1())),
        ("rsa-2048", RSA),
    ],
)
async def test_public_only_keys(transit, type_, key):
    pem = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await transit("update", "keys/k/import", SETTINGS, type=type_, public_key=pem)
    await transit("update", "restore/copy", backup=await backup(transit))
    assert await read_key(transit, "copy") == await read_key(transit)


async def test_versions_that_cannot_decrypt_are_archived(transit):
    await transit("update", "keys/k", SETTINGS)
    for _ in range(3):
        await transit("update", "keys/k/rotate")
    key = await transit.key()
    await _store_key(transit, key.changed(min_decryption_version=3))
    archive = decode_backup(await backup(transit))
    assert list(archive["policy"]["keys"]) == ["3", "4"]
    assert [entry["key"] is not None for entry in archive["archived_keys"]["keys"]] == [False, *[True] * 4]
    await transit("update", "restore/copy", backup=encode_backup(archive))
    assert (await transit.key("copy")).versions == key.versions


async def test_trimmed_versions_are_gone(transit):
    await transit("update", "keys/k", SETTINGS)
    for _ in range(2):
        await transit("update", "keys/k/rotate")
    key = await transit.key()
    await _store_key(transit, key.changed(min_decryption_version=3, min_encryption_version=3))
    await transit("update", "keys/k/trim", min_available_version=2)
    archive = decode_backup(await backup(transit))
    assert (archive["policy"]["archive_min_version"], len(archive["archived_keys"]["keys"])) == (2, 2)
    await transit("update", "restore/copy", backup=encode_backup(archive))
    assert list((await transit.key("copy")).versions) == [3, 2]
    assert await read_key(transit, "copy") == await read_key(transit)


async def test_versions_missing_in_a_backup_are_not_available(transit):
    """For example, a backup whose archived keys were removed."""
    await transit("update", "keys/k", SETTINGS)
    await transit("update", "keys/k/rotate")
    await _store_key(transit, (await transit.key()).changed(min_decryption_version=2))
    archive = decode_backup(await backup(transit))
    del archive["archived_keys"]
    await transit("update", "restore/copy", backup=encode_backup(archive))
    assert (await transit("read", "keys/copy")).data["min_available_version"] == 2


async def _store_key(transit, key):
    await transit.store.run(lambda txn: _save(transit, txn, key))


async def _save(transit, txn, key):
    from caveau.storage.transactions.prefix import PrefixView

    transit.engine.save(PrefixView(txn, "m/"), key)


async def test_a_key_is_replaced_only_by_force(transit):
    await transit("update", "keys/k", SETTINGS)
    text = await backup(transit)
    before = (await transit.key()).versions
    with pytest.raises(InvalidRequest, match='key "k" already exists'):
        await transit("update", "restore", backup=text)
    await transit("update", "restore", backup=text, force=True)
    await transit("update", "keys/k/rotate")
    response = await transit("update", "restore", backup=text, force=True)
    assert response.warnings == ['the backup lacked versions of the key "k" that are now lost: 2']
    assert (await transit.key()).versions == before


async def test_under_another_name(transit):
    await transit("update", "keys/k", SETTINGS)
    text = await backup(transit)
    await transit("update", "restore/other.name", backup=text)
    await transit("update", "restore", backup=text, name="third")
    assert (await transit("list", "keys")).data["keys"] == ["k", "other.name", "third"]
    for name, problem in (("a/b", "cannot be paths"), ("-x", "letters, digits"), ("x y", "letters, digits")):
        with pytest.raises(InvalidRequest, match=problem):
            await transit("update", f"restore/{name}", backup=text)


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({}, "exporting is disallowed"),
        ({"allow_plaintext_backup": True}, "exporting is disallowed"),
        ({"exportable": True}, "plaintext backup is disallowed"),
    ],
)
async def test_a_key_is_backed_up_only_if_it_may_be(transit, settings, problem):
    await transit("update", "keys/k", settings)
    with pytest.raises(InvalidRequest, match=problem):
        await backup(transit)
    with pytest.raises(NotFound, match='key "none" not found'):
        await backup(transit, "none")


async def test_a_key_knows_of_its_last_backup(transit):
    await transit("update", "keys/k", SETTINGS)
    await backup(transit)
    assert (await transit("read", "keys/k")).data["backup_info"] == {"time": "2025-06-15T15:06:40Z", "version": 1}


async def test_hmac_keys_of_vault_have_another_number(transit):
    await transit("update", "keys/k", SETTINGS, type="hmac", key_size=32)
    archive = decode_backup(await backup(transit))
    archive["policy"]["type"] = 11
    await transit("update", "restore/copy", backup=encode_backup(archive))
    assert (await transit("read", "keys/copy")).data["type"] == "hmac"


def _entry(archive):
    return archive["policy"]["keys"]["1"]


CORRUPTIONS = {
    "no policy": lambda a: a.pop("policy"),
    "policy null": lambda a: a.update(policy=None),
    "policy text": lambda a: a.update(policy="x"),
    "no keys": lambda a: a["policy"].pop("keys") and a.pop("archived_keys"),
    "keys list": lambda a: a["policy"].update(keys=[1]),
    "entry text": lambda a: a["policy"]["keys"].update({"1": "x"}),
    "archive text": lambda a: a.update(archived_keys="x"),
    "type unknown": lambda a: a["policy"].update(type=99),
    "type text": lambda a: a["policy"].update(type="aes256-gcm96"),
    "type list": lambda a: a["policy"].update(type=[]),
    "another type": lambda a: a["policy"].update(type=8),
    "no latest version": lambda a: a["policy"].pop("latest_version"),
    "latest version too high": lambda a: a["policy"].update(latest_version=2),
    "latest version huge": lambda a: a["policy"].update(latest_version=2**64),
    "latest version fraction": lambda a: a["policy"].update(latest_version=1.0),
    "minimum above latest": lambda a: a["policy"].update(min_decryption_version=2),
    "negative minimum": lambda a: a["policy"].update(min_encryption_version=-1),
    "negative period": lambda a: a["policy"].update(auto_rotate_period=-1),
    "no name": lambda a: a["policy"].pop("name"),
    "name with slash": lambda a: a["policy"].update(name="a/b"),
    "name a number": lambda a: a["policy"].update(name={}),
    "derived of old": lambda a: a["policy"].update(derived=True, convergent_encryption=True, convergent_version=1),
    "converges alone": lambda a: a["policy"].update(convergent_encryption=True),
    "key short": lambda a: _entry(a).update(key="AAAA"),
    "key null": lambda a: _entry(a).update(key=None),
    "key not base64": lambda a: _entry(a).update(key="!!!"),
    "no hmac key": lambda a: _entry(a).update(hmac_key=None),
    "no time": lambda a: _entry(a).update(time="now"),
    "certificate": lambda a: _entry(a).update(certificate_chain=["AAAA"]),
}


@pytest.mark.parametrize("damage", CORRUPTIONS)
async def test_corrupt_backup_is_rejected_without_leaking_secrets(transit, damage):
    await transit("update", "keys/k", SETTINGS)
    archive = decode_backup(await backup(transit))
    secret = _entry(archive)["key"]
    CORRUPTIONS[damage](archive)
    with pytest.raises(InvalidRequest) as error:
        await transit("update", "restore", backup=encode_backup(archive), force=True)
    assert secret not in str(error.value)
    assert (await transit.key()).restore_info is None


JUNK = (None, True, 0, -1, 2, 2**64, 10**400, 1.5, "", "x", "AAAA", "\ud800", [], {}, [1], {"1": 1}, ["AAAA"], [[]])


def _json_paths(value, path=()):
    """Yield the path of every value in a nested JSON document."""
    yield path
    if isinstance(value, dict | list):
        for step in value if isinstance(value, dict) else range(len(value)):
            yield from _json_paths(value[step], (*path, step))


@pytest.mark.slow
@pytest.mark.parametrize("type_", ["aes256-gcm96", "hmac", "ed25519", "ecdsa-p256", "rsa-2048"])
async def test_fuzzed_backup_is_restored_or_rejected(transit, type_, monkeypatch):
    results = {}

    def validate_once(key):  # Most variants leave the RSA key intact, and each validation takes tens of milliseconds.
        if (numbers := key.private_numbers()) not in results:
            results[numbers] = is_consistent(key)
        return results[numbers]

    monkeypatch.setattr("caveau.engines.transit.backup_format.is_consistent", validate_once)
    await transit("update", "keys/k", SETTINGS, type=type_, key_size=32 if type_ == "hmac" else 0)
    text = await backup(transit)
    for path in [*_json_paths(decode_backup(text))][1:]:
        for junk in JUNK:
            archive = decode_backup(text)
            parent = archive
            for step in path[:-1]:
                parent = parent[step]
            parent[path[-1]] = junk
            with contextlib.suppress(InvalidRequest):
                await transit("update", "restore/copy", backup=encode_backup(archive), force=True)
                assert (await transit("read", "keys/copy")).data["name"] == "copy"


COMPOSITE = RSA_WITH_COMPOSITE_FACTOR.private_numbers()
RSA_CORRUPTIONS = {
    "factor not prime": lambda key: key.update(
        N=COMPOSITE.public_numbers.n, D=COMPOSITE.d, Primes=[COMPOSITE.p, COMPOSITE.q]
    ),
    "one prime": lambda key: key.update(Primes=[key["N"]]),
    "prime 1": lambda key: key.update(Primes=[1, key["N"]]),
    "primes swapped for others": lambda key: key.update(Primes=[key["Primes"][0] + 2, key["Primes"][1]]),
    "exponent": lambda key: key.update(D=key["D"] + 2),
    "exponent text": lambda key: key.update(D="x"),
    "modulus even": lambda key: key.update(N=key["N"] + 1),
    "modulus short": lambda key: key.update(N=33, E=3, D=7, Primes=[3, 11]),
    "modulus a fraction": lambda key: key.update(N=0.5),
}


@pytest.mark.parametrize("damage", RSA_CORRUPTIONS)
async def test_a_damaged_rsa_key(transit, damage):
    await transit("update", "keys/k", SETTINGS, type="rsa-2048")
    archive = decode_backup(await backup(transit))
    RSA_CORRUPTIONS[damage](_entry(archive)["rsa_key"])
    with pytest.raises(InvalidRequest):
        await transit("update", "restore/copy", backup=encode_backup(archive))


@pytest.mark.parametrize(
    ("type_", "changes"),
    [
        ("ecdsa-p256", {"ec_x": 1}),
        ("ecdsa-p256", {"ec_d": 5}),
        ("ecdsa-p256", {"ec_d": 0}),
        ("ecdsa-p256", {"ec_y": None}),
        ("ed25519", {"key": base64.b64encode(bytes(64)).decode()}),
        ("ed25519", {"key": base64.b64encode(bytes(32)).decode()}),
        ("ed25519", {"key": None, "public_key": "AAAA"}),
    ],
)
async def test_a_damaged_pair(transit, type_, changes):
    await transit("update", "keys/k", SETTINGS, type=type_)
    archive = decode_backup(await backup(transit))
    _entry(archive).update(changes)
    with pytest.raises(InvalidRequest):
        await transit("update", "restore/copy", backup=encode_backup(archive))


@pytest.mark.parametrize("text", ["", "x", "eHg=", "W10=", "bnVsbA==", "MQ==", base64.b64encode(b"[" * 9999).decode(),
                                  base64.b64encode(b"9" * 9999).decode(), "\u00e9"])  # fmt: skip
async def test_invalid_backups_are_rejected(transit, text):
    with pytest.raises(InvalidRequest):
        await transit("update", "restore", backup=text)


@pytest.mark.advisory("GHSA-5pmx-2p74-x478")
@pytest.mark.parametrize("name", ["../policy/victim", "x/../victim", "./victim", ".."])
async def test_the_name_in_a_backup_cannot_be_a_path(transit, name):
    for key in ("k", "victim"):
        await transit("update", f"keys/{key}", SETTINGS)
    before, archive = await read_key(transit, "victim"), decode_backup(await backup(transit))
    archive["policy"]["name"] = name
    with pytest.raises(InvalidRequest, match="key name"):
        await transit("update", "restore", backup=encode_backup(archive), force=True)
    assert await read_key(transit, "victim") == before
