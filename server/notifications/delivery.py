"""Sends a message through a short-lived process, because Apprise blocks, and takes more memory than the server."""

import asyncio
import contextlib
import sys
from collections.abc import Sequence
from typing import NamedTuple

import orjson

from .message import Message

_TIMEOUT_SECONDS = 120.0  # a Raspberry Pi Zero takes long to import Apprise


class Outcome(NamedTuple):
    """Whether at least one service has accepted a message, and why the others have not. ``error`` contains no URL."""

    is_delivered: bool
    error: str


async def deliver(urls: Sequence[str], message: Message) -> Outcome:
    """Send a message to each Apprise URL, or to each one in a ``file://``."""
    return await _run_sender({"urls": urls, **message._asdict()})


async def check_urls(urls: Sequence[str]) -> str:
    """Return why some of the URLs cannot be read or parsed, or "". No message is sent."""
    return (await _run_sender({"urls": urls})).error


async def _run_sender(request: dict[str, object]) -> Outcome:
    try:
        sender = await asyncio.create_subprocess_exec(
            sys.executable, "-P", "-m", f"{__package__}.sender",
            stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,  # Apprise's log and tracebacks quote the URLs
        )  # fmt: skip
    except OSError as error:
        return Outcome(False, f"the process that sends it could not be started: {error.strerror}")
    try:
        async with asyncio.timeout(_TIMEOUT_SECONDS):
            output, _ = await sender.communicate(orjson.dumps(request))
        return Outcome(*orjson.loads(output.splitlines()[-1]))
    except TimeoutError:
        return Outcome(False, f"sending it took more than {_TIMEOUT_SECONDS:g} seconds")
    except OSError, ValueError, TypeError, IndexError:
        return Outcome(False, f"the process that sends it exited with status {await sender.wait()}")
    finally:
        with contextlib.suppress(ProcessLookupError):
            sender.kill()
        await sender.wait()
