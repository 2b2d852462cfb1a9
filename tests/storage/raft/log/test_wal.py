import errno
import random
import stat
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from pathlib import Path
from unittest.mock import Mock

import pytest
from caveau.common.errors import StoreError
from caveau.lab.simulation.disk import SimulatedDisk
from caveau.storage.raft.log.disk import Directory, is_disk_full
from caveau.storage.raft.log.wal import BLOCK_BYTES, Entry, Wal

SEGMENT_BYTES = 2048


def entry(index: int, term: int = 1, size: int = 50) -> Entry:
    return Entry(bytes([index % 256]) * size, index, term)


def filled(disk: SimulatedDisk, count: int = 100) -> Wal:
    wal = Wal(disk, SEGMENT_BYTES)
    wal.open()
    for index in range(1, count + 1):
        wal.append(entry(index))
        if index % 5 == 0:
            wal.flush()
    wal.flush()
    return wal


def test_flushed_entries_and_votes_are_recovered(tmp_path: Path) -> None:
    disk = Directory(tmp_path / "raft")
    wal = Wal(disk, SEGMENT_BYTES)
    assert wal.open().entries == []
    for index in range(1, 200):
        wal.append(entry(index, size=index))
        assert wal.dirty
        wal.save_vote(index, "node-a")
        wal.flush()
        assert not wal.dirty
    assert wal.segments > 5
    wal.close()
    disk.close()
    disk = Directory(tmp_path / "raft")
    recovered = Wal(disk, SEGMENT_BYTES).open()
    assert recovered.entries == [entry(index, size=index) for index in range(1, 200)]
    assert (recovered.term, recovered.voted_for, recovered.torn) == (199, "node-a", False)


def test_closing_can_roll_over_to_a_new_segment() -> None:
    disk = SimulatedDisk()
    wal = filled(disk, 3)
    wal.append(entry(4, size=2 * SEGMENT_BYTES))
    wal.close()
    assert Wal(disk, SEGMENT_BYTES).open().entries[-1] == entry(4, size=2 * SEGMENT_BYTES)


def test_files_are_private_and_the_directory_is_locked(tmp_path: Path) -> None:
    disk = Directory(tmp_path / "raft")
    Wal(disk).open()
    assert stat.S_IMODE((tmp_path / "raft").stat().st_mode) == 0o700
    assert {stat.S_IMODE(p.stat().st_mode) for p in (tmp_path / "raft").iterdir()} == {0o600}
    with pytest.raises(StoreError, match="in use by another process"):
        Directory(tmp_path / "raft")


def test_an_entry_replaces_all_entries_from_its_index_on() -> None:
    disk = SimulatedDisk()
    wal = filled(disk)
    wal.append(entry(50, term=2))
    wal.append(entry(51, term=2))
    wal.flush()
    recovered = Wal(disk, SEGMENT_BYTES).open()
    assert recovered.entries == [*(entry(i) for i in range(1, 50)), entry(50, 2), entry(51, 2)]


def test_reset_discards_all_earlier_entries() -> None:
    disk = SimulatedDisk()
    wal = filled(disk)
    wal.reset(entry(500, 3))
    wal.append(entry(501, 3))
    wal.flush()
    assert Wal(disk, SEGMENT_BYTES).open().entries == [entry(500, 3), entry(501, 3)]


def test_compaction_keeps_space_bounded() -> None:
    disk = SimulatedDisk()
    wal = Wal(disk, SEGMENT_BYTES)
    wal.open()
    for index in range(1, 2000):
        wal.append(entry(index))
        wal.flush()
        if index % 50 == 0:
            wal.compact(index - 20)
    assert wal.segments <= 4
    assert len(disk.files) <= 7
    entries = Wal(disk, SEGMENT_BYTES).open().entries
    assert entries[0].index <= 1930
    assert entries == [entry(i) for i in range(entries[0].index, 2000)]


def test_segments_are_removed_in_the_background() -> None:
    """They are removed in order: one whose removal has failed is retried before later ones."""
    disk, later = SimulatedDisk(), list[Callable[[], None]]()
    wal = Wal(disk, SEGMENT_BYTES, later.append)
    wal.open()
    for index in range(1, 200):
        wal.append(entry(index))
        wal.flush()
    before = set(disk.files)
    later.clear()
    wal.compact(100)
    assert set(disk.files) == before
    disk.fail_after = 2
    later.pop()()
    disk.fail_after = None
    assert Wal(disk, SEGMENT_BYTES).open().entries[-1] == entry(199)
    wal.compact(150)
    later.pop()()
    assert len([name for name in disk.files if name.endswith(".wal")]) == wal.segments
    assert [log_entry.index for log_entry in Wal(disk, SEGMENT_BYTES).open().entries][-50:] == [*range(150, 200)]


@pytest.mark.parametrize("is_reopened", [False, True])
@pytest.mark.parametrize("failed_operation", [None, *range(5)])
@pytest.mark.parametrize("fate", ["recycled", "retained", "erased"])
def test_a_power_cut_that_undoes_an_unsynced_removal_leaves_no_gap(fate, failed_operation, is_reopened):
    disk = SimulatedDisk()
    wal = filled(disk, 200)
    if fate == "retained":
        wal.retain = lambda name: disk.rename(name, f"{name}.retained") or True
    elif fate == "erased":
        wal.begin_erasure()
        wal.reset(entry(200))
        wal.flush()
    synced, sync, cuts = dict(disk.files), disk.sync, []

    def cut_and_sync():
        removed = [name for name in synced if name not in disk.files and name.endswith(".wal")]
        for name in removed:
            cuts.append(cut := SimulatedDisk())
            cut.files = deepcopy({**disk.files, name: synced[name]})
        sync()
        synced.clear()
        synced.update(disk.files)

    disk.sync, disk.fail_after = cut_and_sync, failed_operation
    wal.compact(200)
    disk.fail_after = None
    if is_reopened:
        retain, wal = wal.retain, Wal(disk, SEGMENT_BYTES)
        wal.open()
        wal.retain = retain
    wal.compact(200)
    assert len([name for name in disk.files if name.endswith(".wal")]) == wal.segments
    assert len(cuts) > 3
    for cut in cuts:
        assert Wal(cut, SEGMENT_BYTES).open().entries[-1] == entry(200)


@pytest.mark.parametrize("failed_operation", range(8))
def test_an_erasure_that_reports_success_survives_a_power_cut(failed_operation):
    disk = SimulatedDisk()
    wal = filled(disk, 30)
    old = set(disk.files)
    wal.begin_erasure()
    wal.reset(entry(30))
    wal.flush()
    disk.fail_after, is_erased = failed_operation, False
    with suppress(OSError):
        is_erased = wal.finish_erasure(30)
    disk.fail_after = None
    assert is_erased or wal.finish_erasure(30)
    disk.cut_power(Mock(random=lambda: 0))  # which undoes all unsynced removals
    assert not old.intersection(disk.files)


def test_segments_are_recycled_unless_they_are_oversized() -> None:
    disk = SimulatedDisk()
    wal = filled(disk, 200)
    wal.append(entry(201, size=10_000))
    wal.flush()
    wal.append(entry(202, size=1000))
    wal.append(entry(203, size=1000))
    wal.flush()
    wal.compact(203)
    assert not any(len(file.durable) > SEGMENT_BYTES for name, file in disk.files.items() if name.startswith("spare"))
    created: list[str] = []
    create = disk.create
    disk.create = lambda name, size: created.append(name) or create(name, size)  # type: ignore[method-assign,func-returns-value]
    for index in range(204, 260):
        wal.append(entry(index))
        wal.flush()
    assert not created


def test_compaction_after_a_truncation_keeps_what_is_left_of_the_old_run() -> None:
    disk = SimulatedDisk()
    wal = filled(disk, 100)
    for index in range(60, 90):
        wal.append(entry(index, 2))
    wal.flush()
    wal.compact(40)
    recovered = Wal(disk, SEGMENT_BYTES).open().entries
    assert recovered[-1] == entry(89, 2)
    assert [log_entry for log_entry in recovered if 40 <= log_entry.index < 60] == [entry(i) for i in range(40, 60)]


def test_an_entry_longer_than_a_segment() -> None:
    disk = SimulatedDisk()
    wal = filled(disk, 3)
    wal.append(entry(4, size=10_000))
    wal.append(entry(5))
    wal.flush()
    assert Wal(disk, SEGMENT_BYTES).open().entries == [entry(1), entry(2), entry(3), entry(4, size=10_000), entry(5)]


@pytest.mark.parametrize("seed", range(60))
def test_power_cuts_lose_nothing_that_was_flushed(seed: int) -> None:
    rng = random.Random(seed)
    disk = SimulatedDisk()
    flushed: list[Entry] = []
    appended: list[Entry] = []
    vote = (0, "")
    for _ in range(12):
        wal = Wal(disk, SEGMENT_BYTES)
        recovered = wal.open()
        first = recovered.entries[0].index if recovered.entries else 1
        kept = [log_entry for log_entry in flushed if log_entry.index >= first]
        assert recovered.entries[: len(kept)] == kept
        assert recovered.term >= vote[0]
        flushed = appended = list(recovered.entries)
        vote = (recovered.term, recovered.voted_for)
        pending = vote
        disk.fail_after = rng.choice([None, None, rng.randint(0, 60)])
        try:
            for _ in range(rng.randint(0, 30)):
                for _ in range(rng.randint(1, 6)):
                    last = appended[-1].index if appended else 0
                    if last and rng.random() < 0.1:
                        last = rng.randint(appended[0].index, last)
                        if flushed and last < flushed[-1].index:
                            flushed = [log_entry for log_entry in flushed if log_entry.index <= last]
                        appended = [log_entry for log_entry in appended if log_entry.index <= last]
                    new = Entry(rng.randbytes(rng.choice([0, 30, 700])), last + 1, pending[0] + 1)
                    appended = [*appended, new]
                    wal.append(new)
                if rng.random() < 0.2:
                    pending = (pending[0] + 1, rng.choice("abc"))
                    wal.save_vote(*pending)
                if rng.random() < 0.8:
                    wal.flush()
                    flushed, vote = list(appended), pending
                if rng.random() < 0.1 and flushed:
                    wal.compact(flushed[len(flushed) // 2].index)
        except StoreError, OSError:
            pass
        disk.cut_power(rng)


def flip(disk: SimulatedDisk, name: str, at: int) -> None:
    disk.files[name].durable[at] ^= 0x10


@pytest.mark.parametrize("which", [0, 1, -1])
@pytest.mark.parametrize("at", [2, 30, 40, 60, 100, 400, 700])
def test_a_flipped_bit_is_detected(which: int, at: int) -> None:
    disk = SimulatedDisk()
    wal = filled(disk)
    wal.close()
    name = sorted(n for n in disk.files if n.endswith(".wal"))[which]
    flip(disk, name, at)
    with pytest.raises(StoreError, match=f"{name} of the Raft log is damaged"):
        Wal(disk, SEGMENT_BYTES).open()


def test_a_torn_write_is_truncated_and_reported() -> None:
    disk = SimulatedDisk()
    wal = filled(disk, 10)
    for index in (11, 12, 13):
        wal.append(entry(index))
    wal.flush()
    name = sorted(n for n in disk.files if n.endswith(".wal"))[-1]
    at = disk.read(name).index(entry(12).command)
    flip(disk, name, at)  # as in an interrupted write: 12 is torn, 13 is intact
    recovered = Wal(disk, SEGMENT_BYTES).open()
    assert recovered.torn
    assert recovered.entries == [entry(i) for i in range(1, 12)]
    assert not Wal(disk, SEGMENT_BYTES).open().torn


@pytest.mark.parametrize("which", [1, 2, -1])
def test_a_missing_segment_is_detected(which: int) -> None:
    disk = SimulatedDisk()
    filled(disk)
    name = sorted(n for n in disk.files if n.endswith(".wal"))[which]
    del disk.files[name]
    with pytest.raises(StoreError, match="missing"):
        Wal(disk, SEGMENT_BYTES).open()


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EROFS, errno.EIO])
def test_after_a_write_error_every_flush_fails(code: int) -> None:
    disk = SimulatedDisk()
    wal = filled(disk, 10)
    disk.fail_after, disk.error = 0, code
    wal.append(entry(11))
    with pytest.raises(StoreError, match="cannot be written"):
        wal.flush()
    disk.fail_after = None
    wal.append(entry(12))
    with pytest.raises(StoreError, match="cannot be written") as later:
        wal.flush()
    assert is_disk_full(later.value) is (code != errno.EIO)  # a leader can see this error before the first one
    wal.close()
    assert [log_entry.index for log_entry in Wal(disk, SEGMENT_BYTES).open().entries][:10] == list(range(1, 11))


def test_a_permission_error_explains_the_fix(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = Directory(tmp_path / "raft")
    wal = Wal(disk, SEGMENT_BYTES)
    wal.open()
    wal.close()
    (segment,) = (tmp_path / "raft").glob("*.wal")
    monkeypatch.setattr(Path, "read_bytes", Mock(side_effect=PermissionError(errno.EACCES, "denied", str(segment))))
    with pytest.raises(StoreError, match=f"{segment}: denied; the server must run as the user"):
        Wal(disk, SEGMENT_BYTES).open()


def test_a_full_disk(tmp_path: Path, limit: Callable[[int], None]) -> None:
    wal = Wal(Directory(tmp_path / "raft"), SEGMENT_BYTES)
    wal.open()
    limit(SEGMENT_BYTES // 2)
    for index in range(1, 100):
        wal.append(entry(index, size=20 * index))
    with pytest.raises(StoreError, match="File too large"):
        wal.flush()


@pytest.fixture
def limit() -> object:
    """Provide a function that limits the size of files, which approximates a full disk."""
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    yield lambda size: resource.setrlimit(resource.RLIMIT_FSIZE, (size, hard))
    resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


def test_a_directory_that_cannot_be_created(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(OSError, match=r"Not a directory|File exists"):
        Directory(tmp_path / "file" / "raft")


def test_one_sync_covers_all_queued_records() -> None:
    disk = SimulatedDisk()
    wal = Wal(disk, 1 << 20)
    wal.open()
    before = disk.syncs
    for index in range(1, 100):
        wal.append(entry(index))
    wal.flush()
    assert disk.syncs == before + 1


# The first entry ends early in its block, too late for a padding record, exactly at the end, or in a new segment.
@pytest.mark.parametrize("size", [50, 4030, 4036, (8 << 20) - 200])
def test_a_destroyed_block_takes_no_earlier_flush_with_it(size: int) -> None:
    wal = Wal(disk := SimulatedDisk())
    wal.open()
    wal.append(entry(1, size=size))
    wal.flush()
    number, offset = wal.durable_end
    block = offset - offset % BLOCK_BYTES  # in which the next flush starts
    disk.files[f"{number:016x}.wal"].durable[block : block + BLOCK_BYTES] = b"\xff" * BLOCK_BYTES
    assert Wal(disk).open().entries == [entry(1, size=size)]


@pytest.mark.parametrize("seed", range(5))
def test_an_entry_that_is_recovered_after_a_kill_survives_a_power_cut(seed: int) -> None:
    disk = SimulatedDisk()
    wal = filled(disk, 3)
    wal.append(entry(4))
    wal._write_queued()  # The process is killed before it syncs.
    assert Wal(disk, SEGMENT_BYTES).open().entries[-1] == entry(4)
    disk.cut_power(random.Random(seed))
    assert Wal(disk, SEGMENT_BYTES).open().entries[-1] == entry(4)
