"""``server -dev``: a server that is ready to use, in memory or in a directory, with or without TLS."""

import asyncio
import contextlib
import hashlib
import logging
import os
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, field, replace
from functools import partial
from pathlib import Path
from typing import Any

import orjson

from ....common.errors import CaveauError
from ....common.host.files import write_private
from ....common.host.paths import exists, is_file, list_directory
from ....common.records import record_class
from ....framework import Context, Engine
from ...apply.api import ApiError
from ...apply.internal_api import InternalApi
from ...config import ConfigError, ListenerConfig, ServerConfig, StorageConfig
from ...core import Core
from ...mounts.mounts import MountEntry
from ...seal.init import initialize
from ...seal.root_key import WrongShares
from ...seal.shares import decode_share

_log = logging.getLogger("caveau.server.process")

CA_FILE, CERT_FILE, KEY_FILE = "vault-ca.pem", "vault-cert.pem", "vault-key.pem"
_KEYS_FILE, _STORE_FILE = "dev-keys.json", "caveau.db"
_SEEDED_TYPE = "dev-seeded"
_INIT_MARKER_FILE = "dev-init-begun"
"""This file exists while a new store is initialized. If it remains and there are no keys, the store can never be
unsealed."""


@record_class(frozen=True, slots=True, kw_only=True)
class DevOptions:
    """The options of a dev server.

    ``persist`` is the directory for data and keys. ``store_token`` is called with the root token. ``control`` enables
    ``DevControl``. ``seed`` maps paths to the initial secrets, or is a directory of declarative configuration.
    ``kv_version`` applies to the ``secret/`` mount, and ``leased_kv`` replaces the KV engine. ``plugins`` registers
    every binary in the plugin directory. ``peers`` are the configurations of the other nodes of ``-dev-three-node``.
    """

    root_token_id: str = ""
    store_token: Callable[[str], None] | None = None
    persist: Path | None = None
    ca_file: Path | None = None
    ca_pem: str = ""  # the content of ``ca_file``
    cluster_json: Path | None = None
    initialize: bool = True
    kv_version: str = "2"
    control: bool = False
    seed: Mapping[str, Mapping[str, Any]] | Path = field(default_factory=dict)
    plugins: bool = False
    peers: Sequence[ServerConfig] = ()
    leased_kv: bool = False

    @property
    def supports_workers(self) -> bool:
        """Tests control only the main process, and only it has the engines of ``add_engines``."""
        seed = {} if isinstance(self.seed, Path) else self.seed
        return not (self.control or self.leased_kv or any(_is_leased(*item) for item in seed.items()))


@record_class(frozen=True, slots=True)
class DevKeys:
    """The keys of a dev server. With auto-unseal, ``unseal_key`` is the recovery key."""

    unseal_key: str = field(repr=False)
    root_token: str = field(repr=False)
    older_unseal_keys: tuple[str, ...] = field(default=(), repr=False)
    """The keys from before ``operator rekey``, which a restored snapshot may need."""


def dev_config(config: ServerConfig, address: str, *, persist: Path | None, tls: Path | None) -> ServerConfig:
    """Return ``config`` adapted for dev mode, with a listener at ``address`` and a default storage backend.

    ``tls`` is the directory with the listener's certificate, or None to disable TLS.
    """
    listener = ListenerConfig(
        address=address,
        origin="-dev-listen-address",
        tls_disable=tls is None,
        tls_cert_file=str(tls / CERT_FILE) if tls else "",
        tls_key_file=str(tls / KEY_FILE) if tls else "",
        max_request_duration=config.default_max_request_duration,
        unauthenticated_metrics_access=True,
    )
    store = config.storage or StorageConfig(type="inmem")
    if persist:
        if config.storage:
            raise ConfigError(
                f"{config.storage.origin}: -dev-persist cannot be combined with a storage block: remove the block"
            )
        store = StorageConfig(type="sqlite", options={"path": str(persist / _STORE_FILE)})
    telemetry = replace(config.telemetry, disable_hostname=True)
    return replace(
        config,
        is_dev=True,
        listeners=(listener, *config.listeners),
        storage=store,
        telemetry=telemetry,
        raw_storage_endpoint=True,  # as in Vault, like the next two
        introspection_endpoint=True,
        ui=True,
    )


def add_engines(core: Core, options: DevOptions) -> None:
    """Add the engines that exist only on a dev server. They are imported on first use."""

    def create(name: str, context: Context) -> Engine:
        from ....engines import dev_leases

        return (dev_leases.LeasedKv if name == "kv" else dev_leases.SeededCredentials)(context)

    for name in (_SEEDED_TYPE, "kv") if options.leased_kv else (_SEEDED_TYPE,):
        core.core_engines[name] = partial(create, name)


async def open_dev(core: Core, options: DevOptions) -> DevKeys | None:
    """Initialize a dev server, or unseal it if its directory was used before, and return its keys.

    Returns None if it remains sealed. Raises ConfigError if the options conflict with the existing data.
    """
    if not options.initialize:
        return None
    if directory := options.persist:
        core.seal.root_key.on_unseal_key = lambda key: asyncio.to_thread(_save_unseal_key, directory, key)
    has_data = await core.seal.barrier.initialized()
    keys = await _initialize_or_unseal(core, options)
    if keys is not None and has_data:
        await _run_initialize_blocks(core, core.config.initialize_again)
    if keys is not None and options.plugins:
        await register_plugins(core, keys.root_token)
    return keys


async def _initialize_or_unseal(core: Core, options: DevOptions) -> DevKeys | None:
    """Initialize and seed a new dev server, or unseal a persisted one with its saved keys. Returns None if none
    works.
    """
    directory = options.persist
    saved_keys = await asyncio.to_thread(read_keys, directory) if directory else None
    if directory is None or saved_keys is None:
        if directory:
            if await core.seal.barrier.initialized():
                raise ConfigError(
                    f"{directory}: contains data but no {_KEYS_FILE}; use another directory, or use "
                    "-dev-skip-init and unseal manually"
                )
            await asyncio.to_thread(_write_private, directory / _INIT_MARKER_FILE, {})
        keys = await _initialize(core, options)
        await _run_initialize_blocks(core, [request.path for request in core.config.first_requests])
        await _seed(core, keys.root_token, options)
        if directory:
            await asyncio.to_thread(_save_keys, keys, directory)
        return keys
    if options.root_token_id not in ("", saved_keys.root_token):
        raise ConfigError(f"{directory}: was created with another root token; omit -dev-root-token-id")
    if options.seed:
        _log.warning("-dev-seed is ignored: %s already has data", directory)
    for key in (saved_keys.unseal_key, *saved_keys.older_unseal_keys):
        with contextlib.suppress(WrongShares):
            await core.seal.unseal_with_shares(decode_share(key))
            # Auto-unseal needs no key, but after a snapshot was restored, the recovery key may be an older one.
            await core.seal.authorize(decode_share(key), "")
            await asyncio.to_thread(_save_unseal_key, directory, decode_share(key))
            return replace(saved_keys, unseal_key=key)
    if not core.seal.sealed:
        _log.warning("the recovery key in %s does not match this data", directory / _KEYS_FILE)
        return saved_keys
    _log.warning("%s has no unseal key for this data: unseal it with 'caveau operator unseal'", directory / _KEYS_FILE)
    return None


async def _initialize(core: Core, options: DevOptions) -> DevKeys:
    """Initialize with one key share, unseal, and mount the KV engine at ``secret/``."""
    root_token = options.root_token_id
    if core.seal.uses_shamir:
        init_result = await initialize(core.seal, secret_shares=1, secret_threshold=1, stay_open=True)
        share = init_result["keys_base64"][0]
    else:
        init_result = await initialize(core.seal, recovery_shares=1, recovery_threshold=1)
        share = init_result["recovery_keys_base64"][0]
    keys = DevKeys(share, root_token or init_result["root_token"])
    tenant = core.unsealed()
    if root_token:
        await tenant.create_root_token(root_token)
        await core.revoke_root_token(init_result["root_token"])
    version = {"version": options.kv_version}
    entry = MountEntry.new("secret/", "kv", options=version, description="key/value secret storage")
    await tenant.store.run(lambda txn: tenant.mounts.enable(txn, entry))
    return keys


async def _run_initialize_blocks(core: Core, names: Sequence[str]) -> None:
    """Run the named requests of the ``initialize`` blocks. Raises ConfigError on failure."""
    if names:
        from ..first_start import run_requests

        try:
            await run_requests(core, names)
        except CaveauError as error:
            raise ConfigError(str(error)) from None


async def _seed(core: Core, token: str, options: DevOptions) -> None:
    """Write the ``-dev-seed`` secrets, or apply its declarative configuration. Raises ConfigError on failure."""
    api = InternalApi(core.handle, token)
    if isinstance(options.seed, Path):
        from ...apply.applier import apply

        try:
            await apply(api, options.seed, anywhere=True)
        except CaveauError as error:
            raise ConfigError(f"-dev-seed: {error}") from None
        return
    mounts = {"secret"}
    for path, data in options.seed.items():
        mount, _, name = path.strip("/").partition("/")
        body: dict[str, Any]
        api_path, body = f"{mount}/data/{name}", {"data": data}
        if options.kv_version == "1":
            api_path, body = f"{mount}/{name}", dict(data)
        try:
            if _is_leased(path, data):
                api_path, body = f"{mount}/seed", {**data, "path": name}
                if mount not in mounts:
                    await api.write(f"sys/mounts/{mount}", {"type": _SEEDED_TYPE})
                    mounts.add(mount)
            await api.write(api_path, body)
        except ApiError as error:
            hint = (
                ""
                if mount == "secret"
                else " (a new server has only the mount secret/; a leased secret needs ttl and data)"
            )
            raise ConfigError(f"-dev-seed: failed to write {path}: {error}{hint}") from None


def _is_leased(path: str, data: Mapping[str, Any]) -> bool:
    is_credential = "data" in data and ("ttl" in data or data.get("lease") is False)
    return is_credential and path.strip("/").partition("/")[0] not in ("secret", "cubbyhole")


def _save_keys(keys: DevKeys, directory: Path) -> None:
    """Save the keys, and remove the marker of an unfinished initialization."""
    _write_private(directory / _KEYS_FILE, asdict(keys))
    (directory / _INIT_MARKER_FILE).unlink(missing_ok=True)


def _save_unseal_key(directory: Path, key: bytes) -> None:
    """Save ``key`` as the current unseal key for the next start, keeping the earlier ones."""
    text, saved_keys = b64encode(key).decode(), read_keys(directory)
    if saved_keys is not None and text != saved_keys.unseal_key:
        older = [old_key for old_key in (saved_keys.unseal_key, *saved_keys.older_unseal_keys) if old_key != text]
        _save_keys(replace(saved_keys, unseal_key=text, older_unseal_keys=tuple(older)), directory)


def clear_unfinished(directory: Path) -> None:
    """Remove the leftovers of a first start that did not save its keys. Call this before storage is opened."""
    unfinished = [f"{_INIT_MARKER_FILE}.*.new", f"{_KEYS_FILE}.*.new"]
    marker = directory / _INIT_MARKER_FILE
    if exists(marker) and not exists(directory / _KEYS_FILE):
        unfinished.append(f"{_STORE_FILE}*")
    with contextlib.suppress(PermissionError):  # opening the storage reports it
        for pattern in unfinished:
            for file in list_directory(directory, pattern):
                file.unlink()
        marker.unlink(missing_ok=True)


def read_keys(directory: Path) -> DevKeys | None:
    """Read the saved keys, or return None if there are none. Raises ConfigError if the file is damaged or not
    private.
    """
    path = directory / _KEYS_FILE
    try:
        if path.stat().st_mode & 0o077:
            raise ConfigError(f"{path}: readable by other users; run: chmod 600 {path}")
        stored = orjson.loads(path.read_bytes())
        return DevKeys(
            str(stored["unseal_key"]), str(stored["root_token"]), tuple(map(str, stored.get("older_unseal_keys", ())))
        )
    except FileNotFoundError:
        return None
    except OSError, orjson.JSONDecodeError, KeyError, TypeError:
        raise ConfigError(f"{path}: damaged or not readable; use another directory") from None


def _write_private(path: Path, content: Mapping[str, object]) -> None:
    """Write ``content`` as JSON to a file that only its owner can read. Raises ConfigError on failure."""
    try:
        write_private(path, orjson.dumps(content))
    except OSError as error:
        raise ConfigError(f"{path}: cannot be written: {error.strerror}") from None


def write_cluster_json(path: Path, urls: Sequence[str], ca_file: Path | None, keys: DevKeys | None) -> None:
    """Write the nodes' addresses, the CA and the root token for test harnesses (``-dev-cluster-json``)."""
    token = keys.root_token if keys else ""
    nodes = [{"api_address": url} for url in urls]
    _write_private(path, {"nodes": nodes, "ca_cert_path": str(ca_file or ""), "root_token": token})


def remove_cluster_json(path: Path, url: str = "") -> None:
    """Remove the ``-dev-cluster-json`` file of a stopped server. With ``url``, do so only if it names that address."""
    with contextlib.suppress(OSError):
        if is_file(path) and url.encode() in path.read_bytes():  # reading a pipe would block
            path.unlink()


def dev_banner(url: str, options: DevOptions, keys: DevKeys | None, *, in_memory: bool, auto_unseal: bool) -> str:
    """Format the dev mode startup message. It shows the unseal key and the root token, which is intended."""
    place = "in memory only" if in_memory else "on disk"
    lines = [
        "WARNING! This is a dev server. It is unsealed automatically with a single key, and keeps",
        f"its data {place}. Do not use it for real secrets.",
        "",
        "To use it with a client, run:",
        "",
        f"    $ export VAULT_ADDR='{url}'",
    ]
    if options.ca_file:
        lines.append(f"    $ export VAULT_CACERT='{options.ca_file}'")
    if keys:
        label = "Recovery Key" if auto_unseal else "Unseal Key"
        lines += ["", f"{label}: {keys.unseal_key}", f"Root Token: {keys.root_token}"]
    return "\n".join([*lines, "", "Development mode should NOT be used in production installations!", ""])


async def register_plugins(core: Core, token: str) -> None:
    """Register every binary in the plugin directory. Failures are only logged."""
    api = InternalApi(core.handle, token)
    for name, sha256 in await asyncio.to_thread(lambda: list(_plugin_binaries(Path(core.config.plugin_directory)))):
        try:
            await api.write(f"sys/plugins/catalog/{name}", {"command": name, "sha256": sha256})
        except ApiError as error:
            _log.warning("failed to register plugin %s: %s", name, error)
        else:
            _log.info("registered plugin %s", name)


def _plugin_binaries(directory: Path) -> Iterator[tuple[str, str]]:
    """Yield the name and SHA-256 digest of each executable file in a directory, except for hidden files."""
    for file in sorted(directory.iterdir()):
        if is_file(file) and os.access(file, os.X_OK) and not file.name.startswith("."):
            with file.open("rb") as content:
                yield file.name, hashlib.file_digest(content, "sha256").hexdigest()
