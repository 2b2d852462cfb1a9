"""Publishes events when an operation on an external system fails."""

import contextlib
from collections.abc import Iterator, Mapping, Sequence

from ..framework import System


@contextlib.contextmanager
def notify_on_failure(
    system: System, event_types: Sequence[str], path: str, details: Mapping[str, str]
) -> Iterator[None]:
    """Publish a ``-fail`` event for each event type if the block raises, such as ``database/rotate-fail``."""
    try:
        yield
    except BaseException:  # Includes cancellation, which happens when the external system does not respond.
        for event_type in event_types:
            system.notify(f"{event_type}-fail", path, lambda: {**details, "modified": "false"})
        raise
