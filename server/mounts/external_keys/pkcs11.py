"""Keys in a PKCS #11 token."""

from typing import Any, override

from asn1crypto.algos import DigestInfo
from asn1crypto.core import Null
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicNumbers
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from pkcs11 import Attribute, KeyType, Mechanism, NoSuchKey, ObjectClass, Session
from pkcs11.util.ec import encode_ec_public_key, encode_ecdsa_signature

from ....common.errors import InvalidRequest
from ....framework.external_keys import Padding
from ....storage.seals import pkcs11_gcm
from ....storage.seals.pkcs11_key import HASHES
from ....storage.seals.pkcs11_token import Pkcs11Token
from .plugin import Host, KeySource, Settings, string_settings

_TOKEN_SETTINGS, _KEY_SETTINGS = ("lib", "pin", "serial", "slot", "token_label"), ("id", "label")


class Plugin(KeySource):
    def __init__(self, settings: Settings, host: Host) -> None:
        options = string_settings(settings, _TOKEN_SETTINGS)
        if (lib := options["lib"]) not in host.libraries:
            raise InvalidRequest(
                f'lib must be the name of a kms_library "pkcs11" in the server\'s configuration: {lib!r}'
            )
        slot, label, serial = options["slot"], options["token_label"], options["serial"]
        if not (serial or slot or label):
            raise InvalidRequest("one of token_label, serial and slot is required")
        try:
            number = int(slot, 0) if slot else None
        except ValueError:
            raise InvalidRequest(f"slot must be a number, not {slot!r}") from None
        self._token = Pkcs11Token(host.libraries[lib], options["pin"], slot=number, label=label, serial=serial)

    @override
    def check(self) -> None:
        with self._token.session():
            pass

    @override
    def key(self, settings: Settings) -> Pkcs11Key:
        """Return a handle for the key with the ``id`` or ``label`` in ``settings``. Raises InvalidRequest if both are
        missing, or if an ID that starts with ``0x`` is not hexadecimal.
        """
        options = string_settings(settings, _KEY_SETTINGS)
        id_, label = options["id"], options["label"]
        if not id_ and not label:
            raise InvalidRequest("id or label is required")
        try:
            return Pkcs11Key(self._token, bytes.fromhex(id_[2:]) if id_.startswith("0x") else id_.encode(), label)
        except ValueError:
            raise InvalidRequest("an id that begins with 0x must be hexadecimal") from None


class Pkcs11Key:
    def __init__(self, token: Pkcs11Token, id_: bytes, label: str) -> None:
        self._token, self._id, self._label = token, id_, label

    def public_key(self) -> bytes:
        """Return the RSA or EC public key as a DER SubjectPublicKeyInfo, or empty bytes for a symmetric key. Raises
        NoSuchKey if the token has neither.
        """
        with self._token.session() as session:
            try:
                key = self._find(session, ObjectClass.PUBLIC_KEY)
            except NoSuchKey as missing:
                try:
                    self._find(session, ObjectClass.SECRET_KEY)
                except NoSuchKey:
                    raise missing from None
                return b""
            if key.key_type == KeyType.EC:
                return encode_ec_public_key(key)
            if key.key_type != KeyType.RSA:
                raise InvalidRequest("the key must be an RSA, an EC or an AES key")
            exponent, modulus = (
                int.from_bytes(key[name], "big") for name in (Attribute.PUBLIC_EXPONENT, Attribute.MODULUS)
            )
            public = RSAPublicNumbers(exponent, modulus).public_key()
            return public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)

    def sign(self, digest: bytes, hash_: str, padding: Padding) -> bytes:
        """Sign ``digest``, which the hash function ``hash_`` produced, in the token. ``padding`` selects RSA-PSS or
        PKCS #1 v1.5, and is empty for ECDSA.
        """
        if padding and hash_ not in HASHES:
            raise InvalidRequest(f"RSA keys in a PKCS #11 token do not support {hash_}")
        with self._token.session() as session:
            key = self._find(session, ObjectClass.PRIVATE_KEY)
            if not padding:
                return encode_ecdsa_signature(key.sign(digest, mechanism=Mechanism.ECDSA))
            if padding == "pss":
                parameter = (*HASHES[hash_][1:], len(digest))
                return bytes(key.sign(digest, mechanism=Mechanism.RSA_PKCS_PSS, mechanism_param=parameter))
            algorithm = {"algorithm": hash_, "parameters": Null()}
            info = DigestInfo({"digest_algorithm": algorithm, "digest": digest}).dump()
            return bytes(key.sign(info, mechanism=Mechanism.RSA_PKCS))

    def encrypt(self, plaintext: bytes, associated_data: bytes) -> bytes:
        with self._token.session() as session:
            return pkcs11_gcm.encrypt(self._find(session, ObjectClass.SECRET_KEY), plaintext, associated_data)

    def decrypt(self, ciphertext: bytes, associated_data: bytes) -> bytes:
        with self._token.session() as session:
            return pkcs11_gcm.decrypt(self._find(session, ObjectClass.SECRET_KEY), ciphertext, associated_data)

    def decrypt_oaep(self, ciphertext: bytes) -> bytes:
        """Decrypt with the token's RSA private key, using OAEP with SHA-256."""
        with self._token.session() as session:
            key = self._find(session, ObjectClass.PRIVATE_KEY)
            parameter = (*HASHES["sha256"][1:], None)
            return bytes(key.decrypt(ciphertext, mechanism=Mechanism.RSA_PKCS_OAEP, mechanism_param=parameter))

    def _find(self, session: Session, object_class: ObjectClass) -> Any:
        """Return the token's object of this class with the key's label and ID. Raises NoSuchKey if there is none."""
        try:
            return session.get_key(object_class=object_class, label=self._label or None, id=self._id or None)
        except NoSuchKey:
            class_name = object_class.name.lower().replace("_", " ")
            raise NoSuchKey(f"the PKCS #11 token has no {class_name} {self._label or self._id.hex()!r}") from None
