"""``operator raft recover``: form a new cluster from the surviving nodes after a permanent loss of the majority."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from .. import terminal, values
from ..command import Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...storage.raft.repair import Position

_YES = "yes"


class Survivor(NamedTuple):
    """The data directory of a surviving node, and the position of its Raft log."""

    directory: Path
    position: Position

    @property
    def log_rank(self) -> tuple[int, int]:
        """The sort key for how up to date the log is: the last term, then the last index (Raft §5.4.1)."""
        return self.position.term, self.position.last


def recover(run: Invocation) -> int:
    """Run the recovery, and convert storage errors to a CommandError."""
    from ...common.errors import CaveauError

    try:
        return _recover(run)
    except CaveauError as error:
        raise CommandError(str(error), 1) from error


def _recover(run: Invocation) -> int:
    """Rewrite the Raft configuration in the first data directory so that its node is the only member.

    Raises CommandError if another given directory has a newer log, or if the user does not confirm.
    """
    from ...storage.raft.interface import Server
    from ...storage.raft.repair import force, inspect

    chosen = Path(run.args[0])
    others = [Path(directory) for directory in run.args[1:]]
    survivors = [Survivor(directory, inspect(directory)) for directory in (chosen, *others)]
    members = survivors[0].position.configuration
    if not members.servers:
        raise CommandError(f"{chosen}: this node is not in a cluster: start it and join one, or restore a snapshot", 1)
    node = _resolve_node_id(run, chosen, [server.id for server in members.servers])
    member = members.find(node)
    assert member is not None
    _print_survivors(
        survivors, [f"{s.id} at {s.address}" + ("" if s.voter else ", non-voter") for s in members.servers]
    )
    best = max(survivors, key=lambda survivor: survivor.log_rank)
    if best.log_rank > survivors[0].log_rank:
        raise CommandError(
            f"Cannot recover: {best.directory} has a newer log (term {best.position.term}, entry "
            f"{best.position.last}) than {chosen}, and its additional entries would be lost. Run this command on "
            f"{_describe_node(best.directory)} instead, with that node's own data directory first.", 1,
        )  # fmt: skip
    missing_voters = len(members.voters) - len(survivors)
    if missing_voters > 0:
        terminal.warn(terminal.wrap(
            f"{missing_voters} of {len(members.voters)} voters cannot be compared. If one of them survives, stop here, "
            "copy its directory to this host, and add it to the command. It may have entries that this node lacks."
        ))  # fmt: skip
    _confirm(run, node, member.address)
    address = run.flags.get_string("cluster-addr") or member.address
    position = force(chosen, [Server(node, address)])
    run.echo(f"Success! {node} is now a cluster of one node, with all entries up to {position.applied}.\n")
    return run.echo(terminal.wrap(
        "Start and unseal it, and check that your data is there. Then empty the data directories of all other nodes, "
        "including the survivors, and join them to it. Data of the old cluster must never be used again."
    ))  # fmt: skip


def _stored_node_id(directory: Path) -> str:
    file = directory / "node-id"
    return file.read_text().strip() if file.exists() else ""


def _describe_node(copy: Path) -> str:
    node = _stored_node_id(copy)
    return f"the node {node}" if node else "the node that it was copied from"


def _resolve_node_id(run: Invocation, directory: Path, member_ids: list[str]) -> str:
    """Return the ID of the node that owns a data directory. Raises CommandError unless it is in ``member_ids``."""
    node = run.flags.get_string("node-id") or _stored_node_id(directory)
    if not node and len(member_ids) == 1:
        return member_ids[0]
    if node not in member_ids:
        hint = f"{node} is not a member" if node else "see node_id in its configuration"
        raise CommandError(f"-node-id must be one of the members of the cluster: {', '.join(member_ids)}; {hint}.", 1)
    return node


def _print_survivors(survivors: list[Survivor], members: list[str]) -> None:
    """Print the cluster members, and the log position of each survivor."""
    print("Cluster members according to this node:\n  " + "\n  ".join(members) + "\n")
    rows = [
        (
            str(survivor.directory),
            str(survivor.position.term),
            str(survivor.position.last),
            str(survivor.position.applied),
        )
        for survivor in survivors
    ]
    print(values.format_table(("Directory", "Term", "Last entry", "Applied"), rows) + "\n")


def _confirm(run: Invocation, node: str, address: str) -> None:
    """Require the user to type "yes", unless ``-yes`` is set. Raises CommandError for any other input."""
    if run.flags.get_bool("yes"):
        return
    print(terminal.wrap(
        f"{node}, at {address}, will be the only member, and keeps its whole log. All other nodes must be stopped now, "
        "even those that seem lost. Never start them again with their current data."
    ) + f"\n\nType {_YES!r} to continue: ", end="", flush=True)  # fmt: skip
    if sys.stdin.readline().strip() != _YES:
        raise CommandError("Nothing was changed.", 1)


RECOVER = Command(
    "recover",
    recover,
    "Forms a new single-node cluster after quorum is permanently lost. If a majority of the voters "
    "survives, use\n"
    '"caveau operator raft remove-peer" to remove the dead nodes instead.\n\n'
    "All nodes must be stopped. Specify the data directory of this node, followed by copies of the data "
    "directories\nof all other surviving nodes. If another surviving node has a newer Raft log, the "
    "command changes nothing,\n"
    "because the newer entries would be lost.\n\n"
    "    $ caveau operator raft recover /var/lib/caveau /mnt/node-b /mnt/node-c",
    usage="[options] DIRECTORY [DIRECTORY...]",
    arity=Arity(1, None),
    http=False,
    flags=(
        Flag(
            "cluster-addr",
            "string",
            "New cluster address (host:port) of this node. Needed only if the address has changed.",
        ),
        Flag("node-id", "string", "ID of this node. Needed only if the ID is not stored in the data directory."),
        Flag("yes", "bool", "Do not prompt for confirmation."),
    ),
)
