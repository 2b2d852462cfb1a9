"""``operator verify``: checks a running server, the storage of a stopped server, or a snapshot for damage."""

from __future__ import annotations

import asyncio
import base64
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .. import terminal
from ..command import IS_CLIENT_FILE, Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError, ClientError
from ..invocation import Invocation
from .operator_snapshot import UNSEAL_FLAGS, read_shares, unseal_snapshot

if TYPE_CHECKING:
    from ...server.snapshots.reader import SnapshotReader

_VERIFY_PATH, _REPAIR_PATH = "sys/storage/verify", "sys/storage/repair"
_POLL_INTERVAL_SECONDS = 0.2
_MIN_ENTRIES_FOR_BAR = 5000
_ENTRIES_PER_REDRAW = 1000
_DATABASE_SUFFIXES = (".db", ".sqlite", ".sqlite3")
_TITLES = {
    "entry": "Damaged entry",
    "file": "Damaged file",
    "index": "Inconsistent index",
    "writes": "Writes are failing",
    "lost_writes": "Writes may have been lost",
    "backup": "Backup is failing",
}
_ACTIONS = {
    "repaired": "Repaired",
    "revoked": "Revoked",
    "restored": "Restored to its value in the snapshot",
    "discarded": "Deleted",
    "withheld": "Not restored",
    "rebuilt": "Rebuilt",
    "detached": "Kept in sys/deletions",
}
_WITHHELD_NOTE = (
    "Some entries were not restored, because their older versions could give back access that you have revoked. Write "
    "them again, or restore them anyway by adding -allow-older=NAME for each entry."
)
REBUILT_NOTE = (
    "If the metadata of a KV secret was rebuilt, all its versions are marked as deleted, and reading it returns 404. "
    "List them with `caveau kv metadata get PATH`, and run `caveau kv undelete -versions=N PATH` as needed."
)
_NOTES = {
    "rebuilt": REBUILT_NOTE,
    "withheld": _WITHHELD_NOTE,
    "detached": "The settings of some mounts are lost. To use their data again, run `caveau write "
    "sys/deletions/UUID/restore path=PATH type=TYPE`, and then run this command again.",
}
_REPAIR_FILES_ADVICE = (
    "To repair the files of a single node, stop the server and run `caveau operator repair`. "
    "A node of a cluster gets intact data from its peers."
)
_NO_HEALTHY_PEER_ADVICE = (
    "No voter with intact data is connected, so the cluster cannot repair this file. If a healthy voter is down, start "
    "and unseal it. If every node is damaged, stop them all, and repair one with `caveau operator repair "
    '-without-peers`. First read "Repair a cluster without a healthy node" in docs/details/repair.md, because the '
    "writes that only the other nodes have are lost."
)
_SERVER_ADVICE = {
    "entry": "Run `caveau operator verify -repair`. If entries remain damaged, add `-snapshot=FILE` to restore them "
    "from another snapshot, or `-discard` to delete all of them. A damaged KV secret or policy can also be written "
    "again.",
    "index": "Run `caveau operator verify -repair`, and then repeat your recent revocations. If a membership remains, "
    "write the group's members again with `caveau write identity/group/id/ID member_entity_ids=... "
    "member_group_ids=...`.",
    "file": _REPAIR_FILES_ADVICE,
    "writes": "Check that the disk has free space and is writable.",
}
_INDEX_ADVICE = {"index": "When a server is running with this data, run `caveau operator verify -repair`."}
_DIRECTORY_ADVICE = _INDEX_ADVICE | {"entry": _REPAIR_FILES_ADVICE, "file": _REPAIR_FILES_ADVICE}
_SNAPSHOT_ADVICE = _INDEX_ADVICE | dict.fromkeys(
    ("entry", "file"), "Use an earlier snapshot, or save a new one of intact storage."
)
_SEALED_ADVICE = "If the server does not unseal, stop it and run `caveau operator verify` on its data directory."
_NOT_DECRYPTED_NOTE = "The entries were not decrypted. To check them too, add -keys-file or, with auto-unseal, -config."


def verify(run: Invocation) -> int:
    """Verify the server or the given path. The exit code is 0 without problems, 2 with problems, and 1 on error."""
    flags = run.flags
    if not flags.get_bool("repair") and (flags.get_string("snapshot") or flags.get_bool("discard")):
        raise CommandError("-snapshot and -discard require -repair", 1)
    if flags.get_strings("allow-older") and not flags.get_bool("repair"):
        raise CommandError("-allow-older requires -repair", 1)
    if run.args and flags.get_bool("repair"):
        raise CommandError("-repair needs a running server. For a stopped one, run `caveau operator repair`.", 1)
    if not run.args and (flags.get_strings("config") or flags.get_string("keys-file")):
        raise CommandError("-config and -keys-file require the path of a data directory or a snapshot", 1)
    if IS_CLIENT_FILE and (run.args or flags.get_string("snapshot")):
        raise CommandError("Reading a snapshot or a data directory needs a full installation of Caveau.", 1)
    try:
        report, advice = _verify_path(run, Path(run.args[0])) if run.args else _verify_server(run)
    except CommandError as error:
        raise CommandError(str(error), 1) from error
    finally:
        terminal.show_progress(0, 0)
    if run.is_table:
        _print_report(run, report, advice)
    else:
        run.print_data(report)
    return 2 if report["problems"] else 0


def _verify_server(run: Invocation) -> tuple[dict[str, Any], dict[str, str]]:
    """Verify the storage of the running server, and repair it if requested. Returns the report and the advice."""
    status = _scrub(run)
    had_alarm = any(problem["kind"] == "lost_writes" for problem in status["problems"])
    allow_older = _keys_of_named_entries(run.flags.get_strings("allow-older"), status["problems"])
    repairs, tried = dict[str, dict[str, str]](), set[str]()
    skipped: list[str] = []
    # A repair can reveal further damage, and the owner's consent needs another round.
    while run.flags.get_bool("repair") and (damaged := _damaged_keys(status)) - tried:
        tried |= damaged
        snapshot = run.flags.get_string("snapshot")
        body = {
            "entries": _read_entries(snapshot, sorted(damaged)) if snapshot else {},
            "allow_older": allow_older,
            "discard": run.flags.get_bool("discard"),
        }
        with run.on_error("Error repairing the storage"):
            result = run.client.request_data("POST", _REPAIR_PATH, body=body)
        repairs |= {entry["subject"]: entry for entry in result["entries"]}
        skipped += result.get("skipped_snapshots", ())
        if consented := _ask_for_consent(run, result["entries"]):
            allow_older, tried = [*allow_older, *consented], tried - consented
        status = _scrub(run)
    actions = {repair["action"] for repair in repairs.values()}
    notes = [f"The verification was not completed: {status['last_error']}"] if status["last_error"] else []
    notes += [f"Warning: {note}" for note in status.get("notes", ())]
    notes += [f"Warning: a snapshot was not used: {reason}" for reason in dict.fromkeys(skipped)]
    notes += [note for action, note in _NOTES.items() if action in actions]
    # The repair has succeeded, even if it has raised the alarm.
    new_alarms = [problem for problem in status["problems"] if problem["kind"] == "lost_writes" and not had_alarm]
    report = {
        "entries_checked": status["entries_checked"],
        "decrypted": True,
        "notes": notes + [f"Warning: {alarm['detail']}" for alarm in new_alarms],
        "repairs": [*repairs.values()],
        "problems": [problem for problem in status["problems"] if problem not in new_alarms],
    }
    return report, _SERVER_ADVICE | ({"file": _NO_HEALTHY_PEER_ADVICE} if status.get("lacks_healthy_peer") else {})


def _ask_for_consent(run: Invocation, entries: list[dict[str, str]]) -> set[str]:
    """On a terminal, offer the older versions of the entries that were withheld. Returns the keys to restore."""
    withheld = {entry["subject"]: entry["name"] for entry in entries if entry["action"] == "withheld"}
    if not (withheld and run.is_table and sys.stdin.isatty()) or run.flags.is_set("allow-older"):
        return set()
    run.echo(
        "\n  ".join(["Older versions of these entries can give back access that you have revoked:", *withheld.values()])
    )
    return set(withheld) if terminal.confirm("Restore them from the snapshot?") else set()


def _scrub(run: Invocation) -> dict[str, Any]:
    """Let the server verify its storage, and return the result."""
    with run.on_error("Error verifying the storage"):
        try:
            run.client.write(_VERIFY_PATH)
        except APIError as error:
            if error.status == 503:
                raise ClientError(f"{error}\n\n{_SEALED_ADVICE}") from None
            raise
        while (status := run.client.request_data("GET", _VERIFY_PATH))["running"]:
            _show_progress(status["entries_checked"], status["entries_total"])
            time.sleep(_POLL_INTERVAL_SECONDS)
    if status["last_error"] and not status["problems"]:
        raise CommandError(f"Error verifying the storage: {status['last_error']}")
    return status


def _damaged_keys(status: dict[str, Any]) -> set[str]:
    return {problem["subject"] for problem in status["problems"] if problem["kind"] in ("entry", "index")}


def _keys_of_named_entries(names: Sequence[str], problems: list[dict[str, str]]) -> list[str]:
    """Return the storage keys of the damaged entries that have these names or keys. Raises CommandError."""
    keys = []
    for name in names:
        matches = [
            problem["subject"]
            for problem in problems
            if problem["kind"] == "entry" and name in (problem["name"], problem["subject"])
        ]
        if not matches:
            raise CommandError(f'-allow-older: no damaged entry is named "{name}"')
        if len(matches) > 1:
            raise CommandError(f'-allow-older: "{name}" is ambiguous. Use one of these keys: {", ".join(matches)}')
        keys += matches
    return keys


def _read_entries(snapshot: str, keys: list[str]) -> dict[str, str]:
    """Return the encrypted entries of a snapshot at ``keys``, in base64. The server checks that they decrypt."""
    from ...common.errors import CaveauError
    from ...storage.snapshots import unpack
    from ...storage.snapshots.scratch import temporary_directory
    from ...storage.snapshots.state import read_entries

    try:
        with temporary_directory(Path(snapshot)) as directory:
            entries = read_entries(unpack(Path(snapshot), Path(directory)).state, *keys)
    except (CaveauError, OSError) as error:
        raise CommandError(f"{snapshot}: {error}") from error
    return {key: base64.b64encode(entry).decode() for key, entry in zip(keys, entries, strict=True) if entry}


def _verify_path(run: Invocation, path: Path) -> tuple[dict[str, Any], dict[str, str]]:
    """Verify a snapshot or the storage of a stopped server, and return the report with the advice that applies."""
    from ...common.errors import CaveauError, StoreInUse
    from ...server.config import ConfigError
    from ...server.damage.offline import verify_directory, verify_snapshot_file

    shares = read_shares(run)
    has_keys = bool(shares or run.flags.get_strings("config"))
    if run.flags.get_string("keys-file") and not has_keys:  # otherwise, an empty saved key would pass the test
        raise CommandError("-keys-file contains no key. To check only the files, omit it.")
    is_storage = path.is_dir() or path.suffix in _DATABASE_SUFFIXES

    async def unseal(state: SnapshotReader) -> None:
        await unseal_snapshot(run, state, shares)

    def on_progress(checked: int, total: int) -> None:
        if checked % _ENTRIES_PER_REDRAW == 0:
            _show_progress(checked, total)

    try:
        if is_storage:
            result = asyncio.run(verify_directory(path, unseal if has_keys else None, on_progress))
        else:
            result = asyncio.run(verify_snapshot_file(path, unseal, on_progress))
    except StoreInUse as error:
        raise CommandError(f"A server is using {path}. To verify it, run this command without a path.") from error
    except (CaveauError, ConfigError) as error:
        raise CommandError(f"{path}: {error}") from error
    except OSError as error:
        raise CommandError(f"{error.filename or path}: {error.strerror}") from error
    notes = [f"The server does not need this damaged data: {note}" for note in result.notes]
    report = {
        "entries_checked": result.entries,
        "decrypted": result.decrypted,
        "notes": notes if has_keys else [*notes, _NOT_DECRYPTED_NOTE],
        "repairs": [],
        "problems": result.problems,
    }
    return report, _DIRECTORY_ADVICE if is_storage else _SNAPSHOT_ADVICE


def _show_progress(checked: int, total: int) -> None:
    if total >= _MIN_ENTRIES_FOR_BAR:
        terminal.show_progress(checked, total)


def _print_report(run: Invocation, report: dict[str, Any], advice: dict[str, str]) -> None:
    """Print the repairs and the problems, followed by what to do about each kind of problem."""
    for repair in report["repairs"]:
        run.echo(f"{_ACTIONS.get(repair['action'], repair['action'])}: {repair['name']}")
    for problem in report["problems"]:
        kind, name, detail = problem["kind"], problem["name"], problem["detail"]
        text = name if kind == "entry" else f"schedule {name}: {detail}" if kind == "backup" else detail
        run.echo(f"{_TITLES.get(kind, kind)}: {text}")
    if not report["problems"]:
        checked = f"{report['entries_checked']:,} entries were" if report["decrypted"] else "The files were"
        run.echo(f"{checked} checked. No damage {'remains' if report['repairs'] else 'was found'}.")
    next_steps = dict.fromkeys(advice[problem["kind"]] for problem in report["problems"] if problem["kind"] in advice)
    for paragraph in (*report["notes"], *next_steps):
        run.echo(f"\n{terminal.wrap(paragraph)}")


VERIFY = Command(
    "verify",
    verify,
    "Checks the storage for damage, and names what is damaged. Without PATH, the command checks the running\n"
    "server. PATH is a snapshot file or the data directory of a stopped server.\n"
    "Exit code 0: no problems; 2: problems were found; 1: the check failed.\n\n"
    "    $ caveau operator verify\n"
    "    $ caveau operator verify -keys-file=keys.txt vault.snap\n"
    "    $ caveau operator verify -repair -snapshot=vault.snap",
    summary="Check the storage or a snapshot for damage",
    usage="[options] [PATH]",
    arity=Arity(0, 1),
    formats=True,
    flags=(
        Flag(
            "config",
            "strings",
            "Configuration of the server that PATH belongs to. Needed to decrypt the entries if that server uses "
            "auto-unseal. May be repeated.",
        ),
        *(flag for flag in UNSEAL_FLAGS if flag.name != "config"),
        Flag(
            "repair",
            "bool",
            "On a running server, repair the damaged entries, and revoke damaged tokens. Lost secrets are restored "
            "from the newest automatic snapshot on disk.",
        ),
        Flag("snapshot", "string", "With -repair, restore entries from this snapshot file instead."),
        Flag(
            "allow-older",
            "strings",
            "With -repair, restore an older version of this entry, which is not a secret or a certificate. Name "
            'the entry as the report does, such as "policy kids". May be repeated.',
            placeholder="name",
        ),
        Flag(
            "discard",
            "bool",
            "With -repair, delete the entries that remain damaged. Deleting a policy or group also removes its deny "
            "rules.",
        ),
    ),
)
