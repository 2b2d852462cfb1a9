"""Resolves the host names of all outbound connections, with the system's resolver.

Each name has at most one lookup at a time, on a thread of its own, so a name that hangs delays no other. Answers are
not cached, but the last one is used while the resolver is failing or slow (RFC 8767).
"""

import socket
import threading
from concurrent.futures import Future, wait
from contextlib import suppress
from copy import copy
from ipaddress import ip_address
from time import monotonic
from typing import Any

_system_getaddrinfo = socket.getaddrinfo
_USE_LAST_ANSWER_AFTER_SECONDS = 1.0  # less than any default timeout for connecting
_MAX_NAMES = 1024  # of the last answers, and of the lookups in progress
_NO_SUCH_NAME = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))
_SYSTEM_FLAGS = socket.AI_PASSIVE | socket.AI_NUMERICHOST | socket.AI_CANONNAME  # these calls are not for connecting

_lock = threading.Lock()
_lookups: dict[str, Lookup] = {}
_last_answers: dict[str, list[str]] = {}  # the oldest first


def install() -> None:
    """Use this resolver in the whole process. Database drivers and cloud libraries accept none as an argument."""
    socket.getaddrinfo = getaddrinfo


def getaddrinfo(host: Any, port: Any, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> list[Any]:
    """Like ``socket.getaddrinfo``."""
    if not needs_lookup(host, flags):
        return _system_getaddrinfo(host, port, family, type, proto, flags)
    lookup = look_up(host)
    wait([lookup.answer], lookup.seconds_to_wait)
    return lookup.results(port, family, type, proto, flags)


def needs_lookup(host: object, flags: int = 0) -> bool:
    """Return whether ``host`` is a name to connect to, rather than an IP address."""
    if not host or not isinstance(host, str) or flags & _SYSTEM_FLAGS:
        return False
    try:
        ip_address(host)
    except ValueError:
        return True
    return False


def look_up(name: str) -> Lookup:
    """Return the lookup of ``name`` that is in progress, or start one."""
    name = name.lower()
    with _lock:
        if (lookup := _lookups.get(name)) is None:
            lookup = Lookup(_last_answers.get(name, []))
            if len(_lookups) < _MAX_NAMES:
                # A lookup cannot be interrupted, so an executor's thread would delay the exit of the process.
                threading.Thread(target=_run_lookup, args=(name, lookup), name="resolver", daemon=True).start()
                _lookups[name] = lookup
            else:
                lookup.answer.set_result(socket.gaierror(socket.EAI_AGAIN, "Too many name lookups are in progress"))
    return lookup


class Lookup:
    """One lookup of a name. ``answer`` gets its IP addresses, or the error as a value."""

    def __init__(self, last_answer: list[str]) -> None:
        self._last_answer, self._started_at = last_answer, monotonic()
        self.answer: Future[list[str] | Exception] = Future()
        self.answer.set_running_or_notify_cancel()  # so that no waiter can cancel it

    @property
    def seconds_to_wait(self) -> float | None:
        """How long to wait for ``answer`` before calling ``results``. None means without a limit."""
        return max(self._started_at + _USE_LAST_ANSWER_AFTER_SECONDS - monotonic(), 0) if self._last_answer else None

    def results(self, port: Any, family: int, type: int, proto: int, flags: int) -> list[Any]:
        """Return the addresses in the format of ``socket.getaddrinfo``, or raise its error. This does not block."""
        answer = self.answer.result() if self.answer.done() else self._last_answer
        if isinstance(answer, Exception):
            if _is_no_such_name(answer) or not self._last_answer:
                raise copy(answer)  # each caller needs its own traceback
            answer = self._last_answer
        results: list[Any] = []
        for address in answer:
            with suppress(socket.gaierror):  # the caller wants another address family
                results += _system_getaddrinfo(address, port, family, type, proto, flags | socket.AI_NUMERICHOST)
        if not results:
            raise socket.gaierror(socket.EAI_NONAME, "No usable address associated with hostname")
        return results


def _run_lookup(name: str, lookup: Lookup) -> None:
    answer: list[str] | Exception
    try:
        answer = [_with_zone(address) for *_, address in _system_getaddrinfo(name, None, 0, socket.SOCK_STREAM)]
    except Exception as error:  # also UnicodeError, for an invalid name
        answer = copy(error)  # without the traceback, which would form a reference cycle
    with _lock:
        del _lookups[name]
        if isinstance(answer, list):
            _last_answers.pop(name, None)
            _last_answers[name] = answer
            if len(_last_answers) > _MAX_NAMES:
                del _last_answers[next(iter(_last_answers))]
        elif _is_no_such_name(answer):
            _last_answers.pop(name, None)
    lookup.answer.set_result(answer)


def _with_zone(address: Any) -> str:
    """Return the IP address of a socket address. A link-local IPv6 address is unusable without its zone."""
    return f"{address[0]}%{address[3]}" if len(address) == 4 and address[3] else str(address[0])


def _is_no_such_name(error: Exception) -> bool:
    return isinstance(error, socket.gaierror) and error.errno in _NO_SUCH_NAME
