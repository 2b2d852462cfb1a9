"""Profiles of time and memory. They only contain names of functions and types, since values can be secret."""

from __future__ import annotations

import asyncio
import gc
import sys
import threading
import time
from collections import Counter
from itertools import islice
from pathlib import Path
from traceback import walk_stack
from types import FrameType

_ROOT = Path(__file__).parents[3]
_TASKS, _TYPES, _DEEP = 1000, 100, 100  # maximum numbers of tasks, types, and frames of a stack
_PERIOD = 0.01  # seconds between samples


def tasks() -> str:
    """The stacks of all tasks and threads. Equal stacks are grouped."""
    found: Counter[str] = Counter()
    for task in list(asyncio.all_tasks())[:_TASKS]:
        frames = [_place(frame) for frame in reversed(task.get_stack(limit=_DEEP))]
        found["task\n" + "\n".join(f"#\t{each}" for each in frames)] += 1
    for frame in sys._current_frames().values():
        found["thread\n" + "\n".join(f"#\t{each}" for each in _stack(frame))] += 1
    shown = [f"{count} {text}" for text, count in found.most_common()]
    return "\n\n".join([f"{sum(found.values())} tasks and threads", *shown]) + "\n"


def heap() -> str:
    """The number of objects by type, and their size in bytes without the objects that they refer to."""
    count: Counter[str] = Counter()
    size: Counter[str] = Counter()
    for each in gc.get_objects():
        kind = f"{type(each).__module__}.{type(each).__qualname__}"
        count[kind] += 1
        size[kind] += sys.getsizeof(each)
    lines = [f"{size[kind]:>12} bytes {count[kind]:>9} {kind}" for kind, _ in size.most_common(_TYPES)]
    return "\n".join([f"{sum(count.values())} objects, {sum(size.values())} bytes", "", *lines]) + "\n"


def processor(seconds: float) -> str:
    """Samples the stacks of all threads every 10 ms. Each line has a stack and how often it was seen, which is the
    "folded" format for flame graphs. Blocks: call it in a thread, which is excluded."""
    me, seen = threading.get_ident(), Counter[str]()
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for ident, frame in sys._current_frames().items():
            if ident != me:
                seen[";".join(reversed(_stack(frame)))] += 1
        time.sleep(_PERIOD)
    return "".join(f"{stack} {count}\n" for stack, count in seen.most_common())


def _stack(frame: FrameType) -> list[str]:
    """The places of a thread, the innermost first."""
    return [_place(each) for each, _ in islice(walk_stack(frame), _DEEP)]


def _place(frame: FrameType) -> str:
    code = frame.f_code
    file = code.co_filename
    file = file.removeprefix(f"{_ROOT}/") if file.startswith(str(_ROOT)) else "/".join(file.split("/")[-2:])
    return f"{code.co_qualname} {file}:{frame.f_lineno}"
