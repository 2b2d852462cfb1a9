"""The old and the new server while data is copied, with the ids that differ between them."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from ...server.apply.api import AT_ONCE, Refused
from ...server.apply.compare import same
from ...server.apply.description import Description
from ...server.apply.objects import Plain
from ...server.apply.owned import names
from .. import values
from ..http_api import HttpApi
from . import dropped
from .caveau_storage import folder_as_caveau, read_as_vault

_UUID = r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"
_COUNTED = ("version", "modified")  # the server sets them itself, for policies
_OLD_NAMES = ("bound_cidrs", "explicit_max_ttl", "max_ttl", "num_uses", "period", "policies", "ttl")
"""Servers show such a setting of a role also as ``token_...``. If both are written, the old name can lose its value."""

Data = dict[str, Any]
Written = Callable[[Data], Data]
"""How an object is written that cannot be written as it is read."""


class NotCopied(Exception):
    """Something cannot be copied. The message says why."""


class RestrictionLost(NotCopied):
    """An object is not copied, because it would allow more on the new server."""

    def __init__(self, fields: Collection[str]) -> None:
        super().__init__(
            f"it would allow more on the new server, which does not keep {', '.join(sorted(fields))}. To copy it "
            "anyway, use -allow-lost-restrictions"
        )


class Mount(NamedTuple):
    """A mount of the old server. ``path`` and ``kind`` begin with ``auth/`` if it is an auth method."""

    path: str
    kind: str
    uuid: str
    version: str = "1"  # of a kv engine

    @property
    def storage(self) -> str:
        """Where its data is in Vault's storage."""
        return f"{'auth' if self.kind.startswith('auth/') else 'logical'}/{self.uuid}"


class Ids:
    """The ids of mounts, entities, groups and issuers, which other data refers to, and what they are now."""

    def __init__(self) -> None:
        self._new: dict[str, str] = {}
        self._pattern = re.compile(_UUID)

    def add(self, old: str, new: str) -> None:
        self._new[old] = new
        if not re.fullmatch(_UUID, old):  # the accessor of a mount
            self._pattern = re.compile(f"{re.escape(old)}|{self._pattern.pattern}")

    def __contains__(self, old: str) -> bool:
        return old in self._new

    def renamed(self, text: str) -> str:
        """``text`` with the new ids."""
        return self._pattern.sub(lambda found: self._new.get(found[0], found[0]), text)

    def renamed_in(self, data: Data) -> Data:
        """``data`` with the new ids, wherever they are."""
        changed: Data = values.loads(self.renamed(values.wire(data)))
        return changed


class Servers:
    """A namespace on both servers. ``written``, ``problems`` and ``missing_rules`` are shared by all namespaces."""

    def __init__(
        self, old: HttpApi, new: HttpApi, *, allow_lost_restrictions: bool = False,
        may_export: Callable[[str], Awaitable[bool]] | None = None,
    ) -> None:  # fmt: skip
        """``may_export`` is called with the path of a transit key before it is made exportable on the old server."""
        self.old = old
        self.new = new
        self.allow_lost_restrictions = allow_lost_restrictions
        self.may_export = may_export
        self.ids = Ids()
        self.written: list[str] = []
        self.read: set[str] = set()  # what was asked of the old server in this namespace
        self.problems: list[str] = []
        self.missing_rules: list[str] = []
        """Paths of rules for second factors that could not be copied. Without them, no auth methods are copied."""
        self.missing_denials: list[str] = []
        """Paths of restricting policies that could not be copied. Without them, no auth methods are copied."""
        self._description: Description | None = None
        self.known: Description | None = None  # what the new server has, once its mounts are there
        self._storage: tuple[str, bool] | None = None

    def inside(self, namespace: str) -> Servers:
        """The same servers, in a namespace below this one."""
        path = f"{self.namespace}{namespace.strip('/')}/"
        child = Servers(self.old.inside(path), self.new.inside(path))
        child.ids, child.written, child.problems = self.ids, self.written, self.problems
        child.missing_rules = self.missing_rules
        child.allow_lost_restrictions, child.may_export = self.allow_lost_restrictions, self.may_export
        return child

    @property
    def namespace(self) -> str:
        return self.old.namespace

    # -- reading and writing -----------------------------------------------------------------------

    async def description(self) -> Description:
        """What the old server has."""
        self._description = self._description or Description(await self.old.openapi())
        return self._description

    async def names(self, folder: str) -> list[str]:
        """What a folder of the old server lists."""
        self.read.add(folder)
        return list(await self.old.list(folder))

    async def below(self, folder: str) -> AsyncIterator[str]:
        """The paths of all objects in a folder of the old server, and in those below it."""
        self.read.add(folder)
        async for name in names(self.old, folder):
            yield f"{folder}/{name}"

    async def get(self, path: str) -> Data:
        """What the old server has, with the new ids. ``{}`` if there is nothing."""
        self.read.add(path)
        found = self.ids.renamed_in(await Plain(self.old, path).read() or {})
        return {name: value for name, value in found.items()
                if name not in _COUNTED and not (name in _OLD_NAMES and f"token_{name}" in found)}  # fmt: skip

    async def present(self, path: str) -> Data:
        """What the new server has. ``{}`` if there is nothing."""
        return await Plain(self.new, path).read() or {}

    async def send(self, path: str, data: Data) -> Data:
        """Write to the new server without reading back: a command, or data that it stores as it is, such as a secret.
        Returns the data of its response."""
        response, _ = await self.new.send(path, data)
        self.written.append(path)
        return response

    async def put(
        self, path: str, data: Data, *, shown_at: str = "", hidden: Data | None = None, written: Written = dict
    ) -> None:
        """Write an object to the new server, read it back, and report the fields that the server dropped.

        ``shown_at``: where to read it, if not at ``path``. ``hidden``: more fields, which servers never show.
        ``written`` converts what the server shows to the form of ``data``. Raises RestrictionLost, and leaves the
        object as it was, if the server would not keep one of its restrictions."""

        async def read() -> Data:
            shown = await self.present(shown_at or path)
            return written(shown) if shown else {}

        before, body = await read(), data | (hidden or {})
        if target_fields := dropped.described_fields(self.known, path, data):
            lost = dropped.unknown(self._in_effect(path, data), before, target_fields)
            restrictions = {name for name in lost if dropped.is_restriction(name, data[name])}
            if restrictions and not self.allow_lost_restrictions:
                raise RestrictionLost(restrictions)
        await self.send(path, body)

        async def undo() -> None:
            if before:
                await self.new.write(path, body | {name: before[name] for name in data if name in before})
            else:
                await self.new.delete(path)

        await self.verify(path, data, await read(), undo)

    async def verify(
        self, path: str, data: Data, shown: Data, undo: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        """Report the fields of ``data`` that were dropped, given what the new server has ``shown`` after the write. If
        one of them is a restriction, call ``undo`` and raise RestrictionLost."""
        target_fields = dropped.described_fields(self.known, path, data)
        lost = dropped.unknown(self._in_effect(path, data), shown, target_fields) | dropped.not_applied(data, shown)
        restrictions = {name for name in lost if dropped.is_restriction(name, data[name])}
        note = ""
        if restrictions and undo is not None and not self.allow_lost_restrictions:
            try:
                await undo()
            except Refused as error:
                note = f". Remove it from the new server, because the write could not be undone: {error}"
            else:
                raise RestrictionLost(restrictions)
        if restrictions:
            self.report(path, f"it allows more than before, without {', '.join(sorted(restrictions))}{note}")
        if others := lost - restrictions:
            self.report(path, f"the new server dropped {', '.join(sorted(others))}")

    def _in_effect(self, path: str, data: Data) -> Data:
        return dropped.settings_in_effect(data, dropped.described_fields(self._description, path, data))

    async def update(self, path: str, data: Data, shown_at: str = "") -> None:
        """Write ``data`` unless the new server already has it. ``shown_at``: where to read it, if not at ``path``."""
        if differs(data, await self.present(shown_at or path)):
            await self.put(path, data, shown_at=shown_at)

    async def copy(self, path: str, written: Written = lambda data: data) -> None:
        """Copy an object."""
        if data := await self.get(path):
            present = await self.present(path)
            if not present or differs(written(data), written(present)):
                await self.put(path, written(data), written=written)

    async def raw(self, path: str) -> Data:
        """What the old server's storage has at ``path``: with passwords and keys, which no other endpoint shows.
        ``path`` is that of Vault's storage. ``{}`` if there is nothing. Raises NotCopied if the server does not show
        its storage."""
        root = self.old.inside("")  # no other namespace has sys/raw
        self._storage = self._storage or await self._find_storage(root)
        folder, is_caveau = self._storage

        async def stored(path: str) -> Data:
            found = await root.read(f"{folder}/{path}") or {}
            value: Data = values.loads(found["value"]) if "value" in found else {}
            return value

        if is_caveau:
            return await read_as_vault(stored, path)
        if not (data := await stored(path)):
            await _check_raw(root)
        return data

    async def raw_names(self, path: str) -> list[str]:
        """What a folder of Vault's storage lists. Raises NotCopied if the old server does not show its storage."""
        root = self.old.inside("")
        self._storage = self._storage or await self._find_storage(root)
        folder, is_caveau = self._storage
        if not (found := await root.list(f"{folder}/{folder_as_caveau(path) if is_caveau else path}")):
            await _check_raw(root)
        return [name.rstrip("/") for name in found]

    async def _find_storage(self, root: HttpApi) -> tuple[str, bool]:
        """Where ``sys/raw`` has the data of this namespace, and whether the old server is a Caveau."""
        is_caveau = "root/" in await root.list("sys/raw/namespaces")  # the root namespace is stored like all others
        if not self.namespace:
            return "sys/raw/namespaces/root" if is_caveau else "sys/raw", is_caveau
        parent, _, name = self.namespace.rstrip("/").rpartition("/")
        found = await self.old.inside(f"{parent}/" if parent else "").read(f"sys/namespaces/{name}") or {}
        return f"sys/raw/namespaces/{found.get('id' if is_caveau else 'uuid')}", is_caveau

    # -- progress ----------------------------------------------------------------------------------

    def report(self, path: str, problem: str) -> None:
        """Add a line to the list that the command prints at the end."""
        self.problems.append(f"{self.namespace}{path}: {problem}")

    @contextmanager
    def noting(self, path: str) -> Iterator[None]:
        """Go on after the block if a server refuses something in it, and note why ``path`` was not copied."""
        try:
            yield
        except (Refused, NotCopied) as e:
            if isinstance(e, Refused) and not e.status:  # there was no answer, so there will be none for others
                raise
            self.report(path, str(e))
        except KeyError as e:  # for example because it was deleted a moment ago
            self.report(path, f"the answer of the server lacks {e}")

    @contextmanager
    def step(self, what: str) -> Iterator[None]:
        """Print how much was written in the block, if anything was."""
        before = len(self.written)
        with self.noting(what):
            yield
        if written := len(self.written) - before:
            print(f"{self.namespace}{what}: {written} written", flush=True)

    async def each(self, copy: Callable[[str], Awaitable[None]], paths: AsyncIterator[str]) -> None:
        """Call ``copy`` for all ``paths``, several at the same time."""
        slots = asyncio.Semaphore(AT_ONCE)

        async def attempt(path: str) -> None:
            try:
                with self.noting(path):
                    await copy(path)
            finally:
                slots.release()

        try:
            async with asyncio.TaskGroup() as tasks:
                async for path in paths:
                    await slots.acquire()
                    tasks.create_task(attempt(path))
        except BaseExceptionGroup as failed:
            raise failed.exceptions[0] from None


async def _check_raw(root: HttpApi) -> None:
    if not await root.list("sys/raw/core") and not await root.list("sys/raw/namespaces"):
        raise NotCopied("the old server needs raw_storage_endpoint = true in its configuration")


def differs(data: Data, present: Data) -> bool:
    """Whether ``data`` has to be written where ``present`` is."""
    return not present or any(not same(value, present.get(name)) for name, value in data.items())
