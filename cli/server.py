"""``caveau server``: start a server from flags, environment and configuration files."""

from __future__ import annotations

import contextlib
import gc
import shutil
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

from . import terminal
from .command import Command
from .errors import CommandError, require_unix
from .flags import Flag, Flags
from .global_flags import IGNORED_HTTP_FLAGS
from .invocation import Invocation

if TYPE_CHECKING:
    from socket import socket

    from ..server.config import ServerConfig
    from ..server.process.signals import Signals

_DEV_ADDRESS = "127.0.0.1:8200"
_DEV_MODE_FLAGS = ("dev", "dev-tls", "dev-three-node", "dev-kv-v1", "dev-leased-kv")  # each implies -dev, as in Vault

# Flags that override a configuration directive.
_LOG_FLAGS = {
    "log-level": "log_level",
    "log-format": "log_format",
    "log-file": "log_file",
    "log-rotate-bytes": "log_rotate_bytes",
    "log-rotate-duration": "log_rotate_duration",
    "log-rotate-max-files": "log_rotate_max_files",
}

# Flags of Vault and OpenBao that are not supported here, with the alternative, which the error message names.
_UNSUPPORTED_FLAGS = {
    "recovery": ("bool", "recovery mode is not available: restore a snapshot instead"),
    "dev-ha": ("bool", "use -dev-three-node for a dev cluster"),
    "dev-four-cluster": ("bool", "use -dev-three-node for a dev cluster"),
    "dev-consul": ("bool", "Consul is not supported as a storage backend"),
    "dev-auto-seal": ("bool", "add a seal block with -config instead"),
    "dev-latency": ("string", "artificial latency is not available"),
    "dev-latency-jitter": ("string", "artificial latency is not available"),
}  # fmt: skip

# Flags that are accepted and ignored with a warning.
_IGNORED_FLAGS = {
    "experiment": ("strings", "stable features are always enabled"),
    "pprof-dump-dir": ("string", "profiles are available at sys/pprof"),
    "dev-plugin-init": ("bool", "plugins are always started once to verify them before registration"),
}

_FLAGS = (
    Flag("config", "strings", "A configuration file, or a directory of *.hcl and *.json files. May be repeated."),
    Flag("exit-on-core-shutdown", "bool", "Ignored. The process always exits when the core shuts down.", hidden=True),
    Flag(
        "initialize-again",
        "strings",
        "Name of a request in the configuration's initialize blocks to run again, for example to reset a "
        "password. May be repeated.",
        placeholder="block/request",
    ),
    Flag("chart-setup", "string", "Directory with the Secret of the Helm chart's setup.enabled.", hidden=True),
    Flag("log-level", "string", "Log level: trace, debug, info, warn or error.", env="LOG_LEVEL"),
    Flag("log-format", "string", "Log format: standard or json.", env="LOG_FORMAT"),
    Flag(
        "log-file",
        "string",
        "Also write the log to this file. If the path ends in /, log files are created in that directory.",
    ),
    Flag("log-rotate-bytes", "int", "Start a new log file after this many bytes. The default is no limit."),
    Flag("log-rotate-duration", "string", "Start a new log file after this time. The default is 24h."),
    Flag(
        "log-rotate-max-files",
        "int",
        "Maximum number of rotated log files to keep. Use 0 to keep all files, or -1 to keep none.",
    ),
    Flag(
        "dev",
        "bool",
        "Run a development (dev) server, which stores data in memory and starts unsealed with a root token.",
    ),
    Flag("dev-root-token-id", "string", "Value to use as the root token of the dev server.", env="DEV_ROOT_TOKEN_ID"),
    Flag(
        "dev-listen-address",
        "string",
        f"Address on which the dev server listens. The default is {_DEV_ADDRESS}.",
        env="DEV_LISTEN_ADDRESS",
    ),
    Flag("dev-no-store-token", "bool", "Do not store the dev server's root token for later CLI commands."),
    Flag("dev-tls", "bool", "Run a dev server with TLS and a generated CA."),
    Flag(
        "dev-tls-cert-dir",
        "string",
        "Directory in which to write vault-ca.pem, vault-cert.pem and vault-key.pem. The default is a "
        "temporary directory.",
    ),
    Flag(
        "dev-tls-san",
        "strings",
        "Additional host name or IP address for the dev server's TLS certificate. May be repeated.",
    ),
    Flag(
        "dev-persist",
        "string",
        "Run a dev server that keeps its data, root token and unseal key in this directory.",
        placeholder="directory",
    ),
    Flag("dev-cluster-json", "string", "Write the dev server's address, CA and root token to this JSON file."),
    Flag(
        "dev-three-node",
        "bool",
        "Run a dev server that is a Raft cluster of three nodes. They listen on consecutive ports, and keep their "
        "data in a temporary directory.",
    ),
    Flag("dev-skip-init", "bool", "Leave the dev server uninitialized."),
    Flag("dev-kv-v1", "bool", "Run a dev server with KV version 1 at secret/."),
    Flag("dev-leased-kv", "bool", "Run a dev server whose KV mounts have version 1 and create a lease for each read."),
    Flag(
        "dev-control",
        "bool",
        "Allow a test suite to reset the dev server and inject request failures (see docs/testing.md). "
        "The server exits when its standard input is closed.",
    ),
    Flag(
        "dev-seed",
        "string",
        "Initial data for the dev server: a JSON or YAML file that maps paths to secrets, or a directory "
        "for 'caveau apply'.",
        placeholder="path",
    ),
    Flag(
        "dev-plugin-dir",
        "string",
        "Directory of external Vault plugins. The dev server registers every plugin in the directory.",
        placeholder="folder",
    ),
    Flag("dev-transactional", "bool", "Ignored. All storage backends are transactional.", hidden=True),
    *IGNORED_HTTP_FLAGS,
    *(
        Flag(name, type_, reason, hidden=True)
        for name, (type_, reason) in (_UNSUPPORTED_FLAGS | _IGNORED_FLAGS).items()
    ),
)


def server(run: Invocation) -> int:
    """Run a server until it exits, and return its exit code."""
    require_unix()
    from ..server.process.signals import Signals

    gc.disable()  # until ``memory.tune_gc``, because nearly all objects created during startup are permanent
    try:
        with Signals() as signals:  # install the handlers before the slow imports
            return _serve(run, signals)
    finally:
        gc.enable()


def _serve(run: Invocation, signals: Signals) -> int:
    """Validate the flags, load the configuration, and run a regular or a dev server. Returns the exit code."""
    from ..server.config import ConfigError, env_variable, load
    from ..server.http.listening_sockets import bind_early

    flags = run.flags
    for name, (_, reason) in _UNSUPPORTED_FLAGS.items():
        if flags.is_set(name):
            raise CommandError(f"-{name}: {reason}", 1)
    for name, (_, reason) in _IGNORED_FLAGS.items():
        if flags.is_set(name):
            terminal.warn(f"-{name} has no effect: {reason}")
    dev = any(map(flags.get_bool, _DEV_MODE_FLAGS)) or bool(flags.get_string("dev-persist"))
    if not dev and (
        stray := [flag.name for flag in _FLAGS if flag.name.startswith("dev-") and flags.is_set(flag.name)]
    ):
        raise CommandError(f"-{stray[0]} needs -dev", 1)
    paths = flags.get_strings("config")
    if not paths and not dev and (path := env_variable("CONFIG_PATH")):
        paths = [path]
    if not paths and not dev:
        raise CommandError("Must specify at least one config path using -config, or -dev for a dev server", 1)
    try:
        config = replace(
            _with_log_flags(load(paths), flags), initialize_again=tuple(flags.get_strings("initialize-again"))
        )
        if keys := flags.get_string("chart-setup"):
            # The installer is above this package, which loads it by name, as it does the commands.
            config = import_module("..installer.chart_requests", __package__).with_setup(config, Path(keys))
        addresses = [listener.address for listener in config.listeners if listener.type == "tcp"]
        if dev:
            address = flags.get_string("dev-listen-address") or _DEV_ADDRESS
            with bind_early([address, *addresses]) as early_sockets:
                return _serve_dev(config, flags, signals, address, early_sockets)
        return _serve_configured(config, signals, addresses)
    except ConfigError as error:
        from .setup_advice import advice_for

        advice = "".join(advice_for(path) for path in paths if error.origin.startswith(path))
        raise CommandError(f"{error}{advice}", 1) from None


def _serve_configured(config: ServerConfig, signals: Signals, addresses: list[str]) -> int:
    """Run a server that is not a dev server, and return its exit code. Its owner is notified of a failure."""
    from ..server.config import check
    from ..server.http.listening_sockets import bind_early

    code = 1
    try:
        config = check(config)
        with bind_early(addresses) as early_sockets:
            from ..server.process.process import run as serve

            code = serve(config, signals, early_sockets)
    finally:
        if code and config.notify.urls:
            from ..server.notifications.notifier import notify_of_exit

            notify_of_exit(config)
    return code


def _with_log_flags(config: ServerConfig, flags: Flags) -> ServerConfig:
    """Return ``config`` with the logging directives overridden by the ``-log-*`` flags."""
    from ..server.config import ConfigError, parse_directive

    values: dict[str, Any] = {}
    for name, directive in _LOG_FLAGS.items():
        if flags.is_set(name):
            try:
                values[directive] = parse_directive(directive, flags.get_string(name) or flags.get_int(name))
            except ValueError as error:
                raise ConfigError(f"-{name}: {error}") from None
    return replace(config, **values)


def _serve_dev(
    config: ServerConfig, flags: Flags, signals: Signals, address: str, early_sockets: dict[str, socket]
) -> int:
    """Run a dev server at ``address`` with the options from the ``-dev-*`` flags, and return its exit code."""
    from ..server.config import check
    from ..server.process.dev.dev import CA_FILE, DevOptions, dev_config
    from ..server.process.process import run as serve

    if flags.get_bool("dev-control") and (
        flags.get_string("dev-persist") or flags.get_bool("dev-skip-init") or config.storage
    ):
        raise CommandError("-dev-control requires an initialized, in-memory dev server", 1)
    if flags.get_bool("dev-three-node") and (
        flags.get_string("dev-persist") or flags.get_bool("dev-skip-init") or config.sources or config.seals
    ):
        raise CommandError("-dev-three-node cannot be combined with -config, -dev-persist, -dev-skip-init or a seal", 1)
    seed: Mapping[str, Mapping[str, Any]] | Path = {}
    if flags.get_string("dev-seed"):
        if flags.get_bool("dev-skip-init"):
            raise CommandError("-dev-seed requires an initialized dev server: remove -dev-skip-init", 1)
        from . import dev_seed

        seed = Path(flags.get_string("dev-seed"))
        if not seed.is_dir():
            seed = dev_seed.load_seed(str(seed))
    if plugin_directory := flags.get_string("dev-plugin-dir"):
        if not Path(plugin_directory).is_dir():
            raise CommandError(f"-dev-plugin-dir: {plugin_directory} is not a directory", 1)
        config = replace(config, plugin_directory=str(Path(plugin_directory).absolute()))
    persist = Path(flags.get_string("dev-persist")) if flags.get_string("dev-persist") else None
    with _certificate_directory(flags) as tls, contextlib.ExitStack() as cleanup:
        config = dev_config(config, address, persist=persist, tls=tls)
        config = check(config, unseals_itself=not flags.get_bool("dev-skip-init"))
        peers: list[ServerConfig] = []
        if flags.get_bool("dev-three-node"):
            from ..server.process.dev.cluster import node_configs

            directory = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="caveau-cluster-"))
            config, *peers = map(check, node_configs(config, Path(directory)))
        if persist:
            _create_private_directory(persist)
        if tls:
            from ..server.process.dev.certificates import write_certificates

            write_certificates(tls, address, tuple(flags.get_strings("dev-tls-san")))
        options = DevOptions(
            root_token_id=flags.get_string("dev-root-token-id"),
            store_token=None if flags.get_bool("dev-no-store-token") else _store_token,
            persist=persist,
            ca_file=tls / CA_FILE if tls else None,
            ca_pem=(tls / CA_FILE).read_text() if tls else "",
            cluster_json=Path(flags.get_string("dev-cluster-json")) if flags.get_string("dev-cluster-json") else None,
            initialize=not flags.get_bool("dev-skip-init"),
            kv_version="1" if flags.get_bool("dev-kv-v1") or flags.get_bool("dev-leased-kv") else "2",
            leased_kv=flags.get_bool("dev-leased-kv"),
            control=flags.get_bool("dev-control"),
            seed=seed,
            plugins=bool(plugin_directory),
            peers=peers,
        )
        return serve(config, signals, early_sockets, dev=options)


@contextlib.contextmanager
def _certificate_directory(flags: Flags) -> Iterator[Path | None]:
    """Yield the directory for a dev server's TLS files, or None without ``-dev-tls``.

    Without ``-dev-tls-cert-dir``, it is a temporary directory that is deleted afterwards.
    """
    if not flags.get_bool("dev-tls"):
        yield None
    elif directory := flags.get_string("dev-tls-cert-dir"):
        yield Path(directory)
    else:
        temporary = tempfile.mkdtemp(prefix="caveau-tls-")
        try:
            yield Path(temporary)
        finally:
            shutil.rmtree(temporary, ignore_errors=True)


def _create_private_directory(directory: Path) -> None:
    """Create a directory with mode 0700 unless it exists. Raises ConfigError on failure."""
    from ..server.config import ConfigError

    try:
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    except OSError as error:
        raise ConfigError(f"{directory}: cannot be created: {error.strerror}") from None


def _store_token(token: str) -> None:
    """Save the dev root token with the token helper. A failure only prints a warning."""
    from . import terminal, token_store

    try:
        token_store.store(token)
    except token_store.TokenStoreError as error:
        terminal.warn(f"The root token is not stored for later commands: {error}")


COMMAND = Command(
    "server", server,
    "Runs a server. The server starts sealed, unless auto-unseal is configured.\n\n"
    "    $ caveau server -config=/etc/caveau/caveau.hcl\n\n"
    "For development, start an in-memory server that is already initialized and unsealed:\n\n"
    "    $ caveau server -dev -dev-root-token-id=root",
    summary="Run a server", flags=_FLAGS, http=False,
)  # fmt: skip
