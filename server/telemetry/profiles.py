"""CPU and memory profiles. They contain only the names of functions and types, because values can be secret."""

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
_MAX_TASKS, _MAX_TYPES, _MAX_FRAMES = 1000, 100, 100
_SAMPLE_INTERVAL_SECONDS = 0.01


def tasks() -> str:
    """Format the stacks of all tasks and threads, grouping identical ones."""
    stacks: Counter[str] = Counter()
    for task in list(asyncio.all_tasks())[:_MAX_TASKS]:
        frames = [_format_frame(frame) for frame in reversed(task.get_stack(limit=_MAX_FRAMES))]
        stacks["task\n" + "\n".join(f"#\t{location}" for location in frames)] += 1
    for frame in sys._current_frames().values():
        stacks["thread\n" + "\n".join(f"#\t{location}" for location in _stack(frame))] += 1
    sections = [f"{count} {text}" for text, count in stacks.most_common()]
    return "\n\n".join([f"{sum(stacks.values())} tasks and threads", *sections]) + "\n"


def heap() -> str:
    """Format the number and shallow size in bytes of the live objects, by type."""
    count: Counter[str] = Counter()
    size: Counter[str] = Counter()
    for obj in gc.get_objects():
        kind = f"{type(obj).__module__}.{type(obj).__qualname__}"
        count[kind] += 1
        size[kind] += sys.getsizeof(obj)
    lines = [f"{size[kind]:>12} bytes {count[kind]:>9} {kind}" for kind, _ in size.most_common(_MAX_TYPES)]
    return "\n".join([f"{sum(count.values())} objects, {sum(size.values())} bytes", "", *lines]) + "\n"


def cpu_profile(seconds: float) -> str:
    """Sample the stacks of all other threads every 10 ms for ``seconds``. This blocks, so call it in a thread.

    Returns the folded format for flame graphs: one line per stack, with its sample count.
    """
    current_thread, samples = threading.get_ident(), Counter[str]()
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        for ident, frame in sys._current_frames().items():
            if ident != current_thread:
                samples[";".join(reversed(_stack(frame)))] += 1
        time.sleep(_SAMPLE_INTERVAL_SECONDS)
    return "".join(f"{stack} {count}\n" for stack, count in samples.most_common())


def _stack(frame: FrameType) -> list[str]:
    """Return the formatted frames of a stack, innermost first."""
    return [_format_frame(stack_frame) for stack_frame, _ in islice(walk_stack(frame), _MAX_FRAMES)]


def _format_frame(frame: FrameType) -> str:
    """Format a frame as ``function file:line``, with a shortened path."""
    code = frame.f_code
    file = code.co_filename
    file = file.removeprefix(f"{_ROOT}/") if file.startswith(str(_ROOT)) else "/".join(file.split("/")[-2:])
    return f"{code.co_qualname} {file}:{frame.f_lineno}"
