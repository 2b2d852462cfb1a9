"""Reads ``-config`` files and directories, merges them like Vault, and applies environment variables."""

import os
import stat
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from types import MappingProxyType
from typing import Any

from ...common.host.paths import is_directory, is_file
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text
from ...framework.wire import parse_bool
from . import acme
from .blocks import ConfigError
from .decode import decode
from .directives import directives
from .listener import ListenerConfig
from .model import PEER, NotifyConfig, SealConfig, ServerConfig, UserLockoutConfig
from .values import join_address, split_address


def env_variable(name: str, environ: Mapping[str, str] = os.environ) -> str:
    """Return the environment variable ``BAO_<name>``, or else ``VAULT_<name>``, or ""."""
    return environ.get(f"BAO_{name}") or environ.get(f"VAULT_{name}") or ""


def load(paths: Iterable[str], environ: Mapping[str, str] = os.environ) -> ServerConfig:
    """Read files, and directories of ``*.hcl`` and ``*.json`` files. Raises ConfigError with all problems."""
    paths = tuple(paths)
    from_files = _merge_documents(decode_each(paths, decode, environ), paths)
    config = _with_environment(replace(from_files, from_files=replace(from_files, sources=())), environ)
    return replace(
        config, listeners=tuple(acme.with_cert_paths(listener, config.storage) for listener in config.listeners)
    )


def decode_each[T](
    paths: Iterable[str], decoder: Callable[[str, str], T], environ: Mapping[str, str] = os.environ
) -> list[T]:
    """Call ``decoder`` with the text and name of each file. Raises ConfigError with the problems of all files."""
    check_permissions = _from_environment("ENABLE_FILE_PERMISSIONS_CHECK", environ)
    documents: list[T] = []
    problems: list[str] = []
    origin = ""
    for file in _find_files(tuple(paths), check_permissions):
        try:
            documents.append(decoder(_read_file(file, check_permissions), str(file)))
        except ConfigError as error:
            problems += error.problems
            origin = origin or str(file)
    if problems:
        raise ConfigError(*problems, origin=origin)
    return documents


def _find_files(paths: tuple[str, ...], check_permissions: bool) -> Iterable[Path]:
    """Yield each configuration file once, in the given order. Files in a directory are sorted by name."""
    if "" in paths:  # not the current directory
        raise ConfigError("-config is empty: specify a file or a directory")
    seen: set[Path] = set()
    for path in map(Path, paths):
        files = [path]
        if is_directory(path):
            if check_permissions:
                _check_permissions(path)
            files = sorted(filter(_is_configuration, path.iterdir()))
            if not files:
                raise ConfigError(f"{path}: the directory contains no .hcl or .json file")
        for file in files:
            if (real := file.resolve()) not in seen:
                seen.add(real)
                yield file


def _is_configuration(file: Path) -> bool:
    """Return whether ``file`` is an ``.hcl`` or ``.json`` file, and not a hidden or editor file."""
    is_editor_file = file.name.startswith((".", "#"))
    return file.suffix.lower() in (".hcl", ".json") and is_file(file) and not is_editor_file


def _read_file(file: Path, check_permissions: bool) -> str:
    """Return the text of a configuration file. Raises ConfigError."""
    try:
        if check_permissions:
            _check_permissions(file)
        return decode_file_text(file.read_bytes())
    except FileNotFoundError:
        raise ConfigError(f"{file}: no such file; -config takes a file or a directory") from None
    except UnicodeDecodeError:
        raise ConfigError(f"{file}: the file {NOT_TEXT_MESSAGE}") from None
    except OSError as error:
        raise ConfigError(f"{file}: cannot be read: {error.strerror}") from None


def _check_permissions(path: Path) -> None:
    """Raise ConfigError unless only root and this user can modify ``path`` (VAULT_ENABLE_FILE_PERMISSIONS_CHECK)."""
    info = path.stat()
    if info.st_uid not in (0, os.getuid()):
        raise ConfigError(f"{path}: belongs to user {info.st_uid}, but must be owned by root or by the server's user")
    if info.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
        raise ConfigError(f"{path}: writable by group or others; run: chmod go-w {path}")


def _merge_documents(documents: list[dict[str, Any]], sources: tuple[str, ...]) -> ServerConfig:
    """Merge the decoded files and fill in defaults. Lists are concatenated, a later block replaces an earlier one, and
    values are merged by their kind.
    """
    merges = {config_field.name: kind.merge for config_field, kind in directives(ServerConfig).values()}
    values: dict[str, Any] = {}
    for document in documents:
        for name, value in document.items():
            values[name] = merges.get(name, _merge_blocks)(values[name], value) if name in values else value
    lockouts: dict[str, dict[str, Any]] = {}
    for method, settings in values.get("user_lockouts", ()):
        lockouts.setdefault(method, {}).update(settings)
    shared = lockouts.get("all", {})
    values["user_lockouts"] = {method: UserLockoutConfig(**shared | settings) for method, settings in lockouts.items()}
    values["kms_libraries"] = dict(values.get("kms_libraries", ()))
    config = ServerConfig(sources=sources, **values)
    config = replace(
        config, **_zero_is_default(config, ("default_lease_ttl", "max_lease_ttl", "default_max_request_duration"))
    )
    default_ttl = config.default_lease_ttl
    if not values.get("default_lease_ttl"):
        default_ttl = min(default_ttl, config.max_lease_ttl)
    listeners = tuple(
        with_listener_defaults(listener, config.default_max_request_duration) for listener in config.listeners
    )
    return replace(config, listeners=listeners, default_lease_ttl=default_ttl)


def _merge_blocks(first: Any, second: Any) -> Any:
    """Merge two blocks: concatenate tuples, and otherwise keep the second."""
    return first + second if isinstance(first, tuple) else second


def _zero_is_default(config: ServerConfig | ListenerConfig, names: Iterable[str]) -> dict[str, Any]:
    """Return the defaults of those ``names`` that are set to 0, which means the default, as in Vault."""
    return {name: getattr(type(config)(), name) for name in names if getattr(config, name) == 0}


_LIMITS = tuple(
    name
    for name in directives(ListenerConfig)
    if name.startswith("max_") and name not in ("max_connections", "max_request_duration")
)


def with_listener_defaults(listener: ListenerConfig, seconds: float) -> ListenerConfig:
    """Return ``listener`` with its defaults filled in. ``seconds`` is the default request timeout."""
    return replace(
        listener,
        role="metrics_only" if listener.metrics_only else listener.role,
        address=listener.address or ("127.0.0.1:8200" if listener.type == "tcp" else ""),
        max_request_duration=listener.max_request_duration or seconds,
        tls_min_version=listener.tls_min_version or ListenerConfig().tls_min_version,
        tls_max_version=listener.tls_max_version or ListenerConfig().tls_max_version,
        **_zero_is_default(listener, _LIMITS),
    )


# These environment variables override the files.
_VARIABLES = {
    "API_ADDR": "api_addr",
    "CLUSTER_ADDR": "cluster_addr",
    "LOG_LEVEL": "log_level",
    "LOG_FORMAT": "log_format",
    "LOG_REQUESTS_LEVEL": "log_requests_level",
    "UI": "ui",
    "DISABLE_MLOCK": "disable_mlock",
}
_NOTIFY_VARIABLES = {"CAVEAU_NOTIFY_URLS": "urls", "CAVEAU_HEARTBEAT_URL": "heartbeat_url"}
_STORE_VARIABLES = {
    "postgresql": {"PG_CONNECTION_URL": "connection_url"},
    "raft": {
        "RAFT_NODE_ID": "node_id",
        "RAFT_PATH": "path",
        "RAFT_RETRY_JOIN_AS_NON_VOTER": "retry_join_as_non_voter",
    },
}


def _from_environment(name: str, environ: Mapping[str, str], parse: Callable[[str], Any] = parse_bool) -> Any:
    """Parse an environment variable, by default as a boolean. Raises ConfigError."""
    try:
        return parse(env_variable(name, environ))
    except ValueError as error:
        raise ConfigError(f"environment variable {_variable_name(name, environ)}: {error}") from None


def _variable_name(name: str, environ: Mapping[str, str]) -> str:
    return f"BAO_{name}" if environ.get(f"BAO_{name}") else f"VAULT_{name}"


def _with_environment(config: ServerConfig, environ: Mapping[str, str]) -> ServerConfig:
    table = directives(ServerConfig)
    values: dict[str, Any] = {}
    for name, target in _VARIABLES.items():
        if env_variable(name, environ):
            values[target] = _from_environment(name, environ, table[target][1].parse)
    if env_variable("DISABLE_USER_LOCKOUT", environ):
        values["disable_user_lockout"] = _from_environment("DISABLE_USER_LOCKOUT", environ)
    values["checks_file_permissions"] = _from_environment("ENABLE_FILE_PERMISSIONS_CHECK", environ)
    if not config.seals and (seal := env_variable("SEAL_TYPE", environ)) and seal != "shamir":
        values["seals"] = (SealConfig(type=seal, origin=_variable_name("SEAL_TYPE", environ)),)
    if config.registration is not None:
        named = {"namespace": env_variable("K8S_NAMESPACE", environ), "pod_name": env_variable("K8S_POD_NAME", environ)}
        values["registration"] = replace(config.registration, **{name: text for name, text in named.items() if text})
    for name, target in _NOTIFY_VARIABLES.items():
        if text := environ.get(name):
            try:
                value = directives(NotifyConfig)[target][1].parse(text)
            except ValueError as error:
                raise ConfigError(f"environment variable {name}: {error}") from None
            values["notify"] = replace(values.get("notify", config.notify), **{target: value})
    for name, store in (("storage", config.storage), ("ha_storage", config.ha_storage)):
        if store and (options := _STORE_VARIABLES.get(store.type)):
            extra = {option: text for key, option in options.items() if (text := env_variable(key, environ))}
            values[name] = replace(store, options=MappingProxyType({**store.options, **extra}))
    return replace(config, **values)


def parse_directive(name: str, raw: str | int) -> Any:
    """Parse a command-line flag like the directive ``name`` at the top of a file. Raises ValueError."""
    _, kind = directives(ServerConfig)[name]
    return kind.parse(raw)


def check(config: ServerConfig, *, check_addresses: bool = True, unseals_itself: bool = False) -> ServerConfig:
    """Validate and return ``config``, or raise ConfigError with all problems.

    With ``check_addresses``, address templates must resolve on this machine. ``unseals_itself`` is for a dev server,
    which needs no auto-unseal seal for its ``initialize`` blocks.
    """
    problems = []
    source = ", ".join(config.sources) or "configuration"
    if config.storage is None:
        problems.append(f'{source}: no storage: add a storage block, such as storage "sqlite" {{ path = "caveau.db" }}')
    if not config.listeners:
        problems.append(f'{source}: no listener: add a block such as listener "tcp" {{ address = "127.0.0.1:8200" }}')
    if config.default_lease_ttl > config.max_lease_ttl:
        problems.append(f"{source}: default_lease_ttl is larger than max_lease_ttl")
    problems += _seal_problems(config)
    if config.first_requests and not (unseals_itself or any(seal.is_auto_unseal for seal in config.active_seals)):
        origin = config.first_requests[0].origin
        problems.append(f'{origin}: initialize requires auto-unseal, such as seal "static" or "transit"')
    if len({(request.block, request.name) for request in config.first_requests}) < len(config.first_requests):
        problems.append(f"{source}: two requests in initialize blocks have the same name")
    unknown_requests = set(config.initialize_again) - {request.path for request in config.first_requests}
    for unknown in unknown_requests:
        problems.append(f"-initialize-again={unknown}: the initialize blocks have no such request")
    problems += _audit_problems(config)
    if check_addresses:
        problems += unresolved_templates(config)
    for listener in config.listeners:
        problems += [f"{listener.origin}: {text}" for text in listener_problems(listener)]
    if problems:
        raise ConfigError(*problems, origin="" if unknown_requests else source)
    return config


def _seal_problems(config: ServerConfig) -> Iterable[str]:
    """Yield an error message for each invalid combination of seal blocks."""
    active = config.active_seals
    if len(active) > 1 and not all(seal.is_auto_unseal for seal in active):
        yield (
            f'{active[1].origin}: seal "shamir" cannot be combined with other seals: remove it, or set '
            'disabled = "true" in the others'
        )
    names = [seal.name or seal.type for seal in active]
    for seal, name in zip(active, names, strict=True):
        if names.count(name) > 1:
            yield f"{seal.origin}: two seals are named {name!r}: give each a unique name"
    if len(config.seals) > 1 and not active and not config.has_peer_unseal:
        yield f"{config.seals[0].origin}: every seal is disabled: enable at least one"
    for peer in config.seals:
        if peer.type == PEER and (config.storage is None or config.storage.type != "raft"):
            yield (f'{peer.origin}: seal "peer" needs storage "raft", because the nodes of a cluster unseal each other')
        if peer.type == PEER and peer.options:
            yield f'{peer.origin}: seal "peer" does not support {", ".join(sorted(peer.options))}'


def unresolved_templates(config: ServerConfig) -> Iterable[str]:
    """Yield an error for each address template that does not resolve on this machine."""
    source = ", ".join(config.sources) or "configuration"
    for origin, block, names in (
        (source, config, ("api_addr", "cluster_addr")),
        *((listener.origin, listener, ("address", "cluster_address")) for listener in config.listeners),
    ):
        for name in names:
            if "{{" in (text := getattr(block, name)):
                yield f"{origin}: {name}: {text}: this machine has no such address"


def _audit_problems(config: ServerConfig) -> Iterable[str]:
    """Yield an error message for each audit device with an empty or duplicate path."""
    seen: dict[str, str] = {}
    for audit in config.audits:
        path = audit.path.strip("/")
        if not path:
            yield f"{audit.origin}: the path of an audit device is empty"
        elif path in seen:
            yield f"{audit.origin}: an audit device at {path} is already declared at {seen[path]}"
        seen[path] = audit.origin


def listener_problems(listener: ListenerConfig) -> Iterable[str]:
    """Yield an error for each missing or contradictory setting of a listener."""
    if listener.type == "unix":
        if not listener.address:
            yield "a unix listener needs an address: set it to the socket path"
        return
    for name in ("address", "cluster_address"):
        text = getattr(listener, name)
        try:
            split_address("" if "{{" in text else text)
        except ValueError as error:
            yield f"{name}: {error}"
    if listener.proxy_protocol_behavior not in ("", "use_always") and not listener.proxy_protocol_authorized_addrs:
        yield f"proxy_protocol_behavior = {listener.proxy_protocol_behavior} needs proxy_protocol_authorized_addrs"
    if listener.x_forwarded_for_client_cert_header and not listener.x_forwarded_for_authorized_addrs:
        yield (
            "x_forwarded_for_client_cert_header needs x_forwarded_for_authorized_addrs, which lists the "
            "proxies that may send the header"
        )
    if listener.tls_disable:
        return
    yield from acme.problems(listener)
    missing = [name for name in ("tls_cert_file", "tls_key_file") if not getattr(listener, name)]
    if missing and not listener.tls_acme_domains:
        yield f"{' and '.join(missing)} must be set, or tls_disable = true to use plain HTTP"
    if listener.tls_disable_client_certs and listener.tls_require_and_verify_client_cert:
        yield "tls_disable_client_certs and tls_require_and_verify_client_cert are mutually exclusive"
    if listener.tls_max_version < "tls12":
        yield f"tls_max_version {listener.tls_max_version} is insecure and not supported: use tls12 or tls13"
    elif listener.tls_min_version > listener.tls_max_version:
        yield f"tls_min_version {listener.tls_min_version} is above tls_max_version {listener.tls_max_version}"


def cluster_address(listener: ListenerConfig) -> str:
    """Return the listener's cluster address, by default one port above its API address. Port 0 stays 0, so that the OS
    picks one.
    """
    if listener.cluster_address:
        return listener.cluster_address
    host, port = split_address(listener.address)
    return join_address(host, port and port + 1)
