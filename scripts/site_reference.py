"""Generates the CLI reference from the command tree, and the API reference from the route tables, as Markdown."""

import html
import json
import pkgutil
import re
import textwrap
import tomllib
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from caveau.cli import global_flags
from caveau.cli.command import Command, Group, Lazy
from caveau.cli.flags import Flag
from caveau.cli.help import output_flags
from caveau.cli.tree import ROOT as ROOT_COMMAND
from caveau.engines.kv import KvV1, KvV2
from caveau.framework.engine import Engine
from caveau.framework.params import Spec
from caveau.framework.routes import Route, captures
from caveau.server.access.logins.token_auth import TokenAuth
from caveau.server.wiring.engines import IdentityEngine, System

_HTTP_METHODS = {
    "list": "LIST", "scan": "SCAN", "read": "GET", "header": "HEAD", "update": "POST", "patch": "PATCH",
    "delete": "DELETE",
}  # fmt: skip
"""The HTTP method of each operation, in the order in which the reference lists them."""
_TYPE_NAMES = {"slice": "list", "keypair": "map", "duration (sec)": "duration"}  # path-help uses Vault's names
_CODE_SPAN = re.compile(r"(``.+?``|`[^`]+`)")


class ReferencePage(NamedTuple):
    path: str  # in the site
    title: str  # in the navigation
    markdown: str


def _escape(text: str) -> str:
    """Convert plain text to one line of Markdown, keeping its code spans."""
    parts = _CODE_SPAN.split(" ".join(text.split()))
    parts[::2] = [re.sub(r"[\\*\[\]|]", r"\\\g<0>", html.escape(part, quote=False)) for part in parts[::2]]
    return "".join(parts)


def _paragraphs(text: str) -> Iterator[str]:
    """Convert help text to Markdown blocks. Indented lines are examples or tables, so their layout is preserved."""
    for block in re.split(r"\n\s*\n|\n(?=[ ])(?<=:\n)", text.strip("\n")):
        if re.search(r"^[ ]", block, re.MULTILINE):
            yield f"```\n{textwrap.dedent(block)}\n```"
        elif block:
            yield _escape(block)


def _table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a Markdown table, or return "" if there are no rows."""
    lines = [f"| {' | '.join(row)} |" for row in rows]
    return "\n".join([f"| {' | '.join(header)} |", "|---" * len(header) + "|", *lines]) if lines else ""


def _page(path: str, title: str, blocks: Iterable[str]) -> ReferencePage:
    return ReferencePage(f"reference/{path}.md", title, "\n\n".join(filter(None, blocks)) + "\n")


# The CLI


def cli_pages() -> list[ReferencePage]:
    """Return a page for the shared HTTP options, and one for each top-level command."""
    introduction = "Every command that sends requests to a server accepts these options."
    pages = [_page("cli/http-options", "HTTP options", ["# HTTP options", introduction, _flags(global_flags.HTTP)])]
    commands = sorted(ROOT_COMMAND.children, key=lambda command: command.name)
    return pages + [_page(f"cli/{node.name}", node.name, _command_blocks(node, ["caveau"])) for node in commands]


def _command_blocks(node: Command | Group | Lazy, parents: list[str]) -> Iterator[str]:
    """Yield the Markdown blocks for a command and all its subcommands."""
    command = node.load() if isinstance(node, Lazy) else node
    words = [*parents, node.name]
    yield f"{'#' * len(parents)} {' '.join(words)}"
    yield f"```\n{' '.join([*words, command.usage]).rstrip()}\n```"
    yield from _paragraphs(command.help)
    if isinstance(command, Command):
        yield _flags(command.flags + output_flags(command))
        if command.http:
            yield "This command also accepts the [HTTP options](http-options.md)."
    for child in sorted(command.children, key=lambda child: child.name):
        yield from _command_blocks(child, words)


def _flags(flags: Iterable[Flag]) -> str:
    visible = sorted((flag for flag in flags if not flag.hidden), key=lambda flag: flag.name)
    return _table(("Option", "Type", "Default", "Description"), map(_flag_row, visible))


def _flag_row(flag: Flag) -> tuple[str, ...]:
    names = ", ".join(f"`-{name}`" for name in (flag.name, *flag.aliases))
    description = _escape(flag.help)
    if flag.env:
        description += f" Environment variable: `VAULT_{flag.env}` or `BAO_{flag.env}`."
    default = flag.default
    if flag.type == "duration" and isinstance(default, int) and default:
        default = f"{default / 1e9:g}s"  # declared in nanoseconds
    return names, _escape(flag.display_type.lstrip("*") or "bool"), _format_default(default), description


def _format_default(value: object) -> str:
    """Format a default as a table cell. Empty values and markers for "not set" give an empty cell."""
    if not isinstance(value, str | int | float | tuple | list) or value in ("", (), []):
        return ""
    return f"`{value if isinstance(value, str) else json.dumps(value)}`"


# The HTTP API


def api_pages(pyproject: Path) -> list[ReferencePage]:
    """Return a page for the system backend, for identity, and for each secrets engine and auth method.

    The engines are read from the entry points in ``pyproject``, so that other installed plugins are not included.
    """
    entry_points = tomllib.loads(pyproject.read_text())["project"]["entry-points"]
    secrets_engines = {"kv-v1": KvV1, "kv-v2": KvV2} | _load_engines(entry_points["caveau.engines"], skip="kv")
    auth_methods = {"token": TokenAuth} | _load_engines(entry_points["caveau.auth"])
    pages = [
        _engine_page("sys", "System backend", System, "sys/"),
        _engine_page("identity", "Identity", IdentityEngine, "identity/"),
    ]
    for name, engine in sorted(secrets_engines.items()):
        mount = "secret" if name.startswith("kv-") else name
        pages.append(_engine_page(f"secrets-{name}", f"{name} secrets engine", engine, f"{mount}/"))
    for name, engine in sorted(auth_methods.items()):
        title = "jwt and oidc auth method" if name == "jwt" else f"{name} auth method"
        pages.append(_engine_page(f"auth-{name}", title, engine, f"auth/{name}/"))
    return pages


def _load_engines(targets: dict[str, str], skip: str = "") -> dict[str, type[Engine]]:
    """Import the engines of an entry point group. An engine with several names is returned under its first name."""
    first_names = {target: name for name, target in reversed(targets.items()) if name != skip}
    return {name: pkgutil.resolve_name(target) for target, name in first_names.items()}


def _engine_page(name: str, title: str, engine: type[Engine], mount: str) -> ReferencePage:
    """Return an engine's page, with one section for each handler. A handler may serve several paths and methods."""
    operations = list(_HTTP_METHODS)
    routes_by_handler: dict[str, list[Route]] = {}
    for route in sorted(engine.routes, key=lambda route: (route.template, operations.index(route.op))):
        if not route.hidden:
            routes_by_handler.setdefault(route.handler, []).append(route)
    blocks = [f"# API: {title}", *_paragraphs(engine.help), f"The paths below are for the mount path `{mount}`."]
    for routes in routes_by_handler.values():
        blocks += _handler_blocks(routes, mount)
    return _page(f"api/{name}", title, blocks)


def _handler_blocks(routes: list[Route], mount: str) -> Iterator[str]:
    """Yield the Markdown blocks for the routes that share a handler, and thus its description and parameters."""
    first = routes[0]
    yield f"## {_HTTP_METHODS[first.op]} {mount}{_escape(first.openapi_paths()[-1])}"
    yield _escape(first.summary)
    yield "```\n" + "\n".join(line for route in routes for line in _request_lines(route, mount)) + "\n```"
    yield from _paragraphs(first.description)
    in_path = {name for route in routes for name in captures(route.template)}
    rows = (_parameter_row(spec, in_path=spec.name in in_path) for spec in first.params.specs.values())
    yield _table(("Parameter", "Type", "Default", "Description"), rows)


def _request_lines(route: Route, mount: str) -> Iterator[str]:
    note = "  (requires sudo)" if route.sudo else "" if route.auth or route.by_shares else "  (no token required)"
    for path in route.openapi_paths():
        yield f"{_HTTP_METHODS[route.op]:6} /v1/{mount}{path}{note}"


def _parameter_row(spec: Spec, *, in_path: bool) -> tuple[str, ...]:
    description = _escape(spec.field.doc)
    if spec.field.choices:
        description += f" Values: {', '.join(f'`{choice}`' for choice in spec.field.choices if choice)}."
    if spec.field.aliases:
        description += f" Also accepted as {', '.join(f'`{alias}`' for alias in spec.field.aliases)}."
    if spec.field.deprecated:
        description += " Deprecated."
    default = "required" if spec.required else _format_default(spec.factory() if spec.factory else spec.default)
    name = f"`{spec.key}` (in the path)" if in_path else f"`{spec.key}`"
    return name, _TYPE_NAMES.get(spec.wire.name, spec.wire.name), default, description
