"""``sys/search``: finds secrets in all mounts of a namespace, by name, by metadata, or by the usernames and addresses
in them.

A search only reveals what the caller's policies already reveal: names in folders that the caller may list, and readable
paths that the rules name exactly. The results are requested on the caller's behalf, so they appear in the audit log.
"""

import re
import unicodedata
from collections.abc import AsyncIterator, Iterable, Mapping
from math import inf
from typing import Annotated, Any, NamedTuple

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, NeedsLeader
from ...framework import Field, Params, Response, read
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.messages import NOTHING
from ...framework.toolkit.kv_backend import KvBackend, expiry, noop_handler
from ...framework.wire import SECONDS
from ...storage.transactions.prefix import PrefixView
from ..access.namespaces.routing import Routing
from ..access.policy import Decision
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests, constant_handler
from ..mounts.canonical import path_problem
from ..mounts.route_groups import RouteGroup
from ..namespaces.inspector import Inspector
from .who_can import EntityAccess, TokensOf

_MAX_RESULTS = 1000
_MAX_QUERY_LENGTH = 1000
_ACCENTS = re.compile(r"[\u0300-\u036f]")


class SearchParams(Params):
    query: Annotated[str, Field(
        "Words that must all appear in a secret's path or custom metadata, in any order. Case and accents "
        "are ignored."
    )] = ""  # fmt: skip
    data: Annotated[bool, Field(
        "If true, also searches usernames and addresses in secret data, and returns them in the data field. Only "
"the host name of a URL is searched."
    )] = False  # fmt: skip
    folder: Annotated[str, Field("Search only in this folder, such as secret/shop.")] = ""
    expires_within: Annotated[int, Field(
        'Returns only secrets whose "expires" custom metadata is a date before the end of this duration.', SECONDS
    )] = 0  # fmt: skip
    invalid_names: Annotated[bool, Field(
        "Find only secrets that an earlier release has stored under an invalid name. Rename them with sys/move."
    )] = False  # fmt: skip
    readable_by: Annotated[str, Field(
        "Returns only secrets that the entity with this ID can read. Requires the same permissions as "
        "who-can."
    )] = ""  # fmt: skip
    limit: Annotated[int, Field(f"Find at most this many secrets, up to {_MAX_RESULTS}.")] = 100


class _SearchResult(NamedTuple):
    """A secret that the caller may see, with the custom metadata that the caller may read."""

    path: str
    custom_metadata: Mapping[str, str]
    expiry: float | None
    view: _MountAccess
    data: Mapping[str, str] = NOTHING  # set only if the query matched the secret's data


class SearchRoutes(RouteGroup):
    routing: Routing
    inspector: Inspector
    tokens_of: TokensOf

    @read("search", in_namespaces=True, any_token=True, node="any", not_in_vault=True)
    async def search(self, req: CoreRequest, p: SearchParams) -> Response:
        """Find secrets by name and custom metadata, in all mounts. Secrets that the caller may not see are left out.

        A caller sees the secrets in folders that it may list, and those whose exact path a rule lets it read. The audit
        log records a list for each folder in the results, and a read for the metadata and data that they reveal.
        """
        if not 1 <= p.limit <= _MAX_RESULTS:
            raise InvalidRequest(f"limit must be between 1 and {_MAX_RESULTS}")
        if len(p.query) > _MAX_QUERY_LENGTH:
            raise InvalidRequest(f"query must not be longer than {_MAX_QUERY_LENGTH} characters")
        words = _search_form(p.query).split()
        latest = self.clock.time() + p.expires_within if "expires_within" in p.given else None
        results, warnings = list[_SearchResult](), list[str]()
        if p.readable_by and not self.context.active:  # only the active node can find an entity's tokens
            raise NeedsLeader
        reader = await EntityAccess.of(self.inspector, self.tokens_of, req, p.readable_by) if p.readable_by else None
        if reader is not None and reader.reaches_child_namespaces():
            warnings.append("The entity also has permissions in child namespaces, whose secrets are not listed.")
        if reader is not None and (engines := reader.other_engines()):
            warnings.append(
                f"Only KV secrets are listed. The entity also has permissions at {', '.join(engines)}, where it may "
                "have obtained static passwords, keys or certificates, and may still have sessions from earlier leases."
            )
        if reader is not None and reader.uncertain_mounts:
            warnings.append(
                f"The list of secrets may be incomplete: logins at {', '.join(reader.uncertain_mounts)} may have had "
                "other policies than the entity and its current tokens. Check the roles and groups there."
            )
        async for result in _visible_secrets(req, self.routing, p.folder.strip("/")):
            if reader is not None and not self.inspector.can_read(reader.acls, result.view.data_path(result.path)):
                continue
            if latest is not None and (result.expiry is None or result.expiry > latest):
                continue
            if p.invalid_names and not path_problem("create", result.path):
                continue
            notes = (f"{name}={value}" for name, value in result.custom_metadata.items())
            text = _search_form("\n".join((result.path, *notes)))
            if not all(word in text for word in words):
                logins = await result.view.logins(result.path) if p.data else ""
                text += "\n" + _search_form(logins)
                if not logins or not all(word in text for word in words):
                    continue
                result = result._replace(data=dict(line.split("=", 1) for line in logins.splitlines()))
            if len(results) == p.limit:
                warnings.append(f"There are more than {p.limit} matching secrets.")
                break
            results.append(result)
        await _audit_results(results)
        results.sort(
            key=lambda result: (inf if latest is None or result.expiry is None else result.expiry, result.path)
        )
        info = {result.path: _format_result(result) for result in results}
        return Response({"keys": list(info), "key_info": info}, warnings=warnings)


def _search_form(text: str) -> str:
    return _ACCENTS.sub("", unicodedata.normalize("NFD", text.lower()))


async def _visible_secrets(req: CoreRequest, routing: Routing, folder: str) -> AsyncIterator[_SearchResult]:
    """Yield all secrets under a folder that the caller may see, with their custom metadata if the caller may read
    it.
    """
    yielder = CooperativeYield()
    for mount in routing.router:
        engine = mount.engine
        relative_folder = f"{folder}/".removeprefix(mount.point) if folder else ""
        if not isinstance(engine, KvBackend) or (folder and not f"{folder}/".startswith(mount.point)):
            continue
        storage = PrefixView(root_view(req), mount.prefix)
        view = _MountAccess(req, routing, mount.point, engine, storage)
        async for name in engine.names(storage, relative_folder, view.may_enter):
            await yielder.maybe_yield()
            if not (view.may_list(name) or view.exactly_named_path(name)):
                continue
            # Most secrets have no custom metadata, and then need no policy check.
            metadata = await engine.get_custom_metadata(storage, name)
            if metadata and not view.may_read(engine.metadata_path(name)):
                metadata = {}
            try:
                expires = expiry(metadata) if metadata else None
            except ValueError:
                expires = None
            yield _SearchResult(mount.point + name, metadata, expires, view)


class _MountAccess:
    """Decides what the caller may see in one KV mount, and caches the decisions per folder."""

    def __init__(self, req: CoreRequest, routing: Routing, point: str, engine: KvBackend, storage: PrefixView) -> None:
        self._req, self._routing = req, routing
        self._acl = req.permissions
        self.point = point
        self.engine = engine
        self._storage = storage
        self.caller = Subrequests(req, point, stored_names=True)
        self._list_decisions: dict[str, Decision | None] = {}  # by folder
        self._read_decisions: dict[str, bool | None] = {}  # by folder; None if each path needs its own check

    def data_path(self, path: str) -> str:
        """Return the API path at which clients read the secret with this full name."""
        return self.point + self.engine.data_path(path.removeprefix(self.point))

    def may_enter(self, folder: str) -> bool:
        """Return whether the caller's policies grant anything under a folder, so that it is worth descending into."""
        paths = (self.engine.metadata_path(folder), self.engine.data_path(folder))
        return any(self._acl.grants_under(self._acl_path(path)) for path in paths)

    def may_read(self, path: str) -> bool:
        """Return whether the caller may read an API path. The result is cached if the same rules apply to the whole
        folder.
        """
        folder = path[: path.rfind("/") + 1]
        if folder not in self._read_decisions:
            uniform = self._acl.is_uniform(self._acl_path(folder))
            self._read_decisions[folder] = self.caller.may("read", path) if uniform else None
        cached = self._read_decisions[folder]
        return self.caller.may("read", path) if cached is None else cached

    async def logins(self, path: str) -> str:
        """Return the usernames and addresses in a secret as ``name=value`` lines, or "" if the caller may not read it.

        They are not even looked up in that case, so that timing does not reveal whether a word is among them.
        """
        name = path.removeprefix(self.point)
        return (
            await self.engine.searchable_logins(self._storage, name)
            if self.may_read(self.engine.data_path(name))
            else ""
        )

    def may_list(self, name: str) -> bool:
        """Return whether the caller would see a name when listing its folder."""
        folder, slash, last = name.rpartition("/")
        path = self.engine.metadata_path(folder + slash)
        if path not in self._list_decisions:
            self._list_decisions[path] = self.caller.decision("list", path)
        decision = self._list_decisions[path]
        if decision is None or not decision.allowed:
            return False
        return not decision.filter_path or bool(
            self._acl.visible_keys(decision.filter_path, self._acl_path(path), [last])
        )

    def exactly_named_path(self, name: str) -> str:
        """Return the API path at which the caller may read a secret if a policy rule names exactly that path, and ""
        otherwise.

        A wildcard rule does not count, because it does not reveal which secrets exist.
        """
        for path in (self.engine.data_path(name), self.engine.metadata_path(name)):
            if self._acl.has_exact_rule(self._acl_path(path)) and self.caller.may("read", path):
                return path
        return ""

    def _acl_path(self, relative_path: str) -> str:
        return self._routing.acl_path(self._req.caller, self.point + relative_path)


async def _audit_results(results: Iterable[_SearchResult]) -> None:
    """Make subrequests for everything that the results reveal, so that it is audited: folder lists, custom metadata and
    data.
    """
    folders: dict[tuple[str, str], tuple[_MountAccess, list[str]]] = {}
    for result in results:
        view, name = result.view, result.path.removeprefix(result.view.point)
        folder, slash, last = name.rpartition("/")
        if not view.may_list(name):
            await view.caller.send("read", view.exactly_named_path(name), handler=noop_handler)
        else:
            folders.setdefault((view.point, folder + slash), (view, []))[1].append(last)
        if result.custom_metadata:
            await view.caller.send(
                "read",
                view.engine.metadata_path(name),
                handler=constant_handler({"custom_metadata": result.custom_metadata}),
            )
        if result.data:
            await view.caller.send("read", view.engine.data_path(name), handler=constant_handler({"data": result.data}))
    for (_, folder), (view, names) in folders.items():
        await view.caller.send("list", view.engine.metadata_path(folder), handler=constant_handler({"keys": names}))


def _format_result(result: _SearchResult) -> dict[str, Any]:
    """Format a search result for the API, with whichever of custom metadata, data and expiration time it has."""
    parts = {"custom_metadata": result.custom_metadata, "data": result.data}
    info: dict[str, Any] = {name: part for name, part in parts.items() if part}
    return info if result.expiry is None else info | {"expires": rfc3339(result.expiry)}
