"""``wrapping_key``, ``keys/NAME/import`` and ``keys/NAME/import_version``: import of keys made elsewhere.

import/wrapping-key    the mount's RSA key, with which imported keys are wrapped, as PKCS #8 in DER
"""

import asyncio
from dataclasses import replace
from typing import Annotated, Any, cast

from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.serialization import load_der_private_key

from ...common.errors import InvalidRequest, NotFound
from ...framework.concurrency.offload import run_in_thread, run_keygen
from ...framework.concurrency.tasks import shield
from ...framework.engine import Context
from ...framework.formats.base64text import decode
from ...framework.memo import Memo
from ...framework.messages import Request
from ...framework.params import Field, NoParams
from ...framework.routes import read, update
from ...framework.storage import View
from ...framework.vault_types import lacks
from ...framework.wire import SECONDS
from . import key_wrapping
from .key_material import private_material, public_material
from .keys import MIN_ROTATION_PERIOD_SECONDS
from .keytypes import KEY_TYPES, TYPES_THAT_VAULT_LACKS, KeyType
from .named_key import Key, Version, public_text
from .store import KeyName, KeyStore

WRAPPING_KEY = "import/wrapping-key"


class ImportParams(KeyName):
    ciphertext: Annotated[str, Field(
        "The wrapped key in base64: an AES-256 key, encrypted with the wrapping key by RSA-OAEP, followed by the "
        "key itself, wrapped with the AES key by AES-KWP.",
    )] = ""  # fmt: skip
    hash_function: Annotated[str, Field(
        "Hash function of RSA-OAEP: SHA1, SHA224, SHA256, SHA384 or SHA512.",
    )] = "SHA256"  # fmt: skip
    public_key: Annotated[str, Field("A public key in PEM, instead of ciphertext. It can only verify or encrypt.")] = ""


class ImportedKey(ImportParams):
    type: Annotated[str, Field("The type of the key.", vault_check=lacks(*TYPES_THAT_VAULT_LACKS))] = "aes256-gcm96"
    derived: Annotated[bool, Field(
        "Derive a separate key for each context. Every request must then have a context.",
    )] = False  # fmt: skip
    exportable: Annotated[bool, Field("Allow the key to be exported. Cannot be disabled again.")] = False
    allow_plaintext_backup: Annotated[bool, Field("Allow plaintext backups. Cannot be disabled again.")] = False
    allow_rotation: Annotated[bool, Field(
        "Allow the key to be rotated. New versions are generated here, and the key then no longer counts as imported.",
    )] = False  # fmt: skip
    auto_rotate_period: Annotated[int, Field(
        "Automatic rotation period, at least one hour. 0 disables automatic rotation. Requires "
        "allow_rotation.", SECONDS,
    )] = 0  # fmt: skip
    context: Annotated[str, Field("Accepted for compatibility, but not used.")] = ""
    convergent_encryption: Annotated[bool, Field("Not supported for imported keys.")] = False


class ImportedVersion(ImportParams):
    version: Annotated[int, Field(
        "The version, imported as a public key, to which to add the private key. By default, this is the latest one if "
        "it has the same public key, and otherwise a new one.",
    )] = 0  # fmt: skip


class ImportRoutes(KeyStore):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._wrapping_key = Memo(
            lambda _, raw: cast(RSAPrivateKey, load_der_private_key(raw, None, unsafe_skip_rsa_key_validation=True)), 1
        )
        self._wrapping_key_task: asyncio.Task[bytes] | None = None

    @read("wrapping_key", writes=True)
    async def read_wrapping_key(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the public key with which to wrap keys for import. The first request creates it."""
        return {"public_key": public_text((await self._get_wrapping_key(req.storage)).public_key())}

    @update("keys/{name}/import")
    async def import_key(self, req: Request, p: ImportedKey) -> None:
        """Import a key that was created elsewhere: a wrapped key, or only the public key of a pair."""
        if 0 < p.auto_rotate_period < MIN_ROTATION_PERIOD_SECONDS:
            raise InvalidRequest("auto rotate period must be 0 to disable or at least an hour")
        type_ = KEY_TYPES.get(p.type)
        if type_ is None:
            raise InvalidRequest(f"unknown key type: {p.type[:64]}")
        if await self.find(req.storage, p.name):
            raise InvalidRequest(
                "the import path cannot be used with an existing key; use import-version to rotate an existing "
                "imported key"
            )
        if p.convergent_encryption:
            raise InvalidRequest("import cannot be used on keys with convergent encryption enabled")
        if p.derived and not type_.derives:
            raise InvalidRequest(f"key derivation is not supported for keys of type {type_.name}")
        if p.auto_rotate_period and not p.allow_rotation:
            raise InvalidRequest("allow_rotation must be set to true if auto-rotation is enabled")
        version = await self._version_from_request(req.storage, p, type_)
        if p.derived and not version.material:
            raise InvalidRequest("keys cannot be derived from a public key")
        self.save(req.storage, Key(
            p.name, type_, {1: version}, key_size=len(version.material) if type_.name == "hmac" else 0,
            derived=p.derived, exportable=p.exportable, allow_plaintext_backup=p.allow_plaintext_backup,
            imported_key=True, allow_rotation=p.allow_rotation, auto_rotate_period=p.auto_rotate_period,
        ))  # fmt: skip

    @update("keys/{name}/import_version")
    async def import_version(self, req: Request, p: ImportedVersion) -> None:
        """Import another version of an imported key, or the private key for a version that has only a public key."""
        key = await self.require_key(
            req.storage,
            p.name,
            f"no key found with name {p.name}; to import a new key, use the import/ endpoint",
            NotFound,
        )
        key.check_usable()
        if not key.imported_key:
            raise InvalidRequest("the import_version endpoint can only be used with an imported key")
        if "version" not in p.given:
            version = await self._version_from_request(req.storage, p, key.type)
            if key.derived and not version.material:
                raise InvalidRequest("keys cannot be derived from a public key")
            if version.material and not key.latest.material and version.public_text == key.latest.public_text:
                return self._add_private_key(req.storage, key, key.latest_version, version.material)
            return self.save(req.storage, key.with_version(version, imported=True))
        if "ciphertext" not in p.given:
            raise InvalidRequest(
                "cannot add a public key to a key version that already has a public key set"
                if key.type.family
                else "provided type does not support public_key import"
            )
        existing_version = key.versions.get(p.version)
        if existing_version is None:
            raise InvalidRequest("no such key version")
        if not key.type.family:
            raise InvalidRequest("provided type does not support importing key versions")
        if existing_version.material:
            raise InvalidRequest("private key imported, key version cannot be updated")
        version = await self._version_from_request(req.storage, p, key.type)
        if version.public_text != existing_version.public_text:
            raise InvalidRequest("cannot import key, key pair does not match")
        return self._add_private_key(req.storage, key, p.version, version.material)

    def _add_private_key(self, storage: View, key: Key, number: int, material: bytes) -> None:
        """Add the private key to a version that has only the public one."""
        complete = replace(key.versions[number], material=material, public_bytes=b"")
        self.save(storage, key.changed(versions={**key.versions, number: complete}))

    async def _version_from_request(self, storage: View, p: ImportParams, type_: KeyType) -> Version:
        """Create a version from the key in a request. Raises InvalidRequest."""
        material = public = b""
        if "ciphertext" in p.given:
            padding = key_wrapping.oaep(p.hash_function)
            wrapped = decode(p.ciphertext)
            wrapping_key = await self._get_wrapping_key(storage)
            # validation is too slow for the threads that sign
            run = run_keygen if type_.family == "rsa" else run_in_thread
            material = await run(lambda: private_material(type_, key_wrapping.unwrap(wrapped, wrapping_key, padding)))
        elif not type_.family:
            raise InvalidRequest("provided type does not support public_key import")
        else:
            public = public_material(type_, p.public_key)
        return self.version_from_material(type_, material, public)

    async def _get_wrapping_key(self, storage: View) -> RSAPrivateKey:
        """Return the mount's wrapping key, generating it on first use, which takes seconds.

        If a client times out and retries, it waits for the generation that is already in progress.
        """
        raw = await storage.get(WRAPPING_KEY)
        if raw is None:
            if self._wrapping_key_task is None:
                self._wrapping_key_task = asyncio.create_task(
                    run_keygen(KEY_TYPES["rsa-4096"].generate, 0), name="create wrapping key"
                )
            raw = await shield(self._wrapping_key_task)
            storage.put(WRAPPING_KEY, raw)
        return self._wrapping_key("", raw)
