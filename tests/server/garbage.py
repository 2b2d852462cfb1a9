"""Detects reference cycles that requests leave for the garbage collector.

``python garbage.py FILE server ...`` runs the ``caveau`` command with the garbage collector disabled, including in
worker processes. On SIGUSR1, a process writes the cycles that the collector would have freed to FILE.PID. See
``collect_cycles``.
"""

import asyncio
import gc
import json
import os
import signal
import sys
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import CoroutineType, FrameType, FunctionType, MethodType, TracebackType
from typing import Any

from caveau.tests.support.waiting import until

COMMAND = [sys.executable, __file__]


def collect_cycles(file: Path, pid: int) -> list[list[str]]:
    """Return the reference cycles that requests created in a process since the last call, as lists of object names."""
    report = Path(f"{file}.{pid}")
    report.unlink(missing_ok=True)
    os.kill(pid, signal.SIGUSR1)
    until(report.exists)
    cycles: list[list[str]] = json.loads(report.read_text())
    return cycles


def main(file: str, *arguments: str) -> int:
    """Run the ``caveau`` command with the collector disabled, and write a cycle report on each SIGUSR1."""
    from caveau.cli.main import main
    from caveau.common.host import memory

    memory.tune_gc = lambda serves: None  # The real function would enable the collector.
    gc.disable()
    signal.signal(
        signal.SIGUSR1, lambda *_: threading.Thread(target=_write_report, args=(f"{file}.{os.getpid()}",)).start()
    )
    sys.argv = ["caveau", *arguments]
    return main()


def _write_report(file: str) -> None:
    """Collect garbage and atomically write the request-related cycles to ``file`` as JSON."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    cycles = [
        sorted({_describe_object(obj) for obj in cycle})
        for cycle in _find_cycles(gc.garbage)
        if _is_request_cycle(cycle)
    ]
    gc.garbage.clear()
    gc.collect()
    gc.freeze()  # Makes the next collection faster.
    Path(f"{file}.part").write_text(json.dumps(cycles))
    Path(f"{file}.part").rename(file)


def _find_cycles(objects: Sequence[Any]) -> Iterator[list[Any]]:
    """Yield the strongly connected components of the reference graph that contain a cycle (Tarjan's algorithm)."""
    index_by_id = {id(item): index for index, item in enumerate(objects)}
    referents = [
        [index_by_id[id(other)] for other in gc.get_referents(item) if id(other) in index_by_id] for item in objects
    ]
    order: dict[int, int] = {}
    lowlink: dict[int, int] = {}
    path: list[int] = []
    on_path: set[int] = set()

    def enter(index: int) -> tuple[int, Iterator[int]]:
        order[index] = lowlink[index] = len(order)
        path.append(index)
        on_path.add(index)
        return index, iter(referents[index])

    for start in range(len(objects)):
        stack = [] if start in order else [enter(start)]
        while stack:
            index, others = stack[-1]
            for other in others:
                if other not in order:
                    stack.append(enter(other))
                    break
                if other in on_path:
                    lowlink[index] = min(lowlink[index], order[other])
            else:
                stack.pop()
                if stack:
                    parent = stack[-1][0]
                    lowlink[parent] = min(lowlink[parent], lowlink[index])
                if lowlink[index] == order[index]:
                    cycle = path[path.index(index) :]
                    del path[-len(cycle) :]
                    on_path.difference_update(cycle)
                    if len(cycle) > 1 or index in referents[index]:
                        yield [objects[item] for item in cycle]


def _is_request_cycle(cycle: Sequence[Any]) -> bool:
    """Return whether a cycle was created by request handling.

    Cycles that contain a class are excluded, because they are left over from the first import of a module.
    """
    kinds = BaseException, TracebackType, FrameType, CoroutineType, asyncio.Future
    return not any(isinstance(obj, type) for obj in cycle) and any(
        isinstance(obj, kinds)
        or (obj.__module__ if isinstance(obj, FunctionType) else type(obj).__module__).startswith(
            ("caveau.", "aiohttp.")
        )
        for obj in cycle
    )


def _describe_object(obj: Any) -> str:
    """Describe an object well enough to find it in the code, without including its contents."""
    if isinstance(obj, FrameType):
        return f"frame of {obj.f_code.co_qualname}, line {obj.f_lineno}"
    if isinstance(obj, FunctionType | CoroutineType | MethodType):
        return f"{type(obj).__name__} {obj.__qualname__}"
    if isinstance(obj, BaseException):
        return f"{type(obj).__name__}: {obj}"
    return f"{type(obj).__module__}.{type(obj).__qualname__}"


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
