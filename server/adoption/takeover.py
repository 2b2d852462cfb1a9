"""Brings the data of an old server into a new one, which is empty, unsealed, and answers no requests yet."""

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
    """Take over everything. ``ask`` returns the unseal keys of namespaces with their own seal. Raises WrongKeys, and
    StoreError if something is missing at the end."""
    report = Report(told)
    whole = OldNamespace(old, "", root, report)
    await take_settings(whole)
    await take_audit_devices(whole)
    await take_plugins(whole)
    await _take_namespace(whole, ask)
    await take_quotas(whole)
    await take_clients(whole)
    report.check()
    return report


async def _take_namespace(old: OldNamespace, ask: AskShares) -> None:
    """Take over a namespace, and those in it."""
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
    async for inner in take_namespaces(old, ask):
        await _take_namespace(inner, ask)
    await count(old)


async def _take_mount(namespace: OldNamespace, old: OldData) -> None:
    tenant, report = namespace.tenant, namespace.report
    place = tenant.namespace.path + old.point
    report.told(place, 0)
    if old.point in (*SINGLETONS, "auth/token/"):
        await _identify(old, tenant)
        return
    if old.entry.get("tainted"):
        report.leave(place, "its removal or its move was not finished on the old server")
        return
    if old.type == "agent_registry" and not any(old.keys("")):  # Vault enables it by itself
        report.end(place)
        return
    entry = old.renewed()
    try:
        # A plugin finds its data when it starts, and is not asked before.
        await tenant.store.run(lambda txn: tenant.mounts.enable(txn, entry, set_up=not entry.registered))
    except CaveauError as error:
        await keep(namespace, old, str(error))
        return
    mount = tenant.router[entry.point]
    new = NewData(namespace, mount.prefix, mount.point)
    try:
        await mount.engine.adopt(old, new)
        await new.flush()
    except (NotAdopted, CaveauError) as error:
        end = await tenant.store.run(lambda txn: tenant.mounts.disable(txn, entry.point))
        if end is not None:
            await end()
        await keep(namespace, old, str(error) or f"this version has no {old.type} that can take over data")
    else:
        report.taken[place] = await new.count_below()
        for area in old.unread():
            report.leave(place + area, "this version does not know this data")
        if old.unknown_settings:
            report.leave(place, f"this server does not have its settings {', '.join(old.unknown_settings)}")


async def _identify(old: OldData, tenant: Tenant) -> None:
    """Let a mount that each namespace has by itself have the accessor and the settings of the old one."""
    mount = tenant.router[old.point]
    own, given = mount.entry, old.renewed()
    config = replace(
        given.config,
        token_type=given.config.token_type or own.config.token_type,
        passthrough_request_headers=given.config.passthrough_request_headers or own.config.passthrough_request_headers,
    )
    entry = replace(own, accessor=given.accessor, description=given.description, config=config)
    await tenant.store.run(lambda txn: tenant.mounts.replace(txn, mount, entry))
