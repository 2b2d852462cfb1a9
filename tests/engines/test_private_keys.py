import pytest
from caveau.engines.private_keys import load_private_key
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

# RFC 8410, section 10.3: a key in version 1, and the same key with an attribute and its public key in version 2
SEED = bytes.fromhex("d4ee72dbf913584ad5b6d8f1f769f8ad3afe7c28cbf1d4fbe097a88f44755842")
PUBLIC = bytes.fromhex("19bf44096984cdfe8541bac167dc3b96c85086aa30b6b6cb0c5c38ad703166e1")
HEAD = "020101300506032b657004220420"


@pytest.mark.parametrize(
    "der",
    [
        bytes.fromhex("302e020100300506032b657004220420") + SEED,
        bytes.fromhex(f"3072{HEAD}") + SEED
        + bytes.fromhex("a01f301d060a2a864886f70d01090914310f0c0d437572646c6520436861697273812100") + PUBLIC,
        bytes.fromhex(f"3053{HEAD}") + SEED + bytes.fromhex("a123032100") + PUBLIC,  # as ring writes it
        bytes.fromhex(f"308182{HEAD}") + SEED + bytes.fromhex("a02f302d060a2a864886f70d01090914311f0c1d") + b"a" * 29
        + bytes.fromhex("812100") + PUBLIC,  # longer than 127 bytes
    ],
)  # fmt: skip
def test_an_ed25519_key_in_both_versions(der):
    key = load_private_key(der)
    assert isinstance(key, Ed25519PrivateKey)
    assert key.private_bytes_raw() == SEED
    assert key.public_key().public_bytes_raw() == PUBLIC


@pytest.mark.parametrize("der", [b"0.\2\1\1", bytes.fromhex(f"3053{HEAD}") + SEED], ids=["malformed", "truncated"])
def test_invalid_der_is_rejected(der):
    with pytest.raises(ValueError, match="deserialize"):
        load_private_key(der)
