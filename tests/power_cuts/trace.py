"""A recording of the disk calls and responses of a server, and the power cuts that could interrupt it."""

import json
import re
import struct
from collections import defaultdict
from itertools import cycle, islice
from random import Random
from typing import NamedTuple

from .disk import MODELS, Disk

_HEADER = struct.Struct("4q")  # kind, inode, offset or size or thread, length of the data


class State(NamedTuple):
    """The files after a power cut. ``allowed`` has the values that each secret, key or other fact may have."""

    name: str
    files: dict
    allowed: dict


def read_files(root):
    return {path: path.read_bytes() if path.is_file() else None for path in sorted(root.rglob("*"))}


class Trace:
    def __init__(self, path, root, allowed=()):
        """The files that are below ``root`` now count as durable."""
        self.path, self._root, self._allowed = path, root, dict(allowed)
        self._initial = [(file, file.stat().st_ino, data) for file, data in ({root: None} | read_files(root)).items()]
        path.write_bytes(b"")

    def requested(self, facts):
        """From now on, each name may have either this value or an earlier one."""
        self._note("?", facts)

    def acknowledged(self, facts):
        self._note("!", facts)

    def phase(self, name):
        self.acknowledged({"phase": name})

    def _note(self, kind, facts):
        data = json.dumps(facts).encode()
        with self.path.open("ab", buffering=0) as file:
            file.write(_HEADER.pack(ord(kind), 0, 0, len(data)) + data)

    def _events(self):
        with self.path.open("rb") as file:
            while len(header := file.read(_HEADER.size)) == _HEADER.size:
                kind, inode, number, size = _HEADER.unpack(header)
                yield chr(kind), inode, number, file.read(size)

    def _replay(self, unsynced=()):
        """After each event, yield its position, its phase, kind and file, the disk, and the allowed values."""
        disk, allowed = Disk(self._root, self._initial), dict(self._allowed)
        for position, (kind, inode, number, data) in enumerate(self._events()):
            file = ""
            if kind in "?!":
                for name, value in json.loads(data).items():
                    allowed[name] = [value, *(allowed.get(name, [None]) if kind == "?" else [])]
            elif not (kind == "S" and disk.inodes[inode].name.endswith(unsynced)):
                file = disk.apply(position, kind, inode, number, data)
            yield position, (allowed["phase"][0], kind, file), disk, allowed

    def assert_complete(self):
        """Fail if the server, which must have stopped, has changed a file with a call that is not recorded."""
        *_, (_, _, disk, _) = self._replay()
        real, replayed = read_files(self._root), disk.after_cut("all", Random(0))
        wrong = [path.name for path in real | replayed if real.get(path, 0) != replayed.get(path, 0)]
        assert not wrong, f"the trace lacks calls that changed {wrong}"

    def states(self, count, random, *, after="", models=MODELS, unsynced=()):
        """Yield ``count`` states. The disk ignores the syncs of the files with the suffixes in ``unsynced``.

        ``after`` is a pattern for the "PHASE KIND FILE" of the last event before the cut.
        The kinds of event take turns, so that a rare rename is interrupted as often as a common write.
        """
        groups, cuts = defaultdict(list), defaultdict(list)
        for position, (current, kind, file), *_ in self._replay():
            if kind not in "?S" and re.match(after, f"{current} {kind} {file}"):
                is_scratch = file.startswith("state.")
                groups[current if is_scratch else (current, kind, re.sub(r"[\da-f]", "", file))].append(position)
        for positions in islice(cycle(random.sample([*groups.values()], len(groups))), count):
            cuts[random.choice(positions)].append(random.choice(models))
        for position, event, disk, allowed in self._replay(unsynced):
            for model in cuts.get(position, ()):
                yield State(f"{position} ({' '.join(event)}) {model}", disk.after_cut(model, random), dict(allowed))
