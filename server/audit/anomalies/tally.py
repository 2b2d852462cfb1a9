"""Buffers counts of completed requests until the anomaly detector processes them."""

from collections.abc import Iterator
from typing import Final

from ....common.errors import PermissionDenied
from ...access.tokens.tokens import TokenEntry
from ...mounts.layout import Namespace
from ..record import Record
from .access import Access, format_client_name, is_failed_login

_MAX_ENTRIES: Final = 20_000
_MAX_PATH_LENGTH: Final = 500
_OTHER, _READ, _LOGIN, _DENIED = range(4)


class RequestTally:
    """Counts completed requests. Identical requests share a counter, because ``record`` runs for every request.

    ``missed`` is the number of requests that were dropped because the buffer was full.
    """

    def __init__(self) -> None:
        self.missed = 0
        self._counts: dict[tuple[int, str, str, str, int], int] = {}
        self._details: dict[tuple[int, str, str, str, int], tuple[TokenEntry | None, Namespace, str]] = {}

    def record(self, record: Record) -> None:
        """Count a completed request, classified as a read, a login, a denial or other."""
        request, token, response = record.request, record.token, record.response
        result = _OTHER
        if response is None:
            if is_failed_login(request.path, has_token=token is not None):
                token, result = token if token and token.entity_id else None, _DENIED  # as in ``parse``
            elif isinstance(record.error, PermissionDenied):
                result = _DENIED
        elif record.issued_token is not None and record.is_login:
            token, result = record.issued_token, _LOGIN
        elif record.op == "read" and (response.data or response.wrap_info) and (response.status or 200) < 400:
            result = _OTHER if record.awaits_approval else _READ
        key = id(token), record.op, request.path[:_MAX_PATH_LENGTH], request.remote_address, result
        if (count := self._counts.get(key)) is not None:
            self._counts[key] = count + 1
        elif len(self._counts) < _MAX_ENTRIES:
            self._counts[key] = 1
            # The tally outlives a seal. The mount itself would keep its engine and the cache of decrypted entries.
            self._details[key] = token, record.namespace, "" if record.mount is None else record.mount.point
        else:
            self.missed += 1

    def drain(self, now: float) -> Iterator[tuple[Access, int]]:
        """Yield and reset the count of each distinct request since the last call. ``now`` is used as their time."""
        counts, self._counts = self._counts, {}
        details, self._details = self._details, {}
        for key, count in counts.items():
            _, operation, path, address, result = key
            token, namespace, mount_point = details[key]
            name = (
                ""
                if token is None
                else format_client_name(token.display_name, token.policies, token.entity_id, token.meta)
            )
            access = Access(
                now,
                "" if token is None else token.entity_id,
                name,
                operation,
                namespace.path,
                path,
                mount_point,
                address,
                login=result == _LOGIN,
                refused=result == _DENIED,
                read=result == _READ,
            )
            yield access, count
