"""Which writes in the Raft log count as the last ones."""

from types import SimpleNamespace

import pytest
from caveau.storage.damage.logged_writes import last_writes
from caveau.storage.raft.log.commands import DROP, NO_OP, RESTORE, EntryKind, encode_batch
from caveau.storage.raft.log.wal import Entry


def write(**rows):
    return encode_batch(rows)


def chunk(**rows):
    return encode_batch(rows, EntryKind.STAGE)


CASES = {
    "overwritten": ([write(a=b"1", b=b"1"), write(), NO_OP, write(a=None)], {"a": None, "b": b"1"}),
    "gap": ([write(a=b"1"), None, write(b=b"2")], {"b": b"2"}),
    "malformed": ([write(a=b"1"), b"\0\xc1", write(b=b"2")], {"b": b"2"}),
    "restore": (
        [write(c=b"1"), chunk(), chunk(a=b"2"), write(a=b"3", d=b"3"), chunk(b=b"2"), RESTORE, write(b=b"4")],
        {"a": b"2", "b": b"4"},
    ),
    "two restores": ([chunk(), chunk(a=b"1"), RESTORE, chunk(), chunk(b=b"2"), RESTORE], {"b": b"2"}),
    "abandoned restore": ([write(a=b"1"), chunk(), chunk(a=b"2"), DROP], {"a": b"1"}),
}


@pytest.mark.parametrize(("commands", "expected"), CASES.values(), ids=CASES)
def test_only_writes_that_are_still_in_effect_count(commands, expected):
    logged = enumerate([*commands, write(a=b"not applied")], 1)
    log = SimpleNamespace(entries={index: Entry(command, index, 1) for index, command in logged if command})
    assert dict(last_writes(log, len(commands))) == expected
