"""Migrates the data of an old server to a new server that is empty, unsealed and not yet serving requests."""

from __future__ import annotations

from dataclasses import replace

from ...framework.adoption import NotAdopted
from ...framework.errors import CaveauError
from ..mounts.mounts import SINGLETONS
from ..namespaces.tenant import Tenant
from .audit import take_audit_devices
from .clients import take_clients
from .counts import count, report_unknown
from .identity import take_entities, take_groups, take_mfa
from .namespaces import take_namespaces
from .new_mount import NewData, keep
from .oidc import TakeOidc
from .old_keys import AskShares
from .old_namespace import OldNamespace
from .old_server import OldData, OldServer
from .policies import take_policies
from .report import Report, Told
from .settings import take_external_keys, take_lockouts, take_plugins, take_quotas, take_settings
from .tokens import take_tokens


async def take_over(
    old: OldServer, root: Tenant, told: Told = lambda *_: None, ask: AskShares = lambda *_: ()
) -> Report:
    """Migrate all data and return the report. ``get_shares`` provides unseal keys for namespaces with their own seal.

    Raises WrongKeys if those keys are wrong, and StoreError if an object is missing from the new store at the end.
    """
    report = Report(told)
    root_namespace = OldNamespace(old, "", root, report)
    await take_settings(root_namespace)
    await take_audit_devices(root_namespace)
    await take_plugins(root_namespace)
    await _take_namespace(root_namespace, ask)
    await take_quotas(root_namespace)
    await take_clients(root_namespace)
    report.check()
    return report


async def _take_namespace(old: OldNamespace, get_shares: AskShares) -> None:
    """Migrate a namespace and, recursively, its child namespaces."""
    await take_policies(old)
    await take_external_keys(old)
    await take_mfa(old)
    for mount in old.mounts():
        await _take_mount(old, mount)
        if mount.point == "identity/":
            folder = f"logical/{mount.uuid}/"
            await take_entities(old, folder)
            await take_groups(old, folder)
            await TakeOidc(old, folder).run()
    await take_tokens(old)
    await take_lockouts(old)
    report_unknown(old)
    async for child in take_namespaces(old, get_shares):
        await _take_namespace(child, get_shares)
    await count(old)


async def _take_mount(namespace: OldNamespace, old: OldData) -> None:
    """Enable a mount and let its engine migrate the data. If that fails, preserve the raw data for a later version."""
    tenant, report = namespace.tenant, namespace.report
    api_path = tenant.namespace.path + old.point
    report.told(api_path, 0)
    if old.point in (*SINGLETONS, "auth/token/"):
        await _identify(old, tenant)
        return
    if old.entry.get("tainted"):
        report.leave(api_path, "its removal or its move was not finished on the old server")
        return
    if old.type == "agent_registry" and not any(old.keys("")):  # Vault enables it automatically
        report.end(api_path)
        return
    entry = old.renewed()
    try:
        # An external plugin is not started here. It finds its data when it is first started.
        await tenant.store.run(lambda txn: tenant.mounts.enable(txn, entry, set_up=not entry.registered))
    except CaveauError as error:
        await keep(namespace, old, str(error))
        return
    mount = tenant.router[entry.point]
    writer = NewData(namespace, mount.prefix, mount.point)
    try:
        await mount.engine.adopt(old, writer)
        await writer.flush()
    except (NotAdopted, CaveauError) as error:
        finish_disable = await tenant.store.run(lambda txn: tenant.mounts.disable(txn, entry.point))
        if finish_disable is not None:
            await finish_disable()
        await keep(namespace, old, str(error) or f"this version has no {old.type} that can take over data")
    else:
        report.taken[api_path] = await writer.count_below()
        for area in old.unread():
            report.leave(api_path + area, "this version does not know this data")
        if old.unknown_settings:
            report.leave(api_path, f"this server does not have its settings {', '.join(old.unknown_settings)}")


async def _identify(old: OldData, tenant: Tenant) -> None:
    """Copy the accessor, description and configuration of an old built-in mount to its new counterpart."""
    mount = tenant.router[old.point]
    new_entry, old_entry = mount.entry, old.renewed()
    config = replace(
        old_entry.config,
        token_type=old_entry.config.token_type or new_entry.config.token_type,
        passthrough_request_headers=old_entry.config.passthrough_request_headers
        or new_entry.config.passthrough_request_headers,
    )
    entry = replace(new_entry, accessor=old_entry.accessor, description=old_entry.description, config=config)
    await tenant.store.run(lambda txn: tenant.mounts.replace(txn, mount, entry))
