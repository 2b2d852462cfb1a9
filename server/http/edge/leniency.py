"""Makes a dev server log each request that it accepts and Vault would reject. See ``framework/leniency.py``."""

import logging
import re
import sys
from collections.abc import Awaitable, Callable
from urllib.parse import unquote

from ....framework.leniency import COMPOSED_HEADER, MISSING_ROUTE, collect_reasons, vault_would_reject
from ....framework.vault_types import duration_problem
from ....framework.wire import parse_bool
from ..http_request import HttpRequest
from ..response import HttpResponse

_log = logging.getLogger("caveau.server.dev")

AnyHandler = Callable[..., Awaitable[HttpResponse]]
"""It takes an ``HttpRequest``, and the ID of the request if that was forwarded."""

_MAX_PATH_LENGTH = 256
_MAX_REPORTED_LINES = 100
_MAX_PIPED_LENGTH = 8000  # characters; a pipe holds 64 KiB, and each line also has a prefix
_BROKEN_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")
_REKEY_PATHS = ("/v1/sys/rekey/init", "/v1/sys/rekey-recovery-key/init")
_PATHS_WITHOUT_OPTIONS = re.compile(r"/v1/sys/(health|init|leader|seal-status|unseal)")
"""Vault serves these without reading its request headers."""
_CREDENTIAL_IN_PATH = re.compile(r"(auth/+token/+(?:lookup|renew|revoke)[\w-]*/+|(?=\b(?:hv[sbr]|[sb])\.[\w-]{20})).+")


class Report:
    """The lines that a test fixture has not fetched yet. They are only kept with ``-dev-control``."""

    def __init__(self) -> None:
        self.is_enabled = False
        self._piped_length = 0
        self._lines: dict[str, str] = {}  # by what makes a line a repetition

    def add(self, request: str, reasons: list[str]) -> None:
        """Log a request and keep its line. A test that uses a missing route many times gets only one line for it."""
        line = f"Vault would reject {request}: {'; '.join(reasons)}"
        key = reasons[0] if len(reasons) == 1 and reasons[0].startswith(MISSING_ROUTE) else line
        if key == line or key not in self._lines:
            self._write(line)
        if self.is_enabled and len(self._lines) < _MAX_REPORTED_LINES:
            self._lines.setdefault(key, line)

    def _write(self, line: str) -> None:
        """Log a line. A program that starts the server may never read its pipe, which would block it once full."""
        if self._piped_length > _MAX_PIPED_LENGTH:
            return
        _log.warning("%s", line)
        if not (self.is_enabled or sys.stderr.isatty() or sys.stderr.seekable()):  # The fixtures read their pipe.
            self._piped_length += len(line)
            if self._piped_length > _MAX_PIPED_LENGTH:
                _log.warning("further such lines are omitted, because the log is a pipe: redirect it to a file")

    def take(self) -> list[str]:
        """Return the lines, and forget them."""
        lines, self._lines = self._lines, {}
        return list(lines.values())


report = Report()
"""Like the log, the report belongs to the process, which can have three nodes."""


def compare_with_vault(inner: AnyHandler, *, is_forwarded: bool = False) -> AnyHandler:
    """Wrap a handler so that it reports what Vault would reject. The node that forwards a request checks its head."""

    async def handle(request: HttpRequest, *request_id: str) -> HttpResponse:
        if request.headers.get(COMPOSED_HEADER) == "true" or not request.raw_path.lstrip("/").startswith("v1/"):
            return await inner(request, *request_id)
        path = request.raw_path.partition("?")[0]
        with collect_reasons() as reasons:
            if not is_forwarded:
                _check_head(request, path)
            response = await inner(request, *request_id)
        if reasons and response.status < 400:  # a test notices an error without help
            shown_path = _CREDENTIAL_IN_PATH.sub(r"\1...", path.removeprefix("/v1/"))[:_MAX_PATH_LENGTH]
            report.add(f"{request.method} {shown_path.encode('unicode_escape').decode()}", reasons)
        return response

    return handle


def _check_head(request: HttpRequest, path: str) -> None:
    """Check the path and the headers here, because the edge caches its parse of them."""
    decoded_path = unquote(path)
    if {"", ".", ".."} & set(decoded_path.removesuffix("/").split("/")[1:]) and "/ocsp/" not in path:
        vault_would_reject("the path contains //, /./ or /../")
    vault_would_reject("the path has a % that is not an escape", when=bool(_BROKEN_ESCAPE.search(path)))
    if request.method == "DELETE" and decoded_path in _REKEY_PATHS:
        has_body = request.headers.get("Content-Length", "0") != "0" or "Transfer-Encoding" in request.headers
        vault_would_reject("canceling a rekey needs a JSON body", when=not has_body)
    if _PATHS_WITHOUT_OPTIONS.fullmatch(decoded_path):
        return
    headers = request.headers
    if problem := duration_problem(headers.get("X-Vault-Wrap-TTL", "")):
        vault_would_reject(f"the header X-Vault-Wrap-TTL {problem}")
    if headers.get("Authorization", "").lower().startswith("bearer ") and not headers.get("X-Vault-Token"):
        is_misspelled = not headers["Authorization"].startswith("Bearer ")
        vault_would_reject("the scheme in the header Authorization must be spelled Bearer", when=is_misspelled)
    if headers.get("X-Vault-Inconsistent") == "forward-active-node":
        vault_would_reject("forwarding with the header X-Vault-Inconsistent is disabled by default")
    if any(value.startswith(":") for value in headers.getall("X-Vault-MFA", ())):
        vault_would_reject("the header X-Vault-MFA must begin with the name or ID of a method")
    try:
        parse_bool(headers.get("X-Vault-Policy-Override", ""))
    except ValueError:
        vault_would_reject("the header X-Vault-Policy-Override must be true or false")
