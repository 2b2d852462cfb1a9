"""``keys``, ``key/REF`` and ``config/keys``: the private keys of a mount."""

from dataclasses import replace
from typing import Annotated, Any

from cryptography import x509

from ...common.errors import InvalidRequest, existing
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, PageParams, Params
from ...framework.routes import delete, list_, read, update
from ...framework.vault_types import empty_problem, pem_bundle_problem
from . import pem, responses
from .authorities import DEFAULT, Key, new_key
from .ca_generation import CaGenerationBase, check_name
from .fields import KeyFields
from .store import new_id


class KeyRef(Params):
    key_ref: Annotated[str, Field("Name or id of the key, or default.")]


class NewName(KeyRef):
    key_name: Annotated[str, Field("New name of the key. Empty means no name.")] = ""


class Imported(Params):
    pem_bundle: Annotated[str, Field("A private key, in PEM.", vault_check=pem_bundle_problem)] = ""
    key_name: Annotated[str, Field("Name of the key.", vault_check=empty_problem)] = ""


class DefaultKey(Params):
    default: Annotated[str, Field("Name or id of the default key.")] = ""


class KeyRoutes(CaGenerationBase):
    @list_("keys")
    async def list_keys(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the keys."""
        authorities = await self.authorities(req.storage)
        ids = existing(sorted(id_ for id_ in authorities.keys if id_ > p.after)[: p.limit if p.limit > 0 else None])
        key_info = {
            id_: {"is_default": id_ == authorities.default_key, "key_name": authorities.keys[id_].name} for id_ in ids
        }
        return {"keys": ids, "key_info": key_info}

    @read("key/{key_ref}")
    async def read_key(self, req: Request, p: KeyRef) -> dict[str, Any]:
        """Show a key without its private part."""
        key = (await self.authorities(req.storage)).require_key(p.key_ref)
        identifier = x509.SubjectKeyIdentifier.from_public_key(key.public).digest
        type_ = {"key_type": "external-key"} if key.external else {}
        return {**_describe_key(key), **type_, "subject_key_id": identifier.hex(":")}

    @update("key/{key_ref}")
    async def rename_key(self, req: Request, p: NewName) -> dict[str, Any]:
        """Rename a key."""
        authorities = await self.authorities(req.storage)
        key = authorities.require_key(p.key_ref, InvalidRequest)
        key = replace(key, name=check_name("key", p.key_name, authorities.key_names, key.id))
        self.save_authorities(req.storage, authorities.with_key(key))
        return _describe_key(key)

    @delete("key/{key_ref}")
    async def delete_key(self, req: Request, p: KeyRef) -> Response | None:
        """Delete a key that no issuer uses."""
        authorities = await self.authorities(req.storage)
        key = authorities.key(p.key_ref)
        if key is None:
            return None
        if users := [issuer.id for issuer in authorities.issuers.values() if issuer.key_id == key.id]:
            raise InvalidRequest(f"Failed to Delete Key.  Key in Use by Issuer: {users[0]}")
        self.save_authorities(req.storage, authorities.without_key(key))
        if key.id != authorities.default_key:
            return None
        return Response(
            warnings=[
                f"Deleted key {key.id} (via key_ref {p.key_ref}); this was configured as the default key. Operations"
                " without an explicit key will not work until a new default is configured."
            ]
        )

    @update("keys/generate/internal")
    async def generate_internal(self, req: Request, p: KeyFields) -> dict[str, Any]:
        """Generate a key that stays in the server."""
        return _describe_key(await self._create_key(req, p, "internal"))

    @update("keys/generate/exported")
    async def generate_exported(self, req: Request, p: KeyFields) -> dict[str, Any]:
        """Generate a key and return its private key, which cannot be retrieved later."""
        key = await self._create_key(req, p, "exported")
        return {**_describe_key(key), "private_key": responses.private_key_data(key.private, "pem", "")["private_key"]}

    @update("keys/generate/kms")
    async def use_external(self, req: Request, p: KeyFields) -> dict[str, Any]:
        """Register an external key, such as one in a KMS. See ``sys/external-keys``."""
        key = await self._create_key(req, p, "kms")
        return {**_describe_key(key), "external_key_ref": key.external}

    @update("keys/import")
    async def import_key(self, req: Request, p: Imported) -> Response:
        """Import one private key."""
        bundle = await pem.bundle(p.pem_bundle)
        if bundle.certificates or len(bundle.keys) != 1:
            raise InvalidRequest("only a single key can be present within the pem_bundle for importing")
        authorities = await self.authorities(req.storage)
        key = new_key(new_id(), check_name("key", p.key_name, {}), bundle.keys[0])
        for existing_key in authorities.keys.values():
            if existing_key.spki == key.spki:
                return Response(
                    data=_describe_key(existing_key),
                    warnings=["Key already imported, use key/ endpoint to update name."],
                )
        check_name("key", key.name, authorities.key_names)
        self.save_authorities(req.storage, authorities.with_key(key))
        return Response(data=_describe_key(key))

    @read("config/keys")
    async def read_default_key(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the default key."""
        return {"default": (await self.authorities(req.storage)).default_key}

    @update("config/keys")
    async def write_default_key(self, req: Request, p: DefaultKey) -> dict[str, Any]:
        """Set the default key."""
        if p.default in ("", DEFAULT):
            raise InvalidRequest("Invalid key specification; must be non-empty and can't be 'default'.")
        authorities = await self.authorities(req.storage)
        key = authorities.key(p.default)
        if key is None:
            raise InvalidRequest(
                f"Error resolving issuer reference: unable to find PKI key for reference: {p.default[:128]}"
            )
        self.save_authorities(req.storage, replace(authorities, default_key=key.id))
        return {"default": key.id}

    async def _create_key(self, req: Request, p: KeyFields, exported: str) -> Key:
        """Generate or look up the key that a request describes, save it among the mount's keys, and return it.
        ``exported`` is the key mode from the path, such as internal, exported or kms.
        """
        authorities, key = await self.resolve_key(await self.authorities(req.storage), p, exported)
        self.save_authorities(req.storage, authorities)
        return key


def _describe_key(key: Key) -> dict[str, Any]:
    return {"key_id": key.id, "key_name": key.name, "key_type": key.type}
