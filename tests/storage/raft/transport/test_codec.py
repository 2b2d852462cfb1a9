"""The wire format of the messages, and the rejection of malformed ones."""

import random
from contextlib import suppress
from typing import get_args

import msgpack
import pytest
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.transport import messages
from caveau.storage.raft.transport.codec import MalformedMessage, decode, encode

APPEND_ENTRIES = messages.AppendEntries(
    term=3, prev_log_index=6, prev_log_term=2, entries=[Entry(b"\0x", 7, 2), Entry(b"\0y", 8, 3)], leader_commit=5,
    read_round=1, sent_at=1.5, lease_seconds=0.5, election_timeout_seconds=0.8,
)  # fmt: skip
APPEND_ON_WIRE = {
    "type": "append_entries", "term": 3, "commit_index": 5, "entries": [[b"\0x", 7, 2], [b"\0y", 8, 3]],
    "prevLogIdx": 6, "prevLogTerm": 2, "seq": 1, "sent": 1.5, "lease": 0.5, "timeout": 0.8,
}  # fmt: skip

# What released versions send and expect. Never change the right-hand sides: a rolling upgrade depends on them.
WIRE_FORMATS = [
    (APPEND_ENTRIES, APPEND_ON_WIRE),
    (
        messages.AppendEntriesResponse(
            term=3, success=True, next_index=9, conflict=False, read_round=1, sent_at=1.5, fsync_seconds=0.25,
            waiting_seconds=0.125, busy_seconds=0.5,
        ),
        {"type": "next_node_idx", "next_node_idx": 9, "reset": False, "success": True, "term": 3, "seq": 1, "sent": 1.5,
         "fsync": 0.25, "waiting": 0.125, "busy": 0.5},
    ),
    (
        messages.RequestVote(term=3, last_log_index=8, last_log_term=2, leadership_transfer=True),
        {"type": "request_vote", "term": 3, "last_log_index": 8, "last_log_term": 2, "transfer": True},
    ),
    (messages.RequestVoteResponse(term=3), {"type": "response_vote", "term": 3}),
    (
        messages.PreVote(term=3, last_log_index=8, last_log_term=2),
        {"type": "ask_vote", "term": 3, "last_log_index": 8, "last_log_term": 2},
    ),
    (messages.PreVoteResponse(term=3, granted=True), {"type": "would_vote", "term": 3, "granted": True}),
    (messages.StaleTermResponse(term=3), {"type": "newer_term", "term": 3}),
    (messages.TimeoutNow(term=3), {"type": "timeout_now", "term": 3}),
    (messages.MatchIndexCheck(term=3, match_index=8), {"type": "confirmed", "term": 3, "index": 8}),
    (
        messages.InstallSnapshot(
            term=3, transfer_id=1, last_included_index=8, last_included_term=2, configuration=b"c",
            configuration_index=4, size=100, offset=99, data=b"d", sha256=b"h",
        ),
        {"type": "snapshot", "term": 3, "number": 1, "index": 8, "last_term": 2, "members": b"c", "members_index": 4,
         "size": 100, "offset": 99, "data": b"d", "sha256": b"h"},
    ),
    (
        messages.InstallSnapshotResponse(term=3, transfer_id=1, next_offset=99),
        {"type": "snapshot_ack", "term": 3, "number": 1, "offset": 99},
    ),
    (messages.Greeting("host:8201", "0b"), {"type": "greeting", "address": "host:8201", "instance_id": "0b"}),
    (messages.Rejection("copy"), {"type": "rejection", "reason": "copy"}),
    (messages.DiskClaim(disk_id="0a"), {"type": "disk_claim", "disk_id": "0a"}),
    (messages.Receipt(), {"type": "receipt"}),
    (messages.ReadIndex(request_id=7), {"type": "read_index", "id": 7}),
    (messages.ReadIndexResponse(request_id=7, index=8), {"type": "read_answer", "id": 7, "index": 8}),
    (messages.NodeRemoved(configuration_index=4), {"type": "removed", "index": 4}),
    (
        messages.DamageReport(state_damaged=True, log_incomplete=False, wants_snapshot=True),
        {"type": "damage_report", "state_damaged": True, "log_incomplete": False, "wants_snapshot": True},
    ),
    (messages.RecoveryRequest(request_id=7), {"type": "recovery_request", "id": 7}),
    (
        messages.RecoveryResponse(
            request_id=7, term=3, last_log_index=8, last_log_term=2, log_incomplete=False, configuration=b"c",
            previous_configuration=b"p",
        ),
        {"type": "recovery_response", "id": 7, "term": 3, "last_log_index": 8, "last_log_term": 2,
         "log_incomplete": False, "members": b"c", "previous_members": b"p"},
    ),
]  # fmt: skip
EVERY_MESSAGE = pytest.mark.parametrize(
    ("message", "on_wire"), WIRE_FORMATS, ids=[type(message).__name__ for message, _ in WIRE_FORMATS]
)


def test_every_message_type_has_a_pinned_wire_format():
    assert {type(message) for message, _ in WIRE_FORMATS} == set(get_args(messages.Frame))


@EVERY_MESSAGE
def test_the_wire_format_does_not_change(message, on_wire):
    assert encode(message) == msgpack.packb(on_wire)
    assert decode(msgpack.packb(on_wire)) == message
    assert decode(msgpack.packb(dict(reversed(on_wire.items())))) == message


@EVERY_MESSAGE
def test_a_missing_or_mistyped_field_is_rejected(message, on_wire):
    for field in on_wire:
        without_field = {key: value for key, value in on_wire.items() if key != field}
        for malformed in (without_field, on_wire | {field: -1}, on_wire | {field: {}}):
            with pytest.raises(MalformedMessage):
                decode(msgpack.packb(malformed))


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"term": "3"}, "field term in append_entries"),
        ({"term": -1}, "field term in append_entries"),
        ({"term": True}, "field term in append_entries"),
        ({"type": ["append_entries"]}, "no type"),
        ({"entries": [[b"x", 7]]}, "invalid log entry"),
        ({"entries": [[b"", 7, 2]]}, "invalid log entry"),
        ({"entries": ["x"]}, "invalid log entry"),
        ({"entries": [[b"x", 8, 2]]}, "not consecutive"),
        ({"entries": [[b"x", 7, 1]]}, "not consecutive"),
        ({"entries": [[b"x", 7, 4]]}, "not consecutive"),
    ],
)
def test_an_invalid_append_entries_is_rejected(change, reason):
    with pytest.raises(MalformedMessage, match=reason):
        decode(msgpack.packb(APPEND_ON_WIRE | change))


@EVERY_MESSAGE
def test_a_time_must_be_finite_and_only_the_time_of_sending_may_be_negative(message, on_wire):
    for field in (field for field, value in on_wire.items() if isinstance(value, float)):
        for value in (float("nan"), float("inf"), float("-inf"), -0.5, 0.0):
            data = msgpack.packb(on_wire | {field: value})
            if value == 0 or (field, value) == ("sent", -0.5):
                assert encode(decode(data)) == data
            else:
                with pytest.raises(MalformedMessage, match=field):
                    decode(data)


def test_fields_and_message_types_of_later_versions_are_ignored():
    assert decode(msgpack.packb(APPEND_ON_WIRE | {"extra": 1, "other": [2]})) == APPEND_ENTRIES
    assert decode(msgpack.packb(APPEND_ON_WIRE | {"type": "apply_command"})) is None


def test_corrupted_bytes_raise_nothing_but_malformed_message():
    rng = random.Random(1)
    valid = encode(APPEND_ENTRIES)
    for _ in range(3000):
        data = bytearray(valid)
        for _ in range(rng.randint(1, 6)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        with suppress(MalformedMessage):
            decode(bytes(data[: rng.randint(0, len(data))]) if rng.random() < 0.3 else bytes(data))
    for data in (b"", b"\x91" * 100_000, b"\xdf\xff\xff\xff\xff", b"\xc7\x08\x05" + bytes(8), rng.randbytes(1000)):
        with pytest.raises(MalformedMessage):
            decode(data)
