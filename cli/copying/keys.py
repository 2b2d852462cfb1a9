"""Copies keys: those of transit engines, and of authorities for certificates and SSH."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from ...server.apply.api import Refused
from .. import values
from .servers import Data, Mount, NotCopied, Servers

_KEY_SETTINGS = ("min_decryption_version", "min_encryption_version", "deletion_allowed", "auto_rotate_period")
_HMAC_TYPES = (10, 11)
"""The numbers that keys for HMACs have in OpenBao and Caveau, and in Vault."""


async def copy_transit_key(servers: Servers, mount: Mount, path: str) -> None:
    """Copy a key with a backup. The new key is exportable only if the old one was."""
    name = path.removeprefix(f"{mount.path}/keys/")
    old, new = await servers.get(path), await servers.present(path)
    versions = new.get("keys", {}).keys() & old.get("keys", {}).keys()  # keys for HMACs do not show theirs
    if any(_made(old, version) != _made(new, version) for version in versions):
        raise NotCopied("the key has other versions on the new server")
    if not new or new["latest_version"] < old["latest_version"]:
        if not (backup := await _stored_backup(servers, mount, name)):
            if not (old["exportable"] and old["allow_plaintext_backup"]):
                if servers.may_export is not None and not await servers.may_export(f"{servers.namespace}{path}"):
                    raise NotCopied("it would have to become exportable on the old server")
                await servers.old.write(f"{path}/config", {"exportable": True, "allow_plaintext_backup": True})
            backup = (await servers.old.read(f"{mount.path}/backup/{name}") or {})["backup"]
        before = {each: (new or old)[each] for each in ("exportable", "allow_plaintext_backup")}
        backup = _with(backup, **before)
        await servers.send(f"{mount.path}/restore/{name}", {"backup": backup, "force": bool(new)})
        for number in _HMAC_TYPES if old["type"] == "hmac" else ():
            if await _is_hmac(servers, path):
                break
            backup = _with(backup, type=number)
            await servers.send(f"{mount.path}/restore/{name}", {"backup": backup, "force": True})
    await servers.update(f"{path}/config", {key: old[key] for key in _KEY_SETTINGS if key in old}, shown_at=path)


async def _stored_backup(servers: Servers, mount: Mount, name: str) -> str:
    """What a backup of a key would be. Empty if the old server does not show its storage, or is a Caveau, whose keys
    are stored in another form. Such a server makes backups only of keys that are exportable, which cannot be undone."""
    with suppress(NotCopied):
        if policy := await servers.raw(f"{mount.storage}/policy/{name}"):
            archived = await servers.raw(f"{mount.storage}/archive/{name}")
            return b64encode(values.wire({"policy": policy, "archived_keys": archived}).encode()).decode()
    return ""


async def _is_hmac(servers: Servers, path: str) -> bool:
    """Whether the new server has taken a key for one for HMACs. Vault refuses to show what else it is."""
    with suppress(Refused):
        return (await servers.present(path)).get("type") == "hmac"
    return False


def _with(backup: str, **settings: Any) -> str:
    """A backup of a key with these settings."""
    key = json.loads(b64decode(backup))
    key["policy"] |= settings
    return b64encode(json.dumps(key).encode()).decode()


def _made(key: Data, version: str) -> Any:
    """What tells a version of a key from another one: its public key, or the time at which it was made."""
    shown = key["keys"][version]
    return shown.get("public_key") if isinstance(shown, dict) else shown


async def import_pki(servers: Servers, mount: Mount) -> None:
    """Copy keys and issuers, to which settings and roles refer."""
    for key in await servers.names(f"{mount.path}/keys"):
        with servers.noting(f"{mount.path}/key/{key}"):
            private_key = (await servers.raw(f"{mount.storage}/config/key/{key}"))["private_key"]
            servers.ids.add(key, await _imported(servers, mount, private_key, "keys"))
    issuers = await servers.names(f"{mount.path}/issuers")
    for issuer in issuers:
        with servers.noting(f"{mount.path}/issuer/{issuer}"):
            certificate = (await servers.get(f"{mount.path}/issuer/{issuer}"))["certificate"]
            servers.ids.add(issuer, await _imported(servers, mount, certificate, "issuers"))
    for issuer in issuers:  # again, because an issuer's chain can name others
        with servers.noting(f"{mount.path}/issuer/{issuer}"):
            shown = await servers.get(f"{mount.path}/issuer/{issuer}")
            revocation = ("revoked", "revocation_time")  # see revoke_pki
            settings = {name: value for name, value in shown.items() if not name.startswith(revocation)}
            if not settings.get("issuer_name"):  # Vault shows it so, but refuses to write it
                settings.pop("issuer_name", None)
            await servers.update(f"{mount.path}/issuer/{servers.ids.renamed(issuer)}", settings)


async def _imported(servers: Servers, mount: Mount, pem: str, kind: str) -> str:
    """Import a key or certificate. Returns its id on the new server."""
    path = f"{mount.path}/issuers/import/bundle"
    answer = await servers.new.write(path, {"pem_bundle": pem})
    if imported := answer.get(f"imported_{kind}"):
        servers.written.append(path)
    return str((imported or answer[f"existing_{kind}"])[0])


async def revoke_pki(servers: Servers, mount: Mount) -> None:
    """Revoke what is revoked on the old server. Issuers cannot be revoked like other certificates."""
    issuers = set[str]()
    for id in await servers.names(f"{mount.path}/issuers"):
        path = f"{mount.path}/issuer/{id}"
        with servers.noting(path):
            issuer, there = await servers.get(path), servers.ids.renamed(path)
            if issuer.get("revoked"):
                issuers.add(issuer["certificate"].strip())
                if not (await servers.present(there)).get("revoked"):
                    await servers.send(f"{there}/revoke", {})
    folder = f"{mount.path}/certs/revoked"
    for serial in sorted({*await servers.names(folder)} - {*await servers.new.list(folder)}):
        with servers.noting(f"{mount.path}/cert/{serial}"):
            certificate = (await servers.get(f"{mount.path}/cert/{serial}"))["certificate"]
            if certificate.strip() not in issuers:
                await servers.send(f"{mount.path}/revoke", {"certificate": certificate})


async def import_ssh(servers: Servers, mount: Mount) -> None:
    """Copy the keys with which the engine signs. Vault does not list its single one."""
    folder = f"{mount.path}/issuers"
    present = {issuer["public_key"].strip(): id for id, issuer in (await servers.new.list(folder)).items()}
    if issuers := await servers.names(folder):
        default = (await servers.get(f"{mount.path}/config/issuers")).get("default")
        for id in issuers:
            with servers.noting(f"{mount.path}/issuer/{id}"):
                issuer = await servers.raw(f"{mount.storage}/config/issuer/{id}")
                new = present.get(issuer["public_key"].strip())
                servers.ids.add(id, new or await _import_ssh_key(servers, mount, issuer, default=id == default))


async def copy_ssh_authority(servers: Servers, mount: Mount, path: str) -> None:
    if not await servers.names(f"{mount.path}/issuers") and not await servers.present(path) and await servers.get(path):
        raise NotCopied("Vault does not show this key. Import it, or create a new one")


async def copy_ssh_default(servers: Servers, mount: Mount, path: str) -> None:
    issuers = await servers.get(path)
    if issuers.get("default"):  # without an id on the new server, that is a Vault
        await servers.update(path, issuers)


async def _import_ssh_key(servers: Servers, mount: Mount, issuer: Mapping[str, Any], *, default: bool) -> str:
    """Import a key with which the engine signs. Returns the id of its issuer. Vault has a single key, without an id."""
    key = {name: issuer[name] for name in ("private_key", "public_key")}
    try:
        path = f"{mount.path}/issuers/import"
        made = await servers.send(path, key | {"issuer_name": issuer["name"], "set_default": default})
        return str(made["issuer_id"])
    except Refused as error:
        if not error.unsupported:
            raise
    if not default:
        raise NotCopied("Vault has only one key for each mount")
    present = (await servers.present(f"{mount.path}/config/ca")).get("public_key") or ""
    if present.strip() != key["public_key"].strip():
        await servers.send(f"{mount.path}/config/ca", key)
    return ""
