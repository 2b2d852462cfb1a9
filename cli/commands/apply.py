"""``apply`` and ``plan``: make a server have what files describe."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .. import pairs, terminal
from ..command import ONE, Command
from ..errors import CommandError, SetupError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...server.apply.entry import Folder
    from ...server.apply.plan import Change, Plan, Problem

_SIGNS = {"create": "+", "update": "~", "delete": "-"}


def plan(run: Invocation) -> int:
    found = _run(run, makes=False)
    if run.table:
        for change in found.changes:
            print(_line(change))
        print(_summary(found, "to create", "to change", "to delete"))
    else:
        run.data({"changes": [each.shown() for each in found.changes], "unchanged": found.unchanged})
    _report(found.problems, 1)
    return 2 if found.changes and run.flags.on("detailed-exitcode") else 0


def apply(run: Invocation) -> int:
    found = _run(run, makes=True)
    print(_summary(found, "created", "changed", "deleted"))
    _report(found.problems, 2)
    return 0


def _run(run: Invocation, *, makes: bool) -> Plan:
    from ...server.apply.api import Refused
    from ...server.apply.entry import FolderError

    try:
        return asyncio.run(_planned(run, described(run), makes=makes))
    except (FolderError, SetupError, Refused) as error:
        raise CommandError(str(error), 1) from None


async def _planned(run: Invocation, folder: Folder, *, makes: bool) -> Plan:
    """The plan. If ``makes``, its changes are those that were made, and its problems also those of making them."""
    from ...server.apply.applying import Applier
    from ..http_api import HttpApi

    made: list[Change] = []

    def done(change: Change) -> None:
        made.append(change)
        print(_line(change), flush=True)

    api = HttpApi(run.client, terminal.warn)
    try:
        applier = Applier(api, folder, done)
        found = await applier.plan()
        if makes:
            await asyncio.to_thread(_confirm, run, found.changes)
            found.problems += await applier.apply(found)
            found.changes = made
        return found
    finally:
        api.close()


def _confirm(run: Invocation, changes: Sequence[Change]) -> None:
    """Let a person at a terminal see first what is deleted, and cannot simply be written again."""
    from ...server.apply.checkout import replacing

    lost = [change for change in changes if change.loses != "nothing"]
    if not lost or run.flags.on("yes"):
        return
    if reason := replacing(Path(run.args[0])):
        raise CommandError(f"Nothing was changed. {lost[0].name} may only be missing for a moment: {reason}", 1)
    if not sys.stdin.isatty():
        return
    print("\n".join(map(_line, lost)))
    what, them = ("this object", "it") if len(lost) == 1 else (f"these {len(lost)} objects", "them")
    if not terminal.agreed(f"No file describes {what}. Delete {them}, with everything inside?"):
        raise CommandError("Nothing was changed.", 1)


def described(run: Invocation) -> Folder:
    """What is in the files that the command names. Raises FolderError."""
    from ...server.apply.files import load, values

    given: dict[str, Any] = {}
    for file in run.flags.texts("var-file"):
        given |= values(Path(file))
    try:
        given |= pairs.parse([f"{name}={value}" for name, value in run.flags.pairs("var").items()])
    except pairs.PairError as error:
        raise CommandError(f"-var: {error}", 1) from None
    return load(Path(run.args[0]), given, anywhere=True)


def _line(change: Change) -> str:
    fields = f": {', '.join(change.fields)}" if change.action == "update" else ""
    return f"{_SIGNS[change.action]} {change.name}{fields}"


def _summary(found: Plan, *words: str) -> str:
    counts = [sum(each.action == action for each in found.changes) for action in _SIGNS]
    parts = [f"{count} {word}" for count, word in zip(counts, words, strict=True) if count]
    return f"{', '.join(parts) or 'No changes'}. {found.unchanged} unchanged."


def _report(problems: Sequence[Problem], code: int) -> None:
    if problems:
        raise CommandError("\n".join(f"! {problem}" for problem in problems), code)


FLAGS = (
    Flag("var", "key=value", "Value of a variable in the files. With @FILE, it is read from a file. May be repeated."),
    Flag("var-file", "strings", "File with values of variables, which can be encrypted with SOPS. May be repeated."),
)

APPLY = Command(
    "apply", apply,
    "Makes the server have what the files in a folder describe: mounts, policies, users, roles, secrets, and all\n"
    "else that 'caveau write' can write. Run again, it changes nothing. What no file names stays as it is, except\n"
    "below paths that the files own. On a terminal, you are asked before anything is deleted with data in it.\n\n"
    "    $ caveau plan home/\n"
    "    $ caveau apply home/\n\n"
    "The manual, docs/apply.md, describes the files.",
    summary="Make a server have what files describe", usage="[options] DIR", arity=ONE,
    flags=(*FLAGS, Flag("yes", "bool", "Do not ask before something is deleted that a file cannot bring back.")),
)  # fmt: skip

PLAN = Command(
    "plan", plan,
    "Shows what 'caveau apply' would change, by name and without secret values.\n\n"
    "    $ caveau plan -var domain=example.com home/",
    summary="Show what apply would change", usage="[options] DIR", arity=ONE, formats=True,
    flags=(*FLAGS, Flag("detailed-exitcode", "bool", "Exit with 0 if nothing would change, 2 if something would, and "
                         "1 after an error.")),
)  # fmt: skip
