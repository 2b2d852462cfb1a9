"""The search for record headers in a memory-mapped segment."""

from mmap import mmap

from caveau.storage.raft.log.segment import find_record_headers


class StrictMap(mmap):
    """Fails where ``mmap.find`` of Python 3.11.2 would read past the mapping, which crashes only some of the time."""

    def find(self, needle, start, end):
        assert end < len(self)
        return super().find(needle, start, end)


def test_the_search_of_a_full_segment_stays_inside_the_mapping():
    with StrictMap(-1, 4096) as data:
        data.write(b"x" * 4096)
        assert list(find_record_headers(data, 1, 0)) == []
