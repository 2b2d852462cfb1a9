"""``keys/``: create, show, list, rotate, trim and delete keys."""

from dataclasses import replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest, existing
from ...framework.formats.base64text import decode
from ...framework.listing import list_response
from ...framework.messages import Request, Response
from ...framework.params import Field, PageParams
from ...framework.routes import delete, list_, read, update
from ...framework.storage import View
from ...framework.vault_types import lacks
from ...framework.wire import SECONDS
from .external import look_up_external_key
from .keytypes import EXTERNAL, HMAC_SIZES, TYPES_THAT_VAULT_LACKS, KeyType, key_type
from .named_key import BAD_CONTEXT, Key, Version
from .store import POLICIES, KeyName, KeyStore

MIN_ROTATION_PERIOD_SECONDS = 3600


_EXTERNAL_KEY_REF_FIELD = Field(
    "For the type external-key: the key outside the server, as CONFIG:KEY. See sys/external-keys."
)


class ReadKey(KeyName):
    context: Annotated[str, Field("Context in base64 for which to show the public key of a derived key.")] = ""


class NewKey(ReadKey):
    type: Annotated[
        str,
        Field(
            "The type of the key.",
            vault_check=lacks(*TYPES_THAT_VAULT_LACKS),
        ),
    ] = "aes256-gcm96"
    key_size: Annotated[int, Field("Length of the key in bytes, 32 to 512; only for hmac keys.")] = 0
    derived: Annotated[bool, Field(
        "Derive a separate key for each context. Every request must then have a context.",
    )] = False  # fmt: skip
    convergent_encryption: Annotated[bool, Field(
        "Encrypt the same plaintext in the same context to the same ciphertext. Requires derived.",
    )] = False  # fmt: skip
    exportable: Annotated[bool, Field("Allow the key to be exported. Cannot be disabled again.")] = False
    allow_plaintext_backup: Annotated[bool, Field("Allow plaintext backups. Cannot be disabled again.")] = False
    auto_rotate_period: Annotated[
        int, Field("Automatic rotation period, at least one hour. 0 disables automatic rotation.", SECONDS)
    ] = 0
    external_key_ref: Annotated[str, _EXTERNAL_KEY_REF_FIELD] = ""


_SETTINGS = (
    "key_size", "derived", "convergent_encryption", "exportable", "allow_plaintext_backup", "auto_rotate_period",
)  # fmt: skip


class RotateKey(KeyName):
    external_key_ref: Annotated[str, _EXTERNAL_KEY_REF_FIELD] = ""


class TrimKey(KeyName):
    min_available_version: Annotated[
        int, Field("The oldest version to keep. Older versions are deleted permanently.")
    ] = 0


class KeyRoutes(KeyStore):
    @list_("keys")
    async def list_keys(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the keys."""
        return await list_response(req, POLICIES, p)

    @read("keys/{name}")
    async def read_key(self, req: Request, p: ReadKey) -> dict[str, Any]:
        """Show a key: its settings, the creation times of its versions, and the public keys of pairs."""
        key = existing(await self.find(req.storage, p.name))
        return _describe_key(key, p.context)

    @update("keys/{name}")
    async def create_key(self, req: Request, p: NewKey) -> Response:
        """Create a key. If it already exists, it is shown and not changed."""
        if 0 < p.auto_rotate_period < MIN_ROTATION_PERIOD_SECONDS:
            raise InvalidRequest("auto rotate period must be 0 to disable or at least an hour")
        type_ = EXTERNAL if p.type == EXTERNAL.name else key_type(p.type)
        if type_ is EXTERNAL:
            if not p.external_key_ref:
                raise InvalidRequest("must provide external_key_ref to create policy of type external-key")
            if p.auto_rotate_period:
                raise InvalidRequest("cannot enable auto-rotation with external keys")
        elif p.external_key_ref:
            raise InvalidRequest("must provide type=external-key to use external_key_ref")
        if p.key_size and type_.name != "hmac":
            raise InvalidRequest(f"key_size is not valid for algorithm {type_.name}")
        if p.key_size and p.key_size not in HMAC_SIZES:
            raise InvalidRequest(f"invalid key_size {p.key_size}")
        if p.convergent_encryption and not p.derived:
            raise InvalidRequest("convergent encryption requires derivation to be enabled")
        settings = {name: getattr(p, name) for name in _SETTINGS}
        key = await self.find(req.storage, p.name)
        if key is None:
            key = await self.create(req.storage, p.name, type_, reference=p.external_key_ref, **settings)
            return Response(data=_describe_key(key, p.context))
        requested = {"type": type_, **settings}
        conflicts = [name for name, value in requested.items() if name in p.given and getattr(key, name) != value]
        warnings = [f"the key already exists, and keeps its {', '.join(conflicts)}"] if conflicts else []
        return Response(data=_describe_key(key, p.context), warnings=warnings)

    @update("keys/{name}/rotate")
    async def rotate_key(self, req: Request, p: RotateKey) -> dict[str, Any]:
        """Add a new version to a key. It is used for encryption and signing from now on."""
        key = await self.require_key(req.storage, p.name, "key not found")
        key.check_usable()
        if key.imported_key and not key.allow_rotation:
            raise InvalidRequest(f"imported key {p.name} does not allow rotation within Vault")
        if key.type is EXTERNAL and not p.external_key_ref:
            raise InvalidRequest("must provide external_key_ref to rotate policy of type external-key")
        if key.type is not EXTERNAL and p.external_key_ref:
            raise InvalidRequest(f"cannot use external_key_ref on key of type {key.type.name}")
        return (await self.rotate(req.storage, key, p.external_key_ref)).describe()

    @update("keys/{name}/trim")
    async def trim_key(self, req: Request, p: TrimKey) -> dict[str, Any]:
        """Delete the oldest versions of a key permanently.

        The minimum versions for decryption and for encryption must both be at least as high.
        """
        key = await self.require_key(req.storage, p.name, "invalid key name")
        if "min_available_version" not in p.given:
            raise InvalidRequest("missing min_available_version")
        oldest = p.min_available_version
        if oldest < key.min_available_version:
            raise InvalidRequest("minimum available version cannot be decremented")
        if not key.min_encryption_version:
            raise InvalidRequest("minimum available version cannot be set when minimum encryption version is not set")
        if not key.min_decryption_version:
            raise InvalidRequest("minimum available version cannot be set when minimum decryption version is not set")
        if oldest > key.min_encryption_version:
            raise InvalidRequest("minimum available version cannot be greater than minmum encryption version")
        if oldest > key.min_decryption_version:
            raise InvalidRequest("minimum available version cannot be greater than minimum decryption version")
        if oldest < 1:
            raise InvalidRequest("minimum available version should be positive")
        kept = {number: version for number, version in key.versions.items() if number >= oldest}
        key = key.changed(min_available_version=oldest, versions=kept)
        self.save(req.storage, key)
        return key.describe()

    @delete("keys/{name}/soft-delete", not_in_vault=True)
    async def soft_delete_key(self, req: Request, p: KeyName) -> Response | None:
        """Disable a key. It can be restored."""
        return await self._set_soft_deleted(req.storage, p.name, deleted=True)

    @update("keys/{name}/soft-delete-restore", not_in_vault=True)
    async def restore_soft_deleted_key(self, req: Request, p: KeyName) -> Response | None:
        """Restore a soft-deleted key."""
        return await self._set_soft_deleted(req.storage, p.name, deleted=False)

    @delete("keys/{name}")
    async def delete_key(self, req: Request, p: KeyName) -> None:
        """Delete a key permanently, if its configuration allows it. Its ciphertexts can never be decrypted again."""
        key = await self.require_key(
            req.storage, p.name, f"error deleting policy {p.name}: could not delete key; not found"
        )
        if not key.deletion_allowed:
            raise InvalidRequest(f"error deleting policy {p.name}: deletion is not allowed for this key")
        self.remove(req.storage, key)

    async def create(
        self, storage: View, name: str, type_: KeyType, *, key_size: int = 0, reference: str = "", **settings: Any
    ) -> Key:
        """Create and store a key. ``reference`` is that of an external key. Raises InvalidRequest if the type of key
        does not support the settings."""
        if settings.get("derived") and not type_.derives:
            raise InvalidRequest(
                f"key derivation and convergent encryption not supported for keys of type {type_.name}"
            )
        if settings.get("convergent_encryption") and not type_.supports_convergent:
            raise InvalidRequest(f"convergent encryption not supported for keys of type {type_.name}")
        if type_.name == "hmac" and not key_size:
            raise InvalidRequest("invalid key size for HMAC key, must be between 32 and 512 bytes")
        convergent = settings.get("convergent_encryption", False)
        if reference:
            version = await self._external_version(reference)
        else:
            version = await self.new_version(type_, size=key_size, convergent=convergent)
        key = Key(name, type_, {1: version}, key_size=key_size, **settings)
        self.save(storage, key)
        return key

    async def rotate(self, storage: View, key: Key, reference: str = "") -> Key:
        """Add a version to a key, and store it. ``reference`` is that of an external key."""
        if reference:
            version = await self._external_version(reference)
        else:
            version = await self.new_version(key.type, size=key.key_size, convergent=key.convergent_encryption)
        key = key.with_version(version)
        self.save(storage, key)
        return key

    async def _external_version(self, reference: str) -> Version:
        """Create a key version that refers to the external key ``reference``."""
        system = self.context.system
        assert system is not None
        type_, public = await look_up_external_key(system, reference)
        return replace(self.version_from_material(type_, b"", public), external=reference)

    @override
    async def due(self, storage: View, id: str) -> None:
        """Rotate a key when its rotation period has passed."""
        key = await self.find(storage, id)
        if key is None or not key.rotates or not self.clock.is_due(key.rotates):
            return
        if key.soft_deleted or (key.imported_key and not key.allow_rotation):  # Check again after the next period.
            self.save_with_rotation(storage, key, self.clock.time() + key.auto_rotate_period)
        else:
            await self.rotate(storage, key)

    async def _set_soft_deleted(self, storage: View, name: str, *, deleted: bool) -> Response | None:
        """Soft-delete or restore a key and return its description, or None if the key does not exist."""
        key = await self.find(storage, name)
        if key is None:
            return None
        if key.soft_deleted == deleted:
            warning = "key was already marked as soft deleted" if deleted else "key was already restored"
            return Response(data=key.describe(), warnings=[warning])
        key = key.changed(soft_deleted=deleted)
        self.save(storage, key)
        return Response(data=key.describe())


def _describe_key(key: Key, context: str) -> dict[str, Any]:
    """Return the response data for a key. ``context`` (base64) selects the public key of a derived key."""
    return key.describe(decode(context, BAD_CONTEXT))
