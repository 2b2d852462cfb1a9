"""``kv history`` and ``kv diff``. The client compares the versions, so the metadata reveals no field names."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

from typing import Any, NamedTuple

from ...common.text import printable
from .. import terminal, values
from ..command import ONE, Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError, ApprovalRequired, response_data
from ..invocation import Invocation
from .kv_changes import Change, compare, describe
from .kv_mount import MOUNT, KvLocation, folder_hint, locate, read_fields, split_data_and_metadata


class _Version(NamedTuple):
    """A line of the history. ``state`` is ``readable``, ``deleted``, ``destroyed`` or ``denied``.

    ``changes`` are relative to the version ``compared_to``, which is 0 for the first. Both are None if unknown.
    """

    version: int
    created_time: str
    created_by: str | None
    state: str
    compared_to: int | None = None
    changes: dict[str, Change] | None = None


def history(run: Invocation) -> int:
    location = locate(run, exact=True)
    if location.version == 1:
        raise CommandError('KV version 1 keeps no history. To upgrade the mount, use "caveau kv enable-versioning".', 1)
    path = location.path("metadata")
    with run.on_error(f"Error reading {path}"):
        metadata = response_data(run.client.read(path)).get("versions")
    if not metadata:
        run.hint = run.hint or folder_hint(run, location)
        raise CommandError(f"No value found at {path}")
    with run.on_error(f"Error reading {location.path('data')}"):
        versions = _read_history(run, location, {int(number): entry for number, entry in metadata.items()})[::-1]
    if not run.is_table:
        return run.print_data([version._asdict() for version in versions])
    rows = [
        (str(each.version), _without_fraction(each.created_time), printable(each.created_by or ""), _summary(each))
        for each in versions
    ]
    return run.print_table(rows, ("Version", "Created", "By", "Changes"))


def _read_history(run: Invocation, location: KvLocation, metadata: dict[int, dict[str, Any]]) -> list[_Version]:
    """Compare each version with the nearest earlier one that is readable. Returns the oldest first."""
    versions = []
    previous_number = 0
    previous_fields: dict[str, Any] = {}
    needs_approval = False
    for number, entry in sorted(metadata.items()):
        state, fields = "destroyed" if entry.get("destroyed") else "denied", None
        if state != "destroyed" and not needs_approval:
            try:
                state, fields = _read_version(run, location, number)
            except ApprovalRequired:  # Each further read would send the approvers another request.
                terminal.warn("Reading this secret needs an approval, so the changed fields are not shown.")
                needs_approval = True
        version = _Version(number, entry["created_time"], (entry.get("created_by") or {}).get("actor"), state)
        if fields is not None:
            if previous_number or number == 1:
                version = version._replace(compared_to=previous_number, changes=compare(previous_fields, fields))
            previous_number, previous_fields = number, fields
        versions.append(version)
    return versions


def _read_version(run: Invocation, location: KvLocation, number: int) -> tuple[str, dict[str, Any] | None]:
    """Return the state of a version that is not destroyed, and its fields if it is readable."""
    path = location.path("data")
    try:
        fields, _ = split_data_and_metadata(run.client.read(path, {"version": number}), path)
    except APIError as error:
        if error.status != 403:
            raise
        return "denied", None
    return "deleted" if fields is None else "readable", fields


def _without_fraction(time: str) -> str:
    seconds, _, rest = time.partition(".")
    return seconds + rest.lstrip("0123456789")


def _summary(version: _Version) -> str:
    if version.state != "readable":
        return "(you may not read it)" if version.state == "denied" else f"({version.state})"
    if version.changes is None:
        return "(no earlier version to compare with)"
    since = "" if version.compared_to == version.version - 1 else f" (since version {version.compared_to})"
    return describe(version.changes) + since


class _Side(NamedTuple):
    """One side of a comparison. ``version`` is None in KV version 1."""

    path: str
    version: int | None
    fields: dict[str, Any]

    def __str__(self) -> str:
        return printable(self.path) + (f" version {self.version}" if self.version else "")


def diff(run: Invocation) -> int:
    old, new = _read_sides(run)
    changes, shows_values = compare(old.fields, new.fields), run.flags.get_bool("show-values")
    if not run.is_table:
        sides = {"from": old, "to": new}
        result: dict[str, Any] = {name: {"path": side.path, "version": side.version} for name, side in sides.items()}
        for name, side in sides.items() if shows_values else ():
            result[name]["values"] = {field: side.fields[field] for field in changes if field in side.fields}
        return run.print_data(result | {"changes": changes})
    if not changes:
        return run.echo(f"No differences between {old} and {new}.")
    run.echo(f"From {old} to {new}:\n")
    if not shows_values:
        return run.print_table([(printable(name), change) for name, change in changes.items()], ("Field", "Change"))
    rows = [(printable(name), change, _value(old, name), _value(new, name)) for name, change in changes.items()]
    return run.print_table(rows, ("Field", "Change", "From", "To"))


def _value(side: _Side, name: str) -> str:
    """Return JSON, which shows a changed type or a trailing space."""
    return printable(values.encode_json(side.fields[name])) if name in side.fields else ""


def _read_sides(run: Invocation) -> tuple[_Side, _Side]:
    for name in ("from", "to"):
        if run.flags.is_set(name) and run.flags.get_int(name) < 1:
            raise CommandError(f"-{name} must be a version number, which starts at 1.", 1)
    old_version, new_version = run.flags.get_int("from"), run.flags.get_int("to")
    location = locate(run, exact=True)
    if len(run.args) == 2:
        old = _read_side(run, location, old_version)
        return old, _read_side(run, locate(run, exact=True, position=1), new_version)
    if location.version == 1:
        raise CommandError("KV version 1 keeps no earlier versions. Name a second secret to compare with.", 1)
    new = _read_side(run, location, new_version)
    if not (old_version := old_version or (new.version or 1) - 1):
        raise CommandError(f"{new} has no earlier version to compare with.")
    return _read_side(run, location, old_version), new


def _read_side(run: Invocation, location: KvLocation, version: int) -> _Side:
    if version and location.version == 1:
        raise CommandError(f"{location.name} is in a KV version 1 mount, which has no version numbers.", 1)
    fields, metadata = read_fields(run, location, version)
    side = _Side(location.name, metadata.get("version", version) or None, fields or {})
    if fields is None:
        state = "is destroyed" if metadata.get("destroyed") else "is deleted" if metadata else "does not exist"
        raise CommandError(f"{side} {state}.")
    return side


HISTORY = Command(
    "history",
    history,
    "Lists the versions of a secret, newest first: when each was written, by whom, and which fields changed. It\n"
    "prints no values, but reads the metadata and each version, so an audit log records those reads.\n\n"
    "    $ caveau kv history secret/db/prod",
    usage="[options] PATH",
    arity=ONE,
    formats=True,
    flags=(MOUNT,),
)

DIFF = Command(
    "diff",
    diff,
    "Lists the fields that differ between two versions of a secret, or between two secrets. By default, it\n"
    "compares the latest version with the one before it, and hides the values. The exit code is 0 even if\n"
    "there are differences.\n\n"
    "    $ caveau kv diff secret/db/prod\n"
    "    $ caveau kv diff -from=2 -to=5 -show-values secret/db/prod\n"
    "    $ caveau kv diff secret/db/prod secret/db/test",
    usage="[options] PATH [PATH]",
    arity=Arity(1, 2),
    formats=True,
    flags=(
        MOUNT,
        Flag(
            "from", "int", "Version to compare from. The default is the one before -to, or with two paths, the latest."
        ),
        Flag("to", "int", "Version to compare to. With two paths, it is of the second. The default is the latest."),
        Flag("show-values", "bool", "Print the values of the fields that differ."),
    ),
)
