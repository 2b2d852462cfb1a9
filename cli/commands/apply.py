"""``apply`` and ``plan``: reconcile a server with the declarative configuration in a directory."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...common.text import printable
from .. import pairs, terminal
from ..command import ONE, Command
from ..errors import CommandError, SetupError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...server.apply.entry import DeclaredConfig
    from ...server.apply.plan import Change, Plan

_ACTION_SYMBOLS = {"create": "+", "update": "~", "delete": "-"}


def plan(run: Invocation) -> int:
    """Print the changes that ``apply`` would make. With ``-detailed-exitcode``, return 2 if there are any."""
    result = _run_plan(run, execute=False)
    if run.is_table:
        for change in result.changes:
            print(_format_change(change))
        print(_format_summary(result, "to create", "to change", "to delete"))
    else:
        run.print_data({"changes": [change.to_dict() for change in result.changes], "unchanged": result.unchanged})
    _raise_for_problems(result, 1)
    return 2 if result.changes and run.flags.get_bool("detailed-exitcode") else 0


def apply(run: Invocation) -> int:
    """Reconcile the server with the configuration directory, and print a summary of the changes."""
    result = _run_plan(run, execute=True)
    print(_format_summary(result, "created", "changed", "deleted"))
    _raise_for_problems(result, 2)
    return 0


def _run_plan(run: Invocation, *, execute: bool) -> Plan:
    """Load the configuration and plan it. With ``execute``, also apply it. Raises CommandError on failure."""
    import asyncio  # slow to import, and ``policy`` imports this module

    from ...server.apply.api import ApiError
    from ...server.apply.entry import ConfigFilesError

    try:
        return asyncio.run(_plan_and_apply(run, load_configuration(run), execute=execute))
    except (ConfigFilesError, SetupError, ApiError) as error:
        raise CommandError(str(error), 1) from None


async def _plan_and_apply(run: Invocation, configuration: DeclaredConfig, *, execute: bool) -> Plan:
    """Compute the plan, and apply it if ``execute`` is set.

    After applying, the returned plan lists only the changes that were made, and includes the errors of those that
    failed.
    """
    import asyncio

    from ...server.apply.applier import Applier
    from ...server.apply.own_login import own_login_paths
    from ..http.async_api import HttpApi

    applied: list[Change] = []

    def record_change(change: Change) -> None:
        applied.append(change)
        print(_format_change(change), flush=True)

    api = HttpApi(run.client, terminal.warn)
    try:
        applier = Applier(api, configuration, record_change)
        result = await applier.plan()
        if execute:
            deletions = [change for change in result.changes if change.action == "delete"]
            own_paths = await own_login_paths(api) if deletions else set()
            own = [change for change in deletions if change.resolved and change.resolved[0].path.lower() in own_paths]
            await asyncio.to_thread(_confirm_deletions, run, deletions, own)
            result.problems += await applier.apply(result)
            result.changes = applied
        return result
    finally:
        api.close()


def _confirm_deletions(run: Invocation, changes: Sequence[Change], own: Sequence[Change]) -> None:
    """Ask for confirmation before deleting data that the configuration cannot recreate, unless ``-yes`` is set.

    The caller logs in with the objects in ``own``. Without a terminal, only those need ``-yes``. Raises CommandError if
    the user declines, or if the files may be missing only temporarily.
    """
    from ...server.apply.checkout import update_in_progress

    destructive = [change for change in changes if change.loses != "nothing" or change in own]
    if not destructive or run.flags.get_bool("yes"):
        return
    if reason := update_in_progress(Path(run.args[0])):
        raise CommandError(f"Nothing was changed. {destructive[0].name} may be missing only temporarily: {reason}", 1)
    lockout = f"Your own login depends on {', '.join(printable(change.name) for change in own)}."
    if not sys.stdin.isatty():
        if own:
            raise CommandError(f"Nothing was changed. {lockout} Declare that, or add -yes to delete it anyway.", 1)
        return
    print("\n".join(map(_format_change, destructive)))
    if own:
        terminal.warn(lockout)
    objects, pronoun = ("this object", "it") if len(destructive) == 1 else (f"these {len(destructive)} objects", "them")
    if not terminal.confirm(f"The configuration does not contain {objects}. Delete {pronoun}, including all data?"):
        raise CommandError("Nothing was changed.", 1)


def load_configuration(run: Invocation) -> DeclaredConfig:
    """Load the configuration directory named by the first argument, with ``-var`` and ``-var-file`` applied.

    Raises FolderError if the files are invalid.
    """
    from ...server.apply.files import load, load_variables

    variables: dict[str, Any] = {}
    for file in run.flags.get_strings("var-file"):
        variables |= load_variables(Path(file))
    try:
        variables |= pairs.parse([f"{name}={value}" for name, value in run.flags.get_pairs("var").items()])
    except pairs.PairError as error:
        raise CommandError(f"-var: {error}", 1) from None
    configuration = load(Path(run.args[0]), variables, anywhere=True)
    for warning in configuration.warnings:
        terminal.warn(warning)
    return configuration


def _format_change(change: Change) -> str:
    """Return one line of a plan: the action's symbol, the resource name and, for an update, the changed fields."""
    fields = f": {', '.join(change.fields)}" if change.action == "update" else ""
    name = printable(change.name)
    return f"{_ACTION_SYMBOLS[change.action]} {name}{fields}"


def _format_summary(result: Plan, *labels: str) -> str:
    """Format the number of changes of each kind. ``labels`` name the created, updated and deleted objects."""
    counts = [sum(change.action == action for change in result.changes) for action in _ACTION_SYMBOLS]
    parts = [f"{count} {label}" for count, label in zip(counts, labels, strict=True) if count]
    if result.problems:
        parts.append(f"{len(result.problems)} failed")
    if result.held_back:
        parts.append(f"{len(result.held_back)} not deleted")
    return f"{', '.join(parts) or 'No changes'}. {result.unchanged} unchanged."


def _raise_for_problems(result: Plan, code: int) -> None:
    """Raise a CommandError with exit code ``code`` that lists the problems and the deletions that wait for them."""
    if problems := result.problems + result.held_back_problems():
        raise CommandError("\n".join(f"! {problem}" for problem in problems), code)


FLAGS = (
    Flag(
        "var",
        "key=value",
        "Value of a configuration variable. Use @FILE to read the value from a file. May be repeated.",
    ),
    Flag("var-file", "strings", "File with variable values, optionally encrypted with SOPS. May be repeated."),
)

APPLY = Command(
    "apply", apply,
    "Reconciles a server with the declarative configuration in a directory. The configuration can define "
    "mounts,\npolicies, users, roles, secrets, and anything else that 'caveau write' can write. The "
    "command is idempotent.\n\n"
    "Objects that are not in the configuration are normally left unchanged. If the configuration lists a path\n"
    "in its 'owns' key, the command deletes the undeclared objects under that path. On a terminal, the command\n"
    "prompts for confirmation before it deletes anything that contains data.\n\n"
    "    $ caveau plan home/\n"
    "    $ caveau apply home/\n\n"
    "For the file format, see docs/apply.md.",
    summary="Apply a declarative configuration to a server", usage="[options] DIR", arity=ONE,
    flags=(*FLAGS, Flag("yes", "bool", "Do not prompt before deleting data, or objects that you log in with.")),
)  # fmt: skip

PLAN = Command(
    "plan",
    plan,
    "Shows the changes that 'caveau apply' would make, without making them. Secret values are not "
    "shown.\n\n    $ caveau plan -var domain=example.com home/",
    summary='Preview the changes that "caveau apply" would make',
    usage="[options] DIR",
    arity=ONE,
    formats=True,
    flags=(
        *FLAGS,
        Flag(
            "detailed-exitcode", "bool", "Exit with 0 if there are no changes, 2 if there are changes, and 1 on error."
        ),
    ),
)
