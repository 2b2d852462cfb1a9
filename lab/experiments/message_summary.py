"""Summarizes the Raft messages between nodes for the record of a run."""

from typing import get_args

from ...storage.raft.log.commands import NO_OP
from ...storage.raft.transport import messages
from .run import Message

_KINDS: dict[type, str] = {
    messages.PreVote: "ask",
    messages.RequestVote: "request",
    messages.RequestVoteResponse: "vote",
    messages.StaleTermResponse: "newer",
    messages.TimeoutNow: "take over",
    messages.InstallSnapshotResponse: "stored",
    messages.ReadIndex: "read",
    messages.MatchIndexCheck: "remind",
    messages.RecoveryRequest: "recover",
    messages.RecoveryResponse: "position",
}
"""The message types for which a run records only the kind and the term."""

MESSAGE_TYPES = (*(message_type.__name__ for message_type in get_args(messages.Message)), "no-op")
"""What a ``drop`` statement can select. ``no-op`` is an AppendEntries with the first entry of its leader's term."""


def message_types(message: messages.Message) -> set[str]:
    """Return the names from ``MESSAGE_TYPES`` that select ``message``."""
    has_no_op = isinstance(message, messages.AppendEntries) and any(
        entry.term == message.term and entry.command == NO_OP for entry in message.entries
    )
    return {type(message).__name__, "no-op"} if has_no_op else {type(message).__name__}


def summarize_message(
    message: messages.Message, source: str, target: str, sent: float, received: float = 0.0
) -> Message | None:
    """Summarize a Raft message for the record of a run. Returns None for the types that a run does not show."""
    term: int = getattr(message, "term", 0)
    common = source, target, sent, received, term
    match message:
        case messages.AppendEntries():
            first = message.prev_log_index + 1
            return Message("append", *common, first, first + len(message.entries) - 1, message.leader_commit)
        case messages.AppendEntriesResponse():
            last = message.next_index - 1
            return Message("answer", *common, last=last, yes=message.success, fsync=message.fsync_seconds)
        case messages.PreVoteResponse():
            return Message("would", *common, yes=message.granted)
        case messages.InstallSnapshot():
            return Message("state", *common, last=message.last_included_index)
        case messages.ReadIndexResponse():
            return Message("index", *common, last=message.index)
    kind = _KINDS.get(type(message))
    return None if kind is None else Message(kind, *common)
