"""``kv edit``: changes a secret in the user's editor."""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from ...common.host.files import make_secret_directory, write_private
from ...common.text import printable
from .. import files, terminal, values
from ..command import ONE, Command
from ..editor import editor_command, run_editor
from ..envelope import Secret
from ..errors import CommandError
from ..http.client import APIError, ApprovalRequired
from ..invocation import Invocation
from .kv import print_write_response
from .kv_changes import compare, describe
from .kv_mount import MOUNT, KvLocation, kv_command, locate, read_fields
from .kv_warnings import can_warn, warn_about_changes

_NOT_ASCII = re.compile(r"[^\0-~]")


class _Draft:
    """The file in the editor, and the stored ``fields`` and ``version`` on which it is based.

    A missing secret has the version 0, and so has any secret in KV version 1.
    """

    def __init__(self, file: Path, fields: dict[str, Any], version: int) -> None:
        self.file, self.fields, self.version = file, fields, version

    def write(self, fields: dict[str, Any]) -> None:
        write_private(self.file, _render(fields).encode())

    def read(self) -> dict[str, Any] | None:
        """Return the edited fields, or None if the file is unchanged or empty. Raises CommandError."""
        text = files.read_decoded(str(self.file))
        if not text.strip():
            return None
        edited = _parse(text)
        return edited if compare(self.fields, edited) else None

    def has_changes(self) -> bool:
        try:
            return self.file.exists() and self.read() is not None
        except CommandError:
            return True


def edit(run: Invocation) -> int:
    command, location = editor_command(), locate(run, exact=True)
    if not location.key or run.args[0].endswith("/"):
        raise CommandError(f"{run.args[0]} is a folder. Name a secret in it.", 1)
    fields, metadata = read_fields(run, location)
    if fields is None:
        state = "is deleted" if metadata else "does not exist"
        terminal.warn(f"{printable(location.name)} {state}, so you start without any fields.")
    draft = _Draft(make_secret_directory() / "secret.json", fields or {}, metadata.get("version", 0))
    is_saved = False
    try:
        draft.write(draft.fields)
        edited, response = _edit_until_saved(run, location, draft, command)
        is_saved = True
    finally:
        if is_saved or not draft.has_changes():
            shutil.rmtree(draft.file.parent)  # with the editor's swap and backup files
        else:
            terminal.warn(_describe_kept_draft(run, location, draft))
    if edited is None:
        terminal.warn("Nothing was saved, because the file is unchanged or empty.")
        return 0
    code = print_write_response(run, response, location.path("data"), location)
    if can_warn(run):
        warn_about_changes(draft.fields, edited)
    return code


def _edit_until_saved(
    run: Invocation, location: KvLocation, draft: _Draft, command: list[str]
) -> tuple[dict[str, Any] | None, Secret | None]:
    """Return the saved fields, or None if there was nothing to save, and the response. Raises CommandError."""
    can_prompt = sys.stdin.isatty() and not run.flags.get_bool("non-interactive")
    while True:
        os.utime(draft.file, (0, 0))
        run_editor(command, draft.file)
        try:
            edited = draft.read()
            # After a conflict, the file differs from the secret even if the user has quit without saving.
            if edited is not None and not draft.file.stat().st_mtime:
                raise CommandError("Nothing was saved, because you have not saved the file.", 1)
            return edited, None if edited is None else _save(run, location, draft, edited)
        except CommandError as error:
            if str(error):
                terminal.error(str(error))
            is_held = isinstance(error.__cause__, ApprovalRequired)
            if is_held or not (can_prompt and _wants_to_continue()):
                raise CommandError("", error.code) from error.__cause__


def _wants_to_continue() -> bool:
    print("Open the editor again? [Y/n] ", end="", file=sys.stderr, flush=True)
    line = sys.stdin.readline()
    return bool(line) and line.strip().lower() in ("", "y", "yes")


def _save(run: Invocation, location: KvLocation, draft: _Draft, edited: dict[str, Any]) -> Secret | None:
    path = location.path("data")
    with run.on_error(f"Error writing data to {path}"):
        # Check-and-set misses a deletion, and a new secret that has the same version number.
        _reject_conflict(run, location, draft, edited)
        if location.version == 1:  # It has no check-and-set, so a write between these two requests is missed.
            return run.client.write(path, edited)
        try:
            return run.client.write(path, {"data": edited, "options": {"cas": draft.version}})
        except APIError as error:
            if error.status == 400:
                _reject_conflict(run, location, draft, edited)
            raise


def _reject_conflict(run: Invocation, location: KvLocation, draft: _Draft, edited: dict[str, Any]) -> None:
    """If someone else has written the secret, base the draft on their version, and raise CommandError.

    The result is not saved without a review, because fields such as a username and a password belong together.
    """
    stored, metadata = read_fields(run, location)
    latest, version = stored or {}, metadata.get("version", 0)
    theirs, ours = compare(draft.fields, latest), compare(draft.fields, edited)
    if version == draft.version and not theirs:
        return
    lines = ["Nothing was saved, because the secret was changed while you were editing it."]
    if stored is None:
        merged = edited
        lines.append("It is now deleted. The file still has all of your fields.")
    else:
        kept = {name: value for name, value in latest.items() if name not in ours}
        merged = kept | {name: value for name, value in edited.items() if name in ours}
        lines.append(f"The other write: {describe(theirs)}. The file now has that version with your changes.")
        if overruled := [printable(name) for name in compare(latest, merged) if name in theirs]:
            lines.append(f"You both changed {', '.join(overruled)}. Saving the file replaces their change with yours.")
    draft.write(merged)
    draft.fields, draft.version = latest, version
    raise CommandError("\n".join(lines))


def _describe_kept_draft(run: Invocation, location: KvLocation, draft: _Draft) -> str:
    cas = [f"-cas={draft.version}"] if location.version == 2 else []
    return (
        f"\nYour edit is kept in {draft.file}, at most until the next reboot. To save it, check the file and run:\n\n"
        f"    {printable(kv_command(run, 'put', *cas, location.name, f'@{draft.file}'))}\n\n"
        f"The file is not encrypted, so delete {draft.file.parent} when you are done."
    )


def _render(fields: dict[str, Any]) -> str:
    """Return JSON with a line for each field. Invisible characters are escaped, so that no editor changes them."""
    lines = [f"\n  {values.encode_json(name)}: {values.encode_json(fields[name])}" for name in sorted(fields)]
    text = "{" + ",".join(lines) + "\n}\n"
    return _NOT_ASCII.sub(lambda match: match[0] if match[0].isprintable() else json.dumps(match[0])[1:-1], text)


def _parse(text: str) -> dict[str, Any]:
    """Raises CommandError, whose message has no values."""
    with suppress(RecursionError):
        try:
            fields = values.loads(text, object_pairs_hook=_unique_fields)
        except json.JSONDecodeError as error:
            position = f"line {error.lineno}, column {error.colno}"
            raise CommandError(f"Nothing was saved, because of invalid JSON at {position}: {error.msg}", 1) from None
        except ValueError as error:
            raise CommandError(f"Nothing was saved, because {error}.", 1) from None
        if isinstance(fields, dict):
            return fields
    raise CommandError('Nothing was saved. The file must have a JSON object, such as {"password": "text"}.', 1)


def _unique_fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for name, value in pairs:
        if name in fields:
            raise ValueError(f'the field "{printable(name)}" appears twice')
        fields[name] = value
    return fields


EDIT = Command(
    "edit",
    edit,
    "Opens a secret as JSON in the editor that VISUAL or EDITOR names, and saves it when the editor exits. A\n"
    'graphical editor must wait for you, as with "code --wait". A missing secret is created. To cancel, leave the\n'
    "file unchanged or empty it.\n\n"
    "    $ caveau kv edit secret/db/prod\n\n"
    "After a syntax error, or if someone else has changed the secret, you can return to the editor. The file is\n"
    "private, in memory on Linux, and deleted afterwards. If your edit could not be saved, the file is kept, and\n"
    "the command prints its path.",
    usage="[options] PATH",
    arity=ONE,
    formats=True,
    flags=(MOUNT,),
)
