import itertools

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.transit import batch

_A = "YQ=="


@pytest.fixture
async def sealed(transit):
    """A ciphertext of ``a``."""
    await transit("update", "keys/k")
    return await transit.encrypt(b"a")


async def test_each_item_has_its_result(transit, sealed):
    body = {"batch_input": [{"plaintext": _A, "reference": "r"}, {"plaintext": "Yg==", "key_version": 1}]}
    response = await transit("update", "encrypt/k", body)
    assert response.status == 200
    first, second = response.data["batch_results"]
    assert (first["key_version"], first["reference"], second["reference"]) == (1, "r", "")
    ciphertexts = [{"ciphertext": result["ciphertext"]} for result in (first, second)]
    response = await transit("update", "decrypt/k", batch_input=ciphertexts)
    assert response.data["batch_results"] == [
        {"plaintext": _A, "reference": ""},
        {"plaintext": "Yg==", "reference": ""},
    ]
    rewrapped = (await transit("update", "rewrap/k", batch_input=ciphertexts)).data["batch_results"]
    assert [await transit.decrypt(result["ciphertext"]) for result in rewrapped] == [b"a", b"b"]


async def test_items_have_contexts_and_data_of_their_own(transit):
    await transit("update", "keys/k", derived=True)
    items = [{"plaintext": _A, "context": "Yw==", "associated_data": "ZA=="}, {"plaintext": _A, "context": "Zg=="}]
    first, second = (await transit("update", "encrypt/k", batch_input=items)).data["batch_results"]
    assert await transit.decrypt(first["ciphertext"], context="Yw==", associated_data="ZA==") == b"a"
    assert await transit.decrypt(second["ciphertext"], context="Zg==") == b"a"


@pytest.mark.parametrize(
    ("path", "items", "problem"),
    [
        ("encrypt/k", [{"plaintext": _A}, {"context": _A}], r"'\[1\].plaintext' missing plaintext to encrypt"),
        ("encrypt/k", [{"plaintext": _A, "context": _A}, {"plaintext": _A}], "context should be set either in all"),
        ("decrypt/k", [{}], r"'\[0\].ciphertext' missing ciphertext to decrypt"),
    ],
)
async def test_inconsistent_batch_is_rejected(transit, sealed, path, items, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", path, batch_input=items)


@pytest.mark.parametrize(
    ("code", "status", "warned"), [(None, 400, 0), (200, 200, 0), (207, 207, 0), (99, 400, 1), (600, 400, 1)]
)
@pytest.mark.parametrize("path", ["encrypt/k", "decrypt/k"])
async def test_some_items_of_a_batch_can_fail(transit, sealed, path, code, status, warned):
    good = {"plaintext": _A, "ciphertext": sealed}
    bad = {"plaintext": "!", "ciphertext": "!", "reference": "r"}
    extra = {} if code is None else {"partial_failure_response_code": code}
    response = await transit("update", path, batch_input=[good, bad], **extra)
    assert (response.status, len(response.warnings)) == (status, warned)
    first, second = response.data["batch_results"]
    assert "error" not in first
    assert second["error"]
    assert second["reference"] == "r"
    assert second.get("plaintext", "") == ""
    assert (await transit("update", path, batch_input=[good], **extra)).status == 200
    assert (await transit("update", path, batch_input=[bad, bad], **extra)).status == 400


async def test_rewrap_returns_200_despite_failures(transit, sealed):
    response = await transit("update", "rewrap/k", batch_input=[{"ciphertext": sealed}, {}, {"ciphertext": "x"}])
    assert response.status == 200
    assert [result.get("error") for result in response.data["batch_results"]] == [
        None, "missing ciphertext to decrypt", "invalid ciphertext: no prefix",
    ]  # fmt: skip


@pytest.mark.parametrize("path", ["encrypt/k", "decrypt/k", "rewrap/k"])
@pytest.mark.parametrize(
    ("items", "problem"),
    [([], "missing batch input"), ("x", "expected a map, got 'string'"), ([5], r"\[0\] expected a map, got 'number'"),
     ([None], "got 'null'"), ({"a": 1}, "expected a list, got object")],
)  # fmt: skip
async def test_invalid_batches_are_rejected(transit, sealed, path, items, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", path, batch_input=items)


@pytest.mark.parametrize(
    "item",
    [{"plaintext": ["a"]}, {"plaintext": {}}, {"plaintext": _A, "key_version": "x"},
     {"plaintext": _A, "key_version": 9}, {"plaintext": _A, "associated_data": []}],
)  # fmt: skip
async def test_invalid_item_does_not_affect_the_others(transit, sealed, item):
    response = await transit("update", "encrypt/k", batch_input=[item, {"plaintext": _A}])
    bad, good = response.data["batch_results"]
    assert response.status == 400
    assert bad.keys() == {"error", "reference"}
    assert await transit.decrypt(good["ciphertext"]) == b"a"


async def test_large_batches_keep_their_order(transit, sealed):
    items = [{"plaintext": "", "reference": str(n)} for n in range(1001)]
    for path in ("encrypt/k", "decrypt/k"):
        items = (await transit("update", path, batch_input=items)).data["batch_results"]
        assert [result["reference"] for result in items] == [str(n) for n in range(1001)]


async def test_batches_of_rsa(transit):
    await transit("update", "keys/r", type="rsa-2048")
    sealed = await transit.encrypt(b"a", name="r")
    response = await transit("update", "decrypt/r", batch_input=[{"ciphertext": sealed}, {"ciphertext": "x"}])
    good, bad = response.data["batch_results"]
    assert good["plaintext"] == _A
    assert bad == {"plaintext": "", "error": "invalid ciphertext: no prefix", "reference": ""}


async def test_a_slow_batch_does_not_delay_other_requests(monkeypatch):
    """The same threads verify JWTs during logins."""
    seconds, turns = itertools.count(), []
    monkeypatch.setattr(batch, "perf_counter", lambda: next(seconds))

    async def thread(work, *args):
        turns.append(work(*args))
        return turns[-1]

    items = [{"reference": str(n)} for n in range(5)]
    response = await batch.process_batch(items, lambda item: {}, thread=thread)
    assert turns == [[item] for item in items]
    assert response.data["batch_results"] == items
