"""Interfaces and helpers for migrating a mount's data from a Vault or OpenBao server.

``Engine.adopt`` receives the old mount, already decrypted, and the new one. It runs before the server accepts requests,
so there are no concurrent changes.
"""

from abc import abstractmethod
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec
from typing import Any, Protocol, cast

from ..common.clock import parse_rfc3339
from ..common.errors import InvalidRequest
from ..common.records import record_class
from .storage import View

_RESTRICTING_PREFIXES = ("allowed", "bound", "denied", "excluded", "permitted", "required")
"""Word prefixes that mark a setting as one that restricts what an object allows."""


@record_class(slots=True)
class OldMount:
    """A mount of the old server. Keys are relative to its data, and folders end in a slash."""

    table: str  # "mounts" or "auth"
    entry: Mapping[str, Any]  # the mount's entry in that table
    is_vault: bool  # Vault rather than OpenBao wrote the data; some numeric constants differ

    @property
    def type(self) -> str:
        """The engine type, such as ``kv``, with plugin names and legacy aliases resolved."""
        kind = str(self.entry["type"])
        if kind == "plugin":
            kind = str((self.entry.get("config") or {}).get("plugin_name") or kind)
        return {"generic": "kv"}.get(kind, kind).removeprefix("ns_")

    @property
    def path(self) -> str:
        """The mount path, with a trailing slash and without an ``auth/`` prefix."""
        return str(self.entry["path"])

    @property
    def uuid(self) -> str:
        return str(self.entry["uuid"])

    @property
    def aware_uuid(self) -> str:
        """The backend-aware UUID, which KV version 2 uses in its storage keys."""
        return str(self.entry.get("backend_aware_uuid") or "")

    @property
    def accessor(self) -> str:
        return str(self.entry["accessor"])

    @property
    def options(self) -> Mapping[str, str]:
        return self.entry.get("options") or {}

    @abstractmethod
    def get(self, key: str) -> bytes | None: ...

    @abstractmethod
    def json(self, key: str) -> Any:
        """Decode a JSON entry, with integers of any size. Returns None if it does not exist."""

    @abstractmethod
    def names(self, folder: str = "") -> list[str]:
        """List the direct children of a folder. The names of subfolders end in a slash."""

    @abstractmethod
    def keys(self, folder: str = "") -> Iterator[str]:
        """Yield all keys below a folder, recursively and in order."""


class NewMount(Protocol):
    """The corresponding mount on this server, with the same path, accessor and UUID."""

    async def put(self, key: str, value: bytes) -> None:
        """Store an entry. Prefer this for bulk data, because writes are batched and not checked for conflicts."""

    async def run[T](self, work: Callable[[View], Awaitable[T]]) -> T:
        """Run ``work`` in a transaction on the mount's storage, as a request would."""

    def warn(self, path: str, reason: str) -> None:
        """Report to the operator that the object at the API path ``path`` was not migrated, or only partly."""

    async def count(self, kind: str, read: int, *folders: str) -> None:
        """Report that the old server has ``read`` objects of a ``kind``, such as ``users``.

        Each must now be an entry in one of ``folders``. The migration fails if more are missing than were reported as
        skipped.
        """


class NotAdopted(Exception):
    """The engine cannot migrate its data. The data is kept unchanged for a later version."""


def find_adopt_function(engine: type) -> Callable[[Any, OldMount, NewMount], Awaitable[None]]:
    """Find the ``adopt`` function for an engine class. Raises NotAdopted if there is none.

    It is in ``x/adoption.py`` for a class in the package ``x``, or in ``x_adoption.py`` for a class in ``x.py``. Base
    classes are searched next.
    """
    for base in engine.__mro__:
        package, _, module = base.__module__.rpartition(".")
        for name in (f".{module}_adoption", ".adoption") if package else ():
            if find_spec(name, package) and hasattr(adoption_module := import_module(name, package), "adopt"):
                return cast("Callable[[Any, OldMount, NewMount], Awaitable[None]]", adoption_module.adopt)
    raise NotAdopted


class Report(Protocol):
    """A ``NewMount``, or the report of the whole migration."""

    def warn(self, path: str, reason: str, /) -> None: ...


@contextmanager
def skip_on_error(report: Report, path: str) -> Iterator[None]:
    """Suppress errors from migrating the object at the API path ``path``, and report it as skipped instead."""
    try:
        yield
    except InvalidRequest as problem:
        report.warn(path, str(problem))
    except ValueError, TypeError, LookupError, AttributeError, ArithmeticError:  # the message may quote a secret
        report.warn(path, "its data has an unknown format")


def is_restriction(setting: str) -> bool:
    """Return whether a setting's name suggests that the object would allow more without it."""
    return any(word.startswith(_RESTRICTING_PREFIXES) for word in setting.lower().split("_"))


def report_unknown(report: Report, path: str, stored: Mapping[str, Any], known: Collection[str]) -> None:
    """Report the settings of a migrated object that are not in ``known``.

    Raises InvalidRequest if one of them restricts what the object allows, because dropping it would widen access.
    """
    unknown = sorted(name for name, value in stored.items() if value and name not in known)
    if any(map(is_restriction, unknown)):
        raise InvalidRequest(
            "migrating it would grant more access than before, because this server does not support "
            f"{', '.join(unknown)}"
        )
    if unknown:
        report.warn(path, f"it has settings that this server does not support: {', '.join(unknown)}")


def seconds(nanoseconds: int | None) -> int:
    """Convert nanoseconds to seconds, rounding away from zero, because 0 often has a special meaning."""
    whole = -(-abs(nanoseconds or 0) // 10**9)
    return -whole if (nanoseconds or 0) < 0 else whole


def epoch_seconds(text: str | None) -> float:
    """Convert an RFC 3339 time to seconds since the epoch. A missing time or Go's zero time (year 1) becomes 0."""
    return max(parse_rfc3339(text), 0.0) if text else 0.0
