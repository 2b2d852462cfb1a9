"""Hashes and random bytes."""

import base64
import hashlib

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.toolkit.tools import HASHES, MAX_RANDOM_BYTES


@pytest.mark.parametrize("algorithm", sorted(HASHES))
@pytest.mark.parametrize("size", [0, 1, 100_000])
async def test_hashes(server, algorithm, size):
    data = b"x" * size
    expected = hashlib.new(HASHES[algorithm], data).digest()
    body = {"input": base64.b64encode(data).decode()}
    by_path = await server.call("update", f"sys/tools/hash/{algorithm}", body)
    assert by_path.data == {"sum": expected.hex()}
    by_field = await server.call("update", "sys/tools/hash", body | {"algorithm": algorithm, "format": "base64"})
    assert by_field.data == {"sum": base64.b64encode(expected).decode()}


async def test_published_vector(server):
    """FIPS 180-4: SHA-256 of "abc"."""
    response = await server.call("update", "sys/tools/hash", {"input": base64.b64encode(b"abc").decode()})
    assert response.data["sum"] == "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"


@pytest.mark.parametrize(
    "body", [{"input": "not base64!"}, {"input": "YQ==", "algorithm": "md5"}, {"input": "YQ==", "format": "x"}]
)
async def test_invalid_hash_requests_are_rejected(server, body):
    with pytest.raises(InvalidRequest):
        await server.call("update", "sys/tools/hash", body)


@pytest.mark.parametrize(
    ("path", "body", "size"),
    [
        ("", {}, 32),
        ("", {"bytes": 1}, 1),
        ("", {"bytes": MAX_RANDOM_BYTES}, MAX_RANDOM_BYTES),
        ("/8", {"bytes": 9}, 8),
        ("/platform", {}, 32),
        ("/all/8", {}, 8),
        ("/platform/8", {"format": "base64"}, 8),
    ],
)
async def test_random_bytes(server, path, body, size):
    samples = [(await server.call("update", f"sys/tools/random{path}", body)).data["random_bytes"] for _ in range(2)]
    assert [len(base64.b64decode(sample)) for sample in samples] == [size, size]
    assert size < 8 or samples[0] != samples[1]


async def test_a_seal_without_entropy_falls_back_to_the_platform_with_a_warning(server):
    response = await server.call("update", "sys/tools/random/seal/8", {"format": "hex"})
    assert len(bytes.fromhex(response.data["random_bytes"])) == 8
    assert response.warnings


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("", {"bytes": 0}), ("", {"bytes": -1}), ("", {"bytes": MAX_RANDOM_BYTES + 1}), ("", {"source": "none"}),
        ("", {"format": "x"}), ("/0", {}), ("/99999999999999999999", {}), ("/none", {}), ("/platform/x", {}),
    ],
)  # fmt: skip
async def test_invalid_random_requests_are_rejected(server, path, body):
    with pytest.raises(InvalidRequest):
        await server.call("update", f"sys/tools/random{path}", body)
