"""Migrates server-wide settings, quotas, the plugin catalog, external keys and user lockouts."""

from base64 import b64decode
from collections.abc import Mapping
from dataclasses import asdict
from functools import partial
from typing import Any

import orjson

from ....common.errors import InvalidRequest
from ....framework.adoption import seconds, skip_on_error
from ....framework.wire import parse_duration
from ....plugins import Kind
from ....storage.transactions.store import Transaction
from ...access.quotas.quotas import CONFIG_KEY, GROUPS, LeaseCount, Quota, QuotaConfig, RateLimit
from ...cluster.autopilot import SETTINGS_KEY, AutopilotSettings
from ...http.cors import CORS_KEY, HEADERS, Cors
from ...http.ui.headers import UI_HEADERS_KEY
from ...mounts import catalog
from ...mounts.external_keys.external_keys import StoredKey
from ...mounts.layout import CLUSTER_KEY
from ...seal.rotation import configure_rotation
from ...seal.unseal import SealCore
from .old_namespace import OldNamespace
from .old_server import OldServer
from .report import Report

_PLUGIN_CATALOG_PREFIX = "core/plugin-catalog/"


async def migrate_settings(root: OldNamespace) -> None:
    """Migrate the cluster name and ID, and the CORS, UI header and autopilot settings."""
    entries: dict[str, bytes] = {}
    if (cluster := root.json("core/cluster/local/info")) and cluster.get("id"):
        name = root.tenant.current.config.cluster_name or cluster["name"]
        entries[CLUSTER_KEY] = orjson.dumps({"cluster_name": name, "cluster_id": cluster["id"]})
    if (cors := root.json("sys/config/cors")) and cors.get("enabled"):
        custom_headers = tuple(name for name in cors.get("allowed_headers") or () if name not in HEADERS)
        origins, credentials = tuple(cors.get("allowed_origins") or ()), bool(cors.get("allow_credentials"))
        entries[CORS_KEY] = Cors(True, origins, custom_headers, credentials).dump()
        root.record_migrated("sys/config/cors", 1)
    if headers := (root.json("sys/uiconfig") or {}).get("headers"):
        entries[UI_HEADERS_KEY] = orjson.dumps(headers)
        root.record_migrated("sys/config/ui/headers", len(headers))
    if (autopilot := root.json("core/raft/autopilot/configuration")) is not None:
        with skip_on_error(root, "sys/storage/raft/autopilot/configuration"):
            entries[SETTINGS_KEY] = _convert_autopilot(autopilot).dump()
    await root.tenant.store.change(entries)


async def migrate_key_rotation(old: OldServer, seal: SealCore, report: Report) -> None:
    rotation = old.barrier.rotation
    with skip_on_error(report, "sys/rotate/config"):
        await configure_rotation(
            seal,
            enabled=not rotation.get("Disabled"),
            max_operations=rotation.get("MaxOperations") or None,
            interval=seconds(rotation.get("Interval")),
        )


def _convert_autopilot(stored: Mapping[str, Any]) -> AutopilotSettings:
    """Convert stored autopilot settings, in which zero means unset. Raises InvalidRequest if they are invalid."""
    values: dict[str, Any] = {}
    for name, default in asdict(AutopilotSettings()).items():
        value = stored.get(name) or 0
        value = parse_duration(value) if isinstance(value, str) else value
        values[name] = type(default)(value) if value else default
    settings = AutopilotSettings(**values)
    settings.check()
    return settings


async def migrate_quotas(root: OldNamespace) -> None:
    """Migrate the quotas. The namespaces and mounts that they apply to must be migrated first."""
    if (config := root.json("sys/quotas/config")) is not None:
        stored = QuotaConfig(
            tuple(config.get("rate_limit_exempt_paths") or ()),
            bool(config.get("enable_rate_limit_audit_logging")),
            bool(config.get("enable_rate_limit_response_headers")),
            tuple(config.get("absolute_rate_limit_exempt_paths") or ()),
        )
        await root.tenant.store.change({CONFIG_KEY: stored.dump()})
    for kind in (RateLimit.kind, LeaseCount.kind):
        await root.migrate_each(f"sys/quotas/{kind}/", f"sys/quotas/{kind}", partial(_migrate_quota, root))


async def _migrate_quota(root: OldNamespace, txn: Transaction, name: str, stored: Mapping[str, Any]) -> None:
    """Convert a lease count or rate limit quota of the old server and store it. An unsupported ``group_by`` is reported
    and replaced with grouping by IP address.
    """
    scope: dict[str, Any] = {
        "name": stored["name"],
        "namespace": stored.get("namespace_path") or "",
        "mount": stored.get("mount_path") or "",
        "suffix": stored.get("path_suffix") or "",
        "role": stored.get("role") or "",
        "inheritable": bool(stored.get("inheritable")),
    }
    if "max_leases" in stored:
        quota: Quota = LeaseCount(**scope, max_leases=int(stored["max_leases"]))
    else:
        group = stored.get("group_by") or "ip"
        if group not in GROUPS:
            root.warn(
                f"sys/quotas/rate-limit/{name}",
                f"grouping by {group} is not supported, so the quota counts requests per IP address",
            )
        quota = RateLimit(
            **scope,
            rate=float(stored["rate"]),
            interval=max(1, seconds(stored.get("interval"))),
            block_interval=seconds(stored.get("block_interval")),
            group_by=group if group in GROUPS else "ip",
            secondary_rate=float(stored.get("secondary_rate") or 0),
        )
    txn.put(quota.key, quota.dump())


async def migrate_plugins(root: OldNamespace) -> None:
    """Migrate the plugin catalog and pinned versions. The binaries stay in each node's plugin directory."""
    for kind in catalog.KINDS:
        await root.migrate_each(
            f"{_PLUGIN_CATALOG_PREFIX}{kind}/", f"sys/plugins/catalog/{kind}", partial(_migrate_plugin, kind)
        )
        await root.migrate_each(
            f"{_PLUGIN_CATALOG_PREFIX}pinned/{kind}/",
            f"sys/plugins/pins/{kind}",
            partial(_migrate_pinned_version, kind),
        )


async def _migrate_plugin(kind: Kind, txn: Transaction, path: str, stored: Mapping[str, Any]) -> None:
    """Register a plugin from the old server's catalog. Raises InvalidRequest for a containerized plugin."""
    if stored.get("oci_image"):
        raise InvalidRequest("containerized plugins are not supported: register the plugin binary instead")
    args, environment = (tuple(stored.get(name) or ()) for name in ("args", "env"))
    registration = catalog.PluginRegistration(stored["command"], b64decode(stored["sha256"]).hex(), args, environment)
    await catalog.register(txn, kind, stored["name"], stored.get("version") or "", registration)


async def _migrate_pinned_version(kind: Kind, txn: Transaction, path: str, stored: Mapping[str, Any]) -> None:
    await catalog.pin(txn, kind, stored["name"], stored["version"])


async def migrate_external_keys(old: OldNamespace) -> None:
    """Migrate the external key configurations and keys of a namespace, without contacting the key services."""
    keys = old.tenant.external_keys

    async def migrate_config(txn: Transaction, name: str, stored: Mapping[str, Any]) -> None:
        await keys.put_config(txn, name, {"plugin": stored["plugin"], **(stored.get("values") or {})}, verify=False)

    async def migrate_key(txn: Transaction, path: str, stored: Mapping[str, Any]) -> None:
        config, _, name = path.partition("/")
        key = StoredKey(stored.get("values") or {}, tuple(stored.get("grants") or ()))
        await keys.put_key(txn, config, name, key, verify=False)

    await old.migrate_each("sys/external-keys/configs/", "sys/external-keys/configs", migrate_config)
    await old.migrate_each("sys/external-keys/keys/", "sys/external-keys/keys", migrate_key)


async def migrate_lockouts(old: OldNamespace) -> None:
    """Migrate the locked-out users of a namespace's auth methods."""
    mounts, migrated = {mount.entry.accessor: mount for mount in old.tenant.router}, 0
    for key in old.keys("core/login/lockedUsers/"):
        accessor, _, name = key.removeprefix("root/").partition("/")  # Vault prefixes the key with the namespace ID
        last_failure = old.json(f"core/login/lockedUsers/{key}")
        if name and accessor in mounts and last_failure is not None:
            await old.tenant.current.lockout.import_lockout(
                old.tenant.lockout_site, mounts[accessor], name, float(last_failure)
            )
            migrated += 1
    old.record_migrated("sys/locked-users", migrated)
