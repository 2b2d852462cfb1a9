"""The texts of ``caveau path-help`` and ``?help=1``, derived from an engine's routes."""

import textwrap
from collections.abc import Sequence

from ..engine import Engine
from ..routes import Route


def mount_help(engine: type[Engine]) -> str:
    """Return the help for the mount itself: its description and its paths."""
    first: dict[str, Route] = {}
    for route in sorted(engine.routes, key=lambda r: (r.template, _rank(r))):
        if not route.hidden:
            first.setdefault(route.template, route)
    paths = "\n\n".join(f"    {t}\n{textwrap.indent(_wrap(r.summary), ' ' * 8)}" for t, r in first.items())
    return (
        f"## DESCRIPTION\n\n{engine.help}\n\n## PATHS\n\nThis mount has the following paths. "
        f"Use path-help with one of them to see its parameters.\n\n{paths}\n"
    )


def path_help(matching: Sequence[Route], path: str) -> str:
    """Return the help for one path below the mount, given the routes that match it, the most specific first."""
    template, shapes = matching[0].template, matching[0].shapes()
    routes = sorted((r for r in matching if r.shapes() & shapes), key=_rank)
    specs = {spec.key: spec for r in routes for spec in r.params.specs.values()}
    summaries = {r.summary: r.description for r in routes}
    parameters = "".join(
        f"    {name} ({spec.wire.name})\n\n{textwrap.indent(_wrap(spec.field.doc), ' ' * 8)}\n\n"
        for name, spec in sorted(specs.items())
    )
    description = "\n\n".join("\n\n".join(filter(None, pair)) for pair in summaries.items())
    return (
        f"Request:        {path}\nMatching Route: {template}\n\n{routes[0].summary}\n\n"
        f"## PARAMETERS\n\n{parameters}## DESCRIPTION\n\n{description}"
    )


def _rank(route: Route) -> int:
    """Sort first the operation that best describes a path: the write, which has the parameters. Deleting comes last."""
    return {"update": 0, "read": 1, "delete": 3}.get(route.op, 2)


def _wrap(text: str) -> str:
    return "\n".join(textwrap.wrap(text, 80)) or text
