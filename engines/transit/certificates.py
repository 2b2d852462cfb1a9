"""``keys/NAME/csr`` and ``keys/NAME/set-certificate``: certificates for key pairs, issued by an external CA."""

from dataclasses import replace
from typing import Annotated, Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from ...common.errors import InvalidRequest
from ...framework.messages import Request
from ...framework.params import Field
from ...framework.routes import update
from .external import resolve_external_keys, thread_runner
from .named_key import Key, PrivateKey, Version
from .store import KeyName, KeyStore

MAX_CHAIN_LENGTH = 1 << 18
"""Maximum length of a PEM chain in characters: about eight times that of a dozen certificates."""
_EXTENSION_ERRORS = (TypeError, KeyError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType)
"""What ``cryptography`` raises for extensions that it cannot read, besides ValueError."""


class CsrParams(KeyName):
    version: Annotated[int, Field("Version of the key; by default the latest.")] = 0
    csr: Annotated[str, Field(
        "A certificate signing request in PEM to use as a template: all of it is copied except the key.",
    )] = ""  # fmt: skip


class ChainParams(KeyName):
    version: Annotated[int, Field("Version of the key that is certified; by default the latest.")] = 0
    certificate_chain: Annotated[str, Field("Certificates in PEM: first that of the key, then each issuer's.")] = ""


class CertificateRoutes(KeyStore):
    @update("keys/{name}/csr", writes=False)
    async def csr(self, req: Request, p: CsrParams) -> dict[str, Any]:
        """Create a certificate signing request (RFC 2986) for a key."""
        key = await resolve_external_keys(await self._require_signing_key(req, p.name), self.context.system)
        key.check_usable()
        version = _select_version(key, p, "could not create the csr")
        key.select_version(p.version, "signing")
        request = await thread_runner(key.type)(_build_csr, version.private, p.csr)
        return {"name": p.name, "type": key.type.name, "csr": request.public_bytes(Encoding.PEM).decode()}

    @update("keys/{name}/set-certificate")
    async def set_certificate(self, req: Request, p: ChainParams) -> dict[str, Any]:
        """Store the certificate chain of a key."""
        key = await self._require_signing_key(req, p.name)
        chain = _parse_chain(p.certificate_chain)
        version = _select_version(key, p, "failed to persist certificate chain")
        if problem := _chain_mismatch(chain, version):
            raise InvalidRequest(f"failed to persist certificate chain: {problem}")
        number = p.version or key.latest_version
        certified = replace(
            version, certificates=tuple(certificate.public_bytes(Encoding.DER) for certificate in chain)
        )
        self.save(req.storage, key.changed(versions={**key.versions, number: certified}))
        chain_text = dict.fromkeys(("certificate_chain", "certificate-chain"), p.certificate_chain)  # OpenBao, Vault
        return {"name": p.name, "type": key.type.name, **chain_text}

    async def _require_signing_key(self, req: Request, name: str) -> Key:
        """Return the key ``name``. Raises InvalidRequest unless it exists, can sign and is not derived."""
        key = await self.require_key(req.storage, name, f"key with provided name '{name}' not found")
        if not key.type.signs:
            raise InvalidRequest(f"key type '{key.type.name}' does not support signing")
        if key.derived:
            raise InvalidRequest("operation not supported for keys with derivation enabled")
        return key


def _select_version(key: Key, p: CsrParams | ChainParams, error_prefix: str) -> Version:
    """Return the requested key version, by default the latest. Raises InvalidRequest if it is missing or too old."""
    number = p.version if "version" in p.given else key.latest_version
    if number not in key.versions or number < key.min_decryption_version:
        raise InvalidRequest(f"{error_prefix}: no such key version")
    return key.versions[number]


def _build_csr(key: PrivateKey, template: str) -> x509.CertificateSigningRequest:
    """Create a CSR signed with ``key``, with the subject and extensions of the PEM CSR ``template`` unless it is empty.

    Raises InvalidRequest if it is malformed.
    """
    if not template:
        return x509.CertificateSigningRequestBuilder(x509.Name([])).sign(key, _hash_for_key(key))
    from ..pki import pem  # imported here because the engine is large
    from ..pki.lenient_der import PARSE_ERRORS, MalformedExtension, read_request

    try:
        parts = read_request(pem.request(template))
        parts.name.public_bytes()
    except (InvalidRequest, *PARSE_ERRORS):
        raise InvalidRequest("could not decode PEM CSR") from None
    if any(isinstance(extension.value, MalformedExtension) for extension in parts.extensions):
        raise InvalidRequest("could not create the csr: an extension is malformed")
    return x509.CertificateSigningRequestBuilder(parts.name, parts.extensions).sign(key, _hash_for_key(key))


def _hash_for_key(key: PrivateKey) -> hashes.SHA256 | hashes.SHA384 | hashes.SHA512 | None:
    """Choose a hash as strong as the key. None for Ed25519, which has its own."""
    if isinstance(key, Ed25519PrivateKey):
        return None
    if isinstance(key, EllipticCurvePrivateKey) and key.curve.key_size > 256:
        return hashes.SHA384() if key.curve.key_size == 384 else hashes.SHA512()
    return hashes.SHA256()


def _parse_chain(text: str) -> list[x509.Certificate]:
    """Parse a PEM certificate chain, without verifying it. Raises InvalidRequest if it is empty, too long or
    malformed.
    """
    if len(text) > MAX_CHAIN_LENGTH:
        raise InvalidRequest(f"the certificate chain must have at most {MAX_CHAIN_LENGTH} characters")
    if not text:
        raise InvalidRequest("provided certificate chain did not contain any valid PEM encoded certificate")
    try:
        return x509.load_pem_x509_certificates(text.encode())
    except ValueError:
        raise InvalidRequest("could not decode a PEM block in the certificate chain") from None


def _chain_mismatch(chain: list[x509.Certificate], version: Version) -> str:
    """Return why ``chain`` is not valid for this key version, or an empty string if it is."""
    leaf, last = chain[0], chain[-1]
    if _is_ca_certificate(leaf):
        return "certificate in the first element is not a valid leaf certificate"
    if len(chain) > 1 and not _is_ca_certificate(last):
        return "certificate in the last element is not a valid CA certificate"
    if _spki(leaf.public_key()) != _spki(version.public):
        return "leaf certificate public key does not match the selected key version"
    return ""


def _is_ca_certificate(certificate: x509.Certificate) -> bool:
    """Return whether the certificate's basic constraints mark it as a CA. Missing or malformed extensions count as
    False.
    """
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except (x509.ExtensionNotFound, ValueError, *_EXTENSION_ERRORS):
        return False


def _spki(key: Any) -> bytes:
    """Return a public key as a DER-encoded SubjectPublicKeyInfo."""
    spki: bytes = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return spki
