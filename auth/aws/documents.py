"""EC2 instance identity documents, which Amazon signs with PKCS #7 (RFC 5652) or with a detached signature."""

import hashlib
import hmac
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Self

import orjson
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.dsa import DSAPublicKey
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15

from ...common.clock import parse_rfc3339
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.formats.base64text import decode
from .certificates import Key

_MAX_ENCODED_LENGTH = 16 << 10  # In characters.
_HASHES: Mapping[str, Callable[[], hashes.HashAlgorithm]] = {
    "sha1": hashes.SHA1,
    "sha256": hashes.SHA256,
    "sha384": hashes.SHA384,
    "sha512": hashes.SHA512,
}


@record_class(frozen=True, slots=True)
class Document:
    """The fields of an instance identity document. ``pending`` is the Unix time at which the instance last started."""

    instance: str
    ami: str
    account: str
    region: str
    pending: float

    @classmethod
    def parse(cls, raw: bytes) -> Self:
        """Parse a document whose signature has been verified. Raises InvalidRequest if it is malformed."""
        try:
            fields = orjson.loads(raw)
            instance, ami, account, region = (fields[name] for name in ("instanceId", "imageId", "accountId", "region"))
            if not all(isinstance(text, str) and text for text in (instance, ami, account, region)):
                raise ValueError
            return cls(instance, ami, account, region, parse_rfc3339(fields["pendingTime"]))
        except ValueError, KeyError, TypeError, AttributeError:
            raise InvalidRequest("the signed data is not an instance identity document") from None


def verify_detached(identity: str, signature: str, keys: Sequence[Key]) -> Document:
    """Verify a document against its detached RSA signature, both in base64, and return it.

    Raises InvalidRequest if verification fails.
    """
    document = _decode_base64(identity, "the instance identity document")
    raw_signature = _decode_base64(signature, "the SHA256 RSA signature of the instance identity document")
    if not _is_valid_signature(keys, raw_signature, document, "sha256"):
        raise InvalidRequest("instance identity verification using SHA256 RSA signature is unsuccessful")
    return Document.parse(document)


def verify_pkcs7(text: str, keys: Sequence[Key]) -> Document:
    """Verify a base64 PKCS #7 message and return the document in it. Raises InvalidRequest if verification fails."""
    from asn1crypto import cms  # also reads BER, which Amazon sends

    try:
        message = cms.ContentInfo.load(_decode_base64(text, "the PKCS#7 signature"))
        if message["content_type"].native != "signed_data":
            raise ValueError
        document = message["content"]["encap_content_info"]["content"].native
        signers = [_parse_signer_info(signer, document) for signer in message["content"]["signer_infos"]]
    except ValueError, TypeError, LookupError, RecursionError:
        raise InvalidRequest("failed to parse the PKCS#7 signature") from None
    if len(signers) != 1 or not _is_valid_signature(keys, *signers[0]):
        raise InvalidRequest("failed to verify the signature")
    return Document.parse(document)


def _parse_signer_info(signer: Any, document: bytes) -> tuple[bytes, bytes, str]:
    """Return the signature of a PKCS #7 SignerInfo, the signed bytes, and the name of the hash function.

    Raises ValueError if the hash is unsupported or the signed digest does not match ``document``.
    """
    digest = signer["digest_algorithm"]["algorithm"].native
    signature: bytes = signer["signature"].native
    if digest not in _HASHES or not isinstance(document, bytes):
        raise ValueError
    attributes = signer["signed_attrs"]
    if not attributes:
        return signature, document, digest
    digests = [attribute["values"].native for attribute in attributes if attribute["type"].native == "message_digest"]
    if len(digests) != 1 or not hmac.compare_digest(digests[0][0], hashlib.new(digest, document).digest()):
        raise ValueError
    return signature, attributes.untag().dump(force=True), digest


def _is_valid_signature(keys: Sequence[Key], signature: bytes, message: bytes, digest: str) -> bool:
    """Return whether any of the keys verifies the signature.

    RSA with SHA-1, which mocks of EC2 use, can only succeed with a certificate that the operator registered: the
    built-in RSA keys verify only detached signatures, whose hash is always SHA-256.
    """
    algorithm = _HASHES[digest]()
    for key in keys:
        try:
            if isinstance(key, DSAPublicKey):
                key.verify(signature, message, algorithm)
            else:
                key.verify(signature, message, PKCS1v15(), algorithm)
            return True
        except InvalidSignature:
            continue
    return False


def _decode_base64(text: str, description: str) -> bytes:
    """Decode a base64 login parameter. Raises InvalidRequest, naming it as ``description``, if it is too long or
    malformed.
    """
    if len(text) > _MAX_ENCODED_LENGTH:
        raise InvalidRequest(f"{description} is too long")
    return decode(text.strip(), f"failed to base64 decode {description}")
