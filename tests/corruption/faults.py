"""The ways in which the corruption test damages a file. They do not depend on the product that wrote it."""

import re
import subprocess
from pathlib import Path

from caveau.tests.support.tools import require

PAGE_BYTES = 4096
FAULTS = FLIPPED_BIT, ZEROED_PAGE, TRUNCATED, MISSING, DROPPED_FLUSHES, UNREADABLE = (
    "flipped bit",
    "zeroed page",
    "truncated file",
    "missing file",
    "dropped flushes",
    "unreadable block",
)
_RECENT_PAGES = 8
_ZERO_PAGE = bytes(PAGE_BYTES)
_BAD_MARK = b"BADBLOCK"  # see ``unreadable.c``
_BAD_BLOCK = _BAD_MARK * (PAGE_BYTES // len(_BAD_MARK))


def with_unreadable_blocks(argv, directory):
    """Return a command that runs ``argv`` so that reading a block with the fault ``UNREADABLE`` fails with EIO."""
    require("cc")
    if not (library := directory / "unreadable.so").exists():
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("unreadable.c")], check=True)
    return ["env", f"LD_PRELOAD={library}", *argv]


def file_kind(name):
    """Return the name of a file without its number."""
    return re.sub(r"[0-9a-f]{16}|(?<=\.own)-.+(?=\.snap)|(?<=/)[^/]+(?=\.snap)|(?<=spare)\d", "", name)


def choose_file(names, sizes, rng):
    """Choose a file. Every kind is chosen, but a large file more often than one that has only a few bytes."""
    kinds = sorted({file_kind(name) for name in names})
    is_data = {file_kind(name) for name in names if sizes[name] > 16 * PAGE_BYTES and "spare" not in name}
    (kind,) = rng.choices(kinds, [5 if kind in is_data else 1 for kind in kinds])
    return rng.choice([name for name in names if file_kind(name) == kind])


def choose_offset(data, rng):
    """Choose a byte that is in use. Half of the time it is near the end, where a log has its most recent records."""
    used = [
        start
        for start in range(0, len(data), PAGE_BYTES)
        if not _ZERO_PAGE.startswith(data[start : start + PAGE_BYTES])
    ]
    start = rng.choice((used[-_RECENT_PAGES:] if rng.random() < 0.5 else used) or [0])
    page = data[start : start + PAGE_BYTES]
    # The free space of an SQLite page is in its middle, and that of a log at its end.
    offsets = [offset for offset in range(len(page)) if any(page[max(offset - 4, 0) : offset + 4])]
    return start + rng.choice(offsets or [0])


def damage_at(path, fault, offset, rng):
    """Apply any fault but dropped flushes to the file ``path``."""
    if fault == MISSING:
        path.unlink()
        return
    with path.open("r+b") as file:
        if fault == TRUNCATED:
            file.truncate(offset)
            return
        start, length = (offset, 1) if fault == FLIPPED_BIT else (offset - offset % PAGE_BYTES, PAGE_BYTES)
        file.seek(start)
        old = file.read(length)
        file.seek(start)
        if fault == FLIPPED_BIT:
            file.write(bytes([old[0] ^ 1 << rng.randrange(8)]))
        else:
            file.write((_BAD_BLOCK if fault == UNREADABLE else _ZERO_PAGE)[: len(old)])


def drop_writes(path, earlier, rng, *, fraction):
    """Undo the writes to ``path`` since it had the contents ``earlier``, for ``fraction`` of the changed pages."""
    if fraction == 1:
        path.write_bytes(earlier)
        return
    data = bytearray(path.read_bytes())
    earlier = earlier[: len(data)].ljust(len(data), b"\0")
    pages = [slice(start, start + PAGE_BYTES) for start in range(0, len(data), PAGE_BYTES)]
    changed = [page for page in pages if data[page] != earlier[page]]
    for page in rng.sample(changed, min(len(changed), max(1, round(fraction * len(changed))))):
        data[page] = earlier[page]
    path.write_bytes(data)
