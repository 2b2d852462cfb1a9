"""``derive-key/``: a key that two parties agree on without transmitting it (ECDH, NIST SP 800-56A)."""

from typing import Annotated

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ec import ECDH, EllipticCurvePrivateKey, EllipticCurvePublicKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from ...common.errors import InvalidRequest
from ...framework.messages import Request
from ...framework.params import Field
from ...framework.routes import update
from .keytypes import KEY_TYPES
from .named_key import Key, Version
from .store import KeyName, KeyStore


class Agreement(KeyName):
    base_key_name: Annotated[str, Field("Name of your own ECDSA key.")] = ""
    base_key_version: Annotated[int, Field("Version of that key; 0 is the latest.")] = 0
    peer_public_key: Annotated[str, Field("The other party's public key on the same curve, in PEM.")] = ""
    key_derivation_algorithm: Annotated[str, Field("Only ecdh is supported.")] = "ecdh"
    derived_key_type: Annotated[str, Field("The type of the new key, which must be a symmetric encryption key.")] = (
        "aes256-gcm96"
    )


class AgreementRoutes(KeyStore):
    @update("derive-key/{name}", not_in_vault=True)
    async def derive_key(self, req: Request, p: Agreement) -> None:
        """Derive a key from your own private key and another party's public key. The other party can derive the same
        key.

        The key is HKDF-SHA256 (RFC 5869), without salt and info, of the x coordinate of the shared point (ECDH). If a
        key with this name exists, the derived key becomes its next version.
        """
        if not p.peer_public_key:
            raise InvalidRequest("peer public key not provided")
        if p.key_derivation_algorithm != "ecdh":
            raise InvalidRequest(f"key derivation algorithm {p.key_derivation_algorithm[:64]} not supported")
        type_ = KEY_TYPES.get(p.derived_key_type)
        if type_ is None or not type_.supports_convergent:
            raise InvalidRequest(f"unknown key type {p.derived_key_type[:64]}")
        base = await self.require_key(req.storage, p.base_key_name, "specified base key not found")
        base.check_usable()
        number = base.select_version(p.base_key_version, "the base key")
        secret = _ecdh_shared_secret(base.versions[number], p.peer_public_key)
        version = self.version_from_material(type_, HKDF(hashes.SHA256(), type_.size, None, None).derive(secret))
        key = await self.find(req.storage, p.name)
        if key is None:
            key = Key(p.name, type_, {1: version}, imported_key=True)
        else:
            key.check_usable()
            if key.type is not type_:
                raise InvalidRequest(f"cannot add a version of type {type_.name} to a key of type {key.type.name}")
            key = key.with_version(version, imported=key.imported_key)
        self.save(req.storage, key)


def _ecdh_shared_secret(base: Version, peer_text: str) -> bytes:
    """Compute the ECDH shared secret with the peer's PEM public key. Raises InvalidRequest if the keys do not match."""
    if base.type.family != "ecdsa":
        raise InvalidRequest(f"base key type {base.type.name} does not support key agreement")
    private = base.private
    try:
        peer = load_pem_public_key(peer_text.encode())
    except ValueError, UnsupportedAlgorithm:
        raise InvalidRequest("failed to parse supplied peer public key PEM") from None
    if not isinstance(peer, EllipticCurvePublicKey) or not isinstance(private, EllipticCurvePrivateKey):
        raise InvalidRequest("supplied peer public key is not an ECDSA key")
    if peer.curve.name != private.curve.name:
        raise InvalidRequest(f"base private key type {base.type.name} does not match peer public key curve")
    return private.exchange(ECDH(), peer)
