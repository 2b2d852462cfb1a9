"""``events subscribe``: show events as they happen."""

from __future__ import annotations

import signal
import sys
from types import FrameType

from ...common import durations
from .. import terminal
from ..command import ONE, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation


class _TimeoutExpired(Exception):
    """Raised by the SIGALRM handler when ``-timeout`` expires."""


def _raise_timeout(signum: int, frame: FrameType | None) -> None:
    """Handle SIGALRM by raising an exception that stops the subscription."""
    raise _TimeoutExpired


def subscribe(run: Invocation) -> int:
    """Print events as JSON lines until ``-timeout`` expires. Raises CommandError if the server closes the stream."""
    if sys.stderr.isatty():
        from ...common.event_types import event_types_warning  # the framework is slow to import

        if warning := event_types_warning(run.args):
            terminal.warn(f"WARNING! The subscription {warning}")
    query = {
        "json": "true",
        "filter": run.flags.get_string("filter"),
        "namespaces": run.flags.get_strings("namespaces"),
    }
    timeout = run.flags.get_int("timeout") / durations.SECOND
    if sys.platform == "win32":
        if timeout:
            raise CommandError("-timeout does not work on Windows", 1)
    elif timeout:
        signal.signal(signal.SIGALRM, _raise_timeout)
        signal.setitimer(signal.ITIMER_REAL, timeout)
    try:
        with (
            run.on_error("Error subscribing to events"),
            run.echoing_client.stream_lines(
                f"sys/events/subscribe/{run.args[0]}", {k: v for k, v in query.items() if v}
            ) as lines,
        ):
            for line in lines:
                sys.stdout.write(line.decode(errors="replace"))
                sys.stdout.flush()
    except _TimeoutExpired:
        return 0
    finally:
        if sys.platform != "win32" and timeout:
            signal.setitimer(signal.ITIMER_REAL, 0)
    raise CommandError("The server closed the subscription. See the server log for the reason.", 1)


EVENTS = Group(
    "events",
    "Subscribes to event notifications, which report changes on a server.",
    (
        Command(
            "subscribe",
            subscribe,
            "Streams events, each as one line of JSON. The event type may contain * as a wildcard:\n\n"
            "    $ caveau events subscribe 'kv-v2/data-*'\n\n"
            "You receive events only for paths on which your token has the list and subscribe "
            "capabilities.",
            summary="Stream events",
            usage="[options] TYPE",
            arity=ONE,
            flags=(
                Flag("filter", "string", "Only show events that match this expression."),
                Flag(
                    "namespaces",
                    "strings",
                    "Also show events from this child namespace. Use * as a wildcard. May be repeated.",
                ),
                Flag("timeout", "duration", "Stop streaming after this duration."),
            ),
        ),
    ),
    summary="Subscribe to event notifications",
)
