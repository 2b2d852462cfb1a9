"""Migrates the data of an old server to a new server that is empty, unsealed and not yet serving requests."""

import secrets
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from typing import Any

from ....common.errors import CaveauError
from ....framework.adoption import NotAdopted
from ...mounts.layout import hash_unlock_key
from ...mounts.mounts import SINGLETONS
from ...namespaces.namespaces import Namespaces
from ...namespaces.tenant import Tenant
from .audit import migrate_audit_devices
from .clients import migrate_client_counts
from .counts import count_objects, report_unknown
from .identity import migrate_entities, migrate_groups, migrate_mfa
from .new_mount import NewMountWriter, preserve_unsupported_mount
from .oidc import OidcMigrator
from .old_keys import ShareProvider, open_namespace
from .old_namespace import OldNamespace
from .old_server import OldMountData, OldServer
from .policies import migrate_policies
from .report import ProgressCallback, Report
from .settings import migrate_external_keys, migrate_lockouts, migrate_plugins, migrate_quotas, migrate_settings
from .tokens import migrate_tokens


async def migrate_server(
    old: OldServer,
    root: Tenant,
    progress: ProgressCallback = lambda *_: None,
    get_shares: ShareProvider = lambda *_: (),
) -> Report:
    """Migrate all data and return the report. ``get_shares`` provides unseal keys for namespaces with their own seal.

    Raises WrongKeys if those keys are wrong, and StoreError if an object is missing from the new store at the end.
    """
    report = Report(progress)
    root_namespace = OldNamespace(old, "", root, report)
    await migrate_settings(root_namespace)
    await migrate_audit_devices(root_namespace)
    await migrate_plugins(root_namespace)
    await _migrate_namespace(root_namespace, get_shares)
    await migrate_quotas(root_namespace)
    await migrate_client_counts(root_namespace)
    report.check_complete()
    return report


async def _migrate_namespace(old: OldNamespace, get_shares: ShareProvider) -> None:
    """Migrate a namespace and, recursively, its child namespaces."""
    await migrate_policies(old)
    await migrate_external_keys(old)
    await migrate_mfa(old)
    for mount in old.mounts():
        await _migrate_mount(old, mount)
        if mount.point == "identity/":
            folder = f"logical/{mount.uuid}/"
            copies = await migrate_entities(old, folder)
            await migrate_groups(old, folder, copies)
            await OidcMigrator(old, folder).run()
    await migrate_tokens(old)
    await migrate_lockouts(old)
    report_unknown(old)
    async for child in migrate_child_namespaces(old, get_shares):
        await _migrate_namespace(child, get_shares)
    await count_objects(old)


async def _migrate_mount(namespace: OldNamespace, old: OldMountData) -> None:
    """Enable a mount and let its engine migrate the data. If that fails, preserve the raw data for a later version."""
    tenant, report = namespace.tenant, namespace.report
    api_path = tenant.namespace.path + old.point
    report.progress(api_path, 0)
    if old.point in (*SINGLETONS, "auth/token/"):
        await _migrate_builtin_mount(old, tenant)
        return
    if old.entry.get("tainted"):
        report.warn(api_path, "the old server had not finished disabling or moving this mount")
        return
    if old.type == "agent_registry" and not any(old.keys("")):  # Vault enables it automatically
        report.record_expired(api_path)
        return
    entry = old.to_mount_entry()
    try:
        # An external plugin is not started here. It finds its data when it is first started.
        await tenant.store.run(lambda txn: tenant.mounts.enable(txn, entry, set_up=not entry.registered))
    except CaveauError as error:
        await preserve_unsupported_mount(namespace, old, str(error))
        return
    mount = tenant.router[entry.point]
    writer = NewMountWriter(namespace, mount.prefix, mount.point)
    try:
        await mount.engine.adopt(old, writer)
        await writer.flush()
    except (NotAdopted, CaveauError) as error:
        finish_disable = await tenant.store.run(lambda txn: tenant.mounts.disable(txn, entry.point))
        if finish_disable is not None:
            await finish_disable()
        await preserve_unsupported_mount(
            namespace, old, str(error) or f"this version of Caveau cannot migrate {old.type} mounts"
        )
    else:
        report.migrated[api_path] = await writer.count_below()
        for area in old.unread_areas():
            report.warn(api_path + area, "this version of Caveau does not recognize this data")
        if old.unknown_settings:
            report.warn(api_path, f"these settings are not supported: {', '.join(old.unknown_settings)}")


async def _migrate_builtin_mount(old: OldMountData, tenant: Tenant) -> None:
    """Copy the accessor, description and configuration of an old built-in mount to its new counterpart."""
    mount = tenant.router[old.point]
    new_entry, old_entry = mount.entry, old.to_mount_entry()
    config = replace(
        old_entry.config,
        token_type=old_entry.config.token_type or new_entry.config.token_type,
        passthrough_request_headers=old_entry.config.passthrough_request_headers
        or new_entry.config.passthrough_request_headers,
    )
    entry = replace(new_entry, accessor=old_entry.accessor, description=old_entry.description, config=config)
    await tenant.store.run(lambda txn: tenant.mounts.replace(txn, mount, entry))


async def migrate_child_namespaces(parent: OldNamespace, get_shares: ShareProvider) -> AsyncIterator[OldNamespace]:
    """Create and yield the direct children of a namespace.

    Raises WrongKeys if the unseal keys for a namespace with its own seal are wrong.
    """
    server, report = parent.server, parent.report
    for uuid in parent.keys("core/namespaces/"):
        stored = parent.json(f"core/namespaces/{uuid}")
        path, prefix = stored["path"], f"namespaces/{uuid}/"
        if stored.get("tainted"):
            report.warn(path, "the old server had not finished deleting this namespace")
            continue
        child_server = server
        if server.copy.get(f"{prefix}core/keyring") is not None:
            barrier = open_namespace(server.copy, server.barrier, get_shares, path, prefix)
            if barrier is None:
                report.warn(
                    path, "it has its own seal: to migrate it, provide its unseal keys with -namespace-keys-file"
                )
                continue
            report.warn(path, "it no longer has its own seal, and is protected by the server's seal instead")
            if stored.get("manually_sealed") and not stored.get("unlock_key"):
                report.warn(
                    path,
                    f"it was sealed manually, so it is now locked: unlock it with `caveau namespace unlock {path}`",
                )
                stored = {**stored, "unlock_key": secrets.token_urlsafe()}
            child_server = OldServer(server.copy, barrier, server)
        yield OldNamespace(child_server, prefix, await _create_namespace(parent, uuid, stored), report)


async def _create_namespace(old: OldNamespace, uuid: str, stored: Mapping[str, Any]) -> Tenant:
    """Create a child of ``old`` from its stored entry, keeping its IDs and its API lock, and return its tenant."""
    parent = old.tenant
    namespaces, name = parent.namespaces, stored["path"].removeprefix(parent.namespace.path).strip("/")
    assert isinstance(namespaces, Namespaces)
    async with old.transaction() as txn:
        metadata = dict(stored.get("custom_metadata") or {})
        namespace = await namespaces.create(txn, parent, name, metadata, uuid, stored["id"])
    if key := stored.get("unlock_key"):
        async with old.transaction() as txn:
            namespace = await namespaces.tree.update(txn, namespace, unlock_key=hash_unlock_key(key))
    return await namespaces.tenant(namespace)
