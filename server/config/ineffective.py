"""Log messages about directives that have no effect, or not the configured one."""

import re
import sys
from collections.abc import Iterator
from dataclasses import fields
from typing import Any, Final

from ...framework.formats.jsonlimits import MAX_DEPTH
from .acme import acme_warnings, is_remote
from .listener import ListenerConfig
from .model import SHARE_OPERATIONS, ServerConfig, TelemetryConfig

Reasons = dict[str, tuple[str, str]]

SERVER: Final[Reasons] = {
    "ha_storage": ("warn", "a separate HA storage backend is not used; nothing is stored in it"),
    "unsafe_cross_namespace_identity": ("warn", "identities are restricted to their namespace"),
}
WITHOUT_CLUSTER: Final[Reasons] = {
    "cluster_addr": ("debug", "this node is not part of a cluster"),
    "disable_clustering": ("debug", "this node is not part of a cluster"),
    "disable_standby_reads": ("debug", "this node is not part of a cluster"),
    "enable_response_header_raft_node_id": ("debug", "this node is not part of a cluster"),
}
"""Directives without effect on a standalone server."""
WITH_TRACING: Final[Reasons] = {
    "worker_processes": ("warn", "otlp_endpoint enables tracing, which worker processes do not support"),
}
MACOS: Final[Reasons] = {
    "worker_processes": ("warn", "macOS does not support the socket type that worker processes require"),
}
TELEMETRY: Final[Reasons] = {
    "add_mount_point_rollback_metrics": ("debug", "rollback metrics are always reported per mount"),
}
LISTENER: Final[Reasons] = {
    "cluster_address": ("debug", "this node is not part of a cluster"),
}

_URL = re.compile(r"https?://[^/]", re.IGNORECASE)


def ineffective_directives(config: ServerConfig) -> Iterator[tuple[str, str]]:
    """Yield a log level and a message for each configured directive that has no effect or only a partial one."""
    source = ", ".join(config.sources) or "configuration"
    standalone = config.storage is None or not config.storage.forms_cluster
    reasons = (
        SERVER | (WITHOUT_CLUSTER if standalone else {}) | (WITH_TRACING if config.telemetry.otlp_endpoint else {})
    )
    reasons |= MACOS if sys.platform == "darwin" else {}
    yield from _non_default_notices(config, ServerConfig(), reasons, source)
    yield from _non_default_notices(config.telemetry, TelemetryConfig(), TELEMETRY, source)
    yield from (("warn", text) for text in _value_warnings(config, source))
    if standalone:
        for listener in config.listeners:
            yield from _non_default_notices(listener, ListenerConfig(), LISTENER, listener.origin)


def changes_that_need_a_restart(running: ServerConfig, reloaded: ServerConfig) -> list[str]:
    """Return the settings that have changed in the files since the server started, and that SIGHUP does not apply."""
    old, new = running.from_files, reloaded.from_files
    if old is None or new is None:
        return []
    names = _changed_fields(old, new) - {"audits", "first_requests"}
    if len(old.listeners) == len(new.listeners):
        names = (names - {"listeners"}).union(*map(_changed_fields, old.listeners, new.listeners, strict=True))
    return sorted(names)


def _changed_fields(old: Any, new: Any) -> set[str]:
    fixed = (item.name for item in fields(old) if item.compare and not item.metadata.get("reloads"))
    return {name for name in fixed if getattr(old, name) != getattr(new, name)}


def _value_warnings(config: ServerConfig, source: str) -> Iterator[str]:
    """Yield a warning for each value that is unsafe or does not behave as written."""
    if config.api_addr and not _URL.match(config.api_addr):
        yield (f"{source}: api_addr: {config.api_addr!r} is not a URL, so clients cannot use it: use https://HOST:PORT")
    for name in config.enable_unauthenticated_access:
        if name not in SHARE_OPERATIONS:
            names = " and ".join(SHARE_OPERATIONS)
            yield (
                f"{source}: enable_unauthenticated_access: {name[:64]!r} is unknown and has no effect: valid "
                f"values are {names}"
            )
    for listener in config.listeners:
        origin, depth = listener.origin, listener.max_json_depth
        if listener.proxy_protocol_behavior and listener.type == "unix":
            yield f"{origin}: proxy_protocol_behavior has no effect on a Unix socket"
        elif listener.proxy_protocol_behavior == "use_always":
            yield (
                f"{origin}: proxy_protocol_behavior = use_always lets every client choose its own address: use "
                "deny_unauthorized with proxy_protocol_authorized_addrs"
            )
        if listener.tls_min_version < "tls12" and not listener.tls_disable:
            yield (
                f"{origin}: tls_min_version = {listener.tls_min_version} is treated as tls12: older "
                "versions are insecure and not supported"
            )
        if listener.tls_disable:
            # A PKI mount still has an effect: join codes name its CA, and its roles cannot certify the server's names.
            acme_server = ("tls_acme_ca_directory",) if is_remote(listener) else ()
            for name in (*acme_server, "tls_require_and_verify_client_cert", "tls_cert_file"):
                if getattr(listener, name):
                    yield f"{origin}: {name} has no effect, because tls_disable is set"
        yield from (f"{origin}: {text}" for text in acme_warnings(listener))
        if not 0 <= depth <= MAX_DEPTH:
            yield f"{origin}: max_json_depth = {depth} is treated as {MAX_DEPTH}, which is the maximum"


def _non_default_notices(config: Any, defaults: Any, reasons: Reasons, source: str) -> Iterator[tuple[str, str]]:
    """Yield a log level and a message for each field in ``reasons`` that is not at its default."""
    for config_field in fields(config):
        if config_field.name in reasons and getattr(config, config_field.name) != getattr(defaults, config_field.name):
            level, reason = reasons[config_field.name]
            yield level, f"{source}: {config_field.name} has no effect: {reason}"
