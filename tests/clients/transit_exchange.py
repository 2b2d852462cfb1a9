"""The key types and operations that the transit interoperability tests cover."""

import base64
from dataclasses import dataclass, field
from typing import Any

MESSAGE = base64.b64encode(b"what is exchanged").decode()
AEADS = ("aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "xchacha20-poly1305")
CURVES = ("ecdsa-p256", "ecdsa-p384", "ecdsa-p521")
RSA = ("rsa-2048", "rsa-3072", "rsa-4096")
HASHES = {
    "sha1": 20, "sha2-224": 28, "sha2-256": 32, "sha2-384": 48, "sha2-512": 64,
    "sha3-224": 28, "sha3-256": 32, "sha3-384": 48, "sha3-512": 64,
}  # fmt: skip
CONTEXT = base64.b64encode(b"a context").decode()

Options = dict[str, Any]


@dataclass(frozen=True)
class KeyCase:
    """A key type with its settings, and the request options for each operation, which are the same for both servers."""

    type: str
    note: str = ""
    settings: Options = field(default_factory=dict)
    imported: bool = False
    encrypt: list[Options] = field(default_factory=list)
    sign: list[Options] = field(default_factory=list)
    hmac: list[Options] = field(default_factory=lambda: [{}])

    def __str__(self) -> str:
        return f"{self.type}{', ' * bool(self.note)}{self.note}"


def _signing_options(**options: Any) -> list[Options]:
    """Return signing options for messages and for prehashed digests, with every hash algorithm."""
    plain = [{"hash_algorithm": algorithm, **options} for algorithm in HASHES]
    digests = [
        {"hash_algorithm": algorithm, "prehashed": True, "input": base64.b64encode(bytes(size)).decode(), **options}
        for algorithm, size in HASHES.items()
    ]
    return plain + digests


HMACS: list[Options] = [{"algorithm": algorithm} for algorithm in HASHES]
DERIVED = {"derived": True}
CONVERGENT = {"derived": True, "convergent_encryption": True}
IN_CONTEXT: Options = {"context": CONTEXT}
AUTHENTICATED: Options = {"associated_data": MESSAGE}
# Options that do not depend on the key size are tested with only one size.
KEY_CASES = [
    *(KeyCase(key_type, encrypt=[{}, AUTHENTICATED]) for key_type in AEADS),
    *(KeyCase(key_type, "derived", DERIVED, encrypt=[IN_CONTEXT, IN_CONTEXT | AUTHENTICATED]) for key_type in AEADS),
    *(
        KeyCase(key_type, "convergent", CONVERGENT, encrypt=[IN_CONTEXT, IN_CONTEXT | AUTHENTICATED])
        for key_type in AEADS
    ),
    *(KeyCase(key_type, "imported", imported=True, encrypt=[{}]) for key_type in AEADS),
    # OpenBao cannot use an imported, derived aes128-gcm96 key: it derives 16 bytes to encrypt but expects 32 to
    # decrypt.
    *(
        KeyCase(key_type, "imported and derived", DERIVED, imported=True, encrypt=[IN_CONTEXT])
        for key_type in AEADS[1:]
    ),
    KeyCase("ed25519", sign=[{}]),
    KeyCase("ed25519", "derived", DERIVED, sign=[IN_CONTEXT]),
    KeyCase("ed25519", "imported", imported=True, sign=[{}]),
    KeyCase(
        CURVES[0], sign=_signing_options(marshaling_algorithm="asn1") + _signing_options(marshaling_algorithm="jws")
    ),
    *(KeyCase(key_type, sign=[*_signing_options(), {"marshaling_algorithm": "jws"}]) for key_type in CURVES[1:]),
    *(KeyCase(key_type, "imported", imported=True, sign=[{}]) for key_type in CURVES),
    KeyCase(
        RSA[0],
        encrypt=[{}],
        sign=[
            *_signing_options(signature_algorithm="pss"),
            *_signing_options(signature_algorithm="pkcs1v15"),
            {"signature_algorithm": "pkcs1v15", "hash_algorithm": "none", "prehashed": True},
            {"signature_algorithm": "pss", "salt_length": "hash"},
            {"signature_algorithm": "pss", "salt_length": "17"},
        ],
    ),
    *(
        KeyCase(key_type, encrypt=[{}], sign=[{"signature_algorithm": algorithm} for algorithm in ("pss", "pkcs1v15")])
        for key_type in RSA[1:]
    ),
    *(KeyCase(key_type, "imported", imported=True, encrypt=[{}], sign=[{}]) for key_type in RSA),
    KeyCase("hmac", hmac=HMACS),
    KeyCase("hmac", "imported", imported=True),
]


VERSIONS, DIRECTIONS = (1, 2), 4  # Output from either server, with a key from either server.


def summary(row: KeyCase) -> str:
    """Return the report for a key whose tests have all passed."""
    counts = (len(options) * len(VERSIONS) * DIRECTIONS for options in (row.encrypt, row.sign, row.hmac))
    return "Exchanged both ways: {} ciphertexts, {} signatures, {} HMACs, a backup and an export".format(*counts)
