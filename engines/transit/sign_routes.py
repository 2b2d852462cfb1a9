"""``sign/``: signs data with a named key."""

from collections.abc import Mapping
from functools import partial
from typing import Annotated, Any, ClassVar

from ...common.errors import InvalidRequest
from ...framework.formats.base64text import decode, decode_input
from ...framework.leniency import vault_would_reject
from ...framework.messages import Request, Response, with_warning
from ...framework.params import Field
from ...framework.routes import update
from ...framework.toolkit.tools import THREAD_THRESHOLD_BYTES
from . import batch, batch_fast_path
from .encryption import MISSING_CONTEXT_MESSAGE
from .external import resolve_external_keys, thread_runner
from .keytypes import KeyType
from .named_key import BAD_CONTEXT, Key, PrivateKey, Version, public_text
from .signing import Scheme, parse_scheme
from .store import KeyName, KeyStore

_DERIVED_CACHE_SIZE = 64  # Cached contexts per key version.
_SLOW_CURVES = ("ecdsa-p384", "ecdsa-p521")
_PREHASHED_ED25519_WARNING = (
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
    algorithm: Annotated[str, Field("Former name of hash_algorithm.", deprecated=True, alias_of="hash_algorithm")] = ""
    urlalgorithm: Annotated[str, Field("The hash function, as part of the path.", path=True)] = ""
    signature_algorithm: Annotated[str, Field("For RSA keys: pss (default) or pkcs1v15.")] = ""
    marshaling_algorithm: Annotated[str, Field(
        "asn1, or jws for the encoding of JSON Web Signatures: base64url, with the two numbers of ECDSA concatenated.",
    )] = "asn1"  # fmt: skip
    salt_length: Annotated[str, Field(
        "Salt length for PSS: auto (the maximum when signing, any length when verifying), hash (the "
        "length of the hash), or a number of bytes.",
    )] = "auto"  # fmt: skip
    prehashed: Annotated[
        bool,
        Field(
            "Whether the data is already hashed. For RSA, the digest must be from hash_algorithm. Ed25519 signs it as "
            "ordinary data."
        ),
    ] = False

    def compare_with_vault(self, key: Key) -> None:
        """Record the options that Caveau ignores for an Ed25519 key, and that Vault rejects."""
        has_options = self.prehashed or self.hash_name in ("sha2-512", "none")
        reason = "an Ed25519 key takes neither prehashed nor this hash_algorithm"
        vault_would_reject(reason, when=has_options and key.type.family == "ed25519")

    @property
    def hash_name(self) -> str:
        return self.urlalgorithm or self.hash_algorithm or self.algorithm or "sha2-256"

    @property
    def scheme(self) -> Scheme:
        """The signature scheme that the request's hash, signature algorithm, marshaling, salt length and ``prehashed``
        parameters select.
        """
        return parse_scheme(
            self.hash_name, self.signature_algorithm, self.marshaling_algorithm, self.salt_length, self.prehashed
        )


class Sign(SchemeParams):
    key_version: Annotated[int, Field("Version of the key to sign with; 0 is the latest.")] = 0


class SignRoutes(KeyStore):
    @update("sign/{name}[/{urlalgorithm:some}]", writes=False)
    async def sign(self, req: Request, p: Sign) -> Response | dict[str, Any]:
        """Sign data, or each item of a batch.

        RSA keys use PSS unless the request selects pkcs1v15. For derived Ed25519 keys, the response includes the public
        key for the context.
        """
        signature_scheme = p.scheme
        key = await self.require_key(req.storage, p.name, "signing key not found")
        if not key.type.signs:
            raise InvalidRequest(f"key type {key.type.name} does not support signing")
        signature_scheme.check(key.type.family)
        p.compare_with_vault(key)
        result = await self._sign(await resolve_external_keys(key, self.context.system), signature_scheme, p)
        return (
            with_warning(result, _PREHASHED_ED25519_WARNING)
            if signature_scheme.prehashed and key.type.family == "ed25519"
            else result
        )

    async def _sign(self, key: Key, signature_scheme: Scheme, p: Sign) -> Response | dict[str, Any]:
        """Sign the request's input or batch with a local key. Slow or large operations run in a thread."""
        if p.batch_input is not None:
            if not signature_scheme.jws and (
                batch_data := await batch_fast_path.sign(key, p.key_version, p.batch_input)
            ):
                return batch_data
            work = partial(_sign_item, key, signature_scheme, p.key_version)
            return await batch.process_batch(
                p.batch_input, work, failure={"key_version": 0}, thread=thread_runner(key.type)
            )
        data = decode_input(p.input)
        if is_slow_to_sign(key.type) or len(p.input) > THREAD_THRESHOLD_BYTES:
            signed: dict[str, Any] = await thread_runner(key.type)(
                sign, key, signature_scheme, data, p.context, p.key_version
            )
            return signed
        return sign(key, signature_scheme, data, p.context, p.key_version)


def is_slow_to_sign(kind: KeyType) -> bool:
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
    number = key.select_version(requested_version, "signing")
    private = signing_key(key, key.versions[number], raw_context)
    result = {
        "signature": f"vault:v{number}:{signature_scheme.encode_signature(signature_scheme.sign(private, data))}",
        "key_version": number,
    }
    if key.derived:
        result[public_key_field] = public_text(private.public_key())
    return result


def signing_key(key: Key, version: Version, context: bytes) -> PrivateKey:
    """Return the private key of a version, derived for ``context`` if the key is derived. Raises InvalidRequest."""
    if not key.derived:
        return version.private
    if not context:
        raise InvalidRequest(f"error deriving key: {MISSING_CONTEXT_MESSAGE}")
    cache: dict[bytes, PrivateKey] = version.cache
    private = cache.get(context)
    if private is None:
        if len(cache) >= _DERIVED_CACHE_SIZE:
            cache.clear()
        private = cache[context] = version.derive_signing_key(context)
    return private


def _sign_item(key: Key, signature_scheme: Scheme, requested_version: int, item: batch.Item) -> dict[str, Any]:
    """Sign the ``input`` of one batch item, using its ``context`` for key derivation, and return its result with the
    signature.
    """
    return sign(
        key, signature_scheme, batch.item_input(item), batch.text_field(item, "context"), requested_version, "publickey"
    )
