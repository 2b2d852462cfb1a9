"""``sys/host-info``, ``sys/version-history`` and ``sys/config/state/sanitized``."""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import orjson

from ...common.clock import rfc3339
from ...framework import NoParams, list_, read
from ..access.requests.area import Area
from ..access.requests.request import CoreRequest
from ..config import ListenerConfig, SealConfig, ServerConfig
from ..mounts.route_groups import RouteGroup
from ..version_history import VERSION_SEPARATOR, VERSIONS_KEY


class HostRoutes(RouteGroup):
    area: Area
    config: Callable[[], ServerConfig]

    @read("host-info[/]", node="this")
    async def host_info(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read information about the server's host."""
        from ..telemetry import host  # psutil is only needed here

        return await asyncio.to_thread(host.describe) | {"timestamp": rfc3339(self.clock.time())}

    @list_("version-history", in_namespaces=True, node="any")
    async def version_history(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the versions that have used this store, with the time of their first start."""
        info: dict[str, dict[str, Any]] = {}
        for entry in orjson.loads(await self.area.of(req).get(VERSIONS_KEY) or b"[]"):
            version, _, caveau_version = entry["version"].partition(VERSION_SEPARATOR)
            installed = rfc3339(int(entry["installed"]))
            if version not in info:
                info[version] = {
                    "previous_version": next(reversed(info), None),
                    "timestamp_installed": installed,
                    "build_date": entry["build_date"],
                    "caveau_versions": {},
                }
            info[version]["caveau_versions"][caveau_version] = installed
        return {"keys": list(info), "key_info": info}

    @read("config/state/sanitized", node="this")
    async def sanitized_config(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the server's configuration without secrets."""
        config = self.config()
        data: dict[str, Any] = {**_FIXED_SETTINGS}
        for name in (
            "allow_audit_log_prefixing", "api_addr", "cache_size", "cluster_addr", "cluster_name", "disable_cache",
            "disable_clustering", "enable_response_header_hostname", "enable_response_header_raft_node_id",
            "introspection_endpoint", "log_format", "log_level", "log_requests_level", "pid_file",
            "plugin_directory", "raw_storage_endpoint",
        ):  # fmt: skip
            data[name] = getattr(config, name)
        for name in ("default_lease_ttl", "max_lease_ttl", "default_max_request_duration"):
            data[name] = int(getattr(config, name))
        data["enable_unauthenticated_access"] = config.enable_unauthenticated_access or None  # as in Vault
        data["disable_mlock"] = config.disable_mlock or config.is_dev
        data["enable_ui"] = config.ui
        data["listeners"] = [
            {"type": listener.type, "config": await _sanitized_listener(listener)} for listener in config.listeners
        ]
        data["seals"] = [
            {"type": seal.type, "name": seal.name or seal.type, "priority": seal.priority, "disabled": seal.disabled}
            for seal in config.seals or (SealConfig(type="shamir", priority=1),)
        ]
        if config.storage is not None:
            data["storage"] = {
                "type": config.storage.type,
                "redirect_addr": config.api_addr,
                "cluster_addr": config.cluster_addr,
                "disable_clustering": config.disable_clustering,
            }
            if config.storage.type == "raft":
                data["storage"]["raft"] = {name: config.storage.options.get(name, "") for name in _RAFT_OPTIONS}
        if config.registration is not None:
            data["service_registration"] = {"type": "kubernetes"}
        data["telemetry"] = {
            "disable_hostname": config.telemetry.disable_hostname,
            "metrics_prefix": config.telemetry.metrics_prefix,
            "prometheus_retention_time": int(config.telemetry.prometheus_retention_time),
        }
        return data


_FIXED_SETTINGS: Mapping[str, Any] = {
    "administrative_namespace_path": "", "cluster_cipher_suites": "", "detect_deadlocks": "", "disable_indexing": False,
    "disable_performance_standby": True, "disable_printable_check": False,
    "disable_sealwrap": True, "disable_sentinel_trace": True, "enable_post_unseal_trace": False, "experiments": None,
    "imprecise_lease_role_tracking": False, "plugin_file_permissions": 0, "plugin_file_uid": 0, "plugin_tmpdir": "",
    "post_unseal_trace_directory": "", "remove_irrevocable_lease_after": 0,
}  # fmt: skip
"""Vault settings that cannot be configured here, with the values that describe this server's behaviour."""
_RAFT_OPTIONS = ("max_entry_size", "node_id", "path")


async def _sanitized_listener(config: ListenerConfig) -> dict[str, Any]:
    """Return the settings of a listener that are safe to expose."""
    data: dict[str, Any] = {"address": config.address, "tls_disable": config.tls_disable}
    if config.tls_acme_domains:  # With these, the UI helps devices to trust the certificate, and recognizes it.
        data["tls_acme_ca_directory"] = config.tls_acme_ca_directory
        data["tls_serial_number"] = await asyncio.to_thread(_read_serial_number, config.tls_cert_file)
    return data


def _read_serial_number(file: str) -> str:
    """Return the serial number of the first certificate in a PEM file as a PKI mount lists it, or "" without one."""
    from cryptography import x509

    try:
        number = x509.load_pem_x509_certificate(Path(file).read_bytes()).serial_number
    except OSError, ValueError:
        return ""
    return number.to_bytes((number.bit_length() + 7) // 8).hex(":")
