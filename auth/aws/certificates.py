"""The certificates that verify EC2 instance identity documents (``config/certificate/NAME``).

Those of most regions are built in (docs.aws.amazon.com/AWSEC2/latest/UserGuide/regions-certs.html).
"""

from pathlib import Path
from typing import Annotated, Any

import orjson
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.dsa import DSAPublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

from ...common.errors import InvalidRequest, NotFound
from ...framework import Engine, Field, Params, Request, delete, list_, read, update
from ...framework.formats.base64text import decode_text
from ...framework.listing import list_response
from ...framework.memo import Memo
from ...framework.params import PageParams
from ...framework.storage import ReadView

Key = DSAPublicKey | RSAPublicKey

_TYPES = ("pkcs7", "identity")


def _parse_public_key(pem: str) -> Key:
    """Return the public key of a PEM certificate. Raises InvalidRequest unless it is a DSA or RSA certificate."""
    try:
        key = x509.load_pem_x509_certificate(pem.strip().encode()).public_key()
    except ValueError:
        raise InvalidRequest("invalid aws_public_cert: expected a single PEM-encoded certificate") from None
    if not isinstance(key, Key):
        raise InvalidRequest("invalid aws_public_cert: its key is neither DSA nor RSA")
    return key


def _load_builtin_keys() -> dict[str, list[Key]]:
    """Load the public keys of Amazon's bundled certificates, grouped by the document type that they verify."""
    keys: dict[str, list[Key]] = {kind: [] for kind in _TYPES}
    text = Path(__file__).with_name("certificates.pem").read_text("ascii")
    for certificate in x509.load_pem_x509_certificates(text.encode()):
        key = certificate.public_key()
        assert isinstance(key, Key)
        keys["pkcs7" if isinstance(key, DSAPublicKey) else "identity"].append(key)
    return keys


_BUILTIN_KEYS = _load_builtin_keys()


class CertificateName(Params):
    cert_name: Annotated[str, Field("Name of the certificate.")]


class CertificateParams(CertificateName):
    aws_public_cert: Annotated[str, Field("PEM-encoded certificate, optionally base64-encoded.")] = ""
    type: Annotated[
        str,
        Field(
            "Certificate type: pkcs7 verifies the pkcs7 and rsa2048 documents, and identity verifies signature.",
            form_choices=("pkcs7", "identity"),
        ),
    ] = "pkcs7"


class Certificates(Engine):
    """Endpoints for additional AWS public certificates."""

    _key_cache = Memo(lambda key, raw: _parse_public_key(orjson.loads(raw)["aws_public_cert"]), 1000)

    async def keys(self, storage: ReadView, kind: str) -> list[Key]:
        """Return the built-in and registered public keys that verify documents of the type ``kind``."""
        keys = list(_BUILTIN_KEYS[kind])
        for name in await storage.list("certificate/"):
            raw = await storage.get(f"certificate/{name}")
            if raw is not None and orjson.loads(raw)["type"] == kind:
                keys.append(self._key_cache(f"{self.context.uuid}/{name}", raw))
        return keys

    @list_("config/certificates")
    async def list_certificates(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the registered certificates."""
        return await list_response(req, "certificate/", p)

    @read("config/certificate/{cert_name}")
    async def read_certificate(self, req: Request, p: CertificateName) -> dict[str, Any]:
        """Read a registered certificate."""
        raw = await req.storage.get(f"certificate/{p.cert_name}")
        if raw is None:
            raise NotFound
        certificate: dict[str, Any] = orjson.loads(raw)
        return certificate

    @update("config/certificate/{cert_name}")
    async def write_certificate(self, req: Request, p: CertificateParams) -> None:
        """Register an AWS public certificate, for example for a new region."""
        if not p.aws_public_cert:
            raise InvalidRequest("missing aws_public_cert")
        kind, pem = p.type.lower(), decode_text(p.aws_public_cert)
        if kind not in _TYPES:
            raise InvalidRequest(f'invalid certificate type "{p.type[:64]}"')
        if not isinstance(_parse_public_key(pem), RSAPublicKey) and kind == "identity":
            raise InvalidRequest('a certificate of type "identity" must have an RSA key')
        req.storage.put(f"certificate/{p.cert_name}", orjson.dumps({"aws_public_cert": pem, "type": kind}))

    @delete("config/certificate/{cert_name}")
    async def delete_certificate(self, req: Request, p: CertificateName) -> None:
        """Delete a registered certificate."""
        req.storage.delete(f"certificate/{p.cert_name}")
