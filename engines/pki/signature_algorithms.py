"""Signature algorithms for certificates, requests and CRLs."""

from collections.abc import Callable, Mapping
from typing import Any, cast

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.serialization import Encoding

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.concurrency.offload import run_external, run_in_thread
from ..external_keys import ExternalPrivateKey
from . import der
from .keypairs import ML_DSA, PrivateKey, PublicKey, key_type_and_bits

Builder = x509.CertificateBuilder | x509.CertificateSigningRequestBuilder | x509.CertificateRevocationListBuilder
Hash = hashes.SHA256 | hashes.SHA384 | hashes.SHA512
_HASHES: dict[int, Hash] = {256: hashes.SHA256(), 384: hashes.SHA384(), 512: hashes.SHA512()}
_HASH_BITS_BY_CURVE = {384: 384, 521: 512}


@record_class(frozen=True, slots=True)
class Algorithm:
    """A signature algorithm, with its name in the API and the type of key that can use it.

    ``hash`` is None for Ed25519 and ML-DSA, which have no choice of hash. ``rsa_padding`` is None except for RSA.
    """

    name: str
    key_type: str
    hash: Hash | None = None
    rsa_padding: padding.PKCS1v15 | padding.PSS | None = None


_ALGORITHMS = {
    entry.name: entry
    for entry in (
        *(Algorithm(f"SHA{bits}WithRSA", "rsa", hash_, padding.PKCS1v15()) for bits, hash_ in _HASHES.items()),
        *(
            Algorithm(f"SHA{bits}WithRSAPSS", "rsa", hash_, padding.PSS(padding.MGF1(hash_), hash_.digest_size))
            for bits, hash_ in _HASHES.items()
        ),
        *(Algorithm(f"ECDSAWithSHA{bits}", "ec", hash_) for bits, hash_ in _HASHES.items()),
        Algorithm("Ed25519", "ed25519"),
        *(Algorithm(f"MLDSA{size}", "mldsa") for size in ML_DSA),
    )
}


def check_signature_bits(bits: int) -> None:
    """Raise InvalidRequest if no supported hash has this size."""
    if bits and bits not in _HASHES:
        raise InvalidRequest(f"unsupported hash signature algorithm: {bits}")


def signature_warnings(fields: Mapping[str, Any]) -> list[str]:
    """Return a warning if the field ``signature_bits`` has no effect."""
    bits = fields.get("signature_bits", 0)
    return [] if not bits or bits in _HASHES else [f"signature_bits {bits} is not 256, 384 or 512, so 256 is used."]


def named_algorithm(key: PrivateKey | PublicKey, name: str) -> Algorithm:
    """Return the algorithm ``name``, ignoring case; if it is empty, the default of ``key``. Raises InvalidRequest."""
    if not name:
        return algorithm(key)
    normalized = name.lower().replace("pureed25519", "ed25519")
    match = next((candidate for candidate in _ALGORITHMS.values() if candidate.name.lower() == normalized), None)
    if match is None:
        raise InvalidRequest(f"Unknown signature algorithm value: valid values are {', '.join(_ALGORITHMS)}")
    if match.key_type != key_type_and_bits(key)[0]:
        raise InvalidRequest(
            f"unable to use issuer with a key of type {key_type_and_bits(key)[0]} to sign with {match.name}"
        )
    return match if match.key_type != "mldsa" else algorithm(key)


def algorithm(key: PrivateKey | PublicKey, bits: int = 0, *, pss: bool = False) -> Algorithm:
    """Return the signature algorithm for ``key``.

    For RSA, ``bits`` selects the hash, with SHA-256 as the fallback. For EC keys, the curve determines the hash.
    """
    type_, size = key_type_and_bits(key)
    if type_ == "ec":
        return _ALGORITHMS[f"ECDSAWithSHA{_HASH_BITS_BY_CURVE.get(size, 256)}"]
    if type_ == "ed25519":
        return _ALGORITHMS["Ed25519"]
    if type_ == "mldsa":
        return _ALGORITHMS[f"MLDSA{size}"]
    return _ALGORITHMS[f"SHA{bits if bits in _HASHES else 256}WithRSA{'PSS' if pss else ''}"]


def sign(builder: Builder, key: PrivateKey, algorithm: Algorithm) -> bytes:
    """Sign a certificate, a CSR or a CRL, and return it in DER."""
    return builder.sign(key, algorithm.hash, rsa_padding=algorithm.rsa_padding).public_bytes(Encoding.DER)


def sign_amended(template: bytes, content: bytes, key: PrivateKey, algorithm: Algorithm) -> bytes:
    """Sign ``content``, an amended TBSCertificate or TBSCertList that the builders cannot produce, and return the
    certificate or CRL in DER. ``template`` is the result of ``sign`` from which ``content`` was derived."""
    arguments: tuple[Any, ...] = ()
    if algorithm.hash is not None:
        arguments = (algorithm.rsa_padding, algorithm.hash) if algorithm.rsa_padding else (ec.ECDSA(algorithm.hash),)
    return der.with_signed_content(template, content, key.sign(content, *arguments))


def is_signed_by(
    key: PublicKey, signed: x509.Certificate | x509.CertificateSigningRequest | x509.CertificateRevocationList,
    content: bytes,
) -> bool:  # fmt: skip
    """Return whether the signature in ``signed`` is that of ``key`` over ``content``, the bytes as they were received.

    Raises one of ``PARSE_ERRORS`` if the algorithm is not supported, or is not for this type of key.
    """
    parameters = signed.signature_algorithm_parameters
    arguments: tuple[Any, ...] = ()
    if parameters is not None:
        arguments = (parameters,) if isinstance(parameters, ec.ECDSA) else (parameters, signed.signature_hash_algorithm)
    try:
        cast(Any, key).verify(signed.signature, content, *arguments)
    except InvalidSignature:
        return False
    return True


async def run_signing[**P, T](key: PrivateKey, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run ``work``, which signs a small object with ``key``. Only RSA and external keys need a thread."""
    if isinstance(key, ExternalPrivateKey) or key_type_and_bits(key)[0] == "rsa":
        return await run_signing_in_thread(key, work, *args, **kwargs)
    return work(*args, **kwargs)


async def run_signing_in_thread[**P, T](key: PrivateKey, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run ``work``, which signs with ``key``, in a thread. External keys have their own thread pool, so that a slow one
    does not delay local keys."""
    if isinstance(key, ExternalPrivateKey):
        return await run_external(work, *args, **kwargs)
    return await run_in_thread(work, *args, **kwargs)
