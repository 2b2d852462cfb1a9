"""Creates a server's components from its configuration: the storage backend, the seals and the audit devices."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from ...common.errors import CaveauError, InvalidRequest, NotSet
from ...common.host.paths import exists, list_directory
from ...framework.storage import Physical
from ...storage.seals import Seal
from ...storage.seals.group import SealGroup, ServerSeal
from ...storage.seals.settings import with_stripped_variant
from ...storage.unfinished_restore import is_unfinished
from ..config import AuditConfig, ConfigError, SealConfig, ServerConfig, StorageConfig
from ..mounts import plugins

_STORAGE_ALIASES = {"file": "sqlite"}  # Vault's ``file`` store also needs only a directory
_VAULT_DATA_FILES = {"file": "core", "raft": "vault.db"}
"""A file name that identifies a Vault or OpenBao data directory, by storage type."""


def make_store(store: StorageConfig | None, *, waits: bool = True) -> Physical:
    """Create the configured storage backend, without opening it. Raises ConfigError if the configuration is invalid.

    If ``waits`` is false, ``ha_enabled`` is ignored, so that the store is opened exclusively and not as a member of a
    cluster. By default, opening it then fails if its database is unreachable.
    """
    assert store is not None
    options = {name: value for name, value in store.options.items() if waits or name != "ha_enabled"}
    if not waits and store.type == "postgresql":
        options.setdefault("max_connect_retries", "0")
    with _as_config_error(store.origin):
        directory = Path(options.get("path", ""))
        try:
            if store.type == "raft" and is_unfinished(directory):
                raise InvalidRequest(f"a restore into {directory} was interrupted: repeat `caveau setup -restore`")
            has_vault_data = (
                store.type in _VAULT_DATA_FILES
                and exists(directory / _VAULT_DATA_FILES[store.type])
                and not list_directory(directory, "*.sqlite3")
            )
        except OSError as error:
            raise InvalidRequest(f"{directory}: {error.strerror}") from error
        if has_vault_data:
            raise InvalidRequest(
                f"{directory} contains Vault or OpenBao data: configure a different path, and migrate "
                f"this data with `caveau operator adopt -config=FILE {directory}` (see docs/moving.md)"
            )
        physical: Physical = _load_factory("storage", store.type).from_config(options)
        return physical


def make_seal(config: ServerConfig) -> ServerSeal:
    """Create the active seals, or ``shamir`` if none is configured. Raises ConfigError."""
    from ...storage.seals.shamir import ShamirSeal

    return make_seals(config.active_seals) or ShamirSeal()


def make_disabled_seals(config: ServerConfig) -> SealGroup | None:
    """Create the disabled seals that the server is migrating away from, if there are any. Raises ConfigError on
    failure.
    """
    return make_seals([seal_config for seal_config in config.seals if seal_config.disabled])


def make_seals(configs: Iterable[SealConfig]) -> SealGroup | None:
    """Create the configured auto-unseal seals as one group, or return None if there are none."""
    seals, variants = {}, {}
    for name, create in _seal_factories(configs).items():
        seals[name], variants[name] = with_stripped_variant(create)
    return SealGroup(seals, variants) if seals else None


def make_auto_seals(configs: Iterable[SealConfig]) -> dict[str, Seal]:
    """Create the auto-unseal seals among ``configs``, by name. Raises ConfigError on failure."""
    return {name: create() for name, create in _seal_factories(configs).items()}


def _seal_factories(configs: Iterable[SealConfig]) -> dict[str, Callable[[], Seal]]:
    def create(config: SealConfig) -> Seal:
        with _as_config_error(config.origin):
            seal: Seal = _load_factory("seal", config.type).from_config(config.options)
            return seal

    return {config.name or config.type: partial(create, config) for config in configs if config.is_auto_unseal}


def check_audits(config: ServerConfig) -> None:
    """Raise ConfigError if a configured audit device cannot be created, which would prevent unsealing."""
    for audit in config.audits:
        _check_audit(audit, config)


def find_config_errors(config: ServerConfig) -> Iterator[str]:
    """Yield the errors in the storage, seal, audit and TLS configuration.

    Missing files and environment variables are not reported, because they may exist on the server's machine.
    """
    from ..http.tls import base_context

    checks: list[Callable[[], object]] = [
        partial(_check_store, config.storage),
        partial(make_seal, config),
        partial(make_disabled_seals, config),
        *(partial(_check_audit, audit, config) for audit in config.audits),
        *(partial(base_context, listener) for listener in config.listeners if not listener.tls_disable),
    ]
    for check in checks:
        try:
            check()
        except ConfigError as error:
            cause = error.__cause__
            if not (isinstance(cause, NotSet) or isinstance(cause and cause.__context__, OSError)):
                yield str(error)


def _check_store(store: StorageConfig | None) -> None:
    """Check the configuration like ``make_store``, but create nothing on disk."""
    assert store is not None
    with _as_config_error(store.origin):
        factory = _load_factory("storage", store.type)
        getattr(factory, "check_config", factory.from_config)(store.options)


def _check_audit(audit: AuditConfig, config: ServerConfig) -> None:
    """Validate the type and options of a configured audit device. Raises ConfigError if they are invalid."""
    from ..audit.entry import Formatter
    from ..audit.options import Options

    with _as_config_error(audit.origin):
        options = Options(audit.options)
        Formatter(options, b"", prefixes=config.allow_audit_log_prefixing, legacy_patterns=True)
        _load_factory("audit", audit.type)(options)


def _load_factory(kind: str, type_: str) -> Any:
    """Load the plugin of the given kind (storage, seal or audit) and type. Raises InvalidRequest if it is not
    installed.
    """
    type_ = _STORAGE_ALIASES.get(type_, type_) if kind == "storage" else type_
    if plugins.find(kind, type_) is None:
        installed = ", ".join(sorted(plugins.installed(kind)))
        raise InvalidRequest(f'{kind} "{type_}" is not installed; available types: {installed}')
    return plugins.load(kind, type_)


@contextmanager
def _as_config_error(origin: str) -> Iterator[None]:
    """Convert a CaveauError in the block to a ConfigError that starts with ``origin``, its location in the
    configuration.
    """
    try:
        yield
    except CaveauError as error:
        raise ConfigError(f"{origin}: {error}" if origin else str(error), origin=origin) from error
