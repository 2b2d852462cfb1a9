"""Tests for the ``hmac/`` and ``cmac/`` routes, and for verifying their MACs."""

import base64
import hashlib
import hmac

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.transit.keytypes import KEY_TYPES
from caveau.engines.transit.macs import HASHES, compute_cmac, hmac_function
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.cmac import CMAC

from .published_vectors import read_records

DATA = b"some data"
INPUT = base64.b64encode(DATA).decode()
OTHER = base64.b64encode(b"other data").decode()


def raw(code: str) -> bytes:
    return base64.b64decode(code.split(":")[2])


@pytest.mark.parametrize("kind", sorted(KEY_TYPES.keys() - {"rsa-3072", "rsa-4096"}))
async def test_every_kind_of_key_makes_hmacs(transit, kind):
    await transit("update", "keys/k", type=kind, **({"key_size": 40} if kind == "hmac" else {}))
    code = (await transit("update", "hmac/k", input=INPUT)).data["hmac"]
    key = await transit.engine.find(transit.view, "k")
    assert raw(code) == hmac.digest(key.latest.hmac_key, DATA, "sha256")
    for text, valid in ((INPUT, True), (OTHER, False)):
        assert (await transit("update", "verify/k", input=text, hmac=code)).data == {"valid": valid}


@pytest.mark.parametrize(("path", "body"), [("/sha3-512", {}), ("", {"algorithm": "sha3-512"}),
                                            ("/sha3-512", {"algorithm": "sha1"})])  # fmt: skip
async def test_the_hash_of_an_hmac_is_named_in_the_path_or_in_the_body(transit, path, body):
    await transit("update", "keys/k", type="hmac", key_size=64)
    code = (await transit("update", f"hmac/k{path}", body, input=INPUT)).data["hmac"]
    key = await transit.engine.find(transit.view, "k")
    assert raw(code) == hmac.digest(key.latest.material, DATA, hashlib.sha3_512)
    for hash_name, valid in (("sha3-512", True), ("sha2-512", False)):
        for name in ("hash_algorithm", "algorithm"):
            assert (await transit("update", "verify/k", {name: hash_name}, input=INPUT, hmac=code)).data[
                "valid"
            ] is valid


@pytest.mark.parametrize("bits", [128, 256])
async def test_cmacs(transit, bits):
    await transit("update", "keys/k", type=f"aes{bits}-cmac")
    key = await transit.engine.find(transit.view, "k")
    expected = CMAC(AES(key.latest.material))
    expected.update(DATA)
    full = expected.finalize()
    for path, body, length in (("", {}, 16), ("", {"mac_length": 8}, 8), ("/4", {}, 4), ("/4", {"mac_length": 8}, 4)):
        code = (await transit("update", f"cmac/k{path}", body, input=INPUT)).data["cmac"]
        assert raw(code) == full[:length]
        for text, mac_length, valid in ((INPUT, length, True), (OTHER, length, False), (INPUT, 5, False)):
            response = await transit("update", "verify/k", input=text, cmac=code, mac_length=mac_length)
            assert response.data == {"valid": valid}
    with pytest.raises(InvalidRequest, match="mac_length must be between 4 and 16"):
        await transit("update", "cmac/k/17", input=INPUT)


async def test_mac_key_versions(transit):
    await transit("update", "keys/k", type="aes256-cmac")
    codes = {
        mac_type: (await transit("update", f"{mac_type}/k", input=INPUT)).data[mac_type]
        for mac_type in ("hmac", "cmac")
    }
    await transit("update", "keys/k/rotate")
    for mac_type, code in codes.items():
        newer = (await transit("update", f"{mac_type}/k", input=INPUT)).data[mac_type]
        assert newer.startswith("vault:v2:")
        assert raw(newer) != raw(code)
        assert (await transit("update", f"{mac_type}/k", input=INPUT, key_version=1)).data[mac_type] == code
        assert (await transit("update", "verify/k", {mac_type: code}, input=INPUT)).data["valid"]
        assert not (await transit("update", "verify/k", {mac_type: code.replace("v1", "v2")}, input=INPUT)).data[
            "valid"
        ]
        for wrong in (3, -1):
            with pytest.raises(InvalidRequest):
                await transit("update", f"{mac_type}/k", input=INPUT, key_version=wrong)


async def test_mac_batches(transit):
    await transit("update", "keys/k", type="aes128-cmac")
    for mac_type in ("hmac", "cmac"):
        items = [{"input": INPUT, "reference": "a"}, {}, {"input": "!!"}, {"input": INPUT, "mac_length": 4}]
        response = await transit("update", f"{mac_type}/k", batch_input=items)
        assert response.status == 200
        good, missing, broken, other = response.data["batch_results"]
        assert good == {
            mac_type: (await transit("update", f"{mac_type}/k", input=INPUT)).data[mac_type],
            "reference": "a",
        }
        assert missing == {"error": f"missing input for {mac_type.upper()}", "reference": ""}
        assert broken["error"].startswith("unable to decode input as base64")
        assert len(raw(other[mac_type])) == (4 if mac_type == "cmac" else 32)
        response = await transit(
            "update",
            "verify/k",
            batch_input=[
                {"input": INPUT, mac_type: good[mac_type]},
                {"input": OTHER, mac_type: good[mac_type]},
                {mac_type: good[mac_type]},
                {"input": INPUT, mac_type: other[mac_type], "mac_length": 4},
            ],
        )
        results = response.data["batch_results"]
        assert [result["valid"] for result in results] == [True, False, False, True]
        assert results[2]["error"] == "missing input"


@pytest.mark.parametrize(
    ("path", "body", "problem"),
    [
        ("hmac/k", {}, "missing input for HMAC"),
        ("hmac/k", {"input": "!!"}, "unable to decode input as base64"),
        ("hmac/k/md5", {"input": INPUT}, 'invalid hash algorithm "md5"'),
        ("hmac/k", {"input": INPUT, "algorithm": "none"}, "algorithm cannot be none"),
        ("hmac/none", {"input": INPUT}, "encryption key not found"),
        ("hmac/k", {"batch_input": [{"input": INPUT}], "algorithm": "md5"}, "invalid hash algorithm"),
        ("cmac/k", {"input": INPUT}, "key type aes256-gcm96 does not support CMAC"),
        ("verify/none", {"input": INPUT, "hmac": "x"}, "encryption key not found"),
    ],
)
async def test_invalid_requests_are_rejected(transit, path, body, problem):
    await transit("update", "keys/k")
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", path, body)


async def test_large_input_is_hashed_in_a_thread(transit, monkeypatch):
    await transit("update", "keys/k")
    hops = []
    monkeypatch.setattr(
        "caveau.engines.transit.macs.run_in_thread", lambda work, *args: _record_thread_call(hops, work, *args)
    )
    for size, expected in ((1000, 0), (1_000_000, 1)):
        data = base64.b64encode(bytes(size)).decode()
        code = (await transit("update", "hmac/k", input=data)).data["hmac"]
        assert (await transit("update", "verify/k", input=data, hmac=code)).data["valid"]
        assert len(hops) == expected


def compute_hmac(key, data, name):
    return hmac_function(key, name)(data)


async def _record_thread_call(hops, work, *args):
    hops.append(work)
    return work(*args)


@pytest.mark.parametrize(
    ("name", "file"),
    [("sha1", "rfc-2202-sha1"), *((f"sha2-{bits}", f"rfc-4231-sha{bits}") for bits in (224, 256, 384, 512))],
)
def test_hmacs_of_rfc_2202_and_4231(name, file):
    vectors = [block for _, block in read_records(f"HMAC/{file}.txt") if "MD" in block]
    for block in vectors:
        code = compute_hmac(bytes.fromhex(block["Key"]), bytes.fromhex(block["Msg"]), name)
        assert code[: len(block["MD"]) // 2].hex() == block["MD"]
    assert len(vectors) >= 5


def test_the_example_of_nist_for_hmac_with_sha3():
    code = compute_hmac(bytes(range(32)), b"Sample message for keylen<blocklen", "sha3-256")
    assert code.hex() == "4fe8e202c4f058e8dddc23d8c34e467343e23555e24fc2f025d598f558f67205"


@pytest.mark.parametrize(("name", "size"), [("sha1", 20), *((n, int(n[-3:]) // 8) for n in HASHES if n != "sha1")])
def test_an_hmac_is_as_long_as_its_hash(name, size):
    assert len(compute_hmac(b"key", b"data", name)) == size


@pytest.mark.parametrize(("name", "problem"), [("none", "algorithm cannot be none"), ("", "invalid"), ("md5", '"md5"')])
def test_invalid_hashes_are_rejected(name, problem):
    with pytest.raises(InvalidRequest, match=problem):
        compute_hmac(b"key", b"data", name)


@pytest.mark.parametrize("bits", [128, 256])
def test_cmacs_of_sp_800_38b(bits):
    vectors = [block for _, block in read_records(f"CMAC/nist-800-38b-aes{bits}.txt") if "OUTPUT" in block]
    for block in vectors:
        key, data = bytes.fromhex(block["KEY"]), bytes.fromhex(block["MESSAGE"])
        assert compute_cmac(key, data, 0).hex() == block["OUTPUT"]
        assert compute_cmac(key, data, 4).hex() == block["OUTPUT"][:8]
    assert len(vectors) == 4


@pytest.mark.parametrize("length", [-1, 1, 3, 17])
def test_cmacs_are_neither_too_short_nor_longer_than_a_block(length):
    with pytest.raises(InvalidRequest, match="mac_length must be between 4 and 16"):
        compute_cmac(bytes(16), b"data", length)
