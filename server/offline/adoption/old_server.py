"""Read access to the stored data of a Vault or OpenBao server and of its mounts."""

from collections.abc import Iterator
from dataclasses import field
from typing import Any, override

from ....common.records import record_class
from ....storage.vault_data import EntryCopy, OldBarrier
from ...mounts.old_entry import OldEntry

_CONFIG_PREFIX = "config/"
_IGNORED_AREAS = {
    "accessor", "accessor_local", "role_id", "salt",  # indexes, which are rebuilt
    "crl", "delta-wal", "unified-crls", "unified-delta-wal",  # CRLs, which are rebuilt
    "config/auto-tidy-last-run", "config/ca_bundle", "config/ca_bundle.bak", "config/legacyMigrationBundleLog",
    "config/migrationLog", "config/version",
}  # fmt: skip
"""Storage areas that Caveau does not need, and therefore does not report as unread."""


@record_class(slots=True)
class OldMountData(OldEntry):
    """The data of an old mount, as it is passed to ``Engine.adopt``. See ``framework/adoption.py``."""

    server: OldServer
    prefix: str  # the mount's storage prefix
    _read_areas: set[str] = field(default_factory=set)  # the storage areas that the engine has read

    @override
    def get(self, key: str) -> bytes | None:
        """Return the decrypted value at ``key`` in the mount, or None, and mark its storage area as read."""
        self._read_areas.add(_storage_area(key))
        return self.server.barrier.get(self.prefix + key)

    @override
    def json(self, key: str) -> Any:
        """Return the value at ``key`` in the mount, parsed as JSON, and mark its storage area as read."""
        self._read_areas.add(_storage_area(key))
        return self.server.barrier.json(self.prefix + key)

    @override
    def names(self, folder: str = "") -> list[str]:
        """Return the names directly inside ``folder``, and mark its storage area as read."""
        self._read_areas.add(_storage_area(folder))
        return self.server.barrier.names(self.prefix + folder)

    @override
    def keys(self, folder: str = "") -> Iterator[str]:
        """Iterate over all keys below ``folder``, relative to the mount, and mark its storage area as read."""
        self._read_areas.add(_storage_area(folder))
        return (key.removeprefix(self.prefix) for key in self.server.copy.keys(self.prefix + folder))

    def unread_areas(self) -> list[str]:
        """Return the storage areas of the mount that its engine never read, and so does not recognize."""
        if "" in self._read_areas:
            return []
        names = self.server.barrier.names(self.prefix)
        areas = [name.rstrip("/") for name in names if name != _CONFIG_PREFIX]
        if _CONFIG_PREFIX not in self._read_areas:
            areas += [
                _CONFIG_PREFIX + name.rstrip("/") for name in self.server.barrier.names(self.prefix + _CONFIG_PREFIX)
            ]
        return sorted({*areas} - self._read_areas - _IGNORED_AREAS)


def _storage_area(key: str) -> str:
    """Return the storage area of a key: its first segment, or its first two segments below ``config/``."""
    first, _, rest = key.partition("/")
    return f"{_CONFIG_PREFIX}{rest.partition('/')[0]}" if f"{first}/" == _CONFIG_PREFIX and "/" in key else first


class OldServer:
    """The decrypted data of a server, or of a namespace that has its own seal.

    For such a namespace, ``parent`` holds the data of its ancestor namespaces.
    """

    def __init__(self, copy: EntryCopy, barrier: OldBarrier, parent: OldServer | None = None) -> None:
        self.copy = copy
        self.barrier = barrier
        self.parent = parent
        self.is_vault = not any(self._is_openbao(version) for version in barrier.names("core/versions/"))
        """Whether Vault wrote the data, rather than OpenBao. A server upgraded from Vault counts as OpenBao."""

    def _is_openbao(self, version: str) -> bool:
        """Return whether an entry of the version history was written by OpenBao rather than Vault.

        Both have a version 2.0, so the build date decides: OpenBao's is from 2024 and Vault's from 2026. Packages
        without their own build date record a date from the year before they ran.
        """
        if not version.startswith("2.0."):
            return version.startswith("2.")
        build_date = (self.barrier.json(f"core/versions/{version}") or {}).get("BuildDate") or ""
        return str(build_date) < "2025"
