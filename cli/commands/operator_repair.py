"""``operator repair``: recover the data of a stopped single node from its damaged files."""

from __future__ import annotations

import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from ...common.errors import CaveauError
from .. import files, terminal
from ..command import Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from .operator_verify import REBUILT_NOTE

if TYPE_CHECKING:
    from ...server.damage.stopped.outcome import Outcome
    from ...server.damage.stopped.run import Request

_MAX_LINES_PER_SECTION = 40
_ADVICE_FOR_MEMBERS = (
    "Nothing was changed, because the other nodes have this node's data. Start and unseal this node, and it gets a "
    'good copy from them. If it does not start, remove it with "caveau operator raft remove-peer", move its data '
    "directory aside, and join it again. Only if all other nodes are permanently lost, run this command with "
    "-without-peers."
)
_NO_REVOCATION = 'No token was revoked. To revoke all tokens of a cluster, run "caveau operator lockdown".'


def repair(run: Invocation) -> int:
    """Repair the storage and print the report. Returns 0 if the server can start afterwards."""
    from ...server.config import ConfigError
    from ...server.damage.stopped import run as steps

    try:
        outcome = steps.repair(_build_request(run))
    except steps.HasPeers as error:
        revocation = f" {_NO_REVOCATION}" if run.flags.get_bool("revoke-tokens") else ""
        raise CommandError(terminal.wrap(f"{error}. {_ADVICE_FOR_MEMBERS}{revocation}"), 1) from error
    except steps.Declined as error:
        raise CommandError(terminal.wrap(f"Nothing was changed. {error}"), 1) from error
    except (CaveauError, ConfigError) as error:
        raise CommandError(f"Error repairing the storage: {error}", 1) from error
    for paragraph in _conclusion(outcome):
        run.echo(f"{terminal.wrap(paragraph)}\n")
    return 0


def _build_request(run: Invocation) -> Request:
    """Find the storage and the seals from the arguments. Raises CommandError, ConfigError and StoreError."""
    from ...server.config import load
    from ...server.damage.stopped.keys import Credentials
    from ...server.damage.stopped.membership import ConfiguredNode
    from ...server.damage.stopped.run import Request
    from ...server.process.parts import make_disabled_seals, make_seal
    from ...storage.location import Location
    from ...storage.seals.group import SealGroup
    from ..service_environment import service_environment

    config_paths, snapshot = run.flags.get_strings("config"), run.flags.get_string("snapshot")
    if not (config_paths or run.args):
        raise CommandError("Specify the server's configuration with -config, or its data directory.", 1)
    if snapshot and not Path(snapshot).is_file():
        raise CommandError(f"-snapshot: file not found: {snapshot}", 1)
    with service_environment(config_paths):
        config = load(config_paths) if config_paths else None
        seals = [make_seal(config), make_disabled_seals(config)] if config else []
    storage = config.storage if config else None
    if run.args:
        location = Location.find(Path(run.args[0]))
    elif storage and storage.type in ("raft", "sqlite", "file") and storage.options.get("path"):
        path = Path(storage.options["path"])
        location = Location(path, is_raft=True) if storage.type == "raft" else Location.of_sqlite(path)
    else:
        raise CommandError('Only storage "raft" and storage "sqlite" have files that this command can repair.', 1)
    return Request(
        location=location,
        credentials=Credentials(
            [seal for seal in seals if isinstance(seal, SealGroup)],
            partial(_read_shares, run, "unseal", "every entry can be verified"),
            partial(_read_shares, run, "recovery", "the stored recovery key can be recreated"),
            replaces_recovery_key=run.flags.get_bool("replace-recovery-key"),
        ),
        should_revoke_tokens=partial(_should_revoke_tokens, run),
        show_report=partial(_print_report, run),
        allow_older=run.flags.get_bool("allow-older") if run.flags.is_set("allow-older") else None,
        confirm_older=lambda: sys.stdin.isatty() and terminal.confirm("Restore the entries that need your consent?"),
        node=ConfiguredNode(
            storage.options.get("node_id", "") if storage else "",
            urlsplit(config.cluster_addr).netloc if config else "",
        ),
        snapshot=Path(snapshot) if snapshot else None,
        without_peers=run.flags.get_bool("without-peers"),
        dry_run=run.flags.get_bool("dry-run"),
    )


def _read_shares(run: Invocation, kind: str, purpose: str, threshold: int) -> list[str]:
    """Read unseal or recovery keys from ``-keys-file``, or prompt for them on a terminal until the input is empty."""
    if source := run.flags.get_string("keys-file"):
        return list(dict.fromkeys(filter(None, map(str.strip, files.read_keys(source).splitlines()))))
    shares: list[str] = []
    if sys.stdin.isatty():
        needed = f"{threshold} of the {kind} keys" if threshold else f"the {kind} keys"
        print(f"Enter {needed}, so that {purpose}. Finish with an empty line.", file=sys.stderr)
        label = f"{kind.title()} Key"
        while share := run.prompt(f"{label} {len(shares) + 1} (will be hidden): ", lambda reason: reason).strip():
            shares.append(share)
    return shares


def _print_report(run: Invocation, outcome: Outcome) -> None:
    from ...server.damage.stopped.outcome import format_sections

    if report := format_sections(outcome, None if run.flags.get_bool("dry-run") else _MAX_LINES_PER_SECTION):
        run.echo(f"{report}\n")


def _should_revoke_tokens(run: Invocation, outcome: Outcome) -> bool:
    if run.flags.is_set("revoke-tokens") or outcome.worse_because or not (outcome.needs_alarm and sys.stdin.isatty()):
        return run.flags.get_bool("revoke-tokens")
    run.echo(terminal.wrap(
        "The lost writes may include the revocation of a token. If you revoke all tokens, every user and application "
        "has to log in again, and the credentials that they have leased are revoked too."
    ))  # fmt: skip
    return terminal.confirm("Revoke all tokens?")


def _conclusion(outcome: Outcome) -> list[str]:
    """Return the paragraphs that follow the report."""
    from ...server.damage.lost_writes import ACKNOWLEDGE_COMMAND
    from ...server.damage.stopped.outcome import REKEY_ADVICE, REKEY_WARNING, RepairResult
    from ...storage.damage.replacement import REPORT_FILE_NAME

    paragraphs = []
    if not outcome.was_decrypted:
        paragraphs.append(
            "The entries were not verified, because the command had no keys. If the server does not unseal or reports "
            "damage, run the command again with -config, and with -keys-file if the server has unseal keys."
        )
    if outcome.saved_in is None:
        if outcome.worse_because:
            paragraphs.append(f"A repair would be worse than restoring the snapshot, because {outcome.worse_because}.")
        return [*paragraphs, f"{'' if outcome.has_damage else 'No damage was found. '}Nothing was changed."]
    loss = ", but it has lost what the report lists" if outcome.has_loss else ", and nothing was lost"
    paragraphs.append(
        f"Success! The storage has {outcome.entries:,} entries{loss}. "
        f"Start the server. The old files and the full report ({REPORT_FILE_NAME}) are in {outcome.saved_in}"
    )
    if outcome.revokes_tokens:
        paragraphs.append("All tokens, including root tokens, will be revoked when the server is unsealed.")
    elif outcome.needs_alarm:
        paragraphs.append(
            "A revoked token may be valid again. To revoke all tokens, run this command again with -revoke-tokens "
            "before you start the server. Every user and application must then log in again."
        )
    if outcome.has_loss or outcome.revokes_tokens:
        paragraphs.append(
            'If nobody can log in, run "caveau setup -new-password" if that command installed the server. Otherwise, '
            'set enable_unauthenticated_access = ["generate-root"] in the configuration before you start the server, '
            'run "caveau operator generate-root", and remove the setting again. To replace the repaired data of '
            'a server from "caveau setup" with a snapshot, run "caveau setup -restore=FILE".'
        )
    if RepairResult.REBUILT in outcome.results.values():
        paragraphs.append(REBUILT_NOTE)
    if RepairResult.LOST in outcome.results.values():
        paragraphs.append(
            'Some entries are still damaged. When the server is running, "caveau operator verify" lists them, and '
            "explains how to restore or delete them."
        )
    if outcome.needs_alarm or outcome.revokes_tokens:
        paragraphs.append(
            "The server warns about lost writes until you acknowledge them. Repeat your recent revocations and policy "
            f"changes, and then run: {ACKNOWLEDGE_COMMAND}"
        )
    if outcome.needs_rekey:  # repeated, because a long report has scrolled off the screen
        paragraphs.append(" ".join((f"{REKEY_WARNING}.", *REKEY_ADVICE)))
    return paragraphs


REPAIR = Command(
    "repair",
    repair,
    "Repairs the damaged raft or sqlite storage of a stopped single node. The command keeps what is readable, and\n"
    "takes lost entries from the newest local snapshot, but never a token. Entries other than secrets and\n"
    "certificates need your consent. It lists what came from the snapshot and what is gone, and keeps the damaged\n"
    "files. If restoring the snapshot would be better, it changes nothing.\n\n"
    "    $ caveau operator repair -config=/etc/caveau/caveau.hcl\n\n"
    "You can specify the data directory instead of the configuration. However, the command needs the configuration\n"
    "or the unseal keys to find damage inside entries, and to replace lost ones:\n\n"
    "    $ caveau operator repair -keys-file=keys.txt /var/lib/caveau/data\n\n"
    "A member of a cluster gets good data from its peers, so the command changes nothing there, and fails.",
    usage="[options] [DIRECTORY]",
    arity=Arity(0, 1),
    http=False,
    flags=(
        Flag(
            "allow-older",
            "bool",
            "Restore lost policies, users and other entries that are not secrets or certificates from the snapshot, "
            "without prompting. This can give back access that you have revoked. With false, only those that "
            "unsealing needs are restored, and the others stay damaged.",
        ),
        Flag("config", "strings", "The server's configuration file or directory. May be repeated."),
        Flag("dry-run", "bool", "Print the report without changing the storage."),
        Flag(
            "keys-file",
            "string",
            'File with the unseal keys, one per line, or "-" for standard input. With auto-unseal, the file has '
            "the recovery keys, and is needed only if the stored recovery key is lost.",
            placeholder="file",
        ),
        Flag(
            "replace-recovery-key",
            "bool",
            "With auto-unseal, recreate the stored recovery key from your recovery keys, even if it is not damaged. "
            "Use this flag if you provided a wrong recovery key in an earlier repair.",
        ),
        Flag("revoke-tokens", "bool", "Revoke all tokens and leases at the next unseal, without prompting."),
        Flag(
            "snapshot",
            "string",
            "Snapshot from which to restore lost entries. Defaults to the newest usable automatic snapshot on disk.",
            placeholder="file",
        ),
        Flag(
            "without-peers",
            "bool",
            "Repair a member of a cluster whose other nodes are permanently lost, and make it the only member.",
        ),
    ),
)
