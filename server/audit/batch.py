"""Formats for batches of entries that are sent to a collector."""

import hashlib
import logging
import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, override

import orjson

from ...common.clock import rfc3339, system_time

_log = logging.getLogger(__name__)

RETRYABLE_STATUSES: Final = frozenset({408, 425, 429, 500, 502, 503, 504})
"""Status codes after which a request can be retried."""
_CREATE_ACTION: Final = b'{"create":{"_id":"%b"}}\n{"@timestamp":%b,"event":%b%b'
"""Data streams only support this action, and require this field."""
_STATUS_CONFLICT: Final = 409  # the document already exists: it was sent again because a response was lost
_EMPTY_EVENT: Final = orjson.dumps({"original": "", "reason": ""})
_TIME: Final = re.compile(rb'\{"time":("[^"]+")')
_MAX_REASON_LENGTH: Final = 1000


class EntryRejected(OSError):
    """The collector permanently rejected an entry, so retrying is pointless."""


class JsonLinesBatch:
    """A batch of JSON lines that the collector accepts or rejects as a whole. ``pending`` holds the unaccepted
    entries.
    """

    def __init__(self, entries: Sequence[bytes]) -> None:
        self.pending = entries

    def body(self) -> bytes:
        """Return the HTTP request body for the pending entries."""
        return b"".join(self.pending)

    def handle_response(self, response: bytes) -> str:
        """Process the body of a 2xx response, and remove the accepted entries from ``pending``.

        Returns the reason if the remaining entries must be retried after a backoff, and otherwise an empty string.
        Raises EntryRejected if an entry can never be delivered.
        """
        self.pending = ()
        return ""


class SplunkBatch(JsonLinesBatch):
    """A batch in the format of Splunk's HTTP Event Collector."""

    @override
    def body(self) -> bytes:
        """Return the HTTP request body, with each pending entry wrapped in a Splunk event."""
        return b"".join(
            [b'{"source":"caveau","sourcetype":"_json","event":%b}\n' % entry[:-1] for entry in self.pending]
        )


class ElasticsearchBatch(JsonLinesBatch):
    """A batch for the bulk API of Elasticsearch and OpenSearch, which can reject individual documents.

    A document is rejected permanently if its fields do not match the index mapping, for example text in a numeric
    field. It is then resent as one string in ``event.original``, with the reason in ``event.reason``. Every document
    has these two fields, so that they exist in each index before it reaches its field limit.
    """

    def __init__(self, entries: Sequence[bytes]) -> None:
        super().__init__(entries)
        self._rejections: dict[bytes, str] = {}  # entries that are sent as text, with the reason

    @override
    def body(self) -> bytes:
        return b"".join([_format_create_action(entry, self._rejections.get(entry)) for entry in self.pending])

    @override
    def handle_response(self, response: bytes) -> str:
        """Process a bulk response, keeping only the failed entries pending. Returns the reason to back off before a
        retry, or an empty string.

        A rejected entry is resent as plain text. Raises EntryRejected if it is rejected again.
        """
        retry_reason, pending = "", []
        for entry, result in zip(self.pending, _parse_results(response, len(self.pending)), strict=True):
            if result.status < 300 or result.status == _STATUS_CONFLICT:
                continue
            pending.append(entry)
            if result.status in RETRYABLE_STATUSES:
                retry_reason = f"the collector returned status {result.status} for some entries"
            elif entry not in self._rejections:
                self._rejections[entry] = result.reason
            else:
                _log.error(
                    "the collector rejected an audit entry, even as plain text: %s: %s", result.kind, result.reason
                )
                raise EntryRejected(f"the collector rejected an entry: {result.kind or result.status}")
        self.pending = pending
        return retry_reason


class _Result(NamedTuple):
    """The result for a document. ``kind`` and ``reason`` describe its error."""

    status: int
    kind: str = ""
    reason: str = ""


def _parse_results(response: bytes, count: int) -> list[_Result]:
    """Parse a bulk API response into ``count`` per-document results. Raises EntryRejected if they are missing."""
    try:
        parsed: Any = orjson.loads(response)
        if parsed.get("errors") is not True:
            return [_Result(200)] * count
        results = [_parse_result(outcome) for item in parsed["items"] for outcome in item.values()]
        if len(results) == count:
            return results
    except AttributeError, KeyError, TypeError, ValueError:
        pass
    raise EntryRejected(
        "the collector's response does not show which entries it accepted: check that the URI points to a bulk API"
    )


def _parse_result(item: dict[str, Any]) -> _Result:
    """Extract the status and the error from one item of a bulk API response."""
    error = item.get("error") or {}
    reasons = [str(cause["reason"]) for cause in (error, error.get("caused_by") or {}) if cause.get("reason")]
    return _Result(item["status"], str(error.get("type", "")), ": ".join(reasons)[:_MAX_REASON_LENGTH])


def _format_create_action(entry: bytes, rejection: str | None) -> bytes:
    """Return the bulk API lines that create a document. If ``rejection`` is set, the entry is sent as text with that
    reason.
    """
    document_id = hashlib.blake2b(entry, digest_size=16).hexdigest().encode()
    match = _TIME.match(entry)
    timestamp = match[1] if match else orjson.dumps(rfc3339(system_time()))
    if rejection is None:
        return _CREATE_ACTION % (document_id, timestamp, _EMPTY_EVENT, b"," + entry[1:])
    text = {"original": entry.decode("utf-8", "replace").rstrip("\n"), "reason": rejection}
    return _CREATE_ACTION % (document_id, timestamp, orjson.dumps(text), b"}\n")
