"""Tests for the ``sign/`` and ``verify/`` routes."""

import base64

import pytest
from caveau.common.errors import InvalidRequest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key

DATA = b"some data"
INPUT = base64.b64encode(DATA).decode()
OTHER = base64.b64encode(b"other data").decode()
CONTEXT = base64.b64encode(b"context").decode()
KINDS = ("ed25519", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "rsa-2048")


def raw(signature: str) -> bytes:
    return base64.b64decode(signature.split(":")[2])


@pytest.mark.parametrize("marshaling", ["asn1", "jws"])
@pytest.mark.parametrize("kind", KINDS)
async def test_signatures_can_be_verified(transit, kind, marshaling):
    await transit("update", "keys/k", type=kind)
    options = {"marshaling_algorithm": marshaling}
    signed = (await transit("update", "sign/k", options, input=INPUT)).data
    assert signed.keys() == {"signature", "key_version"}
    assert signed["signature"].startswith("vault:v1:")
    assert signed["key_version"] == 1
    for text, valid in ((INPUT, True), (OTHER, False)):
        response = await transit("update", "verify/k", options, input=text, signature=signed["signature"])
        assert response.data == {"valid": valid}


async def test_the_public_key_that_is_shown_verifies_the_signature(transit):
    for kind in KINDS:
        public_key = (await transit("update", f"keys/{kind}", type=kind)).data["keys"]["1"]["public_key"]
        signature = raw((await transit("update", f"sign/{kind}", input=INPUT)).data["signature"])
        if kind == "ed25519":
            Ed25519PublicKey.from_public_bytes(base64.b64decode(public_key)).verify(signature, DATA)
            continue
        public = load_pem_public_key(public_key.encode())
        if isinstance(public, ec.EllipticCurvePublicKey):
            public.verify(signature, DATA, ec.ECDSA(hashes.SHA256()))
        else:
            pss = padding.PSS(padding.MGF1(hashes.SHA256()), padding.PSS.MAX_LENGTH)
            public.verify(signature, DATA, pss, hashes.SHA256())


@pytest.mark.parametrize(
    ("path", "body"), [("/sha2-512", {}), ("", {"hash_algorithm": "sha2-512"}), ("", {"algorithm": "sha2-512"}),
                       ("/sha2-512", {"hash_algorithm": "sha1"}),
                       ("", {"hash_algorithm": "sha2-512", "algorithm": "sha1"})]
)  # fmt: skip
async def test_the_hash_is_named_in_the_path_or_in_the_body(transit, path, body):
    public = load_pem_public_key(
        (await transit("update", "keys/k", type="ecdsa-p256")).data["keys"]["1"]["public_key"].encode()
    )
    signature = (await transit("update", f"sign/k{path}", body, input=INPUT)).data["signature"]
    public.verify(raw(signature), DATA, ec.ECDSA(hashes.SHA512()))
    assert (await transit("update", f"verify/k{path}", body, input=INPUT, signature=signature)).data["valid"]
    assert not (await transit("update", "verify/k", input=INPUT, signature=signature)).data["valid"]


async def test_a_hash_that_a_policy_denies_by_the_path_is_not_taken_from_the_body(transit):
    await transit("update", "keys/k", type="ecdsa-p256")
    response = await transit("update", "sign/k", input=INPUT, urlalgorithm="sha1")
    assert "urlalgorithm" in response.warnings[0]
    assert (await transit("update", "verify/k", input=INPUT, signature=response.data["signature"])).data["valid"]


async def test_a_derived_key_signs_with_a_key_of_each_context_and_shows_it(transit):
    await transit("update", "keys/k", type="ed25519", derived=True)
    signed = (await transit("update", "sign/k", input=INPUT, context=CONTEXT)).data
    Ed25519PublicKey.from_public_bytes(base64.b64decode(signed["public_key"])).verify(raw(signed["signature"]), DATA)
    assert (await transit("read", "keys/k", context=CONTEXT)).data["keys"]["1"]["public_key"] == signed["public_key"]
    for context, valid in ((CONTEXT, True), (INPUT, False)):
        body = {"input": INPUT, "signature": signed["signature"], "context": context}
        assert (await transit("update", "verify/k", body)).data == {"valid": valid}
    for path in ("sign/k", "verify/k"):
        with pytest.raises(InvalidRequest, match="missing 'context' for key derivation"):
            await transit("update", path, input=INPUT, signature=signed["signature"])
        with pytest.raises(InvalidRequest, match="failed to base64-decode context"):
            await transit("update", path, input=INPUT, signature=signed["signature"], context="!!")


async def test_derived_key_cache_is_bounded(transit):
    await transit("update", "keys/k", type="ed25519", derived=True)
    for number in range(200):
        context = base64.b64encode(number.to_bytes(4)).decode()
        await transit("update", "sign/k", input=INPUT, context=context)
    key = await transit.engine.find(transit.view, "k")
    assert len(key.latest.cache) <= 64


async def test_older_versions_verify_until_below_the_minimum(transit):
    await transit("update", "keys/k", type="ed25519")
    first = (await transit("update", "sign/k", input=INPUT)).data["signature"]
    await transit("update", "keys/k/rotate")
    second = (await transit("update", "sign/k", input=INPUT)).data
    assert second["key_version"] == 2
    assert second["signature"].startswith("vault:v2:")
    assert (await transit("update", "sign/k", input=INPUT, key_version=1)).data["signature"] == first
    assert (await transit("update", "verify/k", input=INPUT, signature=first)).data["valid"]
    swapped = first.replace("v1", "v2")
    assert not (await transit("update", "verify/k", input=INPUT, signature=swapped)).data["valid"]
    await transit("update", "keys/k/config", min_decryption_version=2, min_encryption_version=2)
    with pytest.raises(InvalidRequest, match="disallowed by policy"):
        await transit("update", "verify/k", input=INPUT, signature=first)
    with pytest.raises(InvalidRequest, match="less than the minimum encryption key version"):
        await transit("update", "sign/k", input=INPUT, key_version=1)


async def test_soft_deleted_key_neither_signs_nor_verifies(transit):
    await transit("update", "keys/k", type="ed25519")
    signature = (await transit("update", "sign/k", input=INPUT)).data["signature"]
    await transit("delete", "keys/k/soft-delete")
    for path in ("sign/k", "verify/k", "hmac/k"):
        with pytest.raises(InvalidRequest, match="refusing to use soft-deleted key"):
            await transit("update", path, {} if path == "hmac/k" else {"signature": signature}, input=INPUT)


@pytest.mark.parametrize(
    ("kind", "body", "problem"),
    [
        ("ed25519", {"input": "!!"}, "unable to decode input as base64: illegal base64 data at input byte 0"),
        ("ed25519", {"input": INPUT, "key_version": 2}, "higher than the latest"),
        ("ed25519", {"input": INPUT, "key_version": -1}, "is negative"),
        ("ed25519", {"input": INPUT, "hash_algorithm": "md5"}, 'invalid hash algorithm "md5"'),
        ("ecdsa-p256", {"input": INPUT, "hash_algorithm": "none"}, "requires both prehashed=true"),
        ("rsa-2048", {"input": INPUT, "signature_algorithm": "x"}, "unsupported rsa signature algorithm x"),
        ("rsa-2048", {"input": INPUT, "salt_length": "1000"}, "requested salt length 1000 is invalid"),
        ("ed25519", {"input": INPUT, "signature_context": "YQ=="}, "signature_context is not supported"),
        ("aes256-gcm96", {"input": INPUT}, "key type aes256-gcm96 does not support signing"),
        ("aes128-cmac", {"input": INPUT}, "key type aes128-cmac does not support signing"),
        ("", {"input": INPUT}, "signing key not found"),
    ],
)
async def test_invalid_signing_requests_are_rejected(transit, kind, body, problem):
    if kind:
        await transit("update", "keys/k", type=kind)
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", "sign/k", body)


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ({}, "neither a 'signature' nor an 'hmac'"),
        ({"signature": ""}, "invalid signature: no prefix"),
        ({"signature": "vault:v1"}, "wrong number of fields"),
        ({"signature": "vault:vx:AAAA"}, "version number could not be decoded"),
        ({"signature": "vault:v2:AAAA"}, "version is too new"),
        ({"signature": "vault:v0:AAAA"}, "disallowed by policy"),
        ({"signature": "vault:v-1:AAAA"}, "disallowed by policy"),
        ({"signature": "vault:v1:!!"}, "invalid base64 signature value"),
        ({"hmac": "x"}, "invalid HMAC: no prefix"),
        ({"hmac": "vault:v1:!!"}, "unable to decode verification HMAC as base64"),
        ({"hmac": "vault:v0:AAAA"}, "disallowed by policy"),
        ({"hmac": "vault:v1:AAAA", "hash_algorithm": "none"}, "algorithm cannot be none"),
        ({"cmac": "vault:v1:AAAA"}, "key type ed25519 does not support CMAC"),
    ],
)
async def test_invalid_verification_requests_are_rejected(transit, body, problem):
    await transit("update", "keys/k", type="ed25519")
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", "verify/k", body, input=INPUT)


@pytest.mark.parametrize("kind", KINDS)
async def test_garbage_is_invalid_or_rejected(transit, kind):
    await transit("update", "keys/k", type=kind)
    for garbage in ("", "AAAA", base64.b64encode(bytes(64)).decode(), base64.b64encode(b"\xff" * 256).decode()):
        for options in ({}, {"marshaling_algorithm": "jws"}):
            try:
                response = await transit("update", "verify/k", options, input=INPUT, signature=f"vault:v1:{garbage}")
            except InvalidRequest:
                continue
            assert response.data == {"valid": False}


async def test_an_imported_public_key_verifies_and_does_not_sign(transit):
    pair = ec.generate_private_key(ec.SECP256R1())
    pem = pair.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await transit("update", "keys/k/import", type="ecdsa-p256", public_key=pem)
    signature = base64.b64encode(pair.sign(DATA, ec.ECDSA(hashes.SHA256()))).decode()
    assert (await transit("update", "verify/k", input=INPUT, signature=f"vault:v1:{signature}")).data["valid"]
    with pytest.raises(InvalidRequest, match="no private key"):
        await transit("update", "sign/k", input=INPUT)


@pytest.mark.parametrize(
    ("kind", "size", "hops"),
    [("ed25519", 1000, 0), ("ed25519", 1_000_000, 1), ("ecdsa-p521", 10, 1), ("rsa-2048", 10, 1)],
)
async def test_slow_signing_runs_in_a_thread(transit, monkeypatch, kind, size, hops):
    async def run_in_thread(work, *arguments):
        hopped.append(work)
        return work(*arguments)

    hopped = []
    await transit("update", "keys/k", type=kind)
    monkeypatch.setattr("caveau.engines.transit.external.run_in_thread", run_in_thread)
    await transit("update", "sign/k", input=base64.b64encode(bytes(size)).decode())
    assert len(hopped) == hops


async def test_batches_of_signatures(transit):
    await transit("update", "keys/k", type="ed25519", derived=True)
    items = [{"input": INPUT, "context": CONTEXT, "reference": "a"}, {"input": INPUT}, {"context": CONTEXT}]
    response = await transit("update", "sign/k", batch_input=items)
    assert response.status == 200
    good, *bad = response.data["batch_results"]
    assert good.keys() == {"signature", "key_version", "publickey", "reference"}
    assert good["reference"] == "a"
    assert [result["key_version"] for result in bad] == [0, 0]
    assert "missing 'context'" in bad[0]["error"]
    assert bad[1]["error"] == "missing input"
    response = await transit("update", "verify/k", batch_input=[
        {**items[0], "signature": good["signature"]}, {**items[0], "input": OTHER, "signature": good["signature"]},
        {"context": CONTEXT, "signature": good["signature"]}, {**items[0], "signature": "x"},
    ])  # fmt: skip
    assert response.status == 200
    right, other, without, broken = response.data["batch_results"]
    assert right == {"valid": True, "reference": "a"}
    assert other == {"valid": False, "reference": "a"}
    assert without == {"valid": False, "error": "missing input", "reference": ""}
    assert broken == {"valid": False, "error": "invalid signature: no prefix", "reference": "a"}


@pytest.mark.parametrize(
    ("items", "problem"),
    [
        ([], "missing batch input to process"),
        ([1], "failed to parse batch input"),
        ([{"input": INPUT}], "no batch_input elements have 'signature' or 'hmac'"),
        ([{"signature": "x"}, {"hmac": "x"}], "must all provide 'signature' or all provide 'hmac'"),
        ([{"signature": "x"}, {}], "some elements of batch_input are missing 'signature'"),
    ],
)
async def test_invalid_batches_are_rejected(transit, items, problem):
    await transit("update", "keys/k", type="ed25519")
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", "verify/k", batch_input=items)


async def test_no_item_of_a_batch_gets_a_signature_without_its_context(transit):
    await transit("update", "keys/k", type="ed25519")
    item = {"input": INPUT, "signature_context": "YQ=="}
    for path, batch_item in (("sign/k", item), ("verify/k", item | {"signature": "vault:v1:AAAA"})):
        (result,) = (await transit("update", path, batch_input=[batch_item])).data["batch_results"]
        assert "signature_context is not supported" in result["error"]


async def test_an_ed25519_key_signs_a_digest_as_data(transit):
    await transit("update", "keys/ed", type="ed25519")
    plain = await transit("update", "sign/ed", input=INPUT)
    prehashed = await transit("update", "sign/ed", input=INPUT, prehashed=True)
    assert prehashed.data == plain.data
    assert not plain.warnings
    assert "prehashed has no effect" in prehashed.warnings[0]
