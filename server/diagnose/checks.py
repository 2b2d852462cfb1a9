"""The checks, in the order in which a starting server would run into the problems."""

from __future__ import annotations

import asyncio
import platform
import resource
import ssl
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path

from ...framework.errors import CaveauError, InvalidRequest, StoreError
from ...framework.files import obstacle
from ...framework.optional_packages import MissingExtra
from ...storage.seals.group import SealGroup
from ...storage.seals.shamir import ShamirSeal
from ..apply.entry import FolderError
from ..apply.permissions import check_files
from ..apply.tree import LEFT_OUT
from ..apply.watcher import read_files
from ..config import (
    ApplyConfig,
    ConfigError,
    ListenerConfig,
    ServerConfig,
    check,
    cluster_address,
    load,
    split_address,
    without_effect,
)
from ..config.effect import unauthenticated_access_warning
from ..http.listeners import Listener
from ..logs.logs import log_path
from ..namespaces.registered_plugins import RegisteredPlugins
from ..process.parts import check_audits, make_leaving_seal, make_seal
from ..telemetry.tracing import tracing
from . import certificates, storage
from .report import ERROR, SKIPPED, WARNING, Check

_FILES = 1024  # open files that a small server needs, including connections
_SEAL_TEST = b"\x00" * 32


def run(paths: Collection[str], skip: Collection[str] = (), *, thorough: bool = False) -> Check:
    """``skip`` can contain ``listener``, ``storage`` and ``autounseal``. ``thorough``: report minor findings too."""
    root = Check("Vault Diagnose")
    _system(root.add("Check Operating System"))
    config = _configuration(root.add("Parse Configuration"), paths, thorough)
    if config is None:
        return root
    _telemetry(root.add("Check Telemetry"), config)
    if "storage" in skip:
        root.add("Check Storage", SKIPPED, "as told by -skip")
    else:
        storage.check(root.add("Check Storage"), config)
    _seal(root, config, skip)
    _unauthenticated_access(root.add("Check Unauthenticated Access"), config)
    _written_files(root.add("Check Log Files"), config)
    if config.plugin_directory:
        _plugins(root.add("Check Plugins"), config)
    for each in config.applied:
        _described(root.add(f"Check Files in {each.path}"), each)
    _redirect_address(root, config)
    if "listener" in skip:
        root.add("Start Listeners", SKIPPED, "as told by -skip")
    else:
        _listeners(root.add("Start Listeners"), config)
    return root


def _system(found: Check) -> None:
    found.add("Check Versions", message=f"Python {platform.python_version()}, {ssl.OPENSSL_VERSION}.")
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most != resource.RLIM_INFINITY and most < _FILES:
        advice = "Raise it: LimitNOFILE of the systemd unit, or nofile in limits.conf."
        found.add("Check Open File Limits", WARNING, f"Open file limits are set to {most}.", advice)
    else:
        shown = "unlimited" if most == resource.RLIM_INFINITY else most
        found.add("Check Open File Limits", message=f"Open file limits are set to {shown}.")
    storage.disk_usage(found, "Check Disk Usage", Path("/"))


def _configuration(found: Check, paths: Collection[str], thorough: bool) -> ServerConfig | None:
    try:
        config = check(load(paths))
    except ConfigError as error:
        found.status = ERROR
        for problem in error.problems:
            found.add("Check Configuration Syntax", ERROR, problem)
        return None
    for level, text in (*config.notices, *without_effect(config)):
        if level in ("warn", "error"):
            found.add("Check Directive", WARNING, text)
        elif thorough:
            found.add("Check Directive", message=text)
    return config


def _telemetry(found: Check, config: ServerConfig) -> None:
    if not config.telemetry.prometheus_retention_time:
        found.status, found.message = WARNING, "prometheus_retention_time is 0: metrics are served as JSON only."
        found.advice = "Remove this setting if you use Prometheus."
    else:
        found.message = "Metrics are served at sys/metrics, as JSON and for Prometheus."
    try:
        if (traces := tracing(config)) is not None:
            traces.close()
            found.add("Check Traces", message=f"Traces are sent to {config.telemetry.otlp_endpoint}.")
    except (ConfigError, MissingExtra) as error:
        found.add("Check Traces", ERROR, str(error))


def _described(found: Check, config: ApplyConfig) -> None:
    """Check the files that describe the server, and their own tests."""
    try:
        folder = read_files(config)
        if folder.outside:
            raise FolderError("\n".join(f"{name}: {LEFT_OUT}" for name in folder.outside))
        asyncio.run(check_files(folder))
    except FolderError as error:
        found.status, found.message = ERROR, str(error)
    else:
        found.message = "They are valid."


def _plugins(found: Check, config: ServerConfig) -> None:
    """Check what all registered programs need. Without it, only their mounts do not work."""
    registered = RegisteredPlugins(config)
    try:
        folder = registered.directory.folder()
    except InvalidRequest as error:
        found.status, found.message = WARNING, str(error)
    else:
        found.message = f"Programs in {folder} can be registered."


def _seal(root: Check, config: ServerConfig, skip: Collection[str]) -> None:
    try:
        seal = make_seal(config)
        make_leaving_seal(config)
    except (ConfigError, CaveauError) as error:
        root.add("Create Vault Server Configuration Seals", ERROR, str(error))
        return
    root.add("Create Vault Server Configuration Seals", message=f"The seal is {seal.type}.")
    found = root.add("Check Autounseal Encryption")
    if "autounseal" in skip:
        found.status, found.message = SKIPPED, "as told by -skip"
    elif isinstance(seal, ShamirSeal):
        found.status, found.message = SKIPPED, "A server with a Shamir seal is unsealed manually."
    else:
        advice = "Another seal can still unseal the server. Repair this one."
        try:
            for name, reason in asyncio.run(_try(seal)).items():
                found.add(f"Check Seal {name}", WARNING, reason, advice)
        except CaveauError as error:
            found.status, found.message = ERROR, str(error)


async def _try(seal: SealGroup) -> Mapping[str, str]:
    """Returns why seals cannot be reached, by name. Raises StoreError if none can, or if one decrypts wrongly."""
    try:
        wrapped = await seal.wrap(_SEAL_TEST)
        if await seal.unwrap(wrapped) != _SEAL_TEST:
            raise StoreError("The seal does not decrypt what it has encrypted.")
        return (await seal.examine(wrapped)).failures
    finally:
        await seal.close()


def _unauthenticated_access(found: Check, config: ServerConfig) -> None:
    if warning := unauthenticated_access_warning(config):
        # This is the server's default, so it must not fail the scripts that run diagnose before each start.
        found.status, found.message, found.advisory = WARNING, f"{warning[0].upper()}{warning[1:]}.", True
    else:
        found.message = "generate-root and rekey require a token."


def _written_files(found: Check, config: ServerConfig) -> None:
    """Check the files and audit devices without which the server does not start. Creates nothing."""
    if config.log_file and (reason := obstacle(log_path(config.log_file), creates_folders=True)):
        found.add("Check Log File", ERROR, f"log_file: {config.log_file} cannot be written: {reason}")
    if config.pid_file and (reason := obstacle(Path(config.pid_file))):
        found.add("Check Pid File", ERROR, f"pid_file: {config.pid_file} cannot be written: {reason}")
    try:
        check_audits(config)
    except ConfigError as error:
        found.add("Check Audit Devices", ERROR, str(error))


def _redirect_address(root: Check, config: ServerConfig) -> None:
    if config.api_addr:
        root.add("Determine Redirect Address", message=f"Clients are redirected to {config.api_addr}.")
    else:
        message = "api_addr is not set: the server uses the address of its first listener."
        root.add("Determine Redirect Address", WARNING, message, "Set api_addr to the URL that clients use.")


def _listeners(found: Check, config: ServerConfig) -> None:
    for listener in config.listeners:
        if listener.type == "tcp":
            tls = found.add("Check Listener TLS")
            if listener.tls_disable:
                tls.status, tls.message = WARNING, f"Listener at address {listener.address}: TLS is disabled."
                tls.advice = "Set tls_cert_file and tls_key_file, unless a proxy in front of it terminates TLS."
            else:
                certificates.check(tls, listener)
                if tls.worst == ERROR:
                    continue  # it cannot be tried
        _free(found, "Create Listeners", replace(listener, tls_disable=True))  # for its address alone
        raft = config.storage is not None and config.storage.type == "raft" and not config.disable_clustering
        if raft and listener.type == "tcp" and (listener.cluster_address or split_address(listener.address)[1]):
            address = cluster_address(listener)
            _free(found, "Create Cluster Listeners", replace(listener, address=address, tls_disable=True))


def _free(found: Check, name: str, listener: ListenerConfig) -> None:
    """Check whether the server can listen at the address of ``listener``."""
    tried = Listener(listener)
    try:
        tried.bind()
    except ConfigError as error:
        advice = "Is the server running? Then use -skip=listener." if "another program" in str(error) else ""
        found.add(name, ERROR, str(error), advice)
    else:
        found.add(name, message=f"{listener.type} {listener.address} is free.")
    finally:
        tried.close()
