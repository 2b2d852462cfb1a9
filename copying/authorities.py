"""Copies the CAs of the PKI and SSH engines, with their keys and revocations."""

from collections.abc import Mapping
from typing import Any

from ..server.apply.api import ApiError
from .owner import CONFIGURATION_PATH
from .servers import Data, Mount, NotCopied, ServerPair


async def import_pki(servers: ServerPair, mount: Mount) -> None:
    """Copy the keys and issuers of a PKI mount. This runs first, because settings and roles refer to them."""
    setting_path = f"{mount.path}/config/issuers"
    setting = await servers.read_target(setting_path)
    for key in await servers.list_source(f"{mount.path}/keys"):
        with servers.record_errors(f"{mount.path}/key/{key}"):
            private_key = (await servers.read_raw(f"{mount.storage_prefix}/config/key/{key}"))["private_key"]
            servers.ids.add(key, await _import_pem(servers, mount, private_key, "keys"))
            if name := (await servers.read_source(f"{mount.path}/key/{key}")).get("key_name"):
                await servers.write_if_changed(f"{mount.path}/key/{servers.ids.translate(key)}", {"key_name": name})
    issuers = await servers.list_source(f"{mount.path}/issuers")
    for issuer in issuers:
        with servers.record_errors(f"{mount.path}/issuer/{issuer}"):
            certificate = (await servers.read_source(f"{mount.path}/issuer/{issuer}"))["certificate"]
            servers.ids.add(issuer, await _import_pem(servers, mount, certificate, "issuers"))
    # With default_follows_latest_issuer, an import changes the default.
    if _must_keep_default(servers, mount, setting, await servers.read_target(setting_path)):
        await servers.write_if_changed(setting_path, setting)
    for issuer in issuers:  # a second pass, because an issuer's chain can refer to other issuers
        with servers.record_errors(f"{mount.path}/issuer/{issuer}"):
            source = await servers.read_source(f"{mount.path}/issuer/{issuer}")
            revocation = ("revoked", "revocation_time")  # see revoke_pki
            settings = {name: value for name, value in source.items() if not name.startswith(revocation)}
            if not settings.get("issuer_name"):  # Vault returns an empty name, but rejects it on write
                settings.pop("issuer_name", None)
            await servers.write_if_changed(f"{mount.path}/issuer/{servers.ids.translate(issuer)}", settings)


async def copy_pki_default_issuer(servers: ServerPair, mount: Mount, path: str) -> None:
    """Copy the default issuer setting, unless the new server's clients would then reject its next TLS certificate."""
    wanted = await servers.read_source(path)
    if not _must_keep_default(servers, mount, await servers.read_target(path), wanted):
        await servers.copy(path)
    elif wanted.get("default"):
        raise NotCopied(
            "the new server keeps its default issuer, because its own TLS certificate comes from that CA. The copied "
            "roles therefore issue from that CA too, unless they name an issuer. The old server's CA has its "
            f"revocations in {mount.path}/issuer/{wanted['default']}/crl/der, and not in {mount.path}/crl, so point "
            "the clients that check them there. To use that CA for a "
            f"role, run after the last copy: caveau patch {mount.path}/roles/NAME issuer_ref={wanted['default']}"
        )


def _must_keep_default(servers: ServerPair, mount: Mount, before: Data, after: Data) -> bool:
    """Return whether a change of ``config/issuers`` replaces the issuer of one of the new server's own listeners."""
    if not before.get("default") or before["default"] == after.get("default"):
        return False
    if servers.owner.ca_mounts is None:
        servers.warnings.append(  # A token for only this mount is enough to copy it.
            f"{mount.path} gets another default issuer. The token may not read {CONFIGURATION_PATH}, so check "
            "yourself that the new server's own TLS certificate does not come from that mount."
        )
    return servers.owner.has_mount(mount.path)


async def _import_pem(servers: ServerPair, mount: Mount, pem: str, kind: str) -> str:
    """Import a PEM key or certificate (``kind`` is "keys" or "issuers"), and return its ID on the new server."""
    path = f"{mount.path}/issuers/import/bundle"
    response = await servers.new.write(path, {"pem_bundle": pem})
    if imported := response.get(f"imported_{kind}"):
        servers.written.append(path)
    return str((imported or response[f"existing_{kind}"])[0])


async def revoke_pki(servers: ServerPair, mount: Mount) -> None:
    """Revoke on the new server the issuers and certificates that are revoked on the old one.

    Issuers have their own revocation endpoint.
    """
    revoked_issuers = set[str]()
    for id in await servers.list_source(f"{mount.path}/issuers"):
        path = f"{mount.path}/issuer/{id}"
        with servers.record_errors(path):
            issuer, target_path = await servers.read_source(path), servers.ids.translate(path)
            if issuer.get("revoked"):
                revoked_issuers.add(issuer["certificate"].strip())
                if not (await servers.read_target(target_path)).get("revoked"):
                    await servers.send(f"{target_path}/revoke", {})
    folder = f"{mount.path}/certs/revoked"
    serials = await servers.list_source(folder)
    for serial in sorted({*serials} - {*await servers.new.list(folder)}):
        with servers.record_errors(f"{mount.path}/cert/{serial}"):
            certificate = (await servers.read_source(f"{mount.path}/cert/{serial}"))["certificate"]
            if certificate.strip() not in revoked_issuers:
                await servers.send(f"{mount.path}/revoke", {"certificate": certificate})
    if serials or revoked_issuers:  # With auto_rebuild, a revocation does not publish a new CRL.
        with servers.record_errors(f"{mount.path}/crl/rotate"):
            await servers.new.read(f"{mount.path}/crl/rotate")


async def import_ssh(servers: ServerPair, mount: Mount) -> None:
    """Copy the CA keys of an SSH mount. Vault has a single key and no issuer list, so nothing is copied from it."""
    folder = f"{mount.path}/issuers"
    existing = {issuer["public_key"].strip(): id for id, issuer in (await servers.new.list(folder)).items()}
    if issuers := await servers.list_source(folder):
        default = (await servers.read_source(f"{mount.path}/config/issuers")).get("default")
        for id in issuers:
            with servers.record_errors(f"{mount.path}/issuer/{id}"):
                issuer = await servers.read_raw(f"{mount.storage_prefix}/config/issuer/{id}")
                new_id = existing.get(issuer["public_key"].strip())
                servers.ids.add(id, new_id or await _import_ssh_key(servers, mount, issuer, default=id == default))


async def check_ssh_ca(servers: ServerPair, mount: Mount, path: str) -> None:
    """Raise NotCopied if the old server has Vault's single SSH CA key, which cannot be read, and the new one has
    none.
    """
    if (
        not await servers.list_source(f"{mount.path}/issuers")
        and not await servers.read_target(path)
        and await servers.read_source(path)
    ):
        raise NotCopied("Vault does not allow reading this key. Import it, or create a new one")


async def copy_ssh_default_issuer(servers: ServerPair, mount: Mount, path: str) -> None:
    """Copy the default issuer setting of an SSH mount."""
    issuers = await servers.read_source(path)
    if issuers.get("default"):  # empty if the new server is Vault, whose single key has no ID
        await servers.write_if_changed(path, issuers)


async def _import_ssh_key(servers: ServerPair, mount: Mount, issuer: Mapping[str, Any], *, default: bool) -> str:
    """Import an SSH CA key, and return the ID of its issuer, or "" on Vault, which has a single key without an ID."""
    key = {name: issuer[name] for name in ("private_key", "public_key")}
    try:
        path = f"{mount.path}/issuers/import"
        response = await servers.send(path, key | {"issuer_name": issuer["name"], "set_default": default})
        return str(response["issuer_id"])
    except ApiError as error:
        if not error.is_unsupported:
            raise
    if not default:
        raise NotCopied("Vault supports only one key per mount")
    existing_key = (await servers.read_target(f"{mount.path}/config/ca")).get("public_key") or ""
    if existing_key.strip() != key["public_key"].strip():
        await servers.send(f"{mount.path}/config/ca", key)
    return ""
