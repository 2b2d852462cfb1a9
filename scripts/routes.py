"""Write what the server and the CLI must know about routes and plugins without importing them.

Run this after you add, move or remove a route of ``sys/`` or ``identity/``, change its flags, or change the kernel
or the entry points in ``pyproject.toml``.
"""

import re
import textwrap
import tomllib
from importlib import import_module
from pathlib import Path

from caveau.engines.pki import Pki
from caveau.framework.routes import Route
from caveau.server.access.logins.token_auth import TokenAuth
from caveau.server.mounts.route_groups import RouteGroup
from caveau.tests.kernel.declaration import KERNEL, ROOT, files, module_name

_NOTICE = "scripts/routes.py generates this file from the routes."
Group = type[RouteGroup]


def _mount_of(path: str) -> str:
    """Return the mount that the route groups in a file of the server serve, or an empty string if it can have none."""
    if path.startswith("server/identity/") and not path.endswith("/sys_routes.py"):
        return "identity"
    return "sys" if path.startswith("server/sys/") or path.endswith("routes.py") else ""


def find_groups(mount: str) -> list[Group]:
    """Return the route groups of ``sys`` or ``identity``, without those that are only a base class of another."""
    modules = [import_module(module_name(path)) for path in files(["server/"]) if _mount_of(path) == mount]
    groups = [
        value
        for module in modules
        for value in vars(module).values()
        if isinstance(value, type) and issubclass(value, RouteGroup) and value.__module__ == module.__name__
    ]
    return [group for group in groups if not any(group in other.__mro__[1:] for other in groups)]


def _literal_folder(route: Route) -> str:
    """Return the leading segments that all paths of a route have, with a slash after each."""
    literal = re.split(r"[{\[]", route.template.replace("[/", "/[") + "/")[0]
    return literal[: literal.rindex("/") + 1]


def _paths(group: Group, groups: list[Group]) -> list[str]:
    """Return few folders that contain all routes of a group. They are as short as they can be without containing the
    routes of other groups, whose requests would then import this one too."""
    others = {_literal_folder(route) for other in groups if other is not group for route in other.routes}
    paths = set()
    for folder in map(_literal_folder, group.routes):
        parents = (folder[: slash.end()] for slash in re.finditer("/", folder))
        paths.add(next((path for path in parents if not any(other.startswith(path) for other in others)), folder))
    return sorted(path for path in paths if not path.startswith(tuple(paths - {path})))


def _is_needed_at_start(group: Group) -> bool:
    """Return whether a sealed server or the edge uses a route of the group."""
    return any(route.sealed or route.by_shares or route.setting or route.streams for route in group.routes)


def _table(name: str, selected: list[Group], groups: list[Group]) -> str:
    rows = []
    for group in selected:
        module = group.__module__.removeprefix("caveau.server.")
        kernel = ", in_kernel=True" if group.__module__ in map(module_name, KERNEL) else ""
        row = f"GroupEntry({module!r}, {group.__name__!r}, {tuple(_paths(group, groups))!r}{kernel}),".replace("'", '"')
        rows.append(textwrap.fill(row, 120, initial_indent=" " * 4, subsequent_indent=" " * 8, break_on_hyphens=False))
    return "\n".join([f"{name} = (", *rows, ")  # fmt: skip\n"])


def _plugin_index() -> str:
    groups = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]
    lines = ['"""Caveau\'s own entry points. scripts/routes.py generates this file from pyproject.toml."""\n']
    lines.append("ENTRY_POINTS = {")
    for group, points in groups.items():
        if group.startswith("caveau."):
            lines += [
                f'    "{group}": {{',
                *(f'        "{name}": "{value}",' for name, value in points.items()),
                "    },",
            ]
    return "\n".join([*lines, "}\n"])


def generated_files() -> dict[Path, str]:
    """Return the text that each generated file should have."""
    system, identity = find_groups("sys"), find_groups("identity")
    at_start = [group for group in system if _is_needed_at_start(group)]
    index = (
        f'"""The route groups and their paths. {_NOTICE}"""\n\nfrom ..mounts.route_groups import GroupEntry\n\n'
        + _table("SYSTEM_AT_START", at_start, system)
        + _table("SYSTEM", [group for group in system if group not in at_start], system)
        + _table("IDENTITY", identity, identity)
    )
    # No other engine has such routes. The handler of revoke-orphan checks sudo itself, so its route has no flag.
    engines = {"sys/": system, "identity/": identity, "auth/token/": [TokenAuth], "pki/": [Pki]}
    patterns = {r"auth/token/revoke\-orphan"} | {
        point + re.sub(r"\(\?P<\w+>", "(?:", route.regex.pattern)
        for point, groups in engines.items()
        for group in groups
        for route in group.routes
        if route.sudo
    }
    rows = "".join(f'    r"{pattern}",\n' for pattern in sorted(patterns))
    sudo_routes = f'"""The paths that require ``sudo``. {_NOTICE}"""\n\nPATTERNS = (\n{rows})\n'
    return {
        ROOT / "server/wiring/route_index.py": index,
        ROOT / "cli/http/sudo_routes.py": sudo_routes,
        ROOT / "server/mounts/plugin_index.py": _plugin_index(),
    }


if __name__ == "__main__":
    for file, text in generated_files().items():
        file.write_text(text)
