import pytest
from caveau.common.errors import InvalidRequest


@pytest.fixture
async def four(transit):
    """A key with four versions."""
    await transit("update", "keys/k")
    for _ in range(3):
        await transit("update", "keys/k/rotate")
    return transit


async def _set(transit, **settings):
    return (await transit("update", "keys/k/config", settings)).data


async def test_settings_not_given_stay(transit):
    await transit("update", "keys/k", auto_rotate_period="24h")
    before = (await transit("read", "keys/k")).data
    assert await _set(transit) == before
    assert await _set(transit, deletion_allowed=True) == {**before, "deletion_allowed": True}
    assert await _set(transit, auto_rotate_period=0) == {**before, "deletion_allowed": True, "auto_rotate_period": 0}


@pytest.mark.parametrize("setting", ["exportable", "allow_plaintext_backup"])
async def test_settings_that_allow_exports_cannot_be_disabled_again(transit, setting):
    await transit("update", "keys/k")
    assert (await _set(transit, **{setting: False}))[setting] is False
    assert (await _set(transit, **{setting: True}))[setting] is True
    assert (await _set(transit, **{setting: False}))[setting] is True


async def test_deletion_has_to_be_allowed(transit):
    await transit("update", "keys/k")
    for _ in range(2):
        with pytest.raises(InvalidRequest, match="deletion is not allowed for this key"):
            await transit("delete", "keys/k")
        await transit("delete", "keys/k/soft-delete")
    await _set(transit, deletion_allowed=True)
    assert (await transit("delete", "keys/k")).status == 204
    assert await transit.keys() == []


async def test_versions_too_old_to_decrypt_are_not_shown(four):
    assert (await _set(four, min_decryption_version=3))["keys"].keys() == {"3", "4"}
    assert len((await _set(four, min_decryption_version=1))["keys"]) == 4


async def test_version_numbers_start_at_one(four):
    response = await four("update", "keys/k/config", min_decryption_version=0)
    assert response.data["min_decryption_version"] == 1
    assert len(response.warnings) == 1


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"min_decryption_version": 5}, "cannot set min decryption version of 5, latest key version is 4"),
        ({"min_decryption_version": -1}, "min decryption version cannot be negative"),
        ({"min_encryption_version": 5}, "cannot set min encryption version of 5, latest key version is 4"),
        ({"min_encryption_version": -1}, "min encryption version cannot be negative"),
        ({"min_decryption_version": 3, "min_encryption_version": 2}, "encryption version of 2 must be greater than or"),
        ({"auto_rotate_period": "59m"}, "must be 0 to disable or at least an hour"),
    ],
)
async def test_impossible_settings_change_nothing(four, settings, problem):
    before = (await four("read", "keys/k")).data
    with pytest.raises(InvalidRequest, match=problem):
        await _set(four, **settings, deletion_allowed=True)
    assert (await four("read", "keys/k")).data == before


async def test_trimming_removes_old_versions_for_good(four):
    sealed = await four.encrypt(key_version=1)
    await _set(four, min_encryption_version=3, min_decryption_version=3)
    response = await four("update", "keys/k/trim", min_available_version=3)
    assert response.data["min_available_version"] == 3
    assert (await four.key()).versions.keys() == {3, 4}
    with pytest.raises(InvalidRequest, match="too old"):
        await four.decrypt(sealed)
    for name, value, problem in (
        ("min_decryption_version", 2, "less then min available"), ("min_encryption_version", 0, "less than min avail"),
    ):  # fmt: skip
        with pytest.raises(InvalidRequest, match=problem):
            await _set(four, **{name: value})


@pytest.mark.parametrize(
    ("settings", "oldest", "problem"),
    [
        ({}, None, "missing min_available_version"),
        ({}, 2, "cannot be set when minimum encryption version is not set"),
        ({"min_encryption_version": 2}, 3, "cannot be greater than minmum encryption version"),
        ({"min_encryption_version": 4}, 2, "cannot be greater than minimum decryption version"),
        ({"min_encryption_version": 4}, -1, "cannot be decremented"),
        ({"min_encryption_version": 2, "min_decryption_version": 2}, 0, "should be positive"),
    ],
)
async def test_versions_in_use_are_not_trimmed(four, settings, oldest, problem):
    await _set(four, **settings)
    with pytest.raises(InvalidRequest, match=problem):
        await four("update", "keys/k/trim", {} if oldest is None else {"min_available_version": oldest})
    assert len((await four.key()).versions) == 4


async def test_the_cache_is_bounded(transit):
    assert (await transit("read", "cache-config")).data == {"size": 0}
    for size in (9, -1):
        with pytest.raises(InvalidRequest, match="size must be 0 or a value greater or equal to 10"):
            await transit("update", "cache-config", size=size)
    assert (await transit("update", "cache-config", size=10)).data == {"size": 10}
    for n in range(12):
        await transit("update", f"keys/{n}")
    last = await transit.key("11")
    assert last is await transit.key("11")  # decoded once
    keys = [await transit.key(str(n)) for n in range(12)]
    assert sum([key is await transit.key(key.name) for key in keys]) <= 10
    assert (await transit("update", "cache-config")).data == {"size": 0}


async def test_changed_key_is_used_immediately(transit):
    """This holds even if storage was changed without the engine's involvement, as on a standby node."""
    await transit("update", "keys/k")
    sealed = await transit.encrypt()
    key = await transit.key()

    async def soft_delete(txn):
        txn.put("m/policy/k", key.changed(soft_deleted=True).encode())

    await transit.store.run(soft_delete)
    with pytest.raises(InvalidRequest, match="refusing to use soft-deleted key"):
        await transit.decrypt(sealed)


async def test_a_version_that_cannot_decrypt_or_verify_is_not_used_either(four):
    """Its ciphertexts could not be decrypted, and it may have been disabled because it leaked."""
    await _set(four, min_decryption_version=3)
    sealed = await four.encrypt(b"a")
    await four("update", "keys/e", type="ecdsa-p256")
    await four("update", "keys/e/rotate")
    await four("update", "keys/e/config", min_decryption_version=2)
    for path, body in (
        ("encrypt/k", {"plaintext": "YQ==", "key_version": 2}),
        ("rewrap/k", {"ciphertext": sealed, "key_version": 2}),
        ("datakey/wrapped/k", {"key_version": 2}),
        ("hmac/k", {"input": "YQ==", "key_version": 2}),
        ("sign/e", {"input": "YQ==", "key_version": 1}),
        ("keys/e/csr", {"version": 1}),
    ):
        with pytest.raises(InvalidRequest, match="no such key version"):
            await four("update", path, body)
