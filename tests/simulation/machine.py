"""The machine on which a simulated server runs."""

import time
from collections.abc import Callable
from contextvars import ContextVar

from caveau.common.clock import Clock
from caveau.lab.simulation.loop import Process

current_machine: ContextVar[Machine | None] = ContextVar("machine", default=None)


class MachineClock(Clock):
    """``skipped`` is time that has passed without being simulated, and ``error`` is how wrong the system time is."""

    skipped = error = 0.0

    def time(self) -> float:
        return time.time() + self.skipped + self.error

    def monotonic(self) -> float:
        return time.monotonic() + self.skipped


class Machine(Process):
    """Owns the callbacks and sockets that are created in its ``context``. During a pause, data waits in its sockets.

    ``loses_closes`` is true while the kernel is paused too, as in a virtual machine. A FIN or reset that arrives
    meanwhile is lost, because its sender has given up by the time that the machine resumes.
    """

    def __init__(self) -> None:
        super().__init__(spent=lambda: 0.0)
        self.context.run(current_machine.set, self)
        self.clock = MachineClock()
        self.is_paused = self.loses_closes = False
        self.has_crashed = False  # it sends no more data
        self.on_resume: list[Callable[[], object]] = []

    def pause(self, *, with_kernel: bool = False) -> None:
        assert not self.is_paused
        super().pause()
        self.is_paused, self.loses_closes = True, with_kernel

    def resume(self) -> None:
        super().resume()
        self.is_paused = self.loses_closes = False
        while self.on_resume:
            self.on_resume.pop(0)()
