"""``operator raft snapshot``: save the data of a server to a file, restore it, and inspect such files."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import tempfile
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from ...common.text import printable
from .. import files, outputs, terminal, values
from ..command import IS_CLIENT_FILE, ONE, Arity, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..global_flags import IGNORED_HTTP_FLAGS
from ..http.client import APIError, ClientError
from ..invocation import Invocation
from ..restore_advice import MACHINES_AFTER_RESTORE
from .data import print_keys
from .recovered_secrets import write_recovered

if TYPE_CHECKING:
    from ...server.snapshots.reader import SnapshotReader
    from ...storage.seals.group import ServerSeal

_PATH = "sys/storage/raft/snapshot"
_SAVED_KEY = "saved"  # a static seal finds its key without the original ID
_VAULT_MOUNT_KEY_DEPTH = 2
"""The number of path segments that identify the mount in a key of Vault's storage."""
UNSEAL_FLAGS = (
    Flag(
        "config",
        "strings",
        "Configuration of the server that created the snapshot. Needed if that server uses auto-unseal. May "
        "be repeated.",
    ),
    Flag(
        "keys-file",
        "string",
        'File with the unseal keys, one per line, or with the key of a static seal. Use "-" to read from standard '
        "input.",
    ),
)

T = TypeVar("T")


def save(run: Invocation) -> int:
    """Download a snapshot to a file, and verify it. Exit with 2 if it is incomplete."""
    from ...storage.snapshot_file import incomplete_reason, verify

    target = run.args[0]
    if not target:
        raise CommandError("Output file name is required", 1)
    with _handle_file_errors(target), run.on_error("Error taking the snapshot"), outputs.open_output(target) as file:
        with run.client.stream_lines(_PATH, {}) as chunks:
            file.writelines(chunks)
        file.flush()
        if not IS_CLIENT_FILE:  # Checksums do not show whether the server has sent entries that a restore accepts.
            from ...storage.snapshots.archive import unpack

            with tempfile.TemporaryDirectory(dir=Path(file.name).parent) as directory:
                meta = unpack(Path(file.name), Path(directory), allow_vault=True).meta
        else:
            meta = verify(Path(file.name))
    if reason := incomplete_reason(meta):
        raise CommandError(
            f"The file was saved, but {reason}. Keep your last complete snapshot, and run `caveau operator verify`.", 2
        )
    return 0


def restore(run: Invocation) -> int:
    """Upload a snapshot file, which replaces the server's data. With ``-force``, the snapshot may have other unseal
    keys, or the server may be uninitialized.
    """
    source = run.args[0]
    with (
        _handle_file_errors(source),
        files.open_input(source) as content,
        run.on_error("Error installing the snapshot"),
    ):
        if run.flags.get_bool("force") or sys.stderr.isatty():  # a script has no use for this advice
            terminal.warn(f"{MACHINES_AFTER_RESTORE}\n")
        try:
            query = {"allow_incomplete": "true"} if run.flags.get_bool("allow-incomplete") else None
            path = f"{_PATH}-force" if run.flags.get_bool("force") else _PATH
            response = run.client.with_settings(wants_advice=True).upload(path, content, query)
        except APIError as e:
            if e.status == 503 and not run.client.request_data("GET", "sys/init").get("initialized", True):
                raise ClientError(
                    f"{e}\n\nThis server is not initialized. Add -force to restore the snapshot there."
                ) from None
            raise
    if undone := response.status == 200 and response.body and json.loads(response.body).get("warnings"):
        lines = "".join(f"\n  - {printable(text)}" for text in undone)
        terminal.warn(f"The restore has also had these effects:\n{lines}\n")
    if run.flags.get_bool("force"):
        terminal.warn(terminal.wrap(
            "The server now has the unseal keys from the time of the snapshot; no other keys are valid. "
            "If it is sealed, unseal it with those keys. To replace them, use operator rekey."
        ))  # fmt: skip
    return 0


def inspect(run: Invocation) -> int:
    """Verify a snapshot file, and print its metadata and the number and size of its entries by area.

    Exit with 2 if it is incomplete or has damaged entries.
    """
    from ...storage.snapshot_file import incomplete_reason

    shares = read_shares(run)
    damaged: dict[str, str] = {}
    depth = run.flags.get_int("depth") if run.flags.is_set("depth") else None
    if depth is not None and depth < 0:
        raise CommandError("-depth must not be negative", 1)

    async def read_snapshot() -> tuple[dict[str, Any], dict[str, Any]]:
        from ...server.snapshots.reader import open_snapshot

        # Keys can only unseal Caveau's own snapshots, so Vault's are accepted only without keys.
        async with open_snapshot(
            _snapshot_path(run.args[0]), allow_vault=not (shares or run.flags.get_strings("config"))
        ) as snapshot:
            await unseal_snapshot(run, snapshot, shares)
            if not snapshot.sealed:
                damaged.update((await snapshot.find_damage())[1])
            parts = _VAULT_MOUNT_KEY_DEPTH if depth is None and "caveau" not in snapshot.meta else depth
            return dict(snapshot.meta), await asyncio.to_thread(snapshot.areas, run.flags.get_string("filter"), parts)

    meta, areas = _run_async(run, read_snapshot)
    for name in ("commits", "directory"):  # these only tie the snapshot to a server's files
        meta.pop(name, None)
    _print_contents(run, meta, areas)
    if reason := incomplete_reason(meta) or (damaged and "the snapshot has damaged entries"):
        raise CommandError("\n  ".join([f"{run.args[0]}: {reason}", *damaged.values()]), 2)
    return 0


def _print_contents(run: Invocation, meta: dict[str, Any], areas: dict[str, Any]) -> int:
    """Print the metadata of a snapshot and, with ``-details``, the size of each area."""
    entries, size = sum(area.entries for area in areas.values()), sum(area.size for area in areas.values())
    details = run.flags.get_bool("details")
    if not run.is_table:
        area_stats = {name: {"entries": area.entries, "size": area.size} for name, area in areas.items()}
        return run.print_data(meta | ({"entries": entries, "size": size, "areas": area_stats} if details else {}))
    run.print_table(
        [(name.replace("_", " ").capitalize(), values.to_text(value)) for name, value in sorted(meta.items())]
    )
    if not details:
        return 0
    rows = [(name, str(area.entries), str(area.size)) for name, area in areas.items()]
    return run.echo(
        "\n" + values.format_table(("Area", "Entries", "Bytes"), [*rows, ("Total", str(entries), str(size))])
    )


def diff(run: Invocation) -> int:
    """Print how many entries were added, removed and changed between two snapshot files, by area."""
    shares = read_shares(run)

    async def compare() -> dict[str, Any]:
        from ...server.snapshots.reader import diff_snapshots, open_snapshot

        older, newer = map(_snapshot_path, run.args)
        async with open_snapshot(older) as before, open_snapshot(newer) as after:
            await unseal_snapshot(run, before, shares)
            await unseal_snapshot(run, after, shares)
            return await asyncio.to_thread(diff_snapshots, before, after)

    changes = _run_async(run, compare)
    if not run.is_table:
        return run.print_data({
            name: {"added": change.added, "removed": change.removed, "changed": change.changed}
            for name, change in changes.items()
        })  # fmt: skip
    if not changes:
        return run.echo("The snapshots hold the same entries.")
    rows = [(name, str(change.added), str(change.removed), str(change.changed)) for name, change in changes.items()]
    return run.print_table(rows, ("Area", "Added", "Removed", "Changed"))


def recover(run: Invocation) -> int:
    """Print a KV secret from a snapshot or, with ``-write``, write it back to the server.

    If the path ends with a slash, list the secrets in that folder, or write all of them back.
    """
    file, path = run.args
    namespace = run.flags.get_string("namespace").strip("/")
    write_back, version = run.flags.get_bool("write"), run.flags.get_int("version")
    if version and path.endswith("/"):
        raise CommandError("-version cannot be used with a folder", 1)
    shares = read_shares(run)

    async def read() -> tuple[list[str], list[tuple[str, str, dict[str, Any]]]]:
        from ...server.snapshots.reader import SecretDeleted, open_snapshot

        namespace_path = f"{namespace}/" if namespace else ""
        async with open_snapshot(_snapshot_path(file)) as snapshot:
            await unseal_snapshot(run, snapshot, shares, required=True)
            if not path.endswith("/"):
                return [], [await snapshot.read(namespace_path, path, version)]
            names, recovered = await snapshot.list_secrets(namespace_path, path), []
            for name in names if write_back else ():
                with contextlib.suppress(SecretDeleted):
                    recovered.append(await snapshot.read(namespace_path, name))
            if write_back and not recovered:
                raise SecretDeleted(f"all secrets under {path} were already deleted when the snapshot was taken")
            return names, recovered

    names, secrets = _run_async(run, read)
    if not write_back:
        if names:
            return print_keys(run, {"data": {"keys": names}}, path)
        return run.print_secret({"data": secrets[0][2]}, run.flags.get_string("field"))
    write_recovered(run, secrets)
    return 0


def _snapshot_path(argument: str) -> Path:
    """Return the path of a snapshot file, where ``-`` means standard input."""
    return Path("/dev/stdin" if argument == "-" else argument)


def read_shares(run: Invocation) -> list[str]:
    """Read the unseal keys from ``-keys-file``, one per line. Returns an empty list if the flag is not set."""
    source = run.flags.get_string("keys-file")
    if not source:
        return []
    return [line.strip() for line in files.read_keys(source).splitlines() if line.strip()]


async def unseal_snapshot(
    run: Invocation, snapshot: SnapshotReader, shares: list[str], *, required: bool = False
) -> None:
    """Unseal a snapshot with the seal in ``-config`` or with ``shares``. Prompt for missing keys only if
    ``required``.
    """
    from ...server.config import load
    from ...server.process.parts import make_seal
    from ...storage.seals.shamir import ShamirSeal
    from ..service_environment import service_environment

    if configuration := run.flags.get_strings("config"):

        @service_environment(configuration)
        def configured_seal() -> ServerSeal:
            return make_seal(load(configuration))

        await snapshot.unseal(await asyncio.to_thread(configured_seal), shares)
        return
    threshold = await snapshot.threshold()
    if not threshold and (required or shares):
        await _unseal_with_static_key(snapshot, shares)
        return
    while required and len(shares) < threshold:
        number = f"{len(shares) + 1} of {threshold}"
        question = f"Unseal Key {number} (will be hidden): "
        shares.append(run.prompt(question, lambda reason: f"Provide the unseal keys with -keys-file: {reason}").strip())
    if shares:
        await snapshot.unseal(ShamirSeal(), shares)


async def _unseal_with_static_key(snapshot: SnapshotReader, keys: list[str]) -> None:
    """Unseal with the owner's saved key of a ``static`` seal. With ``-config``, the server's own copy would be used."""
    from ...common.errors import InvalidRequest
    from ...storage.seals import WrongSealKey
    from ...storage.seals.group import SealGroup
    from ...storage.seals.static import StaticSeal, decode_key

    key = decode_key(keys[0].encode(errors="replace")) if len(keys) == 1 else None
    if key is None:
        raise CommandError(
            "The snapshot is from a server with auto-unseal: add -config with its configuration. For a static seal, "
            "as on a home server, -keys-file can instead contain the unseal key, which has 64 hexadecimal digits.", 1
        )  # fmt: skip
    try:
        await snapshot.unseal(SealGroup({_SAVED_KEY: StaticSeal(_SAVED_KEY, {_SAVED_KEY: key})}), ())
    except (WrongSealKey, InvalidRequest) as error:
        raise CommandError(
            "This key does not open the snapshot. It needs the unseal key from the time when it was taken, and not a "
            "recovery key. If the server has no static seal, add -config with its configuration.", 1
        ) from error  # fmt: skip


def _run_async(run: Invocation, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Run the coroutine function ``work``, and convert snapshot, configuration and file errors to a CommandError."""
    from ...common.errors import CaveauError
    from ...server.config import ConfigError

    with _handle_file_errors(run.args[0]):
        try:
            return asyncio.run(work())
        except (CaveauError, ConfigError) as error:
            raise CommandError(f"{run.args[0]}: {error}", 1) from error


@contextlib.contextmanager
def _handle_file_errors(path: str) -> Iterator[None]:
    """Convert file and snapshot errors raised in the block to a CommandError that names the file."""
    from ...common.errors import CaveauError

    try:
        yield
    except CaveauError as error:
        raise CommandError(f"{path}: {error}", 1) from error
    except BrokenPipeError:
        raise
    except OSError as error:
        raise CommandError(f"{error.filename or path}: {error.strerror}", 1) from error


_SNAPSHOT = "<snapshot_file>"
SNAPSHOT = Group(
    "snapshot",
    "Saves, restores and inspects snapshots. A snapshot is a file that contains all data of a server. "
    "The data is\n"
    "encrypted, and can only be read with the unseal keys of the server.",
    (
        Command(
            "diff",
            diff,
            "Shows how many entries were added, removed and changed between two snapshots. If you "
            "provide the unseal\n"
            "keys, mounts are identified by their paths.\n\n"
            "    $ caveau operator raft snapshot diff monday.snap tuesday.snap",
            summary="Compare two snapshots",
            usage="[options] <older_file> <newer_file>",
            arity=Arity(2, 2),
            flags=UNSEAL_FLAGS,
            http=False,
            formats=True,
            in_client_file=False,
        ),
        Command(
            "inspect",
            inspect,
            "Verifies a snapshot, and shows the number and size of its entries. If you provide the "
            "unseal keys, mounts are\n"
            "identified by their paths, and all entries are decrypted. The exit code is 2 if the snapshot is\n"
            "incomplete or has damaged entries. The command also accepts Vault and OpenBao snapshots.\n\n"
            "    $ caveau operator raft snapshot inspect vault.snap",
            summary="Show what is in a snapshot",
            usage=f"[options] {_SNAPSHOT}",
            arity=ONE,
            flags=(
                *UNSEAL_FLAGS,
                Flag("details", "bool", "Show the number and size of the entries. The default is true.", default=True),
                Flag(
                    "depth",
                    "int",
                    "Group the entries by this many path segments of their storage keys. With 0, each "
                    "storage key is listed separately. By default, entries are grouped by mount.",
                ),
                *IGNORED_HTTP_FLAGS,
                Flag("filter", "string", "Show only entries whose storage key or mount path begins with this prefix."),
            ),
            http=False,
            formats=True,
            in_client_file=False,
        ),
        Command(
            "recover",
            recover,
            "Prints a KV secret from a snapshot. With -write, the command writes the secret back to the "
            "server instead.\n"
            "If PATH ends in a slash, the command lists or writes all secrets in that folder. The\n"
            "unseal keys from the time of the snapshot are read from a file or a prompt.\n\n"
            "    $ caveau operator raft snapshot recover vault.snap secret/app\n"
            "    $ caveau operator raft snapshot recover -write vault.snap secret/team/",
            summary="Recover secrets from a snapshot",
            usage=f"[options] {_SNAPSHOT} PATH",
            arity=Arity(2, 2),
            formats=True,
            field=True,
            flags=(
                *UNSEAL_FLAGS,
                Flag("version", "int", "Version of the secret to recover. The default is the latest version."),
                Flag("write", "bool", "Write the secret to the server instead of printing it."),
                Flag("force", "bool", "With -write, also replace values that the server would not keep as a version."),
            ),
            in_client_file=False,
        ),
        Command(
            "restore",
            restore,
            "Replaces all data on a server with a snapshot. The whole snapshot is verified first. A "
            "snapshot from\n"
            "another cluster, or from before a rekey or a lockdown, is rejected unless -force is set. The server\n"
            "keeps the replaced data in a snapshot for 30 days, whose path the command prints.\n\n"
            "    $ caveau operator raft snapshot restore vault.snap",
            summary="Restore a server from a snapshot",
            usage=_SNAPSHOT,
            arity=ONE,
            formats=True,
            flags=(
                Flag(
                    "force",
                    "bool",
                    "Restore even if the snapshot undoes a lockdown or uses different unseal keys. Its unseal keys "
                    "then replace the server's current unseal keys.",
                ),
                Flag("allow-incomplete", "bool", "Restore even if the snapshot was taken of damaged storage."),
            ),
        ),
        Command(
            "save",
            save,
            'Saves all data of a server to a snapshot file, and verifies the snapshot. Use "-" as the '
            "file name to write\n"
            "to standard output. If the server's storage is damaged, the snapshot is saved, but it is marked as\n"
            "incomplete and the exit code is 2.\n\n"
            "    $ caveau operator raft snapshot save vault.snap",
            summary="Save a snapshot",
            usage=_SNAPSHOT,
            arity=ONE,
            formats=True,
        ),
    ),
)
