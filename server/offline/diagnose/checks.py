"""The checks, in the order in which a starting server would run into the problems."""

import asyncio
import platform
import resource
import ssl
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path

from ....common.errors import CaveauError, InvalidRequest, StoreError
from ....common.host.files import unwritable_reason
from ....common.host.optional_packages import MissingExtra
from ....common.logs.logs import log_path
from ....storage.seals.group import SealGroup
from ....storage.seals.shamir import ShamirSeal
from ...apply.entry import ConfigFilesError
from ...apply.permissions import check_files
from ...apply.tree import EXTERNAL_LINK_MESSAGE
from ...apply.watcher import read_files
from ...config import (
    ApplyConfig,
    ConfigError,
    ListenerConfig,
    ServerConfig,
    check,
    cluster_address,
    ineffective_directives,
    load,
    split_address,
)
from ...http.listeners import Listener
from ...http.listening_sockets import AddressInUse
from ...namespaces.registered_plugins import RegisteredPlugins
from ...process.parts import check_audits, make_disabled_seals, make_seal
from ...telemetry.tracing import tracing
from . import certificates, storage
from .report import ERROR, SKIPPED, WARNING, Check

_MIN_OPEN_FILES = 1024  # open files that a small server needs, including connections
_SEAL_TEST_VALUE = b"\x00" * 32


def run(paths: Collection[str], skip: Collection[str] = (), *, thorough: bool = False) -> Check:
    """Run all checks on the configuration at ``paths``, and return the tree of results.

    ``skip`` may contain ``listener``, ``storage`` and ``autounseal``. With ``thorough``, minor findings are reported
    too.
    """
    root = Check("Vault Diagnose")
    _check_system(root.add("Check Operating System"))
    config = _check_configuration(root.add("Parse Configuration"), paths, thorough)
    if config is None:
        return root
    _check_telemetry(root.add("Check Telemetry"), config)
    if "storage" in skip:
        root.add("Check Storage", SKIPPED, "skipped with -skip")
    else:
        storage.check(root.add("Check Storage"), config, use_seal="autounseal" not in skip)
    _check_seal(root, config, skip)
    _check_output_files(root.add("Check Log Files"), config)
    if config.plugin_directory:
        _check_plugins(root.add("Check Plugins"), config)
    for apply_config in config.applied:
        _check_declarative_config(root.add(f"Check Files in {apply_config.path}"), apply_config)
    _check_redirect_address(root, config)
    if "listener" in skip:
        root.add("Start Listeners", SKIPPED, "skipped with -skip")
    else:
        _check_listeners(root.add("Start Listeners"), config)
    return root


def _check_system(result: Check) -> None:
    """Check the Python and OpenSSL versions, the open file limit and the disk usage."""
    result.add("Check Versions", message=f"Python {platform.python_version()}, {ssl.OPENSSL_VERSION}.")
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard_limit != resource.RLIM_INFINITY and hard_limit < _MIN_OPEN_FILES:
        advice = "Raise the limit with LimitNOFILE in the systemd unit, or nofile in limits.conf."
        result.add("Check Open File Limits", WARNING, f"Open file limits are set to {hard_limit}.", advice)
    else:
        limit_text = "unlimited" if hard_limit == resource.RLIM_INFINITY else hard_limit
        result.add("Check Open File Limits", message=f"Open file limits are set to {limit_text}.")
    storage.check_disk_usage(result, "Check Disk Usage", Path("/"))


def _check_configuration(result: Check, paths: Collection[str], thorough: bool) -> ServerConfig | None:
    """Load and validate the configuration and report its notices. Return None if it is invalid."""
    try:
        config = check(load(paths))
    except ConfigError as error:
        result.status = ERROR
        for problem in error.problems:
            result.add("Check Configuration Syntax", ERROR, problem)
        return None
    for level, text in (*config.notices, *ineffective_directives(config)):
        if level in ("warn", "error"):
            result.add("Check Directive", WARNING, text)
        elif thorough:
            result.add("Check Directive", message=text)
    return config


def _check_telemetry(result: Check, config: ServerConfig) -> None:
    """Record in ``result`` which metrics formats are served and whether the tracing settings are valid."""
    if not config.telemetry.prometheus_retention_time:
        result.status, result.message = WARNING, "prometheus_retention_time is 0: metrics are served as JSON only."
        result.advice = "Remove this setting if you use Prometheus."
    else:
        result.message = "Metrics are served at sys/metrics, in JSON and Prometheus formats."
    try:
        if (traces := tracing(config)) is not None:
            traces.close()
            result.add("Check Traces", message=f"Traces are sent to {config.telemetry.otlp_endpoint}.")
    except (ConfigError, MissingExtra) as error:
        result.add("Check Traces", ERROR, str(error))


def _check_declarative_config(result: Check, config: ApplyConfig) -> None:
    """Check the declarative configuration files, and run their permission tests."""
    try:
        declared = read_files(config)
        if declared.external_links:
            raise ConfigFilesError("\n".join(f"{name}: {EXTERNAL_LINK_MESSAGE}" for name in declared.external_links))
        asyncio.run(check_files(declared))
    except ConfigFilesError as error:
        result.status, result.message = ERROR, str(error)
    else:
        result.message = "The files are valid."


def _check_plugins(result: Check, config: ServerConfig) -> None:
    """Check the plugin directory. A problem is only a warning, because it affects only external plugins."""
    registered = RegisteredPlugins(config)
    try:
        directory = registered.directory.resolve()
    except InvalidRequest as error:
        result.status, result.message = WARNING, str(error)
    else:
        result.message = f"Plugins in {directory} can be registered."


def _check_seal(root: Check, config: ServerConfig, skip: Collection[str]) -> None:
    """Check that the seals can be created and, for auto-unseal, that they can encrypt and decrypt."""
    try:
        seal = make_seal(config)
        make_disabled_seals(config)
    except (ConfigError, CaveauError) as error:
        root.add("Create Vault Server Configuration Seals", ERROR, str(error))
        return
    root.add("Create Vault Server Configuration Seals", message=f"The seal is {seal.type}.")
    result = root.add("Check Autounseal Encryption")
    if "autounseal" in skip:
        result.status, result.message = SKIPPED, "skipped with -skip"
    elif isinstance(seal, ShamirSeal):
        result.status, result.message = SKIPPED, "A server with a Shamir seal is unsealed manually."
    else:
        advice = "Another seal can still unseal the server, but this seal should be fixed."
        try:
            for name, reason in asyncio.run(_probe_seal(seal)).items():
                result.add(f"Check Seal {name}", WARNING, reason, advice)
        except CaveauError as error:
            result.status, result.message = ERROR, str(error)


async def _probe_seal(seal: SealGroup) -> Mapping[str, str]:
    """Wrap and unwrap a test value, and return the error of each unreachable seal by name.

    Raises StoreError if no seal can be reached, or if the value is decrypted incorrectly.
    """
    try:
        wrapped = await seal.wrap(_SEAL_TEST_VALUE)
        if await seal.unwrap(wrapped) != _SEAL_TEST_VALUE:
            raise StoreError("The seal failed to decrypt a test value that it had encrypted.")
        return (await seal.check_health(wrapped)).failures
    finally:
        await seal.close()


def _check_output_files(result: Check, config: ServerConfig) -> None:
    """Check that the log file, PID file and audit devices would not prevent a start. Nothing is created."""
    if config.log_file and (reason := unwritable_reason(log_path(config.log_file), creates_directories=True)):
        result.add("Check Log File", ERROR, f"log_file: {config.log_file} cannot be written: {reason}")
    if config.pid_file and (reason := unwritable_reason(Path(config.pid_file))):
        result.add("Check Pid File", ERROR, f"pid_file: {config.pid_file} cannot be written: {reason}")
    try:
        check_audits(config)
    except ConfigError as error:
        result.add("Check Audit Devices", ERROR, str(error))


def _check_redirect_address(root: Check, config: ServerConfig) -> None:
    if config.api_addr:
        root.add("Determine Redirect Address", message=f"Clients are redirected to {config.api_addr}.")
    else:
        message = "api_addr is not set: the server uses the address of its first listener."
        root.add("Determine Redirect Address", WARNING, message, "Set api_addr to the URL that clients use.")


def _check_listeners(result: Check, config: ServerConfig) -> None:
    """Check the TLS files of each listener, and that its API and cluster addresses can be bound."""
    for listener in config.listeners:
        if listener.type == "tcp":
            tls = result.add("Check Listener TLS")
            if listener.tls_disable:
                tls.status, tls.message = WARNING, f"Listener at address {listener.address}: TLS is disabled."
                tls.advice = "Set tls_cert_file and tls_key_file, unless a proxy in front of it terminates TLS."
            else:
                certificates.check(tls, listener)
                if tls.worst == ERROR:
                    continue  # the listener cannot be created
        _check_bindable(result, "Create Listeners", replace(listener, tls_disable=True))  # test only the address
        raft = config.storage is not None and config.storage.type == "raft" and not config.disable_clustering
        if raft and listener.type == "tcp" and (listener.cluster_address or split_address(listener.address)[1]):
            address = cluster_address(listener)
            _check_bindable(result, "Create Cluster Listeners", replace(listener, address=address, tls_disable=True))


def _check_bindable(result: Check, name: str, listener: ListenerConfig) -> None:
    probe = Listener(listener)
    try:
        probe.bind()
    except ConfigError as error:
        advice = "If the server is already running, use -skip=listener." if isinstance(error, AddressInUse) else ""
        result.add(name, ERROR, str(error), advice)
    else:
        result.add(name, message=f"{listener.type} {listener.address} is available.")
    finally:
        probe.close()
