"""Encryption with a key in a PKCS #11 token. All supported mechanisms detect a changed ciphertext."""

import os
from dataclasses import asdict, replace
from typing import Any, Self, override
from urllib.parse import parse_qsl, urlencode

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicNumbers
from pkcs11 import (
    MGF,
    Attribute,
    KeyType,
    Mechanism,
    MechanismFlag,
    NoSuchKey,
    ObjectClass,
    PKCS11Error,
    Session,
)

from ...common.records import record_class
from . import WrongSealKey, pkcs11_gcm

GCM, CBC, OAEP = "AES_GCM", "AES_CBC_PAD", "RSA_PKCS_OAEP"
HASHES = {
    "sha1": (hashes.SHA1(), Mechanism.SHA_1, MGF.SHA1),  # noqa: S303 # safe in OAEP, and all that some modules have
    "sha224": (hashes.SHA224(), Mechanism.SHA224, MGF.SHA224),
    "sha256": (hashes.SHA256(), Mechanism.SHA256, MGF.SHA256),
    "sha384": (hashes.SHA384(), Mechanism.SHA384, MGF.SHA384),
    "sha512": (hashes.SHA512(), Mechanism.SHA512, MGF.SHA512),
}
_MECHANISMS_BY_CODE = {0x1087: GCM, 0x1085: CBC, 0x0009: OAEP}
_IV_SIZE, _MAC_SIZE = 16, 32


@record_class(frozen=True, slots=True, kw_only=True)
class KeySpec:
    """Identifies an encryption key in a token, and the mechanism to use. ``id`` and ``hmac_id`` are in hex.

    ``hash`` is the hash function for OAEP. ``hmac_label`` is the label of the key that authenticates ``AES_CBC_PAD``
    ciphertexts.
    """

    label: str = ""
    id: str = ""
    mechanism: str = ""
    hash: str = ""
    hmac_label: str = ""
    hmac_id: str = ""

    @override
    def __str__(self) -> str:
        return urlencode({name: value for name, value in asdict(self).items() if value})

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse the string form that is stored with a wrapped value. Raises WrongSealKey if it has unknown fields."""
        try:
            return cls(**dict(parse_qsl(text)))
        except TypeError:
            raise WrongSealKey("the value was wrapped by a newer Caveau") from None

    def resolve(self, session: Session, *, generate: bool) -> Self:
        """Return a copy whose mechanism suits the key in the token, unless one was configured.

        With ``generate``, an AES key is created if there is none.
        """
        aes = self.mechanism or (CBC if self.hmac_label else GCM)
        if aes != OAEP:
            try:
                _find_key(session, ObjectClass.SECRET_KEY, self.label, self.id)
                return replace(self, mechanism=aes, hash="")
            except NoSuchKey:
                if generate:
                    self._generate(session)
                    return replace(self, mechanism=aes, hash="")
                if self.mechanism:
                    raise
        return replace(self, mechanism=OAEP, hmac_label="", hmac_id="")

    def _generate(self, session: Session) -> None:
        """Generate the AES key in the token, and the HMAC key if one is configured."""
        session.generate_key(KeyType.AES, 256, label=self.label, id=_decode_id(self.id), store=True)
        if self.hmac_label:
            signs = MechanismFlag.SIGN | MechanismFlag.VERIFY
            session.generate_key(
                KeyType.GENERIC_SECRET,
                256,
                label=self.hmac_label,
                id=_decode_id(self.hmac_id),
                store=True,
                capabilities=signs,
            )

    def encrypt(self, session: Session, plaintext: bytes) -> bytes:
        """Encrypt with this key's mechanism: RSA-OAEP in software with the token's public key, or AES-GCM or AES-CBC in
        the token. The output of AES-CBC is its HMAC, IV and ciphertext.
        """
        if self.mechanism == OAEP:  # in software, since many modules cannot do this
            public = _find_key(session, ObjectClass.PUBLIC_KEY, self.label, self.id)
            exponent, modulus = public[Attribute.PUBLIC_EXPONENT], public[Attribute.MODULUS]
            numbers = RSAPublicNumbers(int.from_bytes(exponent, "big"), int.from_bytes(modulus, "big"))
            algorithm = HASHES[self.hash][0]
            return numbers.public_key().encrypt(plaintext, padding.OAEP(padding.MGF1(algorithm), algorithm, None))
        key = _find_key(session, ObjectClass.SECRET_KEY, self.label, self.id)
        if self.mechanism == GCM:
            return pkcs11_gcm.encrypt(key, plaintext)
        iv = os.urandom(_IV_SIZE)
        body = iv + key.encrypt(plaintext, mechanism=Mechanism.AES_CBC_PAD, mechanism_param=iv)
        return bytes(self._hmac_key(session).sign(body, mechanism=Mechanism.SHA256_HMAC) + body)

    def decrypt(self, session: Session, ciphertext: bytes) -> bytes:
        """Decrypt what ``encrypt`` returned. Raises WrongSealKey."""
        object_class = ObjectClass.PRIVATE_KEY if self.mechanism == OAEP else ObjectClass.SECRET_KEY
        try:
            key = _find_key(session, object_class, self.label, self.id)
        except NoSuchKey as error:
            raise WrongSealKey(str(error)) from None
        if self.mechanism == CBC:
            mac, ciphertext = ciphertext[:_MAC_SIZE], ciphertext[_MAC_SIZE:]
            if not self._hmac_key(session).verify(ciphertext, mac, mechanism=Mechanism.SHA256_HMAC):
                raise WrongSealKey
        try:
            if self.mechanism == GCM:
                return pkcs11_gcm.decrypt(key, ciphertext)
            parameter: Any = ciphertext[:_IV_SIZE]
            if self.mechanism == CBC:
                ciphertext = ciphertext[_IV_SIZE:]
            else:
                parameter = (*HASHES[self.hash][1:], None)
            return bytes(key.decrypt(ciphertext, mechanism=Mechanism[self.mechanism], mechanism_param=parameter))
        except PKCS11Error as error:  # the error differs between modules
            raise WrongSealKey(f"the PKCS #11 token failed to decrypt the value: {type(error).__name__}") from None

    def _hmac_key(self, session: Session) -> Any:
        return _find_key(session, ObjectClass.SECRET_KEY, self.hmac_label, self.hmac_id)


def parse_mechanism(text: str) -> str:
    """Return the name of a mechanism that is given by name or number. Raises ValueError."""
    name = text.upper().removeprefix("CKM_")
    if name[:1].isdigit():
        name = _MECHANISMS_BY_CODE.get(int(name, 0), name)
    if name and name not in _MECHANISMS_BY_CODE.values():
        raise ValueError(f"mechanism must be one of {', '.join(_MECHANISMS_BY_CODE.values())}, not {text}")
    return name


def _find_key(session: Session, object_class: ObjectClass, label: str, id_: str) -> Any:
    """Return the token's key with this class, label and hex ID. Raises NoSuchKey if there is none."""
    try:
        return session.get_key(object_class=object_class, label=label or None, id=_decode_id(id_))
    except NoSuchKey:
        raise NoSuchKey(
            f"the PKCS #11 token has no {object_class.name.lower().replace('_', ' ')} {label or id_!r}"
        ) from None


def _decode_id(text: str) -> bytes | None:
    return bytes.fromhex(text) if text else None
