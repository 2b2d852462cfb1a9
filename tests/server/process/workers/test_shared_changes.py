"""Workers either read every changed key that the server records, or learn that they have missed some."""

import threading

from caveau.server.process.workers import shared_changes as module
from caveau.server.process.workers.shared_changes import SharedChanges
from hypothesis import given
from hypothesis import strategies as st

KEYS = st.lists(st.text(st.characters(exclude_categories=["Cs"]), max_size=40), max_size=8)


@given(st.lists(st.lists(KEYS, max_size=5), max_size=10))
def test_every_key_arrives_once(rounds):
    changes = SharedChanges()
    position = changes.end
    for notes in rounds:
        for keys in notes:
            changes.record(keys)
        position, changed = changes.read(position)
        assert changed == {key for keys in notes for key in keys}
        assert position == changes.end


def test_any_may_have_changed():
    changes = SharedChanges()
    changes.record(["a"])
    changes.record(None)
    changes.record(["b"])
    assert changes.read(0) == (changes.end, None)


def test_more_keys_than_fit_count_as_a_change_of_all_keys():
    changes = SharedChanges()
    changes.record(map(str, range(100_000)))
    assert changes.read(0) == (changes.end, None)


def test_the_ring_buffer_wraps_around():
    changes, position = SharedChanges(), 0
    for number in range(100_000):
        changes.record([f"key {number}"])
        if number % 7 == 0:
            position, changed = changes.read(position)
            assert changed == {f"key {previous}" for previous in range(max(0, number - 6), number + 1)}
    assert changes.end > 1.5 * module._RING_BYTES


def test_a_reader_that_comes_too_late_learns_that_it_missed_changes():
    changes = SharedChanges()
    for number in range(60_000):
        changes.record([f"key {number}"])
    assert changes.end > module._RING_BYTES
    assert changes.read(0) == (changes.end, None)
    position = changes.end
    changes.record(["a"])
    assert changes.read(position) == (changes.end, {"a"})


def test_a_note_that_is_not_visible_yet_is_read_the_next_time():
    """A CPU may make the new end position visible before the record itself."""
    changes = SharedChanges()
    changes.record(["a"])
    middle = changes.end
    changes.record(["b"])
    hidden = bytes(changes._ring[middle : middle + 8])
    changes._ring[middle : middle + 8] = bytes(8)
    assert changes.read(0) == (middle, {"a"})
    changes._ring[middle : middle + 8] = hidden
    assert changes.read(middle) == (changes.end, {"b"})


def test_reading_concurrently_with_writing():
    changes, last, seen = SharedChanges(), 60_000, set()

    def write():
        for number in range(last):
            changes.record([str(number)])

    writer = threading.Thread(target=write)
    writer.start()
    position, complete = 0, True
    while writer.is_alive() or position != changes.end:
        position, changed = changes.read(position)
        complete = complete and changed is not None
        seen.update(changed or ())
    writer.join()
    assert not complete or seen == {str(number) for number in range(last)}


def test_shared_counters_and_flags():
    changes = SharedChanges()
    changes.term, changes.alone = 7, True
    changes.count_closed_connection(0)
    changes.count_closed_connection(module.MAX_WORKERS - 1)
    changes.count_closed_connection(0)
    assert (changes.term, changes.alone, changes.closed_connections(0), changes.closed_connections(1)) == (
        7,
        True,
        2,
        0,
    )
    assert changes.closed_connections(module.MAX_WORKERS - 1) == 1
