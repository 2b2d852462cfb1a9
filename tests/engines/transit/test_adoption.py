"""Tests for migrating keys from Vault and OpenBao. OpenBao 2.7.2 produced the ciphertexts and the signature."""

from typing import Any

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.transit.keytypes import KEY_TYPES
from caveau.tests.support.adopting import adopt_mount
from cryptography.hazmat.primitives.serialization import load_der_private_key, load_pem_public_key

TEXT = "aGVsbG8="  # hello
EMPTY_VERSION = {
    "key": None,
    "hmac_key": None,
    "time": "0001-01-01T00:00:00Z",
    "convergent_version": 0,
    "creation_time": 0,
}
FIRST = EMPTY_VERSION | {
    "key": "7wgt3QNeY4ekt8BBdvaX3pIWtaKEtSjUuAbxCCTl7n0=", "hmac_key": "pWo1KuQ+1wq3BRS1sObQU2lR4cva9i4CJpuD0AtWuuk=",
    "time": "2025-06-14T12:46:51.402039125Z", "creation_time": 1749905211,
}  # fmt: skip
SECOND = FIRST | {
    "key": "uSXvs6peMgVcx8bahXp+Jzs/z68qJpfa3SUiYu1BcNg=", "time": "2025-06-15T14:47:00.570758255Z",
}  # fmt: skip
FIRST_CIPHERTEXT = "vault:v1:HTsYiM1vxTT/mqFqYShT4SLSL+kYyeMo/jizVb203kSO"
CONVERGENT = FIRST | {"key": "r/uOJ4kRWTwaK81Lc0gr7bVEcqC+HzFQgCw+u27vmvY=", "convergent_version": 3}
CONVERGENT_CIPHERTEXT = "vault:v1:/07QzWTlzHyQr5n7VuaWhg+kZ1g+3ONcNAFJPDTJR8wd"
PAIR = FIRST | {
    "key": "aVjWw7jhB6oxUHbC+++9KYRjMIWn6eCAumIbtfEvIqkL16anwdX5mCWK/C0WiAPgYgNEXI5nMKJByfmpGvUO6w==",
    "public_key": "C9emp8HV+ZglivwtFogD4GIDRFyOZzCiQcn5qRr1Dus=",
}
PAIR_SIGNATURE = "vault:v1:xwDordZaOcspWVaM6ZMKb0GBW5162krLZsw2RWg80FnjmmNdbk89nmCyAADVh7xzeUw7X3Rb4u2Ch4r1w8zvDA=="


def policy(*versions: dict[str, Any], type: int = 0, **changes: Any) -> dict[str, Any]:
    return {
        "name": "k", "keys": {str(number): version for number, version in enumerate(versions, 1)}, "type": type,
        "latest_version": len(versions), "min_decryption_version": 1, "min_encryption_version": 0, "kdf": 0,
        "archive_version": len(versions), "archive_min_version": 0, "min_available_version": 0,
    } | changes  # fmt: skip


async def decrypted(server, ciphertext=FIRST_CIPHERTEXT, **fields):
    return (await server.call("update", "transit/decrypt/k", {"ciphertext": ciphertext, **fields})).data["plaintext"]


async def test_versions_that_are_only_in_the_archive_are_kept(server):
    stored = policy(FIRST, SECOND, min_decryption_version=2, exportable=True, deletion_allowed=True)
    del stored["keys"]["1"]
    report = await adopt_mount(
        server,
        "transit",
        {"policy/k": stored, "archive/k": {"keys": [EMPTY_VERSION, FIRST, SECOND]}, "config/cache": {"size": 50}},
    )
    assert not report.warnings
    with pytest.raises(InvalidRequest, match="too old"):
        await decrypted(server)
    await server.call("update", "transit/keys/k/config", {"min_decryption_version": 1})
    assert await decrypted(server) == TEXT
    key_data = (await server.call("read", "transit/keys/k")).data
    assert (key_data["exportable"], key_data["deletion_allowed"]) == (True, True)
    assert key_data["keys"] == {"1": 1749905211, "2": 1749998820}
    assert (await server.call("read", "transit/cache-config")).data == {"size": 50}


async def test_convergent_encryption_gives_the_same_ciphertext_as_before(server):
    stored = policy(CONVERGENT, derived=True, kdf=1, convergent_encryption=True, convergent_version=-1)
    assert not (await adopt_mount(server, "transit", {"policy/k": stored})).warnings
    response = await server.call("update", "transit/encrypt/k", {"plaintext": TEXT, "context": "Y3R4"})
    assert response.data["ciphertext"] == CONVERGENT_CIPHERTEXT


async def test_an_older_kind_of_convergent_encryption_decrypts(server):
    stored = policy(CONVERGENT, derived=True, kdf=1, convergent_encryption=True, convergent_version=2)
    report = await adopt_mount(server, "transit", {"policy/k": stored})
    assert [item.path for item in report.warnings] == ["transit/keys/k"]
    assert await decrypted(server, CONVERGENT_CIPHERTEXT, context="Y3R4") == TEXT


async def test_signatures_verify_and_times_keep_their_decimals(server):
    await adopt_mount(server, "transit", {"policy/k": policy(PAIR, PAIR, type=2)})
    signature = {"input": TEXT, "signature": PAIR_SIGNATURE.replace("v1", "v2")}
    assert (await server.call("update", "transit/verify/k", signature)).data["valid"]
    key_data = (await server.call("read", "transit/keys/k")).data["keys"]["1"]
    assert key_data["creation_time"] == "2025-06-14T12:46:51.402039125Z"


async def test_a_key_rotates_on_time(server):
    stored = policy(FIRST, SECOND, auto_rotate_period=24 * 3600 * 10**9)
    await adopt_mount(server, "transit", {"policy/k": stored})
    server.clock.advance(23 * 3600)
    await server.reap()
    assert (await server.call("read", "transit/keys/k")).data["latest_version"] == 2
    server.clock.advance(3600)
    await server.reap()
    assert (await server.call("read", "transit/keys/k")).data["latest_version"] == 3
    assert await decrypted(server) == TEXT


@pytest.mark.parametrize(("version", "number", "kind"), [("1.13.2", 11, "hmac"), ("2.5.0", 11, "xchacha20-poly1305")])
async def test_numbers_of_types_differ(server, version, number, kind):
    await adopt_mount(server, "transit", {"policy/k": policy(FIRST, type=number)}, server_version=version)
    assert (await server.call("read", "transit/keys/k")).data["type"] == kind


async def test_a_key_from_before_keys_had_versions(server):
    await adopt_mount(server, "transit", {"policy/k": {"name": "k", "key": FIRST["key"], "cipher_mode": "aes-gcm"}})
    assert await decrypted(server) == TEXT
    assert await decrypted(server, FIRST_CIPHERTEXT.replace("v1", "v0")) == TEXT


async def test_keys_outside_the_server_and_damaged_ones_are_reported(server):
    outside, damaged = policy(EMPTY_VERSION, type=10), policy(FIRST | {"key": "AAAA"})
    report = await adopt_mount(
        server, "transit", {"policy/outside": outside, "policy/k": damaged}, server_version="1.13.2"
    )
    assert {item.path for item in report.warnings} == {"transit/keys/outside", "transit/keys/k"}
    assert "AAAA" not in str(report.warnings)


async def test_the_wrapping_key_stays(server):
    wrapping_key = load_der_private_key(KEY_TYPES["rsa-2048"].generate(0), None)
    numbers = wrapping_key.private_numbers()
    public = numbers.public_numbers
    entry = FIRST | {
        "key": None,
        "rsa_key": {"N": public.n, "E": public.e, "D": numbers.d, "Primes": [numbers.p, numbers.q]},
    }
    await adopt_mount(
        server, "transit", {"policy/import/wrapping-key": policy(entry, type=3), "policy/k": policy(FIRST)}
    )
    public_pem = (await server.call("read", "transit/wrapping_key")).data["public_key"]
    assert load_pem_public_key(public_pem.encode()).public_numbers() == public
    assert (await server.call("list", "transit/keys")).data["keys"] == ["k"]
