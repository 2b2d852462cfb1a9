"""Validates a request path, finds its route, and converts the path to its canonical form.

The pipeline does this once for every request and subrequest, before quotas, policies, the handler, leases and the audit
log see the path. A route declares how a name in its path is normalized through the parameter's ``Wire``. The handler's
parameter comes from the same function, so the name that was authorized is the name that is used.
"""

from collections.abc import Callable, Mapping
from functools import cache
from typing import Final
from urllib.parse import quote

from ...common.errors import CaveauError, InvalidRequest, UnsupportedOperation, UnsupportedPath
from ...common.records import record_class
from ...framework.messages import NOTHING
from ...framework.routes import Route
from ...framework.storage import View
from ...framework.wire import name_wire
from ...storage.transactions.prefix import PrefixView
from .mounts import Mount, Router
from .path_names import PathName

LEASE_PREFIX: Final = name_wire(lambda text: text.strip("/"))
"""The path of a request that has issued leases. It is canonical if it is so for the mount that it belongs to."""
LEASE_ID: Final = name_wire(str)
"""Like ``LEASE_PREFIX``, followed by the random segment of one lease."""

_WRITES: Final = frozenset({"create", "update", "patch"})
_LISTS: Final = frozenset({"list", "scan"})
_MAX_ENCODED_PATH_BYTES: Final = 32 << 10  # the limit of an HTTP request line
_MAX_ENCODED_CHARACTER_BYTES: Final = 12
_UNESCAPED: Final = "/!$&'()*+,:;=@[]"


@record_class(slots=True)
class ResolvedPath:
    """A canonical path within a namespace. Without a ``route``, ``problem`` says why there is none."""

    path: str
    mount: Mount | None = None
    relative: str = ""  # to the mount
    route: Route | None = None
    captures: Mapping[str, str] = NOTHING  # as the client spelled them; parsing the parameters normalizes them
    problem: CaveauError | None = None
    names: tuple[PathName, ...] = ()
    case_owner: Mount | None = None  # the mount whose names were converted to lower case

    @property
    def needs_token(self) -> bool:
        """Whether the request requires a token. One without a route does, so that it reveals nothing."""
        return self.mount is None or self.route is None or self.mount.engine.needs_token(self.route)


def path_problem(op: str, path: str) -> str:
    """Return why ``path`` is not valid for the operation, or an empty string if it is valid.

    Clients and proxies resolve ``.`` and ``..`` before they send a request, so deleting an object with such a name
    would delete another one. Names with a ``.`` segment, which earlier releases stored, can still be read and deleted.
    """
    if not path.isprintable():
        return "the path contains non-printable characters"
    if "/." in path or path[:1] == ".":
        segments = path.split("/")
        if ".." in segments or ("." in segments and op in _WRITES):
            return "relative paths not supported"
    is_long = len(path) > _MAX_ENCODED_PATH_BYTES // _MAX_ENCODED_CHARACTER_BYTES
    if is_long and len(quote(path[: _MAX_ENCODED_PATH_BYTES + 1], _UNESCAPED)) > _MAX_ENCODED_PATH_BYTES:
        return f"the path is longer than {_MAX_ENCODED_PATH_BYTES} bytes"
    return ""


async def resolve(router: Router, view: View, op: str, path: str) -> ResolvedPath:
    """Find the route for a request and return its canonical path. ``view`` is the whole store."""
    resolved = resolve_by_route(router, op, path)
    owner = resolved.case_owner
    if owner is not None and await owner.engine.has_case_sensitive_names(PrefixView(view, owner.prefix)):
        return resolve_by_route(router, op, path, case_sensitive=True)
    return resolved


async def resolve_lease_path(router: Router, view: View, path: str) -> str:
    """Return the canonical form of a path that may have issued leases."""
    if len(path) > _MAX_ENCODED_PATH_BYTES:  # see ``resolve_any``
        return path
    return (await resolve(router, view, _issuing_operation(router, path), path)).path


async def resolve_any(router: Router, view: View, path: str) -> ResolvedPath:
    """Like ``resolve``, for the first operation that ``path`` supports. A path that ends in a slash is listed."""
    if len(path) > _MAX_ENCODED_PATH_BYTES:  # it comes from a body, and matching it would block other requests
        return ResolvedPath(path, problem=InvalidRequest("the path is too long"))
    for op in ("list",) if path.endswith("/") else ("read", "update", "delete"):
        if (resolved := await resolve(router, view, op, path)).route is not None:
            break
    return resolved


def resolve_by_route(router: Router, op: str, path: str, *, case_sensitive: bool = False) -> ResolvedPath:
    """Like ``resolve``, but without reading whether the mount is configured with ``case_sensitive`` names."""
    match = router.match(path)
    if match is None:
        return ResolvedPath(path, problem=UnsupportedPath(f'no handler for route "{path}". route entry not found.'))
    mount, relative = match
    if relative[-1:] == "/" and op not in _LISTS and mount.entry.config.trim_request_trailing_slashes:
        path, relative = path.rstrip("/"), relative.rstrip("/")
    op = "update" if op == "create" else op
    try:
        route, captures = mount.engine.match(op, relative)
    except CaveauError as error:
        return ResolvedPath(path, mount, relative, problem=error.with_traceback(None))
    resolved = ResolvedPath(path, mount, relative, route, captures)
    if route.normalized and not (op in _WRITES and path[-1] == "/"):  # the pipeline rejects such a write
        _normalize(router, resolved, op, case_sensitive=case_sensitive)
    return resolved


def _normalize(router: Router, resolved: ResolvedPath, op: str, *, case_sensitive: bool) -> None:
    """Replace the names in a path with their canonical forms, and record where they are."""
    mount, route, relative = resolved.mount, resolved.route, resolved.relative
    assert mount is not None
    assert route is not None
    match = route.regex.fullmatch(relative)
    assert match is not None
    names: list[PathName] = []
    for capture in reversed(route.normalized):  # from the end, so that the earlier offsets stay valid
        if not match[capture]:
            continue
        wire = route.params.specs[capture].wire
        head, tail = relative[: match.start(capture)], relative[match.end(capture) :]
        following = tail.removesuffix("/").count("/")
        text = _normalizer(wire.normalize, wire.ignores_case and not case_sensitive)(match[capture])
        if wire is LEASE_PREFIX or wire is LEASE_ID:
            issuer, slash, id_ = text.rpartition("/") if wire is LEASE_ID else (text, "", "")
            inner = resolve_by_route(router, _issuing_operation(router, issuer), issuer, case_sensitive=case_sensitive)
            text, resolved.case_owner = inner.path + slash + id_, inner.case_owner
            names[:0] = [name._replace(following=name.following + len(slash)) for name in inner.names]
        else:
            normalize = _normalizer(wire.normalize, wire.ignores_case)
            names.insert(0, PathName(text.count("/") + 1, following, normalize, case_sensitive and wire.ignores_case))
            resolved.case_owner = mount if wire.ignores_case else resolved.case_owner
        relative = head + text + tail
    if op in _LISTS:
        relative = relative.rstrip("/") + "/"
    resolved.names = tuple(names)
    if relative == resolved.relative:
        return
    # Otherwise a rule for one route would authorize a request to another, such as for "library/a/CHECK-IN".
    if path_problem(op, relative) or not _has_handler(mount, op, relative, route.handler):
        resolved.route, resolved.names = None, ()
        resolved.problem = InvalidRequest("the name in the path is empty or reserved once it is normalized")
    else:
        resolved.path, resolved.relative = mount.point + relative, relative


@cache
def _normalizer(normalize: Callable[[str], str] | None, to_lower_case: bool) -> Callable[[str], str]:
    """Return the function that gives the canonical form of a name. It is cached, so that it can be part of a key."""
    trim = normalize or str
    return (lambda text: trim(text).lower()) if to_lower_case else trim


def _has_handler(mount: Mount, op: str, relative: str, handler: str) -> bool:
    try:
        return mount.engine.match(op, relative)[0].handler == handler
    except UnsupportedPath, UnsupportedOperation:
        return False


def _issuing_operation(router: Router, path: str) -> str:
    """Return the operation with which ``path`` issues leases. ``sys/`` issues none, which also ends the recursion."""
    if path.startswith("sys/"):
        return "help"
    return "read" if resolve_by_route(router, "read", path).route is not None else "update"
