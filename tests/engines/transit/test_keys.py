import base64
import re

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.transit.keytypes import KEY_TYPES

_PAIRS = {name for name, kind in KEY_TYPES.items() if kind.family}


@pytest.mark.parametrize("kind", sorted(KEY_TYPES.keys() - {"hmac"}))
async def test_a_key_of_each_kind_is_created_and_shown_without_its_secret(transit, kind):
    created = (await transit("update", "keys/k", type=kind)).data
    key_data = (await transit("read", "keys/k")).data
    assert key_data == created
    assert key_data["type"] == kind
    assert key_data["latest_version"] == key_data["min_decryption_version"] == 1
    version = key_data["keys"]["1"]
    if kind not in _PAIRS:
        assert version == 1750000000
    else:
        assert version["creation_time"] == "2025-06-15T15:06:40Z"
        if kind == "ed25519":
            assert len(base64.b64decode(version["public_key"])) == 32
        else:
            assert re.fullmatch(r"-----BEGIN PUBLIC KEY-----\n[^-]+-----END PUBLIC KEY-----\n", version["public_key"])


@pytest.mark.parametrize("size", [32, 33, 512])
async def test_hmac_keys_have_the_requested_size(transit, size):
    key_data = (await transit("update", "keys/k", type="hmac", key_size=size)).data
    assert key_data["key_size"] == size
    assert "keys" not in key_data
    key = await transit.engine.find(transit.view, "k")
    assert len(key.latest.material) == size
    assert key.latest.hmac_key == key.latest.material


@pytest.mark.advisory("CVE-2026-55776")
@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ({"type": "rsa-1024"}, "unknown key type rsa-1024"),
        ({"type": "hmac"}, "invalid key size for HMAC key, must be between 32 and 512 bytes"),
        ({"type": "hmac", "key_size": 31}, "invalid key_size 31"),
        ({"type": "hmac", "key_size": 513}, "invalid key_size 513"),
        ({"key_size": 32}, "key_size is not valid for algorithm aes256-gcm96"),
        ({"convergent_encryption": True}, "convergent encryption requires derivation to be enabled"),
        ({"auto_rotate_period": "59m"}, "auto rotate period must be 0 to disable or at least an hour"),
        ({"type": "ecdsa-p256", "derived": True}, "not supported for keys of type ecdsa-p256"),
        ({"type": "rsa-2048", "derived": True}, "not supported for keys of type rsa-2048"),
        ({"type": "ed25519", "derived": True, "convergent_encryption": True}, "convergent encryption not supported"),
        ({"external_key_ref": "x"}, "must provide type=external-key to use external_key_ref"),
    ],
)
async def test_invalid_keys_are_rejected(transit, body, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", "keys/k", **body)
    assert await transit.keys() == []


async def test_creating_a_key_again_changes_nothing(transit):
    created = (await transit("update", "keys/k", exportable=True)).data
    assert (await transit("update", "keys/k", type="rsa-2048", derived=True)).data == created


async def test_the_public_key_of_a_derived_pair_is_shown_for_a_context(transit):
    await transit("update", "keys/k", type="ed25519", derived=True)
    public_keys = [(await transit("read", "keys/k", context=context)).data["keys"]["1"]["public_key"]
             for context in ("", "YQ==", "Yg==", "YQ==")]  # fmt: skip
    assert public_keys[0] == ""
    assert public_keys[1] == public_keys[3] != public_keys[2]
    assert len(base64.b64decode(public_keys[1])) == 32
    with pytest.raises(InvalidRequest, match="failed to base64-decode context"):
        await transit("read", "keys/k", context="no base64!")


async def test_rotation_adds_versions(transit, clock):
    await transit("update", "keys/k")
    first = await transit.engine.find(transit.view, "k")
    clock.advance(60)
    rotated = (await transit("update", "keys/k/rotate")).data
    assert rotated["latest_version"] == 2
    assert rotated["keys"] == {"1": 1750000000, "2": 1750000060}
    second = await transit.engine.find(transit.view, "k")
    assert second.versions[1] == first.versions[1]
    assert second.versions[2].material != first.versions[1].material


async def test_keys_are_listed_in_pages(transit):
    with pytest.raises(NotFound):
        await transit("list", "keys")
    for name in "abc":
        await transit("update", f"keys/{name}")
    assert (await transit("list", "keys")).data == {"keys": ["a", "b", "c"]}
    assert (await transit("list", "keys", after="a", limit=1)).data == {"keys": ["b"]}


async def test_soft_deleted_key_can_be_restored(transit):
    assert (await transit("delete", "keys/k/soft-delete")).status == 204
    await transit("update", "keys/k")
    assert (await transit("delete", "keys/k/soft-delete")).data["soft_deleted"] is True
    assert (await transit("delete", "keys/k/soft-delete")).warnings == ["key was already marked as soft deleted"]
    with pytest.raises(InvalidRequest, match="refusing to use soft-deleted key"):
        await transit("update", "keys/k/rotate")
    assert (await transit("update", "keys/k/soft-delete-restore")).data["soft_deleted"] is False
    assert (await transit("update", "keys/k/soft-delete-restore")).warnings == ["key was already restored"]
    assert (await transit("update", "keys/k/rotate")).data["latest_version"] == 2


async def test_operations_on_a_missing_key_are_rejected(transit):
    with pytest.raises(NotFound):
        await transit("read", "keys/k")
    for op, path, problem in (
        ("update", "keys/k/rotate", "key not found"),
        ("update", "keys/k/trim", "invalid key name"),
        ("delete", "keys/k", "error deleting policy k: could not delete key; not found"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await transit(op, path, min_available_version=1)


async def test_settings_of_an_existing_key_are_not_ignored_silently(transit):
    await transit("update", "keys/k", exportable=True)
    assert not (await transit("update", "keys/k", exportable=True, type="aes256-gcm96")).warnings
    response = await transit("update", "keys/k", exportable=False, derived=True)
    assert response.warnings == ["the key already exists, and keeps its derived, exportable"]
    assert response.data["exportable"]
