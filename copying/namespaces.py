"""Copies a namespace in dependency order, so that objects exist before others refer to them."""

import re
from collections.abc import Collection, Mapping
from contextlib import nullcontext, suppress
from functools import partial
from typing import NamedTuple

from ..cli.http.async_api import HttpApi
from ..server.apply.api import ApiError
from ..server.apply.api_schema import ApiSchema
from ..server.apply.compare import has_other_settings
from ..server.apply.owned import BUILTIN_MOUNT_TYPES
from ..server.mounts.mounts import with_alias_case
from .grants import copy_grants
from .identity import copy_identity, map_identity_ids
from .leftovers import list_leftovers, list_shared_leftovers
from .login_mfa import copy_login_mfa
from .mounts import copy_authorities, copy_mount
from .oidc import copy_oidc
from .owner import find_owner
from .plugins import copy_plugins
from .policy_features import reductions
from .remaining import copy_remaining
from .restrictions import LoginRestrictions, is_restricting, policy_rules
from .servers import Data, Mount, NotCopied, RestrictionLost, ServerPair, differs

_CERTIFICATE_NAMES = "identity/certificate-name"
_LOCKOUT_PREFIX = "user_lockout_"
_CONTROL_GROUP = re.compile(r'\bcontrol_group"?\s*[={:]')


class _Namespace(NamedTuple):
    """A namespace whose mounts exist on the new server. ``mounts`` has those that do, by their old accessors."""

    servers: ServerPair
    mounts: dict[str, Mount]


async def copy_namespace(servers: ServerPair, only: Collection[str] = ()) -> None:
    """Copy a namespace and its children, or ``only`` the given mounts, such as ``secret`` and ``auth/userpass``.

    Everything that gets a new ID comes first, in all namespaces, because a policy can name any of these IDs.
    """
    copies_access = not only or any(path.startswith("auth/") for path in only)
    servers.owner = await find_owner(servers.old, servers.new, copies_access=copies_access)
    namespaces = await _copy_objects_with_ids(servers, only)
    for namespace in namespaces:
        with nullcontext() if namespace.servers is servers else namespace.servers.record_errors(""):
            await _copy_contents(namespace.servers, namespace.mounts, only)
    if not (only or servers.namespace):
        with servers.step("quotas"):  # last, because quotas would slow down the copy
            for kind in ("rate-limit", "lease-count"):
                await servers.copy_each(servers.copy, servers.walk_source(f"sys/quotas/{kind}"))
                await list_leftovers(servers, f"sys/quotas/{kind}")


async def _copy_objects_with_ids(servers: ServerPair, only: Collection[str] = ()) -> list[_Namespace]:
    """Copy mounts, identities, MFA, CAs and child namespaces. Return this namespace and its descendants."""
    entries = await _read_mounts(servers.old)
    if unknown := set(only) - entries.keys():
        raise NotCopied(f"the old server has no mount at {', '.join(sorted(unknown))}")
    targets = await _read_mounts(servers.new)
    await servers.source_description()
    if not (only or servers.namespace):
        with servers.step("plugins"):
            await copy_plugins(servers)
    with servers.step("mounts"):
        for path in only or list(entries):
            with servers.record_errors(path):
                await sync_mount(servers, path, entries[path], targets.get(path))
    targets = await _read_mounts(servers.new)
    mounts = {}
    for path, entry in entries.items():
        if path in targets and not _conflict(entry, targets[path]):
            servers.ids.add(entry["accessor"], targets[path]["accessor"])
            mounts[entry["accessor"]] = _to_mount(path, entry)
    servers.target_description = ApiSchema(await servers.new.openapi())
    if only:
        await map_identity_ids(servers, "entity")
        await map_identity_ids(servers, "group")
    else:
        with servers.step("identity"):
            await copy_identity(servers)
        with servers.step("OpenID provider"):
            await copy_oidc(servers)
    if not only or any(path.startswith("auth/") for path in only):
        with servers.step("login MFA"):  # before any user exists, who could otherwise log in without MFA
            auth_types = {_mount_type(entry) for path, entry in targets.items() if path.startswith("auth/")}
            await copy_login_mfa(servers, auth_types)
    with servers.step("CA keys"):
        for mount in mounts.values():
            if not only or mount.path in only:
                with servers.record_errors(mount.path):
                    await copy_authorities(servers, mount)
    if only:
        return [_Namespace(servers, mounts)]
    return [_Namespace(servers, mounts), *await _copy_children(servers)]


async def _copy_contents(servers: ServerPair, mounts: Mapping[str, Mount], only: Collection[str]) -> None:
    """Copy the policies, grants and settings of one namespace, and the contents of its mounts."""
    if not only:
        with servers.step("policies"):
            for kind in ("acl", "password"):
                await servers.copy_each(partial(_copy_policy, servers), servers.walk_source(f"sys/policies/{kind}"))
        with servers.step("token roles"):
            await servers.copy_each(servers.copy, servers.walk_source("auth/token/roles"))
        with servers.step("grants"):
            await copy_grants(servers, mounts.values())
    skipped: list[str] = []
    for accessor, mount in mounts.items():
        is_selected = mount.path in only if only else mount.kind.removeprefix("auth/") not in BUILTIN_MOUNT_TYPES
        if is_selected:
            with servers.step(mount.path):
                await _copy_checked_mount(servers, mount, accessor, skipped)
    if not only and _CERTIFICATE_NAMES in (await servers.source_description()).listable_paths():
        with servers.step("certificate names"):  # They need the AppRoles and the PKI mounts.
            await servers.copy_each(servers.copy, servers.walk_source(_CERTIFICATE_NAMES))
    with servers.step("other settings"):
        await copy_remaining(servers, only, [mount.path for mount in mounts.values()], skipped)
        if not only:
            old, new = await _read_mounts(servers.old), await _read_mounts(servers.new)
            extra = [path for path in new if path not in old and _mount_type(new[path]) not in BUILTIN_MOUNT_TYPES]
            await list_shared_leftovers(servers, extra)


async def _copy_checked_mount(servers: ServerPair, mount: Mount, accessor: str, skipped: list[str]) -> None:
    """Copy a mount, except for the logins that would lose a restriction. If that is all, add it to ``skipped``."""
    if not mount.path.startswith("auth/"):
        await copy_mount(servers, mount)
        return
    restrictions = LoginRestrictions(servers, mount, accessor)
    try:
        await restrictions.check_mount()
    except NotCopied:
        skipped.append(mount.path)
        raise
    await copy_mount(servers, mount, restrictions.check_object)


async def _read_mounts(server: HttpApi) -> dict[str, Data]:
    """Return all secrets engines and auth methods of a server by path, without a trailing slash."""
    return {f"{prefix}{path.rstrip('/')}": mount for table, prefix in (("mounts", ""), ("auth", "auth/"))
            for path, mount in (await server.read(f"sys/{table}") or {}).items()}  # fmt: skip


def _mount_type(mount: Data) -> str:
    """Return a mount's type, normalized: without the ``ns_`` prefix, and with ``generic`` as ``kv``."""
    kind = str(mount.get("type", "")).removeprefix("ns_")
    return "kv" if kind == "generic" else kind  # "generic" is the legacy name


def _conflict(mount: Data, existing: Data) -> str:
    """Return why the new server's ``existing`` mount cannot take the contents of ``mount``, or an empty string."""
    if _mount_type(existing) != _mount_type(mount):
        return f"the new server has a mount of type {_mount_type(existing)} there"
    if _mount_type(mount) == "kv" and _to_mount("", mount).version != "2" and _to_mount("", existing).version == "2":
        return (
            "it is KV version 1, but the new server has version 2 there, which clients read at other paths. On the new "
            'server, move that mount away with "secrets move", or disable it if it is empty. Then copy again'
        )
    return ""


def _to_mount(path: str, mount: Data) -> Mount:
    """Build a ``Mount`` from an entry of the mount table."""
    kind = f"auth/{_mount_type(mount)}" if path.startswith("auth/") else _mount_type(mount)
    return Mount(path, kind, mount.get("uuid", ""), (mount.get("options") or {}).get("version", "1"))


def _to_write(mount: Data, settings: Data) -> Data:
    """Return the settings that give a mount the same behaviour, without those that nobody has chosen."""
    return {name: value for name, value in with_alias_case(_mount_type(mount), settings).items() if value is not None}


async def sync_mount(servers: ServerPair, path: str, mount: Data, existing: Data | None) -> None:
    """Create or tune a mount on the new server to match the old one. ``existing`` is its current entry, if any.

    Raises NotCopied if a mount of another type is at that path.
    """
    if _mount_type(mount) in BUILTIN_MOUNT_TYPES and _mount_type(mount) != "token":
        return
    tune_path = f"sys/mounts/{path}/tune"
    if existing is None:
        enable_path = f"sys/{path}" if path.startswith("auth/") else f"sys/mounts/{path}"
        config = _to_write(mount, mount.get("config") or {})
        await servers.send(enable_path, mount | {"config": config})
        has_lockout = config.pop("user_lockout_config", None)  # Vault accepts it only when the mount is tuned
        actual = await servers.read_target(tune_path)
        # Without a choice, Caveau rejects a name that differs from an alias only in case. That protects against names
        # from outside, but role IDs are random, or set by an administrator.
        is_unchosen = "case_sensitive_alias" in (mount.get("config") or {}).keys() - config.keys()
        if is_unchosen and "case_sensitive_alias" not in actual and _mount_type(mount) != "approle":
            config["case_sensitive_alias"] = True  # to report it as dropped, because the new server ignores case
        await servers.verify(tune_path, config, actual, partial(servers.new.delete, enable_path))
        if not has_lockout:
            return
    elif conflict := _conflict(mount, existing):
        raise NotCopied(conflict)
    source, actual = await servers.read_source(tune_path), await servers.read_target(tune_path)
    settings = _to_write(mount, source)
    if _mount_type(mount) == "token":
        settings.pop("token_type", None)  # the token auth method does not allow tuning it
    if not (mount.get("config") or {}).get("default_lease_ttl"):
        settings.pop("default_lease_ttl", None)  # the server's default, which can exceed the mount's maximum
    if servers.owner.has_mount(path):  # This setting shows the owner's login form, so it is neither written nor listed.
        settings.pop("listing_visibility", None)
        source.setdefault("listing_visibility", None)
    if has_other_settings(settings, actual):
        servers.check_owner(path, {})
        # User lockout settings are read and written under different names.
        lockout = {
            name.removeprefix("user_"): value for name, value in settings.items() if name.startswith(_LOCKOUT_PREFIX)
        }
        actual = await servers.write_verified(
            tune_path, settings, write_only={"user_lockout_config": lockout} if lockout else {}
        )
    servers.compare_back(tune_path, source, actual)


async def _copy_policy(servers: ServerPair, path: str) -> None:
    """Copy one policy if it differs. If a restrictive policy fails, record it so that auth methods are skipped."""
    if path == "sys/policies/acl/root":  # the root policy has no rules
        return
    policy, existing = await servers.read_source(path), await servers.read_target(path)
    if not differs(policy, existing):
        servers.compare_back(path, policy, existing)
        return
    # With cas_required, a write must name the current version; -1 means that the policy does not exist.
    cas = {"cas": existing.get("version", -1)} if policy.get("cas_required") or existing.get("cas_required") else {}
    try:
        if _CONTROL_GROUP.search(policy_rules(policy)) and not await _enforces_control_groups(servers.new):
            if not servers.allow_lost_restrictions:
                raise RestrictionLost(["control_group"])
            servers.report(path, "it is more permissive on the new server, which does not enforce control_group")
        servers.compare_back(path, policy, await _write_policy(servers, path, policy, cas))
    except RestrictionLost, ApiError:
        # Omitting the policy would also widen access, for tokens whose other policies allow what it restricts.
        if is_restricting(policy) and not servers.allow_lost_restrictions:
            servers.missing_denials.append(f"{servers.namespace}{path}")
        raise


async def _write_policy(servers: ServerPair, path: str, policy: Data, cas: Data) -> Data:
    """Write a policy, if necessary without the capabilities that the new server rejects, and return it as read back."""
    try:
        return await servers.write_verified(path, policy, write_only=cas)
    except ApiError as error:
        for removed, text in reductions(policy.get("policy", "")) if error.status == 400 else ():
            with suppress(ApiError):
                actual = await servers.write_verified(path, policy | {"policy": text}, write_only=cas)
                servers.report(path, f"it is copied without {' and '.join(removed)}, which the new server rejects")
                return actual
        raise


async def _enforces_control_groups(server: HttpApi) -> bool:
    """Return whether the server enforces control groups.

    Vault Community Edition stores a policy with a control group, but grants its requests without approval.
    """
    try:
        await server.write("sys/control-group/request", {"accessor": "none"})  # this only queries a status
    except ApiError as error:
        if not error.status:
            raise
        return error.status == 400 and "enterprise" not in str(error)
    return True


async def _copy_children(servers: ServerPair) -> list[_Namespace]:
    """Create the missing child namespaces on the new server, and copy their objects with IDs."""
    descendants, existing = [], await servers.new.list("sys/namespaces")
    for name in await servers.list_source("sys/namespaces"):
        with servers.record_errors(name):
            path = f"sys/namespaces/{name}"
            metadata = (await servers.read_source(path)).get("custom_metadata")
            if await _has_own_seal(servers.old, name) and not await _has_own_seal(servers.new, name):
                servers.report(path, "on the new server, it has no seal of its own, and is unsealed with its parent")
            if name not in existing:
                await servers.write_verified(path, {"custom_metadata": metadata})
            descendants += await _copy_objects_with_ids(servers.for_child_namespace(name))
    return descendants


async def _has_own_seal(server: HttpApi, name: str) -> bool:
    """Return whether a child namespace has its own seal, which only OpenBao supports."""
    try:
        return "sealed" in (await server.read(f"sys/namespaces/{name.strip('/')}/seal-status") or {})
    except ApiError as error:
        if not error.status:
            raise
        return False
