"""The interface of audit devices, which are entry points in the group ``caveau.audit``."""

from collections.abc import Callable, Sequence
from typing import Protocol, override

from .options import Options


class Device(Protocol):
    """A destination for audit entries. Its methods, but not its factory, run on the device's own thread and may block.

    On failure, a device raises OSError with a message that tells the operator what to do.

    A device that never blocks can implement ``send(entries, callback)``, which is called on the event loop instead of
    ``write``. It invokes the callback on the event loop, with the error message, or with "" on success.
    """

    def start_networking(self) -> None:
        """Prepare the device, or raise an error. ``write`` can also be called without this. The server calls it again
        when it reloads its configuration (SIGHUP)."""
        return

    def write(self, entries: Sequence[bytes]) -> None:
        """Record the entries, each a line with its newline, and return when they are written."""
        ...

    def close(self) -> None:
        return


DeviceFactory = Callable[[Options], Device]
"""Creates a device without side effects. Raises InvalidRequest for invalid options."""


class UnusableDevice(Device):
    """A placeholder for a device that cannot be created, for example because a file named in its options is missing."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    @override
    def start_networking(self, entries: Sequence[bytes] = ()) -> None:
        raise OSError(self._reason)

    write = start_networking
