"""The messages between nodes are msgpack maps. The shape of each is checked before its contents are used.

Later versions can send further fields and types of messages, which older nodes ignore. So a cluster must also work if
these do not arrive. Nodes up to commit 8a6bddb close the connection instead.
"""

from __future__ import annotations

from typing import Any

import msgpack

from ..log.wal import Entry

Message = dict[str, Any]

LONGEST = 64 << 20
"""Maximum size of a message in bytes."""

_SHAPES: dict[str, dict[str, type]] = {
    "append_entries": {
        "term": int,
        "commit_index": int,
        "entries": list,
        "prevLogIdx": int,
        "prevLogTerm": int,
        "seq": int,
        "sent": float,  # time on the leader's clock, returned in the answer
        "lease": float,  # for this number of seconds, the receiver votes for no other leader
        "timeout": float,  # seconds of silence before an election
    },
    "next_node_idx": {
        "term": int,
        "next_node_idx": int,
        "reset": bool,
        "success": bool,
        "seq": int,
        "sent": float,
        "fsync": float,
    },
    "confirmed": {"term": int, "index": int},  # the receiver has told this leader that it has the entry on disk
    "request_vote": {"term": int, "last_log_index": int, "last_log_term": int, "transfer": bool},
    "response_vote": {"term": int},
    "ask_vote": {"term": int, "last_log_index": int, "last_log_term": int},
    "would_vote": {"term": int, "granted": bool},
    "newer_term": {"term": int},
    "timeout_now": {"term": int},
    "removed": {"index": int},  # the receiver is no longer a member from this entry on
    "read_index": {"id": int},
    "read_answer": {"id": int, "index": int},
    "snapshot": {
        "term": int,
        "number": int,
        "index": int,
        "last_term": int,
        "members": bytes,
        "members_index": int,
        "size": int,
        "offset": int,
        "data": bytes,
        "sha256": bytes,  # hash of the whole state, sent with the last part
    },
    "snapshot_ack": {"term": int, "number": int, "offset": int},
}


class Malformed(ValueError):
    """Not a valid message. The connection on which it arrived must be closed."""


def encode(message: Message) -> bytes:
    packed: bytes = msgpack.packb(message)
    return packed


def decode(data: bytes) -> Message | None:
    """Return a message, or None if its type is not known. Raises Malformed."""
    try:
        message: Message = msgpack.unpackb(data)
    except (ValueError, msgpack.UnpackException) as error:
        raise Malformed(f"not msgpack: {error}") from None
    name = message.get("type") if isinstance(message, dict) else None
    if not isinstance(name, str):
        raise Malformed("it has no type")
    shape = _SHAPES.get(name)
    if shape is None:
        return None
    if len(message) != len(shape) + 1:
        message = {field: value for field, value in message.items() if field in shape or field == "type"}
    for field, kind in shape.items():
        value: Any = message.get(field)
        if type(value) is not kind or (isinstance(value, int) and value < 0):
            raise Malformed(f"{field} of {name} is wrong")
    if "entries" in message:
        message["entries"] = _entries(message)
    return message


def _entries(message: Message) -> list[Entry]:
    """Check that the entries are consecutive, and that none has a later term than the message."""
    index, term = message["prevLogIdx"], message["prevLogTerm"]
    entries = []
    for item in message["entries"]:
        if type(item) is not list or [type(value) for value in item] != [bytes, int, int] or not item[0]:
            raise Malformed("an entry is wrong")
        entry = Entry(*item)
        index += 1
        if entry.idx != index or not term <= entry.term <= message["term"]:
            raise Malformed("the entries do not follow one another")
        term = entry.term
        entries.append(entry)
    return entries
