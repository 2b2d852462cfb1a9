"""Tries a setting when it is saved, so that a mistake becomes a warning instead of a later failure in the background.

A handler passes a ``Trial`` to ``Request.try_setting``. It runs after the commit, so it neither holds a transaction
open nor makes the request fail. Like all ``Advice``, it is only for clients that ask for it.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Mapping
from ipaddress import ip_address
from math import inf
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from ..common.errors import CaveauError, forget_traceback

if TYPE_CHECKING:
    from .messages import Trial

_log = logging.getLogger(__name__)

ADVICE_HEADER = "X-Caveau-Advice"
_SCOPE_VARIABLE = "CAVEAU_TRY_SETTINGS"
_TIMEOUT_SECONDS = 4.0  # clients such as HTTPX wait only five seconds
_MAX_REASON_LENGTH = 1000


def wants_advice(headers: Mapping[str, str]) -> bool:
    """Return whether a request asks for advice, or the server's environment has turned it on for every client."""
    return headers.get(ADVICE_HEADER) == "true" or os.environ.get(_SCOPE_VARIABLE) == "all"


async def run_trial(trial: Trial, remaining_seconds: float = inf) -> list[str]:
    """Run the test unless ``CAVEAU_TRY_SETTINGS`` excludes it, and return a warning if it does not succeed.

    ``remaining_seconds`` is the time until the request's time limit, after which a node that has forwarded it gives up.
    """
    import asyncio  # the CLI imports the framework without it

    scope = os.environ.get(_SCOPE_VARIABLE)
    if scope == "none" or (scope == "loopback" and not all(map(is_loopback, trial.addresses))):
        return []
    seconds = min(_TIMEOUT_SECONDS, max(remaining_seconds, 0) / 2)
    try:
        async with asyncio.timeout(seconds):
            await trial.attempt()
        return []
    except TimeoutError:
        result = f"has not finished within {seconds:.2g} seconds"
    except CaveauError as error:
        result = f"failed: {str(error)[:_MAX_REASON_LENGTH].rstrip('.')}"
        forget_traceback(error)
    except Exception as error:  # the settings are committed, so the request must not report a failure
        _log.exception("unexpected error in %s", trial.subject)
        result = f"failed: {type(error).__name__}"
    return [f"The settings were saved, but {trial.subject} {result}."]


def is_loopback(address: str) -> bool:
    """Return whether a URL or HOST:PORT names this machine, without a DNS lookup."""
    try:
        host = urlsplit(address if "://" in address else f"//{address}").hostname or ""
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False
