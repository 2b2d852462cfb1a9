"""``encrypt/``, ``decrypt/``, ``rewrap/`` and ``datakey/``.

These routes write nothing, except when ``encrypt/`` creates a key, so standby nodes serve them too.
"""

import secrets
from functools import partial
from types import NoneType
from typing import Annotated, Any

from pybase64 import b64encode_as_string

from ...common.errors import InvalidRequest, PermissionDenied
from ...framework.formats.base64text import decode
from ...framework.leniency import is_compared_with_vault, vault_would_reject
from ...framework.messages import NOT_ASKED, Request, Response
from ...framework.params import Field
from ...framework.routes import update
from ...framework.storage import View
from ...framework.toolkit.kv_backend import noop_handler
from ...framework.wire import INT
from . import batch, batch_fast_path
from .encryption import get_cipher
from .external import resolve_external_keys, thread_runner
from .keys import KeyRoutes
from .keytypes import EXTERNAL, key_type
from .named_key import BAD_CONTEXT, Key, encode_versioned
from .store import KeyName

_NO_PLAINTEXT, _NO_CIPHERTEXT = "missing plaintext to encrypt", "missing ciphertext to decrypt"
_PKCS1V15 = "pkcs1v15"
_ITEM_TEXTS = ("plaintext", "ciphertext", "context", "nonce", "associated_data", "reference")
_NONCE_REASON = "the key does not take a nonce"
DATA_KEY_BITS = (128, 256, 512)

_CONTEXT = Field("Context in base64; required for derived keys.")
_DATA = Field("Additional authenticated data in base64. It is not encrypted, but decryption requires it.")
_VERSION = Field("Version of the key to encrypt with; 0 is the latest.")
_PADDING = Field("Padding scheme for RSA keys: oaep (default), or pkcs1v15 for legacy applications.")


class Encrypt(KeyName, batch.PartialParams):
    plaintext: Annotated[str, Field("Base64-encoded plaintext to encrypt.", sensitive=True)] = ""
    context: Annotated[str, _CONTEXT] = ""
    associated_data: Annotated[str, _DATA] = ""
    key_version: Annotated[int, _VERSION] = 0
    padding_scheme: Annotated[str, _PADDING] = ""
    type: Annotated[str, Field("Type of the key, if it does not exist and is created.")] = "aes256-gcm96"
    convergent_encryption: Annotated[bool, Field("Whether a key that is created is for convergent encryption.")] = False


class Decrypt(KeyName, batch.PartialParams):
    ciphertext: Annotated[str, Field("The ciphertext, as encrypt returned it.")] = ""
    context: Annotated[str, _CONTEXT] = ""
    associated_data: Annotated[str, _DATA] = ""
    padding_scheme: Annotated[str, _PADDING] = ""


class Rewrap(KeyName, batch.BatchParams):
    ciphertext: Annotated[str, Field("The ciphertext, as encrypt returned it.")] = ""
    context: Annotated[str, _CONTEXT] = ""
    key_version: Annotated[int, _VERSION] = 0
    decrypt_padding_scheme: Annotated[str, _PADDING] = ""
    encrypt_padding_scheme: Annotated[str, _PADDING] = ""


class DataKey(KeyName):
    plaintext: Annotated[
        str,
        Field(
            "plaintext to return the data key both in plaintext and encrypted, or wrapped to return it only encrypted."
        ),
    ]
    bits: Annotated[int, Field("Length of the key: 128, 256 or 512 bits.")] = 256
    context: Annotated[str, _CONTEXT] = ""
    associated_data: Annotated[str, _DATA] = ""
    key_version: Annotated[int, _VERSION] = 0
    padding_scheme: Annotated[str, _PADDING] = ""


class CipherRoutes(KeyRoutes):
    @update("encrypt/{name}", exists="existing", writes=False)
    async def encrypt(self, req: Request, p: Encrypt) -> Response | dict[str, Any]:
        """Encrypt data, or each item of a batch.

        If the key does not exist, it is created, provided that the token has the create capability for this path. If
        the request has a context, the new key is a derived one.
        """
        _compare_with_vault(req, p.batch_input)
        key: Key | None = req.existing
        if key is NOT_ASKED:
            key = await self.find(req.storage, p.name)
        if p.batch_input is not None:
            if key is not None and (data := await batch_fast_path.encrypt(key, p.batch_input)):
                return data
            batch.require_field(p.batch_input, "plaintext", _NO_PLAINTEXT)
            derived = _have_contexts(p.batch_input)
            key = await resolve_external_keys(
                key or await self._upsert_key(req, p, derived=derived), self.context.system
            )
            return await batch.process_batch(
                p.batch_input, partial(_encrypt_item, key), code=p.partial_failure_response_code,
                thread=thread_runner(key.type) if key.type is EXTERNAL else None,
            )  # fmt: skip
        if "plaintext" not in p.given:
            raise InvalidRequest(_NO_PLAINTEXT)
        key = key or await self._upsert_key(req, p, derived=bool(p.context))
        return await self._encrypt(key, decode(p.plaintext), p)

    async def existing(self, req: Request, p: KeyName) -> Key | None:
        """Look up the key for the existence check of ``encrypt/``, which decides between create and update."""
        return await self.find(req.storage, p.name)

    @update("decrypt/{name}", writes=False)
    async def decrypt(self, req: Request, p: Decrypt) -> Response | dict[str, Any]:
        """Decrypt a ciphertext, or each item of a batch."""
        _compare_with_vault(req, p.batch_input)
        if p.batch_input is None and not p.ciphertext:
            raise InvalidRequest(_NO_CIPHERTEXT)
        key = await resolve_external_keys(await self.require_key(req.storage, p.name), self.context.system)
        if p.batch_input is not None:
            if data := await batch_fast_path.decrypt(key, p.batch_input):
                return data
            batch.require_field(p.batch_input, "ciphertext", _NO_CIPHERTEXT)
            return await batch.process_batch(
                p.batch_input, partial(_decrypt_item, key), code=p.partial_failure_response_code,
                failure={"plaintext": ""}, thread=thread_runner(key.type) if key.type.slow else None,
            )  # fmt: skip
        _check_padding(key, p.padding_scheme)
        arguments = key, p.ciphertext, p.context, p.associated_data, p.padding_scheme
        plaintext = await thread_runner(key.type)(decrypt, *arguments) if key.type.slow else decrypt(*arguments)
        return {"plaintext": b64encode_as_string(plaintext)}

    @update("rewrap/{name}", writes=False)
    async def rewrap(self, req: Request, p: Rewrap) -> Response | dict[str, Any]:
        """Decrypt a ciphertext, or each item of a batch, and encrypt it again with the latest or another version of the
        key.

        The plaintext is not returned. Associated data is not supported.

        Rewrapping from pkcs1v15 also requires the update capability under decrypt/, because its errors reveal
        plaintexts.
        """
        if p.batch_input is None and not p.ciphertext:
            raise InvalidRequest(_NO_CIPHERTEXT)
        key = await resolve_external_keys(await self.require_key(req.storage, p.name), self.context.system)
        _compare_with_vault(req, p.batch_input)
        items = [item for item in p.batch_input or () if type(item) is dict]
        paddings = (p.decrypt_padding_scheme, *(item.get("decrypt_padding_scheme") for item in items))
        if _PKCS1V15 in paddings and _may_be_rsa(key):
            await _require_decrypt_permission(req, p.name)
        if p.batch_input is not None:
            runner = thread_runner(key.type) if key.type.slow else None
            return await batch.process_batch(p.batch_input, partial(_rewrap_item, key), thread=runner)
        arguments = (
            key, p.ciphertext, p.context, p.key_version, p.decrypt_padding_scheme, p.encrypt_padding_scheme,
        )  # fmt: skip
        _check_padding(key, p.decrypt_padding_scheme or p.encrypt_padding_scheme)
        return await thread_runner(key.type)(rewrap, *arguments) if key.type.slow else rewrap(*arguments)

    @update("datakey/{plaintext}/{name}", writes=False)
    async def data_key(self, req: Request, p: DataKey) -> Response | dict[str, Any]:
        """Generate a data key for use elsewhere, and return it encrypted with the named key."""
        if p.plaintext not in ("plaintext", "wrapped"):
            raise InvalidRequest("Invalid path, must be 'plaintext' or 'wrapped'")
        if p.bits not in DATA_KEY_BITS:
            raise InvalidRequest("invalid bit length")
        key = await self.require_key(req.storage, p.name)
        _compare_with_vault(req, None)
        decode(p.context, BAD_CONTEXT)
        data_key = secrets.token_bytes(p.bits // 8)
        encrypted = await self._encrypt(key, data_key, p)
        return {**encrypted, "plaintext": b64encode_as_string(data_key)} if p.plaintext == "plaintext" else encrypted

    async def _encrypt(self, key: Key, plaintext: bytes, p: Encrypt | DataKey) -> dict[str, Any]:
        """Encrypt ``plaintext`` with the options in ``p``, and return the response data with the ciphertext. External
        keys are resolved first and used in a thread.
        """
        _check_padding(key, p.padding_scheme)
        arguments = plaintext, p.context, p.associated_data, p.key_version, p.padding_scheme
        if key.type is not EXTERNAL:
            return encrypt(key, *arguments)
        result: dict[str, Any] = await thread_runner(key.type)(
            encrypt, await resolve_external_keys(key, self.context.system), *arguments
        )
        return result

    async def _upsert_key(self, req: Request, p: Encrypt, *, derived: bool) -> Key:
        """Create the missing key for an encrypt request. Raises InvalidRequest if ``disable_upsert`` is set."""
        if (await self.settings(req.storage)).get("disable_upsert"):
            raise InvalidRequest("encryption key not found")
        type_ = key_type(p.type)
        if not type_.encrypts:
            raise InvalidRequest(f"key type {type_.name} not supported for this operation")
        if p.convergent_encryption and not derived:
            raise InvalidRequest("convergent encryption requires derivation to be enabled, so context is required")

        async def find_or_create(storage: View) -> Key:
            key = await self.find(storage, p.name)
            return key or await self.create(
                storage, p.name, type_, derived=derived, convergent_encryption=p.convergent_encryption
            )

        return await self.transact(find_or_create)


def _compare_with_vault(req: Request, items: list[Any] | None) -> None:
    """Record a nonce, which Caveau ignores, and values in batch items, which Vault does not convert."""
    if not is_compared_with_vault():
        return
    operation = req.path.partition("/")[0]
    if items is None:
        vault_would_reject(_NONCE_REASON, when=bool(req.data.get("nonce")) and operation != "decrypt")
    for item in (item for item in items or () if isinstance(item, dict)):
        vault_would_reject(_NONCE_REASON, when=bool(item.get("nonce")) and operation == "encrypt")
        if type(item.get("key_version")) not in (int, NoneType):
            vault_would_reject("key_version in batch_input must be an integer")
        types = (str, NoneType, int, float) if operation == "rewrap" else (str, NoneType)
        for name in _ITEM_TEXTS:
            if type(item.get(name)) not in types or (name == "plaintext" and item.get(name, "") is None):
                vault_would_reject(f"{name} in batch_input must be a string")


def _may_be_rsa(key: Key) -> bool:
    return key.type is EXTERNAL or bool(key.type.family)


def _check_padding(key: Key, padding: str) -> None:
    if padding and not _may_be_rsa(key):
        raise InvalidRequest(f"unsupported key type {key.type.name} for padding scheme")


async def _require_decrypt_permission(req: Request, name: str) -> None:
    """Raise PermissionDenied unless the client may also call ``decrypt/`` with this key.

    With PKCS #1 v1.5, errors reveal whether a ciphertext's padding is valid. From many such errors, a client could
    recover the plaintext of any ciphertext (Bleichenbacher's attack).
    """
    try:
        await req.subrequests().send("update", f"decrypt/{name}", handler=noop_handler)
    except PermissionDenied as error:
        problem = f"rewrapping from {_PKCS1V15} needs permission to decrypt, because its errors reveal plaintexts"
        raise PermissionDenied(problem, error.hint) from None


def _have_contexts(items: list[Any]) -> bool:
    """Return whether all batch items have a context. Raises InvalidRequest if only some do."""
    contexts = {bool(item.get("context")) for item in items}
    if len(contexts) > 1:
        raise InvalidRequest("context should be set either in all the request blocks or in none")
    return contexts == {True}


def encrypt(
    key: Key, plaintext: bytes, context: str, associated_data: str, requested_version: int, padding: str = ""
) -> dict[str, Any]:
    """Encrypt ``plaintext``, and return the ciphertext and the key version that was used. Raises InvalidRequest.

    ``context`` and ``associated_data`` are base64. ``requested_version`` is 0 for the latest version.
    """
    if not key.type.encrypts:
        raise InvalidRequest(f"message encryption not supported for key type {key.type.name}")
    key.check_usable()
    number = key.select_version(requested_version, "encryption")
    sealed = get_cipher(key, key.versions[number], decode(context) if context else b"", padding).seal(
        plaintext, decode(associated_data) if associated_data else None
    )
    return {"ciphertext": encode_versioned(number, sealed), "key_version": number}


def decrypt(key: Key, ciphertext: str, context: str, associated_data: str, padding: str = "") -> bytes:
    """Decrypt ``ciphertext`` with the key version that its prefix names, and return the plaintext. ``context`` and
    ``associated_data`` are base64, and ``padding`` applies to RSA. Raises InvalidRequest if the input is invalid or the
    key cannot decrypt it.
    """
    if not ciphertext:
        raise InvalidRequest(_NO_CIPHERTEXT)
    if not key.type.encrypts:
        raise InvalidRequest(f"message decryption not supported for key type {key.type.name}")
    key.check_usable()
    number, text = key.split_versioned(ciphertext, "ciphertext")
    return get_cipher(key, key.versions[number], decode(context) if context else b"", padding).open(
        decode(text, "invalid ciphertext: could not decode base64"),
        decode(associated_data) if associated_data else None,
    )


def rewrap(
    key: Key, ciphertext: str, context: str, requested_version: int, old_padding: str = "", new_padding: str = ""
) -> dict[str, Any]:
    """Decrypt ``ciphertext`` and encrypt it again with ``requested_version``. The paddings apply to RSA keys."""
    return encrypt(key, decrypt(key, ciphertext, context, "", old_padding), context, "", requested_version, new_padding)


def _encrypt_item(key: Key, item: batch.Item) -> dict[str, Any]:
    """Encrypt the base64 ``plaintext`` of one batch item with that item's options, and return its result."""
    return encrypt(
        key,
        decode(batch.text_field(item, "plaintext")),
        batch.text_field(item, "context"),
        batch.text_field(item, "associated_data"),
        batch.typed_field(item, "key_version", INT),
        batch.text_field(item, "padding_scheme"),
    )


def _decrypt_item(key: Key, item: batch.Item) -> dict[str, Any]:
    """Decrypt the ``ciphertext`` of one batch item, and return its result with the plaintext in base64."""
    text = batch.text_field
    sealed, context, data = text(item, "ciphertext"), text(item, "context"), text(item, "associated_data")
    return {"plaintext": b64encode_as_string(decrypt(key, sealed, context, data, text(item, "padding_scheme")))}


def _rewrap_item(key: Key, item: batch.Item) -> dict[str, Any]:
    """Re-encrypt the ``ciphertext`` of one batch item with the requested key version (the latest by default), and
    return its result.
    """
    requested_version = batch.typed_field(item, "key_version", INT)
    paddings = batch.text_field(item, "decrypt_padding_scheme"), batch.text_field(item, "encrypt_padding_scheme")
    return rewrap(
        key, batch.text_field(item, "ciphertext"), batch.text_field(item, "context"), requested_version, *paddings
    )
