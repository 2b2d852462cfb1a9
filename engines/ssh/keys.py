"""Parses, generates and encodes SSH keys (RFC 4253, section 6.6)."""

import base64

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
    load_ssh_private_key,
    load_ssh_public_key,
)  # fmt: skip

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.concurrency.offload import run_keygen
from ..rsa_keys import is_consistent

PrivateKey = ed25519.Ed25519PrivateKey | ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

_CURVES: dict[int, ec.EllipticCurve] = {256: ec.SECP256R1(), 384: ec.SECP384R1(), 521: ec.SECP521R1()}
_CURVE_NAMES = {curve.name for curve in _CURVES.values()}
_RSA_BITS = (2048, 3072, 4096, 8192)
_MAX_PUBLIC_KEY_LENGTH = 16384  # characters

KEY_TYPE_ALIASES = {
    "ssh-rsa": ("rsa",),
    "ssh-ed25519": ("ed25519",),
    "sk-ssh-ed25519@openssh.com": ("ed25519",),
    "sk-ecdsa-sha2-nistp256@openssh.com": ("ecdsa", "ec"),
    **{f"ecdsa-sha2-nistp{bits}": ("ecdsa", "ec") for bits in _CURVES},
}
"""The types of public keys that can be signed, each with its short names. Those with ``sk`` are on a security key."""


@record_class(frozen=True, slots=True)
class PublicKey:
    """An SSH public key. ``blob`` is its wire encoding, and ``bits`` is its size."""

    type: str
    blob: bytes
    bits: int

    @classmethod
    def parse(cls, text: str) -> PublicKey:
        """Parse a line such as ``ssh-ed25519 AAAA... comment``, or only its base64 part. Raises ValueError."""
        if len(text) > _MAX_PUBLIC_KEY_LENGTH:
            raise ValueError(f"it has more than {_MAX_PUBLIC_KEY_LENGTH} characters")
        words = normalize_key_text(text).split()
        if len(words) == 1:
            blob = base64.b64decode(words[0])
            words = [blob[4 : 4 + int.from_bytes(blob[:4])].decode("ascii", "replace"), *words]
        type_, rest = words[0] if words else "", " ".join(words[1:])
        if type_ not in KEY_TYPE_ALIASES:
            raise ValueError(f"use the content of a .pub file, with a key of type {', '.join(KEY_TYPE_ALIASES)}")
        try:
            key = load_ssh_public_key(f"{type_} {rest}".encode())
        except (UnsupportedAlgorithm, NotImplementedError) as error:  # The latter is raised for a compressed point.
            raise ValueError(str(error)) from None
        bits = key.key_size if isinstance(key, rsa.RSAPublicKey | ec.EllipticCurvePublicKey) else 256  # Ed25519
        if type_ == "ssh-rsa" and not _RSA_BITS[0] <= bits <= 16384:
            raise ValueError(f"an RSA key needs 2048 to 16384 bits, and this one has {bits}")
        return cls(type_, base64.b64decode(rest.split()[0]), bits)


def normalize_key_text(text: str) -> str:
    """Remove artifacts of editors and shells from a key: byte order marks, quotes, and newlines escaped as
    ``\\n``.
    """
    bare = text.strip().strip("\ufeff\"'")
    if "\n" not in bare:
        bare = bare.replace("\\n", "\n")
    return text if bare == text.strip() else f"{bare.strip()}\n"


def encode_public_key(key: PrivateKey) -> str:
    """Return the public half of ``key`` as a line of a ``.pub`` file."""
    return key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode() + "\n"


def encode_private_key(key: PrivateKey) -> str:
    """Return ``key`` in a file format that ``ssh -i`` accepts."""
    form = PrivateFormat.OpenSSH if isinstance(key, ed25519.Ed25519PrivateKey) else PrivateFormat.TraditionalOpenSSL
    return key.private_bytes(Encoding.PEM, form, NoEncryption()).decode()


def parse_private(text: str) -> PrivateKey:
    """Parse a private key in OpenSSH or PEM format. Raises InvalidRequest, whose message never includes the key."""
    data = normalize_key_text(text).strip().encode() + b"\n"
    try:  # ``is_consistent`` validates RSA keys below. See ``rsa_keys`` for why the loaders must not.
        if b"BEGIN OPENSSH" in data:
            key: object = load_ssh_private_key(data, None, unsafe_skip_rsa_key_validation=True)
        else:
            key = load_pem_private_key(data, None, unsafe_skip_rsa_key_validation=True)
    except TypeError:
        raise InvalidRequest("the private_key has a passphrase; remove it first, with ssh-keygen -p") from None
    except ValueError, UnsupportedAlgorithm, NotImplementedError:
        raise InvalidRequest("could not parse private_key provided value: use the file that ssh-keygen wrote") from None
    if isinstance(key, rsa.RSAPrivateKey) and not (
        _RSA_BITS[0] <= key.key_size <= _RSA_BITS[-1] and is_consistent(key)
    ):
        raise InvalidRequest("the private_key is not a valid RSA key of 2048 to 8192 bits")
    if isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name not in _CURVE_NAMES:
        raise InvalidRequest("the private_key is on an unsupported curve: use P-256, P-384 or P-521")
    if not isinstance(key, PrivateKey):
        raise InvalidRequest("unsupported type of private_key: use RSA, ECDSA or Ed25519")
    return key


async def generate(key_type: str, bits: int) -> PrivateKey:
    """Generate a private key. Raises InvalidRequest if the type or size is not supported.

    ``key_type`` is a short name (``ec``) or a full SSH name. ``bits`` is 0 for the default size, and is ignored if the
    full name specifies a curve.
    """
    if key_type in ("ed25519", "ssh-ed25519"):
        return ed25519.Ed25519PrivateKey.generate()
    if key_type in ("rsa", "ssh-rsa"):
        bits = bits or 4096
        if bits < _RSA_BITS[0]:
            raise InvalidRequest(f"refusing to generate weak rsa key: {bits} bits < 2048 bits")
        if bits > _RSA_BITS[-1]:
            raise InvalidRequest(f"unsupported key_bits for RSA: {bits}; use 2048, 3072, 4096 or 8192")
        return await run_keygen(rsa.generate_private_key, 65537, bits)
    if key_type in ("ec", "ecdsa") or (key_type.startswith("ecdsa-") and key_type in KEY_TYPE_ALIASES):
        size = int(key_type[-3:]) if "-" in key_type else bits or 256
        if size in _CURVES:
            return ec.generate_private_key(_CURVES[size])
        raise InvalidRequest(f"unknown ECDSA key pair algorithm and bits: {key_type} / {bits}")
    raise InvalidRequest(f"unknown ssh key pair algorithm: {key_type[:64]}")
