"""Verifies the files outside the storage that the next start needs, and that a running server never reads again."""

import asyncio
import os
import ssl
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from ...common.errors import CaveauError
from ...common.host.paths import exists, is_directory, is_file
from ...storage.seals.group import SealGroup
from ...storage.seals.static import StaticSeal
from ..config import ConfigError, SealConfig, ServerConfig, load
from ..config.load import env_variable

_KEY_SETTINGS = ("current_key", "previous_key")


async def check_start_files(running: ServerConfig, stored_root: bytes | None) -> dict[str, str]:
    """Return why the next start would fail, by subject. ``stored_root`` is None if it is damaged itself.

    The configuration is read again, so that the files that it names today are checked, as during a key rotation.
    """
    causes, config = dict[str, str](), running
    try:
        if await asyncio.to_thread(_prepare_rereading, running.sources):
            config = await asyncio.to_thread(load, running.sources)
            causes |= await asyncio.to_thread(_check_certificates, config)
    except (ConfigError, OSError) as error:
        causes["configuration"] = f"the configuration cannot be loaded: {error}"
    in_use = {seal.name for seal in running.active_seals if seal.type == StaticSeal.type}
    for seal_config in config.active_seals:
        if seal_config.type == StaticSeal.type and seal_config.name in in_use:
            name, files = seal_config.name or seal_config.type, _key_files(seal_config)
            try:
                if await asyncio.to_thread(_prepare_rereading, files):
                    seal = await asyncio.to_thread(StaticSeal.from_config, seal_config.options)
                    if stored_root:
                        await SealGroup({name: seal}).unwrap(stored_root)
            except CaveauError as error:
                causes[f"seal {name}"] = f"the key in {' and '.join(files)} would not unseal the server: {error}"
    return causes


def _key_files(seal: SealConfig) -> list[str]:
    sources = (env_variable(f"STATIC_SEAL_{name.upper()}") or seal.options.get(name, "") for name in _KEY_SETTINGS)
    return [source.removeprefix("file://") for source in sources if source.startswith("file://")]


def _check_certificates(config: ServerConfig) -> dict[str, str]:
    """Check the certificates that the operator supplies. The server replaces those that it has obtained itself."""
    causes = {}
    for listener in config.listeners:
        files = listener.tls_cert_file, listener.tls_key_file
        if all(files) and not (listener.tls_disable or listener.tls_acme_domains) and _prepare_rereading(files):
            try:
                ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(*files, password=b"")
            except OSError as error:
                causes[files[0]] = f"the certificate in {files[0]} and its key in {files[1]} cannot be loaded: {error}"
    return causes


def _prepare_rereading(paths: Sequence[str]) -> bool:
    """Make the next reads come from the disk, and return whether there are files. A pipe can be read only once."""
    for path in map(Path, paths):
        with suppress(OSError):  # reading the file reports it
            if exists(path) and not (is_file(path) or is_directory(path)):
                return False
            if sys.platform == "linux":
                with path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return bool(paths)
