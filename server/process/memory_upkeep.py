"""The periodic care of a server process's memory, which the main process and each worker do for themselves."""

from contextlib import suppress
from typing import TYPE_CHECKING

from ...common.host import memory
from ...common.host.swap import keep_out_of_swap
from ...framework.problems import AdvanceNotice
from ...framework.recent_cache import drop_idle_entries
from ..config import ServerConfig

if TYPE_CHECKING:
    from ...common.host.heap import HeapTrimmer
    from ..core import Core

_SWAP_CAUSE = AdvanceNotice(
    "this machine has swap, and the server cannot lock its memory, because the amount that it may lock is limited"
)


def protect_from_swap(config: ServerConfig) -> bool:
    """Lock this process's memory if that is needed and not disabled. Returns False if it is impossible."""
    return config.disable_mlock or config.is_dev or keep_out_of_swap()


class MemoryUpkeep:
    """It uses no threads, because a disk that hangs can occupy them all."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._trimmer: HeapTrimmer | None = None

    def check_swap(self) -> None:
        if protect_from_swap(self._core.config):
            self._core.problems.clear("swap")
        elif not self._core.problems.of_kind("swap"):
            self._core.problems.report("swap", "", _SWAP_CAUSE)

    def tidy(self) -> None:
        """Tune garbage collection, trim the caches, and return free memory to the system."""
        memory.tune_gc(self._core.namespaces)
        drop_idle_entries(self._core.clock.monotonic())
        with suppress(OSError):  # no /proc, or no free file descriptor
            from ...common.host.heap import HeapTrimmer  # slow to import

            self._trimmer = self._trimmer or HeapTrimmer()
            self._trimmer.trim()
