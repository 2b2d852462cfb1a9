"""Access to the old and the new server during a copy, and the mapping between their IDs."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from ..cli import values
from ..cli.http.async_api import HttpApi
from ..server.apply.api import MAX_CONCURRENT_REQUESTS, ApiError
from ..server.apply.api_schema import ApiSchema
from ..server.apply.compare import is_equivalent
from ..server.apply.objects import Resource
from ..server.apply.owned import list_names
from . import dropped
from .caveau_storage import ExternalKey, read_as_vault, to_caveau_prefix
from .owner import Owner

UUID = r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"
_SERVER_MANAGED_FIELDS = ("version", "modified")  # set by the server, for policies
_DEPRECATED_TOKEN_FIELDS = ("bound_cidrs", "explicit_max_ttl", "max_ttl", "num_uses", "period", "policies", "ttl")
"""Deprecated aliases of the ``token_*`` role fields. If both are written, the old name can lose its value."""

Data = dict[str, Any]
RequestConverter = Callable[[Data], Data]
"""Converts an object as it is read to the request body that writes it."""


class NotCopied(Exception):
    """An object cannot be copied, or only in part. The message gives the reason."""


class OwnerNeedsIt(NotCopied):
    """An object is not copied, because that could lock out the owner of the new server."""

    def __init__(self) -> None:
        super().__init__("it would change how the administrator logs in to the new server, or what they may do there")


class RestrictionLost(NotCopied):
    """An object is not copied, because it would allow more on the new server."""

    def __init__(self, fields: Collection[str]) -> None:
        super().__init__(
            "it would be more permissive on the new server, which does not keep "
            f"{', '.join(sorted(fields))}. To copy it anyway, use -allow-lost-restrictions"
        )


class Mount(NamedTuple):
    """A mount of the old server. ``path`` and ``kind`` begin with ``auth/`` if it is an auth method."""

    path: str
    kind: str
    uuid: str
    version: str = "1"  # of a kv engine

    @property
    def storage_prefix(self) -> str:
        """The prefix of the mount's data in Vault's storage."""
        return f"{'auth' if self.kind.startswith('auth/') else 'logical'}/{self.uuid}"


class IdMap:
    """Maps the old server's IDs (of mounts, entities, groups, issuers and so on) to those of the new server."""

    def __init__(self) -> None:
        self._new: dict[str, str] = {}
        self._pattern = re.compile(UUID)

    def add(self, old: str, new: str) -> None:
        """Record that the ID ``old`` is ``new`` on the new server. An ID that is not a UUID is also added to the
        pattern that finds IDs in text.
        """
        self._new[old] = new
        if not re.fullmatch(UUID, old):  # the accessor of a mount
            self._pattern = re.compile(f"{re.escape(old)}|{self._pattern.pattern}")

    def __contains__(self, old: str) -> bool:
        return old in self._new

    def translate(self, text: str) -> str:
        """Return ``text`` with all known old IDs replaced by the new ones."""
        return self._pattern.sub(lambda match: self._new.get(match[0], match[0]), text)

    def translate_data(self, data: Data) -> Data:
        """Return a copy of ``data`` with all known old IDs replaced, in keys and values at any depth.

        Policies keep their names, so lists of policies are not changed.
        """
        changed: Data = values.loads(self.translate(values.encode_json(data)))
        return changed | {name: value for name, value in data.items() if name.endswith("policies")}

    def translate_alias(self, alias: Data) -> str:
        """Return the name of an alias on the new server. An identity provider, such as the old server itself, can
        report an ID as the name, whereas usernames and role IDs are copied as they are.
        """
        name: str = alias["name"]
        return name if alias.get("mount_type") in ("approle", "userpass") else self.translate(name)


class ServerPair:
    """One namespace on the old and the new server, and the state of the copy.

    ``ids``, ``written``, ``problems``, ``warnings`` and ``leftovers`` are shared by all namespaces.
    """

    def __init__(
        self, old: HttpApi, new: HttpApi, *, allow_lost_restrictions: bool = False,
        may_export: Callable[[str], Awaitable[bool]] | None = None,
    ) -> None:  # fmt: skip
        """``may_export`` is called with the path of a transit key before it is made exportable on the old server."""
        self.old = old
        self.new = new
        self.allow_lost_restrictions = allow_lost_restrictions
        self.may_export = may_export
        self.ids = IdMap()
        self.owner = Owner()  # The objects of a child namespace never concern the owner.
        self.written: list[str] = []
        self.visited: set[str] = set()  # paths read from the old server in this namespace
        self.problems: list[str] = []
        self.warnings: list[str] = []
        self.leftovers: list[str] = []  # the objects and settings that only the new server has
        self.missing_enforcements: list[str] = []
        """Paths of MFA login enforcements that could not be copied. If there are any, no auth methods are copied."""
        self.missing_denials: list[str] = []
        """Paths of restricting policies that could not be copied. If there are any, no auth methods are copied."""
        self._description: ApiSchema | None = None
        self.target_description: ApiSchema | None = None  # the new server's API, loaded after its mounts are created
        self._storage: tuple[str, bool] | None = None

    def for_child_namespace(self, namespace: str) -> ServerPair:
        """Return a ServerPair for the child namespace ``namespace``."""
        path = f"{self.namespace}{namespace.strip('/')}/"
        child = ServerPair(self.old.inside(path), self.new.inside(path))
        child.ids, child.written, child.problems = self.ids, self.written, self.problems
        child.warnings, child.leftovers = self.warnings, self.leftovers
        child.missing_enforcements = [*self.missing_enforcements]  # they also apply to the logins of descendants
        child.allow_lost_restrictions, child.may_export = self.allow_lost_restrictions, self.may_export
        return child

    @property
    def namespace(self) -> str:
        return self.old.namespace

    # -- reading and writing -----------------------------------------------------------------------

    async def source_description(self) -> ApiSchema:
        """Return the old server's OpenAPI description, which is fetched once."""
        self._description = self._description or ApiSchema(await self.old.openapi())
        return self._description

    async def list_source(self, folder: str) -> list[str]:
        """List the keys under ``folder`` on the old server."""
        self.visited.add(folder)
        return list(await self.old.list(folder))

    async def walk_source(self, folder: str) -> AsyncIterator[str]:
        """Yield the paths of all objects under ``folder`` on the old server, recursively."""
        self.visited.add(folder)
        async for name in list_names(self.old, folder):
            yield f"{folder}/{name}"

    async def read_source(self, path: str) -> Data:
        """Read an object from the old server, with its IDs translated, or return ``{}`` if it does not exist.

        Server-managed fields and the deprecated aliases of ``token_*`` fields are removed.
        """
        self.visited.add(path)
        return _own_fields(self.ids.translate_data(await Resource(self.old, path).read() or {}))

    async def read_target(self, path: str) -> Data:
        """Read an object from the new server, or return ``{}`` if it does not exist."""
        return await Resource(self.new, path).read() or {}

    async def send(self, path: str, data: Data) -> Data:
        """Write to the new server without verification, and return the response data.

        Use this for actions, and for data that is stored verbatim, such as secrets.
        """
        self.check_owner(path, data)
        response, _ = await self.new.send(path, data)
        self.written.append(path)
        return response

    def check_owner(self, path: str, data: Data) -> None:
        """Raise NotCopied if a write would change the owner's access, or give it to somebody who did not have it."""
        if self.owner.is_changed_by(path, data):
            raise OwnerNeedsIt
        if not (policies := ", ".join(self.owner.assigned_by(path, data))):
            return
        reason = f"the policy {policies} belongs to the new server's administrator, and keeps its own rules"
        if not self.allow_lost_restrictions:
            raise NotCopied(
                f"it could be more permissive on the new server, because {reason}. Give the old server's policy "
                "another name, or use -allow-lost-restrictions"
            )
        self.report(path, f"it may be more permissive on the new server, because {reason}")

    async def write_verified(
        self,
        path: str,
        data: Data,
        *,
        read_path: str = "",
        write_only: Data | None = None,
        to_request: RequestConverter = dict,
    ) -> Data:
        """Write an object to the new server, report the fields that it dropped, and return the object as read back.

        ``read_path`` is where to read it, if not at ``path``. ``write_only`` has extra fields that cannot be read back.
        ``to_request`` converts a read response to the form of ``data``. Raises RestrictionLost, and leaves the object
        as it was, if the server would not keep one of its restrictions.
        """
        existing = await self.read_target(read_path or path)
        before, body = existing and to_request(existing), data | (write_only or {})
        if target_fields := dropped.described_fields(self.target_description, path, data):
            lost = dropped.unsupported_fields(self._settings_in_effect(path, data), before, target_fields)
            restrictions = {name for name in lost if dropped.is_restriction(name, data[name])}
            if restrictions and not self.allow_lost_restrictions:
                raise RestrictionLost(restrictions)
        await self.send(path, body)

        async def undo() -> None:
            if before:
                await self.new.write(path, body | {name: before[name] for name in data if name in before})
            else:
                await self.new.delete(path)

        actual = await self.read_target(read_path or path)
        await self.verify(path, data, actual and to_request(actual), undo)
        return actual

    def compare_back(self, path: str, source: Data, actual: Data) -> None:
        """List the settings that the new server's object (``actual``) has after the copy, and the ``source`` lacks."""
        # While the mounts are copied, only the old server's description is known.
        descriptions = [self._description, self.target_description or self._description]
        schemas = [dropped.described_fields(description, path, source or actual) for description in descriptions]
        if extra := dropped.extra_settings(source, _own_fields(actual), *schemas):
            self.report_leftover(f"{path}: {', '.join(extra)}")

    async def verify(
        self, path: str, data: Data, actual: Data, undo: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        """Report the fields of ``data`` that were dropped, given the ``actual`` object that was read back after a
        write.

        If one of them is a restriction, call ``undo`` and raise RestrictionLost, unless there is no ``undo`` or lost
        restrictions are allowed.
        """
        target_fields = dropped.described_fields(self.target_description, path, data)
        lost = dropped.unsupported_fields(
            self._settings_in_effect(path, data), actual, target_fields
        ) | dropped.weakened_fields(data, actual)
        restrictions = {name for name in lost if dropped.is_restriction(name, data[name])}
        note = ""
        if restrictions and undo is not None and not self.allow_lost_restrictions:
            try:
                await undo()
            except ApiError as error:
                note = f". Remove it from the new server, because the write could not be undone: {error}"
            else:
                raise RestrictionLost(restrictions)
        if restrictions:
            self.report(
                path, f"it is more permissive on the new server, which dropped {', '.join(sorted(restrictions))}{note}"
            )
        if others := lost - restrictions:
            self.report(path, f"the new server dropped {', '.join(sorted(others))}")

    def _settings_in_effect(self, path: str, data: Data) -> Data:
        """Return the settings in ``data`` whose loss would matter, according to the old server's schema."""
        return dropped.settings_in_effect(data, dropped.described_fields(self._description, path, data))

    async def write_if_changed(self, path: str, data: Data, shown_at: str = "") -> None:
        """Write and verify ``data`` unless the new server already has it at ``read_path`` (by default, ``path``)."""
        if differs(data, await self.read_target(shown_at or path)):
            await self.write_verified(path, data, read_path=shown_at)

    async def copy(self, path: str, to_request: RequestConverter = lambda data: data) -> None:
        """Copy the object at ``path`` if it is missing or differs. ``to_request`` converts a response to a request
        body.
        """
        if data := await self.read_source(path):
            await self.copy_data(path, data, to_request)
            return
        with suppress(ApiError):  # The new server need not support what the old one does not use.
            self.compare_back(path, {}, await self.read_target(path))

    async def copy_data(self, path: str, data: Data, to_request: RequestConverter) -> None:
        """Write ``data``, which was read from the old server, if the object at ``path`` is missing or differs."""
        existing = await self.read_target(path)
        if not existing or differs(to_request(data), to_request(existing)):
            existing = await self.write_verified(path, to_request(data), to_request=to_request)
        self.compare_back(path, data, existing)

    async def read_raw(self, path: str) -> Data:
        """Read an entry from the old server's storage through ``sys/raw``, or return ``{}`` if it does not exist.

        This exposes the passwords and keys that no other endpoint returns. ``path`` and the result use Vault's storage
        layout. Raises NotCopied if the raw endpoint is disabled.
        """
        root = self.old.inside("")  # only the root namespace has sys/raw
        self._storage = self._storage or await self._find_storage(root)
        prefix, is_caveau = self._storage

        async def stored(path: str) -> Data:
            entry = await root.read(f"{prefix}/{path}") or {}
            value: Data = values.loads(entry["value"]) if "value" in entry else {}
            return value

        if is_caveau:
            return await read_as_vault(stored, path)
        if not (data := await stored(path)):
            await _require_raw_endpoint(root)
        return data

    async def list_raw(self, path: str) -> list[str]:
        """List the names under a path of Vault's storage layout. Raises NotCopied if the raw endpoint is disabled."""
        root = self.old.inside("")
        self._storage = self._storage or await self._find_storage(root)
        prefix, is_caveau = self._storage
        if not (entries := await root.list(f"{prefix}/{to_caveau_prefix(path) if is_caveau else path}")):
            await _require_raw_endpoint(root)
        return [name.rstrip("/") for name in entries]

    async def _find_storage(self, root: HttpApi) -> tuple[str, bool]:
        """Return the ``sys/raw`` prefix of this namespace's data, and whether the old server is Caveau."""
        is_caveau = "root/" in await root.list("sys/raw/namespaces")  # the root namespace is stored like all others
        if not self.namespace:
            return "sys/raw/namespaces/root" if is_caveau else "sys/raw", is_caveau
        parent, _, name = self.namespace.rstrip("/").rpartition("/")
        entry = await self.old.inside(f"{parent}/" if parent else "").read(f"sys/namespaces/{name}") or {}
        return f"sys/raw/namespaces/{entry.get('id' if is_caveau else 'uuid')}", is_caveau

    # -- progress ----------------------------------------------------------------------------------

    def report(self, path: str, problem: str) -> None:
        """Add a line to the list that the command prints at the end."""
        self.problems.append(f"{self.namespace}{path}: {problem}")

    def report_leftover(self, path: str) -> None:
        if not self.owner.has(path.partition(": ")[0]):  # The list advises deleting what it names.
            self.leftovers.append(f"{self.namespace}{path}")

    @contextmanager
    def record_errors(self, path: str) -> Iterator[None]:
        """Record an API error or NotCopied raised in the block as a problem of ``path``, and continue after the
        block.
        """
        try:
            yield
        except (ApiError, NotCopied, ExternalKey) as e:
            if isinstance(e, ApiError) and not e.status:  # there was no response, so further requests would fail too
                raise
            self.report(path, str(e))
        except KeyError as e:  # e.g. the object was deleted after it was listed
            self.report(path, f"the server's response lacks {e}")

    @contextmanager
    def step(self, label: str) -> Iterator[None]:
        """Run a step of the copy: record its errors under ``label``, and print the number of writes, if any."""
        before = len(self.written)
        with self.record_errors(label):
            yield
        if written := len(self.written) - before:
            print(f"{self.namespace}{label}: {written} written", flush=True)

    async def copy_each(self, copy: Callable[[str], Awaitable[None]], paths: AsyncIterator[str]) -> None:
        """Call ``copy`` for all ``paths`` with bounded concurrency, and record each failure as a problem."""
        slots = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)

        async def attempt(path: str) -> None:
            try:
                with self.record_errors(path):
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


def _own_fields(data: Data) -> Data:
    return {
        name: value
        for name, value in data.items()
        if name not in _SERVER_MANAGED_FIELDS and not (name in _DEPRECATED_TOKEN_FIELDS and f"token_{name}" in data)
    }


async def _require_raw_endpoint(root: HttpApi) -> None:
    """Raise NotCopied if the ``sys/raw`` endpoint is not enabled on the server."""
    if not await root.list("sys/raw/core") and not await root.list("sys/raw/namespaces"):
        raise NotCopied("the old server needs raw_storage_endpoint = true in its configuration")


def differs(data: Data, existing: Data) -> bool:
    """Return whether ``existing`` is empty, or differs from ``data`` in any field of ``data``."""
    return not existing or any(not is_equivalent(value, existing.get(name)) for name, value in data.items())
