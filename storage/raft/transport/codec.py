"""The wire format: each message is a msgpack map with a ``type``. Only this module knows the names on the wire.

These names must never change, because nodes of different versions share a cluster during a rolling upgrade. A later
version may add fields and message types. Older nodes ignore them, so the cluster must also work without them.
"""

from math import inf
from typing import Any, get_origin, get_type_hints

import msgpack

from ..log.wal import Entry
from . import messages
from .messages import AppendEntries, Frame

MAX_MESSAGE_BYTES = 64 << 20


class MalformedMessage(ValueError):
    """The bytes are not a valid message. The connection on which they arrived must be closed."""


class _WireFormat:
    """The wire format of one message class."""

    def __init__(self, message_class: type[Frame], wire_type: str, /, **wire_names: str) -> None:
        """``wire_names`` maps each attribute to its key on the wire, in the order in which they are sent."""
        self.message_class = message_class
        self.wire_type = wire_type
        self._wire_names = tuple(wire_names.items())
        self._fields = [
            # Only ``sent_at`` has a sign, which marks the stream. All other numbers are counts or durations.
            (wire_names[attribute], get_origin(annotation) or annotation, -inf if attribute == "sent_at" else 0)
            for attribute, annotation in get_type_hints(message_class).items()
        ]

    def to_map(self, message: Frame) -> dict[str, object]:
        """Convert a message to the map that is sent."""
        wire_map: dict[str, object] = {"type": self.wire_type}
        for attribute, wire_name in self._wire_names:
            wire_map[wire_name] = getattr(message, attribute)
        return wire_map

    def from_map(self, wire_map: dict[str, Any]) -> Frame:
        """Build the message, ignoring unknown keys. Raises MalformedMessage if a field is missing, or
        has another type or a number that is out of range."""
        values: list[Any] = []
        for wire_name, expected_type, minimum in self._fields:
            value: Any = wire_map.get(wire_name)
            field_type = type(value)
            is_out_of_range = (field_type is int or field_type is float) and not (value >= minimum and abs(value) < inf)
            if field_type is not expected_type or is_out_of_range:
                raise MalformedMessage(f"invalid field {wire_name} in {self.wire_type}")
            values.append(_decode_entries(value) if field_type is list else value)
        return self.message_class(*values)


_LAST_LOG = {"last_log_index": "last_log_index", "last_log_term": "last_log_term"}
_FORMATS = (
    _WireFormat(messages.RequestVote, "request_vote", term="term", **_LAST_LOG, leadership_transfer="transfer"),
    _WireFormat(messages.RequestVoteResponse, "response_vote", term="term"),
    _WireFormat(messages.PreVote, "ask_vote", term="term", **_LAST_LOG),
    _WireFormat(messages.PreVoteResponse, "would_vote", term="term", granted="granted"),
    _WireFormat(messages.StaleTermResponse, "newer_term", term="term"),
    _WireFormat(messages.TimeoutNow, "timeout_now", term="term"),
    _WireFormat(
        messages.AppendEntries,
        "append_entries",
        term="term",
        leader_commit="commit_index",
        entries="entries",
        prev_log_index="prevLogIdx",
        prev_log_term="prevLogTerm",
        read_round="seq",
        sent_at="sent",
        lease_seconds="lease",
        election_timeout_seconds="timeout",
    ),
    _WireFormat(
        messages.AppendEntriesResponse,
        "next_node_idx",
        next_index="next_node_idx",
        conflict="reset",
        success="success",
        term="term",
        read_round="seq",
        sent_at="sent",
        fsync_seconds="fsync",
        waiting_seconds="waiting",
        busy_seconds="busy",
    ),
    _WireFormat(messages.MatchIndexCheck, "confirmed", term="term", match_index="index"),
    _WireFormat(
        messages.InstallSnapshot,
        "snapshot",
        term="term",
        transfer_id="number",
        last_included_index="index",
        last_included_term="last_term",
        configuration="members",
        configuration_index="members_index",
        size="size",
        offset="offset",
        data="data",
        sha256="sha256",
    ),
    _WireFormat(
        messages.InstallSnapshotResponse, "snapshot_ack", term="term", transfer_id="number", next_offset="offset"
    ),
    _WireFormat(messages.ReadIndex, "read_index", request_id="id"),
    _WireFormat(messages.ReadIndexResponse, "read_answer", request_id="id", index="index"),
    _WireFormat(messages.NodeRemoved, "removed", configuration_index="index"),
    _WireFormat(
        messages.DamageReport,
        "damage_report",
        state_damaged="state_damaged",
        log_incomplete="log_incomplete",
        wants_snapshot="wants_snapshot",
    ),
    _WireFormat(messages.RecoveryRequest, "recovery_request", request_id="id"),
    _WireFormat(
        messages.RecoveryResponse,
        "recovery_response",
        request_id="id",
        term="term",
        **_LAST_LOG,
        log_incomplete="log_incomplete",
        configuration="members",
        previous_configuration="previous_members",
    ),
    _WireFormat(messages.Greeting, "greeting", address="address", instance_id="instance_id"),
    _WireFormat(messages.Rejection, "rejection", reason="reason"),
    _WireFormat(messages.DiskClaim, "disk_claim", disk_id="disk_id"),
    _WireFormat(messages.Receipt, "receipt"),
)
_BY_CLASS = {wire_format.message_class: wire_format for wire_format in _FORMATS}
_BY_WIRE_TYPE = {wire_format.wire_type: wire_format for wire_format in _FORMATS}


def encode(message: Frame) -> bytes:
    """Serialize a Raft message as a msgpack map for sending to another node."""
    data: bytes = msgpack.packb(_BY_CLASS[type(message)].to_map(message))
    return data


def decode(data: bytes) -> Frame | None:
    """Parse and validate a message. Returns None for a type that this version does not know. Raises
    MalformedMessage."""
    try:
        wire_map = msgpack.unpackb(data)
    except (ValueError, msgpack.UnpackException) as error:
        raise MalformedMessage(f"not msgpack: {error}") from None
    wire_type = wire_map.get("type") if isinstance(wire_map, dict) else None
    if not isinstance(wire_type, str):
        raise MalformedMessage("the message has no type")
    wire_format = _BY_WIRE_TYPE.get(wire_type)
    if wire_format is None:
        return None
    message = wire_format.from_map(wire_map)
    if isinstance(message, AppendEntries):
        _check_entry_order(message)
    return message


def _decode_entries(items: list[Any]) -> list[Entry]:
    """Convert ``[command, index, term]`` lists to entries. Raises MalformedMessage, also for an empty command."""
    entries = []
    for item in items:
        if type(item) is not list or [type(value) for value in item] != [bytes, int, int] or not item[0]:
            raise MalformedMessage("invalid log entry")
        entries.append(Entry(*item))
    return entries


def _check_entry_order(request: AppendEntries) -> None:
    """Raise MalformedMessage unless the entries are consecutive from ``prev_log_index`` on, and their terms neither
    decrease nor exceed the leader's."""
    index, term = request.prev_log_index, request.prev_log_term
    for entry in request.entries:
        index += 1
        if entry.index != index or not term <= entry.term <= request.term:
            raise MalformedMessage("the entries are not consecutive")
        term = entry.term
