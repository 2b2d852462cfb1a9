"""Summarizes floods of requests that have no valid token and are refused before they have changed or tried anything."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from ...common.logs.floods import FloodSummary
from ..access.requests.request import LogicalRequest, new_request_id
from .hashing import PublicText
from .record import Record

SUMMARY_PATH: Final = "sys/audit/summary"
_BURSTS: Final = {True: 100, False: 1000}  # for login listeners, whose floods must hide nothing else, and for others


class Refusals:
    """``write`` queues the entry of a request that the server has made up."""

    def __init__(self, write: Callable[[LogicalRequest], None]) -> None:
        self._summaries = {key: FloodSummary(partial(_report, write, key), burst) for key, burst in _BURSTS.items()}

    def summarizes(self, record: Record) -> bool:
        """Return whether a stranger's failed request was counted for a summary, in place of its own entries.

        A login that is checked, like any other change, has had its request entry written before that.
        """
        request = record.request
        if record.request_groups is not None or request.parent is not None or request.from_config:
            return False
        return not self._summaries[request.login_listener].admit(request.remote_address)

    def flush(self) -> None:
        for summary in self._summaries.values():
            summary.flush()


def _report(write: Callable[[LogicalRequest], None], is_login: bool, count: int, addresses: Sequence[str]) -> None:
    data = {
        "refused_requests": PublicText(count),
        "remote_addresses": [PublicText(address) for address in addresses],
        "login_listener": is_login,
    }
    write(LogicalRequest(new_request_id(), "update", SUMMARY_PATH, data=data))
