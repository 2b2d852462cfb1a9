"""What a run keeps of the messages between nodes."""

from __future__ import annotations

from ...storage.raft.transport import messages
from .run import Message

_KEPT = {
    "append_entries": "append",
    "next_node_idx": "answer",
    "ask_vote": "ask",
    "would_vote": "would",
    "request_vote": "request",
    "response_vote": "vote",
    "newer_term": "newer",
    "timeout_now": "take over",
    "snapshot": "state",
    "read_index": "read",
    "read_answer": "index",
}


def seen(message: messages.Message, source: str, target: str, sent: float, received: float = 0.0) -> Message | None:
    """None: it says nothing about what a run shows."""
    kind = _KEPT.get(message["type"])
    if kind is None:
        return None
    term: int = message.get("term", 0)
    start = source, target, sent, received, term
    match kind:
        case "append":
            first = message["prevLogIdx"] + 1
            return Message(kind, *start, first, first + len(message["entries"]) - 1, message["commit_index"])
        case "answer":
            last = message["next_node_idx"] - 1
            return Message(kind, *start, last=last, yes=message["success"], fsync=message["fsync"])
        case "would":
            return Message(kind, *start, yes=message["granted"])
        case "state" | "index":
            return Message(kind, *start, last=message["index"])
    return Message(kind, *start)
