"""``export/`` and ``byok-export/``: keys in plaintext, or wrapped for another system."""

from typing import Annotated, Any

from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from pybase64 import b64encode_as_string

from ...common.errors import InvalidRequest, NotFound, existing
from ...framework.messages import Request
from ...framework.params import Field, Params
from ...framework.routes import read
from ...framework.wire import INT, NUMBER_OR_WORD
from . import key_material, key_wrapping
from .keytypes import EXTERNAL
from .named_key import Key, Version
from .store import KeyName, KeyStore

_PUBLIC_EXPORT_TYPES = ("public-key", "certificate-chain")
_EXPORT_TYPES = ("encryption-key", "signing-key", "hmac-key", "cmac-key", *_PUBLIC_EXPORT_TYPES)
_VERSION = Field(
    "Key version: a number, or latest. If omitted, all versions that can decrypt are exported.", NUMBER_OR_WORD
)


class ExportedKey(KeyName):
    type: Annotated[str, Field(f"What to export: {', '.join(_EXPORT_TYPES)}.")]
    version: Annotated[str, _VERSION] = ""
    format: Annotated[
        str,
        Field(
            "Output format: raw, or der or pem for PKCS #8 and SubjectPublicKeyInfo. By default, RSA keys are in PKCS "
            "#1, ECDSA keys in SEC 1, and their public keys in SubjectPublicKeyInfo, all in PEM. Symmetric and "
            "Ed25519 keys are raw bytes in base64."
        ),
    ] = ""


class WrappedKey(Params):
    destination: Annotated[str, Field("The RSA key whose public key wraps the exported key.")]
    source: Annotated[str, Field("The key to export.")]
    version: Annotated[str, _VERSION] = ""
    hash: Annotated[str, Field("Hash function of RSA-OAEP: SHA1, SHA224, SHA256, SHA384 or SHA512.")] = "SHA256"


class ExportRoutes(KeyStore):
    @read("export/{type}/{name}[/{version:some}]")
    async def export_key(self, req: Request, p: ExportedKey) -> dict[str, Any]:
        """Export an exportable key in plaintext, or the public key or certificate chain of any key.

        The type is encryption-key, signing-key, hmac-key, cmac-key, public-key or certificate-chain.
        """
        if p.type not in _EXPORT_TYPES:
            raise InvalidRequest(f"invalid export type: {p.type[:64]}")
        if p.format not in key_material.FORMATS:
            raise InvalidRequest(f"invalid format: {p.format[:64]}")
        key = existing(await self.find(req.storage, p.name))
        key.check_usable()
        if not key.exportable and p.type not in _PUBLIC_EXPORT_TYPES:
            raise InvalidRequest("private key material is not exportable")
        if key.type is EXTERNAL and p.type in ("encryption-key", "signing-key"):
            raise InvalidRequest(f"unknown key type {key.type.name} for export type {p.type}")
        if p.type == "encryption-key" and not key.type.encrypts:
            raise InvalidRequest("encryption not supported for the key")
        if p.type == "signing-key" and not key.type.signs:
            raise InvalidRequest("signing not supported for the key")
        if p.type == "cmac-key" and not key.type.name.endswith("-cmac"):
            raise InvalidRequest("CMAC not supported for the key")
        if p.type == "certificate-chain" and not key.type.signs:
            raise InvalidRequest("certificate chain not supported for keys that do not support signing")
        versions = _select_versions(key, p.version)
        return _export_data(
            key, {str(n): key_material.export_version(v, p.type, p.format) for n, v in versions.items()}
        )

    @read("byok-export/{destination}/{source}[/{version:some}]")
    async def export_wrapped_key(self, req: Request, p: WrappedKey) -> dict[str, Any]:
        """Export an exportable key, wrapped so that another system can import it.

        The destination is the wrapping key of that system. Import it here as a public key first.
        """
        padding = key_wrapping.oaep(p.hash)
        destination = await self.require_key(
            req.storage, p.destination, "no such destination key to export to", NotFound
        )
        source = await self.require_key(req.storage, p.source, "no such source key for export", NotFound)
        destination.check_usable("destination")
        source.check_usable("source")
        if not source.exportable or source.type is EXTERNAL:
            raise InvalidRequest("key is not exportable")
        if not destination.type.family:
            raise InvalidRequest(f"key wrapping is not supported for key type {destination.type.name}")
        recipient = destination.latest.public
        if not isinstance(recipient, RSAPublicKey):
            raise InvalidRequest("unsupported key type in use; must be a rsa key")
        return _export_data(source, {
            str(number): b64encode_as_string(key_wrapping.wrap(version.material, recipient, padding))
            for number, version in _select_versions(source, p.version).items()
            if version.material  # an imported public key has no private key to wrap
        })  # fmt: skip


def _select_versions(key: Key, version: str) -> dict[int, Version]:
    """Return the key versions that ``version`` selects: a number, ``latest``, or empty for all that can decrypt.

    Raises InvalidRequest if the version is invalid, missing or too old.
    """
    if not version:
        return {
            number: key_version for number, key_version in key.versions.items() if number >= key.min_decryption_version
        }
    if version == "latest":
        return {key.latest_version: key.latest}
    try:
        number = INT.parse(version)
    except ValueError:
        raise InvalidRequest("invalid key version") from None
    if number < key.min_decryption_version:
        raise InvalidRequest("version for export is below minimum decryption version")
    if number not in key.versions:
        raise InvalidRequest("version does not exist or cannot be found")
    return {number: key.versions[number]}


def _export_data(key: Key, keys: dict[str, str]) -> dict[str, Any]:
    return {"name": key.name, "type": key.type.name, "keys": keys}
