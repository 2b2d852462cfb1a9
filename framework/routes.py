"""Path templates and the decorators that make a method a route.

    @read("keys/{name}", writes=False)
    async def read_key(self, req: Request, p: KeyName) -> ...:
        '''One line of summary.

        The description.
        '''

``{name}`` matches a word of letters, digits, ``_``, ``-`` and ``.``; in ``{name:account}`` it may also contain ``@``.
``{name:nested}`` may also contain slashes. ``{name:segment}`` matches one path segment, and ``{name:path}`` anything,
including slashes. ``[/...]`` is optional. The path of a list or scan may end in ``/``.

A handler uses a captured name as it is. If a name has several spellings, its parameter declares that with a ``Wire``
such as ``LOWER_NAME`` or one from ``name_wire``, so that the server normalizes it before it authorizes the request.
"""

import functools
import inspect
import re
import sys
import typing
from annotationlib import Format, get_annotations
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Literal

from ..common.records import record_class
from .params import Params, Spec

Loss = Literal["nothing", "details", "data"]

METHODS = {
    "read": "get", "list": "get", "scan": "get", "header": "head", "update": "post", "patch": "patch",
    "delete": "delete",
}  # fmt: skip
_WRITES = frozenset({"update", "patch", "delete"})
_CAPTURE = re.compile(r"\{(\w+)(?::(\w+))?\}")
_PIECE = re.compile(rf"([^][{{]+|[][])|{_CAPTURE.pattern}")
_BRACKETS = re.compile(r"[^][{}]*(?:\[[^][{}]*\][^][{}]*)*")
_OPTIONAL = {"[": "(?:", "]": ")?"}
_PATTERNS = {
    "": r"\w(?:[\w.-]*\w)?", "account": r"\w(?:[\w.@-]*\w)?", "nested": r"\w(?:[\w./-]*\w)?", "segment": "[^/]+",
    "path": ".*", "some": ".+",
}  # fmt: skip


@record_class(frozen=True, slots=True)
class Declaration:
    """One operation on one path template, as a decorator declares it."""

    op: str
    template: str
    writes: bool  # runs in a storage transaction, on the active node
    auth: bool = True  # requires a token; otherwise anyone can call it
    sudo: bool = False  # also requires the capability sudo
    external: bool = False  # has an effect outside the store, so it never runs again after a conflict
    sealed: bool = False  # also available while the server is sealed
    exists: str = ""
    """Name of the method that distinguishes create from update. Its result, such as the object that it has found, is
    passed on as ``req.existing``. Empty: always update."""
    hidden: bool = False  # not in the OpenAPI document
    login: str = ""  # name of the field that identifies the user. InvalidCredentials counts towards the user's lockout
    node: str = ""
    """Which node of a cluster handles the request: ``any`` node that has the data, ``this`` node, which received it, or
    the ``active`` one. Empty means ``any`` for a route without side effects, and the active node in ``sys/``.
    """
    setting: str = ""
    """The listener setting that disables the route (``disable_...``), or serves it without a token
    (``unauthenticated_...``).
    """
    by_shares: str = ""
    """The seal operation that key shares authorize instead of a token. The configuration can require a token as
    well.
    """
    streams: bool = False  # the body arrives as a stream of any type, without limits for its size and duration
    in_namespaces: bool = False
    """Whether a ``sys/`` route also exists outside the root namespace, where it must not change or reveal other
    namespaces' data. Other engines are the same in every namespace.
    """
    denies_limited_tokens: bool = False
    """Whether a token with a use limit is denied without losing a use. For routes that clients call unprompted."""
    any_token: bool = False
    """Every valid token may call the route, unless a rule denies the path. The handler must check the policies for
    whatever it returns or changes.
    """
    loses: Loss = "data"
    """What a DELETE loses even if the same fields are written again: ``nothing``, as for a policy; ``details`` that the
    server or another party added, such as IDs and rotated passwords; or ``data`` that exists nowhere else. See
    docs/apply.md for the consequences.
    """
    restricts: bool = False
    """The route can reduce someone else's access, or is needed to do so. That person must not be able to use up its
    rate limit, so an authorized caller has a revocation quota (see ``quota_enforcement``), and subrequests are not
    counted.
    """
    revokes: bool = False
    """Like ``restricts``, and the route's transaction also wins conflicts, so that its target cannot delay it. Do not
    set this on a self-service route, which the target could use.
    """
    own_account: bool = False
    """With ``any_token``: the route manages only the caller's own account, so a rule for a parent path blocks it only
    with ``deny``.
    """
    only_explains: bool = False
    """With ``any_token``: the route changes nothing and shows no more than the caller can find out anyway, so a rule
    with a wildcard applies to it only with ``deny``.
    """
    login_listener: bool = False
    """A login listener, which may face the internet, serves the route too. Only for logins of people, the caller's own
    account, and the endpoints of OIDC: even with a root token, it must reveal and change nothing else.
    """
    not_in_vault: bool = False  # Vault's community edition lacks the route, so a dev server logs its use
    checks_absence: bool = False
    """The handler finds its object itself, and calls ``CoreRequest.forbid_replacement`` if that exists."""

    @property
    def removes_access(self) -> bool:
        return self.restricts or self.revokes


@record_class(frozen=True, slots=True, kw_only=True)
class Route(Declaration):
    """A declaration with its handler. The help follows from ``doc``, the docstring of the handler."""

    handler: str
    params: type[Params]
    doc: str
    normalized: tuple[str, ...] = ()  # the captures that have several spellings, in their order in the path

    @classmethod
    def of(cls, declaration: Declaration, handler: str, params: type[Params], doc: str) -> Route:
        """Create a route from a decorator's declaration and its handler's name, parameter class and docstring. Record
        which path parameters need normalizing.
        """
        declared = {name: getattr(declaration, name) for name in Declaration.__slots__}
        wires = {name: params.specs[name].wire for name in captures(declaration.template)}
        normalized = tuple(name for name, wire in wires.items() if wire.ignores_case or wire.normalize)
        return cls(**declared, handler=handler, params=params, doc=doc, normalized=normalized)

    @property
    def path_field(self) -> Spec | None:
        """The parameter at the optional end of the path, if clients can also send it in the body."""
        names = captures(self.template) if self.template.endswith("}]") else ()
        return spec if names and (spec := self.params.specs[names[-1]]).field.completes_path else None

    @property
    def summary(self) -> str:
        """The first paragraph of the handler's docstring, in one line."""
        return " ".join(inspect.cleandoc(self.doc).partition("\n\n")[0].split())

    @property
    def description(self) -> str:
        """The detailed help text: the handler's docstring after its first paragraph."""
        return inspect.cleandoc(self.doc).partition("\n\n")[2].strip()

    @property
    def regex(self) -> re.Pattern[str]:
        """The regular expression that matches a whole path of the route, with captures as named groups."""
        return compile_template(self.template, folder=self.op in ("list", "scan"))

    def openapi_paths(self) -> list[str]:
        """Return the paths of this route in OpenAPI notation, without and with the optional parts."""
        plain = re.sub(r"\{(\w+):\w+\}", r"{\1}", self.template)
        shortest = re.sub(r"\[[^\]]+\]", "", plain)
        longest = plain.replace("[", "").replace("]", "")
        return [shortest] if shortest == longest else [shortest, longest]

    def shapes(self) -> set[str]:
        """Return the route's paths without the names of captures. Routes that share a shape share a path."""
        return {re.sub(r"\{[^}]+\}", "{}", path) for path in self.openapi_paths()}

    @property
    def specificity(self) -> tuple[int, int, int]:
        """Sort key: the most literal template comes first, so the order of declaration does not matter."""
        return (self.template.count(":path}") + self.template.count(":some}"), self.template.count("{"),
                -len(self.template))  # fmt: skip


def captures(template: str) -> list[str]:
    """Return the names that a template captures. Raises TypeError if the template is invalid."""
    matches = _CAPTURE.findall(template)
    names = [name for name, _ in matches]
    if (
        not _BRACKETS.fullmatch(_CAPTURE.sub("", template))
        or any(kind not in _PATTERNS for _, kind in matches)
        or not all(map(str.isidentifier, names))
        or len(set(names)) < len(names)
    ):
        raise TypeError(f"cannot read the path template {template!r}")
    return names


@functools.cache  # compiled when first needed: a server has hundreds of templates and needs few of them at start
def compile_template(template: str, *, folder: bool) -> re.Pattern[str]:
    """Compile a valid template to a regular expression for ``fullmatch``. ``folder`` allows a trailing slash."""
    pattern = ""
    for text, name, kind in _PIECE.findall(template):
        pattern += f"(?P<{name}>{_PATTERNS[kind]})" if name else _OPTIONAL.get(text) or re.escape(text)
    return re.compile(pattern + ("/?" if folder else ""), re.ASCII | re.DOTALL)


def route[Handler: Callable[..., Awaitable[Any]]](
    op: str, template: str, *more_templates: str, writes: bool | None = None, **flags: Any
) -> Callable[[Handler], Handler]:
    """Declare a method as the handler of ``op`` on each of the templates. The ``flags`` are described at Declaration.
    By default, ``writes`` follows from the operation."""
    if op not in METHODS:
        raise TypeError(f"unknown operation {op!r}")
    if not isinstance(template, str):
        raise TypeError(f'a route needs a path template, as in @{op}("keys/{{name}}")')
    writes = op in _WRITES if writes is None else writes
    declarations = [
        Declaration(op, path_template, writes, **flags) for path_template in reversed((template, *more_templates))
    ]
    return marker("_routes", declarations, "a handler")


def marker[Handler: Callable[..., Awaitable[Any]]](
    attribute: str, marks: Sequence[object], what: str
) -> Callable[[Handler], Handler]:
    """Return a decorator that adds ``marks`` to the list ``attribute`` on a method, where ``Engine`` finds them.

    ``what`` describes the kind of method in error messages.
    """

    def mark(handler: Handler) -> Handler:
        is_async = inspect.iscoroutinefunction(handler)
        if not is_async:
            raise TypeError(f"{getattr(handler, '__qualname__', handler)}: {what} must be an async function")
        handler.__dict__.setdefault(attribute, []).extend(marks)
        return handler

    return mark


read = functools.partial(route, "read")
head = functools.partial(route, "header")  # the body of the response is not sent
list_ = functools.partial(route, "list")  # LIST, or GET with ?list=true
scan = functools.partial(route, "scan", not_in_vault=True)  # SCAN, or GET with ?scan=true: a recursive list
update = functools.partial(route, "update")  # POST and PUT, both for creating and for updating
patch = functools.partial(route, "patch")  # with an application/merge-patch+json body
delete = functools.partial(route, "delete")


def index_routes(routes: Iterable[Route]) -> dict[tuple[str, str], list[Route]]:
    """Index routes by operation and first segment ("" for any other), preserving their order."""
    index: dict[tuple[str, str], list[Route]] = {}
    for route in routes:
        anywhere = index.setdefault((route.op, ""), [])
        if first := first_literal_segment(route.template):
            index.setdefault((route.op, first), [*anywhere]).append(route)
        else:
            for (op, _), candidates in index.items():
                if op == route.op:
                    candidates.append(route)
    return index


@functools.cache
def first_literal_segment(template: str) -> str:
    """Return the template's first segment if it is a literal, or else an empty string."""
    match = re.match(r"([^/\[{]*)(?=$|/|\[/)", template)
    return match[1] if match else ""


@functools.cache  # an engine made of several classes has the routes of each
def build_route(name: str, function: Callable[..., Any], declaration: Declaration) -> Route:
    """Build the route for a declaration on the handler ``function``. Raises TypeError if the declaration is invalid."""
    location = f"{function.__qualname__}: {declaration.op} {declaration.template!r}"
    params = get_annotations(function, format=Format.FORWARDREF).get("p")  # Other names may exist only for mypy.
    if isinstance(params, str):  # a plugin with ``from __future__ import annotations``
        names = inspect.unwrap(function).__globals__
        params = names.get(params) or typing.get_type_hints(function).get("p")
    if not (isinstance(params, type) and issubclass(params, Params)):
        raise TypeError(f"{location}: annotate the parameter p with a Params class")
    if undeclared := sorted(set(captures(declaration.template)) - set(params.specs)):
        raise TypeError(f"{location}: captures undeclared {undeclared}")
    if declaration.login and declaration.login not in params.specs:
        raise TypeError(f"{location}: the parameters have no {declaration.login}")
    if not (function.__doc__ or "").strip() and sys.flags.optimize < 2:  # python -OO removes them all
        raise TypeError(f"{location}: a route needs a docstring; it is the help text")
    return Route.of(declaration, name, params, function.__doc__ or "")


def reject_duplicate_routes(cls: type, routes: list[Route]) -> None:
    """Raise TypeError if two handlers serve the same operation and path."""
    seen: dict[tuple[str, str], str] = {}
    for route in routes:
        for path in route.shapes():
            other = seen.setdefault((route.op, path), route.handler)
            if other != route.handler:
                raise TypeError(f"{cls.__name__}: {route.handler} and {other} both handle {route.op} {path}")
