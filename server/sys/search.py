"""``sys/search``: finds secrets by name and metadata, in all mounts of a namespace, and by user names and addresses.

A caller finds what the same policies would also show otherwise: names in folders that they may list, and paths that
their rules name and that they may read. What is shown is requested in their name, so the audit log has it.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import replace
from math import inf
from typing import Annotated, Any

from ...framework import Field, Params, Response, read
from ...framework.clock import rfc3339
from ...framework.errors import InvalidRequest
from ...framework.messages import NOTHING
from ...framework.records import dataclass
from ...framework.secret_keeper import SecretKeeper, expiry, nothing
from ...framework.slices import Slices
from ...framework.wire import SECONDS
from ...storage.prefix import PrefixView
from ..mounts.canonical import path_problem
from ..policy import Decision
from ..requests.further import FurtherRequests, answering
from ..requests.request import CoreRequest
from .base import SystemRoutes
from .who_can import Reader

_MOST = 1000
_LONGEST_QUERY = 1000


class SearchParams(Params):
    query: Annotated[str, Field(
        "Words that are all in the path or the custom metadata of a secret, in any order and letter case."
    )] = ""  # fmt: skip
    data: Annotated[bool, Field(
        "Also search the user names and addresses in the data of secrets. An answer has them as data."
    )] = False  # fmt: skip
    folder: Annotated[str, Field("Search only in this folder, such as secret/shop.")] = ""
    expires_within: Annotated[int, Field(
        "Find only secrets whose custom metadata expires has a date before the end of this time.", SECONDS
    )] = 0  # fmt: skip
    invalid_names: Annotated[bool, Field(
        "Find only secrets that an earlier release has stored under an invalid name. Rename them with sys/move."
    )] = False  # fmt: skip
    readable_by: Annotated[str, Field(
        "Find only secrets that the entity with this ID can read. This needs the permissions of who-can."
    )] = ""  # fmt: skip
    limit: Annotated[int, Field(f"Find at most this many secrets, up to {_MOST}.")] = 100


@dataclass(frozen=True, slots=True)
class _Found:
    path: str
    notes: Mapping[str, str]
    expiry: float | None
    view: _View
    data: Mapping[str, str] = NOTHING  # if the secret was found by it


class SearchRoutes(SystemRoutes):
    @read("search", in_namespaces=True, any_token=True, node="any")
    async def search(self, req: CoreRequest, p: SearchParams) -> Response:
        """Find secrets by name and custom metadata, in all mounts. Secrets that the caller may not see are left out."""
        if not 1 <= p.limit <= _MOST:
            raise InvalidRequest(f"limit must be 1 to {_MOST}")
        if len(p.query) > _LONGEST_QUERY:
            raise InvalidRequest(f"query has more than {_LONGEST_QUERY} characters")
        words = p.query.lower().split()
        latest = self.clock.time() + p.expires_within if "expires_within" in p.given else None
        found, warnings = list[_Found](), list[str]()
        reader = await Reader.of(req, p.readable_by) if p.readable_by else None
        if reader is not None and reader.reaches_child_namespaces():
            warnings.append("The entity also has permissions in child namespaces, whose secrets are not listed.")
        async for each in _secrets(req, p.folder.strip("/")):
            if reader is not None and not reader.can_read(each.view.data_path(each.path)):
                continue
            if latest is not None and (each.expiry is None or each.expiry > latest):
                continue
            if p.invalid_names and not path_problem("create", each.path):
                continue
            text = "\n".join((each.path, *(f"{name}={value}" for name, value in each.notes.items()))).lower()
            if not all(word in text for word in words):
                logins = await each.view.logins(each.path) if p.data else ""
                text += "\n" + logins.lower()
                if not logins or not all(word in text for word in words):
                    continue
                each = replace(each, data=dict(line.split("=", 1) for line in logins.splitlines()))
            if len(found) == p.limit:
                warnings.append(f"There are more than {p.limit} such secrets.")
                break
            found.append(each)
        await _record(found)
        found.sort(key=lambda each: (inf if latest is None or each.expiry is None else each.expiry, each.path))
        info = {each.path: _shown(each) for each in found}
        return Response({"keys": list(info), "key_info": info}, warnings=warnings)


async def _secrets(req: CoreRequest, folder: str) -> AsyncIterator[_Found]:
    """All secrets below a folder that the caller may see, with those of their notes that they may read."""
    slices = Slices()
    for mount in list(req.tenant.router):
        engine = mount.engine
        within = f"{folder}/".removeprefix(mount.point) if folder else ""
        if not isinstance(engine, SecretKeeper) or (folder and not f"{folder}/".startswith(mount.point)):
            continue
        storage = PrefixView(req.root, mount.prefix)
        view = _View(req, mount.point, engine, storage)
        async for name in engine.names(storage, within, view.may_enter):
            await slices.next()
            if not (view.may_list(name) or view.named(name)):
                continue
            notes = await engine.notes(storage, name)  # most secrets have none, and then no policy has to be asked
            if notes and not view.may_read(engine.metadata_path(name)):
                notes = {}
            try:
                until = expiry(notes) if notes else None
            except ValueError:
                until = None
            yield _Found(mount.point + name, notes, until, view)


class _View:
    """What the caller may see in a mount."""

    def __init__(self, req: CoreRequest, point: str, engine: SecretKeeper, storage: PrefixView) -> None:
        self._req = req
        self._acl = req.permissions
        self.point = point
        self.engine = engine
        self._storage = storage
        self.caller = FurtherRequests(req, point, stored_names=True)
        self._lists: dict[str, Decision | None] = {}  # by folder
        self._reads: dict[str, bool | None] = {}  # by folder; None: each of its paths has to be asked about

    def data_path(self, path: str) -> str:
        """Return the API path at which clients read the secret with this full name."""
        return self.point + self.engine.data_path(path.removeprefix(self.point))

    def may_enter(self, folder: str) -> bool:
        paths = (self.engine.metadata_path(folder), self.engine.data_path(folder))
        return any(self._acl.grants_under(self._path(path)) for path in paths)

    def may_read(self, path: str) -> bool:
        folder = path[: path.rfind("/") + 1]
        if folder not in self._reads:
            uniform = self._acl.is_uniform(self._path(folder))
            self._reads[folder] = self.caller.may("read", path) if uniform else None
        known = self._reads[folder]
        return self.caller.may("read", path) if known is None else known

    async def logins(self, path: str) -> str:
        """The user names and addresses in a secret. None are looked up for somebody who may not read them. So the time
        does not tell whether a word is among them."""
        name = path.removeprefix(self.point)
        return await self.engine.logins(self._storage, name) if self.may_read(self.engine.data_path(name)) else ""

    def may_list(self, name: str) -> bool:
        """Whether the caller sees a name in the list of its folder."""
        folder, slash, last = name.rpartition("/")
        path = self.engine.metadata_path(folder + slash)
        if path not in self._lists:
            self._lists[path] = self.caller.decision("list", path)
        decision = self._lists[path]
        if decision is None or not decision.allowed:
            return False
        return not decision.filter_path or bool(self._acl.visible(decision.filter_path, self._path(path), [last]))

    def named(self, name: str) -> str:
        """The path at which the caller may read a secret, if one of their rules names exactly this path, else empty. A
        rule with a wildcard does not tell them which secrets there are."""
        for path in (self.engine.data_path(name), self.engine.metadata_path(name)):
            if self._acl.names(self._path(path)) and self.caller.may("read", path):
                return path
        return ""

    def _path(self, within: str) -> str:
        return self._req.tenant.below(self._req.caller, self.point + within)


async def _record(found: Iterable[_Found]) -> None:
    """Request what is shown, so that the audit log has it: the lists of folders, and the notes and data of secrets."""
    folders: dict[tuple[str, str], tuple[_View, list[str]]] = {}
    for each in found:
        view, name = each.view, each.path.removeprefix(each.view.point)
        folder, slash, last = name.rpartition("/")
        if not view.may_list(name):
            await view.caller.ask("read", view.named(name), handler=nothing)
        else:
            folders.setdefault((view.point, folder + slash), (view, []))[1].append(last)
        if each.notes:
            await view.caller.ask(
                "read", view.engine.metadata_path(name), handler=answering({"custom_metadata": each.notes})
            )
        if each.data:
            await view.caller.ask("read", view.engine.data_path(name), handler=answering({"data": each.data}))
    for (_, folder), (view, names) in folders.items():
        await view.caller.ask("list", view.engine.metadata_path(folder), handler=answering({"keys": names}))


def _shown(each: _Found) -> dict[str, Any]:
    parts = {"custom_metadata": each.notes, "data": each.data}
    shown: dict[str, Any] = {name: part for name, part in parts.items() if part}
    return shown if each.expiry is None else shown | {"expires": rfc3339(each.expiry)}
