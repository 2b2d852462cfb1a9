import base64
import hashlib

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.toolkit.tools import HASHES


@pytest.mark.parametrize("name", sorted(HASHES))
async def test_hashes(transit, name):
    body = {"input": base64.b64encode(b"data").decode()}
    expected = hashlib.new(HASHES[name], b"data").digest()
    assert (await transit("update", f"hash/{name}", body)).data == {"sum": expected.hex()}
    response = await transit("update", "hash", body, algorithm=name, format="base64")
    assert response.data == {"sum": base64.b64encode(expected).decode()}


@pytest.mark.parametrize(
    "body", [{}, {"input": "!!"}, {"input": "", "algorithm": "sha1"}, {"input": "", "format": "x"}]
)
async def test_invalid_hash_requests_are_rejected(transit, body):
    with pytest.raises(InvalidRequest):
        await transit("update", "hash", body)


@pytest.mark.parametrize(("path", "size"), [("", 32), ("/8", 8), ("/all", 32), ("/platform/8", 8)])
async def test_random_bytes(transit, path, size):
    values = [(await transit("update", f"random{path}", drbg=drbg)).data["random_bytes"] for drbg in ("", "hmacdrbg")]
    assert [len(base64.b64decode(value)) for value in values] == [size, size]
    assert values[0] != values[1]


@pytest.mark.parametrize(
    ("path", "body"),
    [("", {"bytes": 0}), ("/0", {}), ("/x", {}), ("/x/8", {}), ("/platform/x", {})],
)
async def test_invalid_random_requests_are_rejected(transit, path, body):
    with pytest.raises(InvalidRequest):
        await transit("update", f"random{path}", body)


async def test_an_unknown_drbg_is_rejected(transit):
    with pytest.raises(InvalidRequest, match="unsupported drbg"):
        await transit("update", "random", drbg="x")
