"""``sign/``."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Annotated, Any, ClassVar

from ...framework.base64text import decode, decode_input
from ...framework.errors import InvalidRequest
from ...framework.messages import Request, Response, with_warning
from ...framework.params import Field
from ...framework.routes import update
from ...framework.tools import OFF_LOOP
from . import batch, batch_fast_path
from .encryption import NO_CONTEXT
from .external import opened, thread
from .keytypes import KeyType
from .named_key import BAD_CONTEXT, Key, PrivateKey, Version, public_text
from .signing import Scheme, scheme
from .store import KeyName, Keys

_DERIVED_KEPT = 64  # contexts for each version of a key
_SLOW_CURVES = ("ecdsa-p384", "ecdsa-p521")
_DIGEST_AS_DATA = (
    "prehashed has no effect with Ed25519 keys: the input was signed as ordinary data, so the signature is valid for "
    "the digest and not for the original data. Vault rejects this request."
)


class SchemeParams(KeyName, batch.BatchParams):
    refused: ClassVar[Mapping[str, str]] = {batch.SIGNATURE_CONTEXT: batch.NO_SIGNATURE_CONTEXT}

    input: Annotated[str, Field("The data, in base64.", sensitive=True)] = ""
    context: Annotated[str, Field("Context in base64; required for derived keys.")] = ""
    hash_algorithm: Annotated[str, Field(
        "The hash function: sha1, sha2-224, -256 (default), -384 or -512, sha3-224, -256, -384 or -512; none for "
        "PKCS #1 v1.5 of prehashed data without the name of the hash function. Ignored by Ed25519.",
    )] = ""  # fmt: skip
    algorithm: Annotated[str, Field("Former name of hash_algorithm.", deprecated=True)] = ""
    urlalgorithm: Annotated[str, Field("The hash function, as part of the path.", path=True)] = ""
    signature_algorithm: Annotated[str, Field("For RSA keys: pss (default) or pkcs1v15.")] = ""
    marshaling_algorithm: Annotated[str, Field(
        "asn1, or jws for the encoding of JSON Web Signatures: base64url, with the two numbers of ECDSA concatenated.",
    )] = "asn1"  # fmt: skip
    salt_length: Annotated[str, Field(
        "Salt length for PSS: auto (as long as fits; any length in verification), hash (that of the hash), or bytes.",
    )] = "auto"  # fmt: skip
    prehashed: Annotated[bool, Field("Whether the data is already hashed.")] = False

    @property
    def hash_name(self) -> str:
        return self.urlalgorithm or self.hash_algorithm or self.algorithm or "sha2-256"

    @property
    def scheme(self) -> Scheme:
        return scheme(
            self.hash_name, self.signature_algorithm, self.marshaling_algorithm, self.salt_length, self.prehashed
        )


class Sign(SchemeParams):
    key_version: Annotated[int, Field("Version of the key to sign with; 0 is the latest.")] = 0


class SignRoutes(Keys):
    @update("sign/{name}[/{urlalgorithm:some}]", writes=False)
    async def sign(self, req: Request, p: Sign) -> Response | dict[str, Any]:
        """Sign data, or each item of a batch.

        RSA keys use PSS unless the request selects pkcs1v15. For derived Ed25519 keys, the answer includes the public
        key of the context.
        """
        how = p.scheme
        key = await self.need(req.storage, p.name, "signing key not found")
        if not key.type.signs:
            raise InvalidRequest(f"key type {key.type.name} does not support signing")
        how.check(key.type.family)
        result = await self._sign(await opened(key, self.context.system), how, p)
        return with_warning(result, _DIGEST_AS_DATA) if how.prehashed and key.type.family == "ed25519" else result

    async def _sign(self, key: Key, how: Scheme, p: Sign) -> Response | dict[str, Any]:
        if p.batch_input is not None:
            if not how.jws and (answer := await batch_fast_path.sign(key, p.key_version, p.batch_input)):
                return answer
            work = partial(_sign_item, key, how, p.key_version)
            return await batch.answer(p.batch_input, work, failure={"key_version": 0}, thread=thread(key.type))
        data = decode_input(p.input)
        if takes_long(key.type) or len(p.input) > OFF_LOOP:
            signed: dict[str, Any] = await thread(key.type)(sign, key, how, data, p.context, p.key_version)
            return signed
        return sign(key, how, data, p.context, p.key_version)


def takes_long(kind: KeyType) -> bool:
    """Whether signing with such a key takes longer than switching to a thread."""
    return kind.slow or kind.name in _SLOW_CURVES


def sign(key: Key, how: Scheme, data: bytes, context: str, asked: int, shown_as: str = "public_key") -> dict[str, Any]:
    """Sign ``data``, and return the signature and the version of the key that was used. For derived keys, the result
    also has the public key, in the field ``shown_as``. ``context`` is base64. ``asked`` is a version, or 0 for the
    latest. Raises InvalidRequest."""
    raw_context = decode(context, BAD_CONTEXT) if context else b""
    key.check_usable()
    number = key.version_for(asked, "signing")
    private = signer(key, key.versions[number], raw_context)
    answer = {"signature": f"vault:v{number}:{how.write(how.sign(private, data))}", "key_version": number}
    if key.derived:
        answer[shown_as] = public_text(private.public_key())
    return answer


def signer(key: Key, version: Version, context: bytes) -> PrivateKey:
    """The private key of a version; for derived keys, the one of the context. Raises InvalidRequest."""
    if not key.derived:
        return version.private
    if not context:
        raise InvalidRequest(f"error deriving key: {NO_CONTEXT}")
    kept: dict[bytes, PrivateKey] = version.kept
    found = kept.get(context)
    if found is None:
        if len(kept) >= _DERIVED_KEPT:
            kept.clear()
        found = kept[context] = version.signer(context)
    return found


def _sign_item(key: Key, how: Scheme, asked: int, item: batch.Item) -> dict[str, Any]:
    return sign(key, how, batch.input_of(item), batch.text(item, "context"), asked, "publickey")
