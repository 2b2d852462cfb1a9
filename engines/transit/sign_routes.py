"""``sign/``: signs data with a named key."""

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

_DERIVED_KEPT = 64  # Cached contexts per key version.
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

        RSA keys use PSS unless the request selects pkcs1v15. For derived Ed25519 keys, the response includes the public
        key for the context.
        """
        signature_scheme = p.scheme
        key = await self.need(req.storage, p.name, "signing key not found")
        if not key.type.signs:
            raise InvalidRequest(f"key type {key.type.name} does not support signing")
        signature_scheme.check(key.type.family)
        result = await self._sign(await opened(key, self.context.system), signature_scheme, p)
        return (
            with_warning(result, _DIGEST_AS_DATA)
            if signature_scheme.prehashed and key.type.family == "ed25519"
            else result
        )

    async def _sign(self, key: Key, signature_scheme: Scheme, p: Sign) -> Response | dict[str, Any]:
        if p.batch_input is not None:
            if not signature_scheme.jws and (
                batch_data := await batch_fast_path.sign(key, p.key_version, p.batch_input)
            ):
                return batch_data
            work = partial(_sign_item, key, signature_scheme, p.key_version)
            return await batch.answer(p.batch_input, work, failure={"key_version": 0}, thread=thread(key.type))
        data = decode_input(p.input)
        if takes_long(key.type) or len(p.input) > OFF_LOOP:
            signed: dict[str, Any] = await thread(key.type)(sign, key, signature_scheme, data, p.context, p.key_version)
            return signed
        return sign(key, signature_scheme, data, p.context, p.key_version)


def takes_long(kind: KeyType) -> bool:
    """Return whether signing with this key type takes longer than handing the work to a thread."""
    return kind.slow or kind.name in _SLOW_CURVES


def sign(
    key: Key,
    signature_scheme: Scheme,
    data: bytes,
    context: str,
    requested_version: int,
    public_key_field: str = "public_key",
) -> dict[str, Any]:
    """Sign ``data``, and return the signature and the key version that was used. Raises InvalidRequest.

    For derived keys, the result also has the public key, in ``public_key_field``. ``context`` is base64, and
    ``requested_version`` is 0 for the latest version.
    """
    raw_context = decode(context, BAD_CONTEXT) if context else b""
    key.check_usable()
    number = key.version_for(requested_version, "signing")
    private = signer(key, key.versions[number], raw_context)
    result = {
        "signature": f"vault:v{number}:{signature_scheme.write(signature_scheme.sign(private, data))}",
        "key_version": number,
    }
    if key.derived:
        result[public_key_field] = public_text(private.public_key())
    return result


def signer(key: Key, version: Version, context: bytes) -> PrivateKey:
    """Return the private key of a version, derived for ``context`` if the key is derived. Raises InvalidRequest."""
    if not key.derived:
        return version.private
    if not context:
        raise InvalidRequest(f"error deriving key: {NO_CONTEXT}")
    cache: dict[bytes, PrivateKey] = version.kept
    private = cache.get(context)
    if private is None:
        if len(cache) >= _DERIVED_KEPT:
            cache.clear()
        private = cache[context] = version.signer(context)
    return private


def _sign_item(key: Key, signature_scheme: Scheme, requested_version: int, item: batch.Item) -> dict[str, Any]:
    return sign(
        key, signature_scheme, batch.input_of(item), batch.text(item, "context"), requested_version, "publickey"
    )
