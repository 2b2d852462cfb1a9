"""``server -dev``: a server that is ready to use, in memory or in a directory, with or without TLS."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import os
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, field, replace
from pathlib import Path
from typing import Any

import orjson

from ...framework.errors import CaveauError
from ...framework.files import write_private
from ...framework.records import dataclass
from ..apply.api import Refused
from ..apply.own_api import OwnApi
from ..config import ConfigError, ListenerConfig, ServerConfig, StorageConfig
from ..core import Core
from ..mounts.mounts import MountEntry
from ..seal.init import initialize
from ..seal.root_key import WrongShares
from ..seal.shares import decode_share

_log = logging.getLogger("caveau.server.process")

CA_FILE, CERT_FILE, KEY_FILE = "vault-ca.pem", "vault-cert.pem", "vault-key.pem"
_KEYS_FILE, _STORE_FILE = "dev-keys.json", "caveau.db"
_BEGUN_FILE = "dev-init-begun"
"""This file exists while a new store is initialized. If it remains and there are no keys, the store can never be
unsealed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DevOptions:
    """``persist`` is the directory for data and keys. ``store_token`` is called with the root token. ``control``: see
    ``DevControl``. ``seed`` has the secrets of a new server, by their paths, or is a folder with files that describe
    it. ``kv_version`` is that of ``secret/``. ``plugins``: whether to register all programs in the plugin directory."""

    root_token_id: str = ""
    store_token: Callable[[str], None] | None = None
    persist: Path | None = None
    ca_file: Path | None = None
    cluster_json: Path | None = None
    initialize: bool = True
    kv_version: str = "2"
    control: bool = False
    seed: Mapping[str, Mapping[str, Any]] | Path = field(default_factory=dict)
    plugins: bool = False


@dataclass(frozen=True, slots=True)
class DevKeys:
    unseal_key: str = field(repr=False)
    root_token: str = field(repr=False)
    older_unseal_keys: tuple[str, ...] = field(default=(), repr=False)
    """Those from before ``operator rekey``: a restored snapshot can need them."""


def dev_config(config: ServerConfig, address: str, *, persist: Path | None, tls: Path | None) -> ServerConfig:
    """Add a listener at ``address``, and a store if there is none. ``tls``: the folder with its certificate."""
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
            raise ConfigError(f"{config.storage.origin}: -dev-persist has its own store: remove the storage block")
        store = StorageConfig(type="sqlite", options={"path": str(persist / _STORE_FILE)})
    telemetry = replace(config.telemetry, disable_hostname=True)
    return replace(
        config,
        listeners=(listener, *config.listeners),
        storage=store,
        telemetry=telemetry,
        raw_storage_endpoint=True,  # as in Vault, like the next two
        introspection_endpoint=True,
        ui=True,
    )


async def open_dev(core: Core, options: DevOptions) -> DevKeys | None:
    """Initialize ``core``, or unseal it if the directory was used before. Returns None if it remains sealed. Raises
    ConfigError if that does not fit."""
    if not options.initialize:
        return None
    if folder := options.persist:
        core.seal.root_key.on_unseal_key = lambda key: asyncio.to_thread(_keep_unseal_key, folder, key)
    keys = await _open(core, options)
    if keys is not None and options.plugins:
        await register_plugins(core, keys.root_token)
    return keys


async def _open(core: Core, options: DevOptions) -> DevKeys | None:
    folder = options.persist
    known = await asyncio.to_thread(read_keys, folder) if folder else None
    if folder is None or known is None:
        if folder:
            if await core.seal.barrier.initialized():
                raise ConfigError(
                    f"{folder}: has data but no {_KEYS_FILE}; use another directory, or -dev-skip-init to unseal it"
                )
            await asyncio.to_thread(_write_private, folder / _BEGUN_FILE, {})
        keys = await _initialize(core, options)
        await _store(core, keys.root_token, options)
        if folder:
            await asyncio.to_thread(_keep, keys, folder)
        return keys
    if options.root_token_id not in ("", known.root_token):
        raise ConfigError(f"{folder}: was created with another root token; omit -dev-root-token-id")
    if options.seed:
        _log.warning("-dev-seed is ignored: %s already has data", folder)
    for key in (known.unseal_key, *known.older_unseal_keys):
        with contextlib.suppress(WrongShares):
            await core.seal.open_with(decode_share(key))
            await asyncio.to_thread(_keep_unseal_key, folder, decode_share(key))
            return replace(known, unseal_key=key)
    _log.warning("%s has no key for this data: unseal it with 'caveau operator unseal'", folder / _KEYS_FILE)
    return None


async def _initialize(core: Core, options: DevOptions) -> DevKeys:
    """Initialize with one key share, unseal, and mount the KV engine at ``secret/``."""
    root_token = options.root_token_id
    made = await initialize(core.seal, secret_shares=1, secret_threshold=1, stay_open=True)
    keys = DevKeys(made["keys_base64"][0], root_token or made["root_token"])
    tenant = core.unsealed()
    if root_token:
        await tenant.create_root_token(root_token)
        await core.revoke_root_token(made["root_token"])
    version = {"version": options.kv_version}
    entry = MountEntry.new("secret/", "kv", options=version, description="key/value secret storage")
    await tenant.store.run(lambda txn: tenant.mounts.enable(txn, entry))
    return keys


async def _store(core: Core, token: str, options: DevOptions) -> None:
    api = OwnApi(core.handle, token)
    if isinstance(options.seed, Path):
        from ..apply.applying import apply

        try:
            await apply(api, options.seed, anywhere=True)
        except CaveauError as error:
            raise ConfigError(f"-dev-seed: {error}") from None
        return
    for path, data in options.seed.items():
        mount, _, name = path.strip("/").partition("/")
        where, body = f"{mount}/data/{name}", {"data": data}
        if options.kv_version == "1":
            where, body = f"{mount}/{name}", dict(data)
        try:
            await api.write(where, body)
        except Refused as error:
            hint = "" if mount == "secret" else " (a new server has only the mount secret/)"
            raise ConfigError(f"-dev-seed: {path} cannot be stored: {error}{hint}") from None


def _keep(keys: DevKeys, folder: Path) -> None:
    _write_private(folder / _KEYS_FILE, asdict(keys))
    (folder / _BEGUN_FILE).unlink(missing_ok=True)


def _keep_unseal_key(folder: Path, key: bytes) -> None:
    """Add the key to those that are stored, so that the next start finds it."""
    text, known = b64encode(key).decode(), read_keys(folder)
    if known is not None and text != known.unseal_key:
        older = [each for each in (known.unseal_key, *known.older_unseal_keys) if each != text]
        _keep(replace(known, unseal_key=text, older_unseal_keys=tuple(older)), folder)


def clear_unfinished(folder: Path) -> None:
    """Remove what is left of a first start that has not stored its keys. Call this before the store is opened."""
    unfinished = [f"{_BEGUN_FILE}.*.new", f"{_KEYS_FILE}.*.new"]
    begun = folder / _BEGUN_FILE
    if begun.exists() and not (folder / _KEYS_FILE).exists():
        unfinished.append(f"{_STORE_FILE}*")
    for pattern in unfinished:
        for file in folder.glob(pattern):
            file.unlink()
    begun.unlink(missing_ok=True)


def read_keys(folder: Path) -> DevKeys | None:
    """Read the stored keys in ``folder``. Raises ConfigError if others can read the file."""
    path = folder / _KEYS_FILE
    try:
        if path.stat().st_mode & 0o077:
            raise ConfigError(f"{path}: others can read it; run: chmod 600 {path}")
        found = orjson.loads(path.read_bytes())
        return DevKeys(
            str(found["unseal_key"]), str(found["root_token"]), tuple(map(str, found.get("older_unseal_keys", ())))
        )
    except FileNotFoundError:
        return None
    except (OSError, orjson.JSONDecodeError, KeyError, TypeError):
        raise ConfigError(f"{path}: damaged or not readable; use another directory") from None


def _write_private(path: Path, content: Mapping[str, object]) -> None:
    try:
        write_private(path, orjson.dumps(content))
    except OSError as error:
        raise ConfigError(f"{path}: cannot be written: {error.strerror}") from None


def write_cluster_json(path: Path, url: str, ca_file: Path | None, keys: DevKeys | None) -> None:
    """Write the server's address, CA and root token for test harnesses (``-dev-cluster-json``)."""
    token = keys.root_token if keys else ""
    _write_private(path, {"nodes": [{"api_address": url}], "ca_cert_path": str(ca_file or ""), "root_token": token})


def remove_cluster_json(path: Path, url: str = "") -> None:
    """Remove the file of a server that has ended; with ``url``, only if it is that of the server there."""
    with contextlib.suppress(OSError):
        if path.is_file() and url.encode() in path.read_bytes():  # a pipe would wait
            path.unlink()


def dev_banner(url: str, options: DevOptions, keys: DevKeys | None, *, in_memory: bool) -> str:
    """What a user needs to know to start. It shows the keys, which is intended in dev mode."""
    place = "in memory only" if in_memory else "on disk"
    lines = [
        "WARNING! This is a dev server. It unseals itself with a single key, and keeps",
        f"its data {place}. Do not give it secrets that matter.",
        "",
        "To use it with a client, run:",
        "",
        f"    $ export VAULT_ADDR='{url}'",
    ]
    if options.ca_file:
        lines.append(f"    $ export VAULT_CACERT='{options.ca_file}'")
    if keys:
        lines += ["", f"Unseal Key: {keys.unseal_key}", f"Root Token: {keys.root_token}"]
    return "\n".join([*lines, "", "Development mode should NOT be used in production installations!", ""])


async def register_plugins(core: Core, token: str) -> None:
    """Register what is in the plugin directory. What does not work is logged."""
    api = OwnApi(core.handle, token)
    for name, sha256 in await asyncio.to_thread(lambda: list(_programs(Path(core.config.plugin_directory)))):
        try:
            await api.write(f"sys/plugins/catalog/{name}", {"command": name, "sha256": sha256})
        except Refused as error:
            _log.warning("%s is not registered as a plugin: %s", name, error)
        else:
            _log.info("%s is registered as a plugin", name)


def _programs(folder: Path) -> Iterator[tuple[str, str]]:
    for file in sorted(folder.iterdir()):
        if file.is_file() and os.access(file, os.X_OK) and not file.name.startswith("."):
            with file.open("rb") as content:
                yield file.name, hashlib.file_digest(content, "sha256").hexdigest()
