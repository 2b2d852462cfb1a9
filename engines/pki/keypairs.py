"""Types of key pairs: how they are generated, checked and encoded."""

from functools import cache

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_keygen

PrivateKey = (
    rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | mldsa.MLDSA44PrivateKey
    | mldsa.MLDSA65PrivateKey | mldsa.MLDSA87PrivateKey
)  # fmt: skip
PublicKey = (
    rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey | mldsa.MLDSA44PublicKey
    | mldsa.MLDSA65PublicKey | mldsa.MLDSA87PublicKey
)  # fmt: skip

KEY_TYPES = ("rsa", "ec", "ed25519", "mldsa")
CURVES: dict[int, ec.EllipticCurve] = {
    224: ec.SECP224R1(), 256: ec.SECP256R1(), 384: ec.SECP384R1(), 521: ec.SECP521R1(),
}  # fmt: skip
_CURVE_NAMES = {curve.name for curve in CURVES.values()}
RSA_BITS = (2048, 3072, 4096, 8192)
ML_DSA = (44, 65, 87)
"""Parameter sets of ML-DSA, the post-quantum signatures of FIPS 204. They take the place of key bits."""

DEFAULT_BITS = {"rsa": 2048, "ec": 256, "mldsa": 44}
PSS_KEY_MESSAGE = "keys of the type RSA-PSS are not supported: use an ordinary RSA key, which can also sign with PSS"


def check_key_type_and_bits(key_type: str, bits: int) -> int:
    """Check the type and size of a new key, and return its bits. 0 means the default. Raises InvalidRequest."""
    if key_type not in KEY_TYPES:
        raise InvalidRequest(f"unknown key type {key_type[:64]}: use rsa, ec, ed25519 or mldsa")
    if key_type == "ed25519":
        return 0
    bits = bits or DEFAULT_BITS[key_type]
    if key_type == "mldsa" and bits not in ML_DSA:
        raise InvalidRequest(f"unsupported bit length for ML-DSA key: {bits}")
    if key_type == "ec" and bits not in CURVES:
        raise InvalidRequest(f"unsupported bit length for EC key: {bits}")
    if key_type == "rsa" and bits < RSA_BITS[0]:
        raise InvalidRequest(f"RSA keys < 2048 bits are unsafe and not supported: got {bits}")
    if key_type == "rsa" and bits not in RSA_BITS:
        raise InvalidRequest(f"unsupported bit length for RSA key: {bits}")
    return bits


async def generate(key_type: str, bits: int) -> PrivateKey:
    """Generate a private key. Raises InvalidRequest."""
    bits = check_key_type_and_bits(key_type, bits)
    if key_type == "ec":
        return ec.generate_private_key(CURVES[bits])
    if key_type == "ed25519":
        return ed25519.Ed25519PrivateKey.generate()
    if key_type == "mldsa":
        return _generate_ml_dsa(bits)
    return await run_keygen(rsa.generate_private_key, 65537, bits)


def _generate_ml_dsa(bits: int) -> PrivateKey:
    """Generate an ML-DSA private key. ``bits`` selects the parameter set (44, 65 or otherwise 87) and is not a key
    size.
    """
    if bits == 44:
        return mldsa.MLDSA44PrivateKey.generate()
    return mldsa.MLDSA65PrivateKey.generate() if bits == 65 else mldsa.MLDSA87PrivateKey.generate()


_CLASSES: dict[str, tuple[type, ...]] = {
    "ec": (ec.EllipticCurvePublicKey, ec.EllipticCurvePrivateKey),
    "rsa": (rsa.RSAPublicKey, rsa.RSAPrivateKey),
    "ed25519": (ed25519.Ed25519PublicKey, ed25519.Ed25519PrivateKey),
    "mldsa": (object,),
}


@cache  # because ``isinstance`` takes a microsecond for these abstract classes
def _key_type_of_class(class_: type) -> str:
    return next(name for name, classes in _CLASSES.items() if issubclass(class_, classes))


def key_type_and_bits(key: PublicKey | PrivateKey) -> tuple[str, int]:
    """Return the type of ``key`` and its bits (0 for Ed25519)."""
    type_ = _key_type_of_class(type(key))
    if type_ == "ed25519":
        return type_, 0
    if type_ == "mldsa":
        return type_, next(bits for bits in ML_DSA if f"MLDSA{bits}" in type(key).__name__)
    return type_, key.key_size  # type: ignore[union-attr]  # mypy does not narrow by the name


def check_key(key: object, *, weak: bool = False) -> PublicKey:
    """Return ``key`` if it can be certified. Raises InvalidRequest if it is unsupported, or weak and ``weak`` is
    off.
    """
    if isinstance(key, ec.EllipticCurvePublicKey):
        if key.curve.name not in _CURVE_NAMES:
            raise InvalidRequest(f"unsupported curve {key.curve.name}: use P-224, P-256, P-384 or P-521")
        return key
    if isinstance(key, rsa.RSAPublicKey):
        if key.key_size < RSA_BITS[0] and not weak:
            raise InvalidRequest(f"RSA keys < 2048 bits are unsafe and not supported: got {key.key_size}")
        if key.key_size > RSA_BITS[-1]:
            raise InvalidRequest(f"RSA keys must have at most {RSA_BITS[-1]} bits: got {key.key_size}")
        return key
    if isinstance(key, PublicKey):
        return key
    raise InvalidRequest("unsupported kind of key: use RSA, EC, Ed25519 or ML-DSA")


def reject_pss_key(holder: x509.Certificate | x509.CertificateSigningRequest) -> None:
    """Raise InvalidRequest if the key in ``holder`` is restricted to PSS signatures (RFC 4055).

    The library loads such a key as an ordinary RSA key. OpenSSL would not pair a certificate for that with the private
    key, and would reject its PKCS #1 v1.5 signatures.
    """
    algorithm = holder.public_key_algorithm_oid  # type: ignore[union-attr]  # the stubs omit it for a CSR
    if algorithm == x509.PublicKeyAlgorithmOID.RSASSA_PSS:
        raise InvalidRequest(PSS_KEY_MESSAGE)


def certifiable_key(holder: x509.Certificate | x509.CertificateSigningRequest) -> PublicKey:
    """Return the key in ``holder`` for use in a new certificate. Raises InvalidRequest."""
    reject_pss_key(holder)
    return check_key(holder.public_key())


def pkcs8(key: PrivateKey) -> bytes:
    return key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())


def encode_private_key(key: PrivateKey, encoding: Encoding, *, as_pkcs8: bool) -> bytes:
    """Encode ``key`` for its owner, in PKCS #8 or in the traditional format of its type (PKCS #1, SEC 1)."""
    traditional = not as_pkcs8 and key_type_and_bits(key)[0] in ("rsa", "ec")
    return key.private_bytes(
        encoding, PrivateFormat.TraditionalOpenSSL if traditional else PrivateFormat.PKCS8, NoEncryption()
    )
