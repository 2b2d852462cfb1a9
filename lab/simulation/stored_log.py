"""Follows what a simulated disk has really synced, so that the rules need not believe a node's own account."""

from ...storage.raft.log.raft_log import RaftLog
from ...storage.raft.log.segment import RECORD_HEADER_BYTES, RecordKind, find_record_headers, parse_record_header
from ...storage.raft.log.wal import SEGMENT_SUFFIX


def confirmed_offsets(name: str, data: bytes) -> list[int]:
    """Return the offsets of a segment's header and of each record that a later write shows to have been synced. Damage
    to any other record cannot be told from a torn write."""
    headers = dict(find_record_headers(data, _segment_number(name), 0))
    synced = max((header.durable_offset for header in headers.values()), default=0)
    return [0, *sorted(offset for offset in headers if offset < synced)]


def _segment_number(name: str) -> int:
    return int(name.removesuffix(SEGMENT_SUFFIX), 16)


class StoredLog:
    """The term, the vote and the term of each entry, according to the synced records of the write-ahead log."""

    def __init__(self) -> None:
        self.term = 0
        self.vote: str | None = None
        self.terms: dict[int, int] = {}  # by index, in ascending order

    def start_from(self, log: RaftLog) -> None:
        """Continue with what a starting node has read from the disk."""
        self.term, self.vote = log.current_term, log.voted_for
        self.terms = {entry.index: entry.term for entry in log.entries}

    def on_synced(self, name: str, data: bytes) -> None:
        """Replay one write to the file ``name``."""
        if not name.endswith(SEGMENT_SUFFIX):
            return
        number, offset = _segment_number(name), 0
        while header := parse_record_header(data, number, offset):
            start = offset + RECORD_HEADER_BYTES
            offset = start + header.length
            if header.kind == RecordKind.VOTE:
                self.term, self.vote = header.term, data[start:offset].decode() or None
            elif header.kind == RecordKind.BASE:
                self.terms = {header.index: header.term}
            elif header.kind == RecordKind.ENTRY:
                while self.terms and next(reversed(self.terms)) >= header.index:
                    self.terms.popitem()
                self.terms[header.index] = header.term
