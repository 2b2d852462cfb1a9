"""``http``: sends batches of entries to a collector, as JSON lines or in Splunk's or Elasticsearch's format."""

import contextlib
import http.client
import ssl
import threading
import time
import urllib.parse
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from typing import Any, Final, Self

import orjson

from ...common.backoff import Backoff
from ...common.errors import InvalidRequest
from ...common.http_connection import Connection
from ...common.proxies import parse_proxy, supported_proxy
from ...common.records import record_class
from ...common.trust import client_context, read_certificates
from ...framework.clients.http_client import USER_AGENT
from .batch import RETRYABLE_STATUSES, ElasticsearchBatch, EntryRejected, JsonLinesBatch, SplunkBatch
from .options import Options

_BATCH_FORMATS: Final = {"json": JsonLinesBatch, "splunk": SplunkBatch, "elasticsearch": ElasticsearchBatch}
_DELIVERY_TIMEOUT_SECONDS: Final = 3.5  # for a group, including retries; shorter than the channel's timeout
_INITIAL_BACKOFF_SECONDS: Final = 0.1
_MAX_RESPONSE_BYTES: Final = 16 << 20  # a bulk API returns a few hundred bytes per entry


@record_class(eq=False)
class HttpDevice:
    """Posts entries to ``uri``, and retries with exponential backoff while the collector is unavailable."""

    _uri: urllib.parse.SplitResult
    _headers: Mapping[str, str]
    _batch_class: type[JsonLinesBatch]
    _batch_bytes: int
    _timeout: float
    _context: ssl.SSLContext | None
    _connection: Connection | None = None
    _closing: threading.Event = field(default_factory=threading.Event)

    @classmethod
    def from_options(cls, options: Options) -> Self:
        """Create a device from its audit options, without connecting. Raises InvalidRequest if one is invalid."""
        uri = urllib.parse.urlsplit(options.text("uri", None))
        headers = _parse_headers(options.text("headers"))
        body = options.text("body", "json", choices=tuple(_BATCH_FORMATS))
        if options.text("format").lower() == "jsonx":
            raise InvalidRequest("http audit devices only send JSON: remove format=jsonx")
        batch = options.unsigned_int("batch_bytes", 1 << 20)
        seconds = options.seconds("timeout", 2.0, least=0.001, most=3.0)
        ca_file = options.text("tls_ca_file")
        options.finish()
        try:
            ok = uri.scheme in ("http", "https") and uri.hostname and uri.port != 0
        except ValueError:
            ok = None
        if not ok or uri.username is not None:
            raise InvalidRequest(
                "uri must have the form http://HOST[:PORT]/PATH or https://...; put credentials in headers"
            )
        context = None
        if uri.scheme == "https":
            try:
                context = client_context(read_certificates(ca_file) if ca_file else "")
            except OSError, ValueError:
                raise InvalidRequest("tls_ca_file has no valid certificates") from None
        headers = {"Content-Type": "application/json" if body == "splunk" else "application/x-ndjson"} | headers
        if "user-agent" not in map(str.lower, headers):
            headers["User-Agent"] = USER_AGENT
        return cls(uri, headers, _BATCH_FORMATS[body], batch, seconds, context)

    def start_networking(self) -> None:
        """Close the current connection, so that the next write reconnects."""
        self.close_connection()

    def write(self, entries: Sequence[bytes]) -> None:
        """Post the audit entries to the collector in batches, blocking until they are accepted. All batches share one
        delivery timeout.
        """
        deadline = time.monotonic() + _DELIVERY_TIMEOUT_SECONDS
        for batch in self._split_batches(entries):
            self._deliver(batch, deadline)

    def _split_batches(self, entries: Sequence[bytes]) -> Iterator[JsonLinesBatch]:
        """Split entries into batches of at most ``batch_bytes``. A larger entry gets a batch of its own."""
        batch: list[bytes] = []
        size = 0
        for entry in entries:
            if batch and size + len(entry) > self._batch_bytes:
                yield self._batch_class(batch)
                batch, size = [], 0
            batch.append(entry)
            size += len(entry)
        yield self._batch_class(batch)

    def _deliver(self, batch: JsonLinesBatch, deadline: float) -> None:
        """Send a batch, retrying until all of it is accepted. Raises OSError if it is rejected or ``deadline`` would
        pass.
        """
        backoff, failures = Backoff(_INITIAL_BACKOFF_SECONDS, _DELIVERY_TIMEOUT_SECONDS), 0
        while batch.pending:
            retry_after = ""
            try:
                status, retry_after, response_body = self._post(batch.body())
            except (OSError, http.client.HTTPException) as failure:
                self.close_connection()
                problem = getattr(failure, "strerror", None) or str(failure) or type(failure).__name__
            else:
                if 200 <= status < 300:
                    problem = batch.handle_response(response_body)
                elif status in RETRYABLE_STATUSES:
                    problem = f"the collector returned status {status}"
                elif status == 413 and len(batch.pending) > 1:  # a proxy has a lower limit than batch_bytes
                    half = len(batch.pending) // 2
                    self._deliver(self._batch_class(batch.pending[:half]), deadline)
                    batch, problem = self._batch_class(batch.pending[half:]), ""
                else:
                    raise EntryRejected(f"the collector returned status {status}")
            if problem:
                failures += 1
                wait = backoff.delay(failures, retry_after)
                if time.monotonic() + wait >= deadline or self._closing.wait(wait):
                    raise OSError(problem)

    def _post(self, body: bytes) -> tuple[int, str, bytes]:
        """Post ``body`` and return the response's status, its Retry-After header, and its body."""
        connection = self._connection or self._connect()
        target = urllib.parse.urlunsplit(("", "", self._uri.path or "/", self._uri.query, ""))
        connection.request("POST", target, body, self._headers)
        response = connection.getresponse()
        text = response.read(_MAX_RESPONSE_BYTES)
        if not response.isclosed():
            self.close_connection()  # the response is too long
        return response.status, response.getheader("Retry-After", ""), text

    def _connect(self) -> Connection:
        """Create, store and return an HTTP connection object. The socket is opened by the first request."""
        uri = self._uri
        proxy = parse_proxy(supported_proxy(uri.geturl(), by_default=False, supports_tls=False))
        self._connection = Connection(
            uri.scheme, uri.hostname or "", uri.port, self._timeout, tls=self._context, proxy=proxy
        )
        return self._connection

    def close_connection(self) -> None:
        """Close the connection to the collector, ignoring errors. The device remains usable."""
        if self._connection is not None:
            with contextlib.suppress(OSError):
                self._connection.close()
            self._connection = None

    def close(self) -> None:
        """Shut down the device: stop retrying deliveries, and close the connection to the collector."""
        self._closing.set()
        self.close_connection()


def _parse_headers(text: str) -> dict[str, str]:
    """Parse a JSON object of header names, each with a value or a list of values."""
    if not text:
        return {}
    try:
        parsed: Any = orjson.loads(text)
        pairs = {name: [value] if isinstance(value, str) else list(value) for name, value in parsed.items()}
        headers = {name: ", ".join(values) for name, values in pairs.items() if values}
        for name, value in headers.items():
            if not name.isascii() or not value.isascii() or not (name + value).isprintable() or ":" in name:
                raise ValueError
    except ValueError, AttributeError, TypeError:
        raise InvalidRequest('headers must be a JSON object such as {"Authorization": "Splunk TOKEN"}') from None
    return headers
