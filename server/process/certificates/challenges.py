"""Responds to ACME challenges of type http-01 (RFC 8555, section 8.3) or tls-alpn-01 (RFC 8737).

http-01 needs a separate port, which is open only while a certificate is being requested. tls-alpn-01 uses the listener
itself.
"""

import asyncio
import contextlib
import datetime
import hashlib
import logging
import ssl
from collections.abc import AsyncIterator, Mapping
from typing import Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from ....common.clock import system_datetime
from ....common.errors import InvalidRequest
from ....common.trust import load_certificate_chain
from ....framework.tls.certificates import alternative_names, builder, key_pem, new_key
from ...http.listeners import Listener

_log = logging.getLogger("caveau.server.certificates.challenges")
_ALPN = "acme-tls/1"
_ACME_IDENTIFIER = x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31")
_CHALLENGE_PATH = "/.well-known/acme-challenge/"
_REQUEST_TIMEOUT_SECONDS = 10.0  # timeout of a request
_DAY = datetime.timedelta(days=1)


class ChallengeSolver:
    """Serves the ACME challenge responses for a listener's names. Create it with ``open``."""

    def __init__(self, listener: Listener, kinds: list[str], *, http: bool) -> None:
        self._kinds = kinds
        self._listener = listener
        self._http = http
        self._tls = not listener.config.tls_acme_disable_alpn_challenge
        self._key_authorizations: dict[str, str] = {}

    @classmethod
    @contextlib.asynccontextmanager
    async def open(cls, listener: Listener, kinds: list[str]) -> AsyncIterator[Self]:
        """Serve challenge responses until the block exits. http-01 is skipped if its port cannot be opened.

        ``kinds`` has the challenge types in order of preference, and is reordered by ``demote``.
        """
        config, server, self = listener.config, None, cls(listener, kinds, http=False)
        if not config.tls_acme_disable_http_challenge:
            host, port = config.tls_acme_challenge_host or None, config.tls_acme_http_challenge_port
            try:
                server = await asyncio.start_server(self._serve_http_challenge, host, port)
                self._http = True
            except OSError as error:
                _log.info("port %d cannot be opened for http-01: %s", port, error.strerror or error)
        try:
            yield self
        finally:
            listener.acme_challenge_context = None
            if server is not None:
                server.close()

    async def provision(self, challenges: Mapping[str, str], name: str, thumbprint: str) -> str:
        """Provision the response to one of the challenges for ``name``, and return the type of that challenge.

        ``challenges`` maps each offered type to its token. Raises InvalidRequest if none of them can be served.
        """
        for kind in filter(challenges.get, self._kinds):
            key_authorization = f"{challenges[kind]}.{thumbprint}"
            if kind == "http-01" and self._http:
                self._key_authorizations[f"{_CHALLENGE_PATH}{challenges[kind]}"] = key_authorization
                return kind
            if kind == "tls-alpn-01" and self._tls:
                digest = hashlib.sha256(key_authorization.encode()).digest()
                self._listener.acme_challenge_context = await asyncio.to_thread(_create_alpn_context, name, digest)
                return kind
        raise InvalidRequest(
            f"cannot validate {name}: the ACME server offers {', '.join(challenges)}; http-01 requires "
            f"port {self._listener.config.tls_acme_http_challenge_port}, and tls-alpn-01 requires port "
            "443 to be routed to the listener"
        )

    def demote(self, kind: str) -> None:
        """Prefer another challenge type in the next order. A port that can be opened may still be unreachable."""
        self._kinds.sort(key=lambda other: other == kind)

    async def _serve_http_challenge(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one http-01 request with the key authorization for its path, or with 404."""
        with contextlib.suppress(OSError, EOFError, TimeoutError, asyncio.LimitOverrunError, ValueError):
            async with asyncio.timeout(_REQUEST_TIMEOUT_SECONDS):
                line, _, _ = (await reader.readuntil(b"\r\n\r\n")).partition(b"\r\n")
                path = line.decode("ascii").partition(" ")[2].partition(" ")[0]
                text = self._key_authorizations.get(path, "")
                head = f"HTTP/1.1 {'200 OK' if text else '404 Not Found'}\r\nContent-Type: application/octet-stream\r\n"
                writer.write(f"{head}Content-Length: {len(text)}\r\nConnection: close\r\n\r\n{text}".encode())
                await writer.drain()
        writer.close()


def _create_alpn_context(name: str, digest: bytes) -> ssl.SSLContext:
    """Create a TLS context with the validation certificate for tls-alpn-01 (RFC 8737, section 3)."""
    key, now, subject = new_key(), system_datetime(), x509.Name([])
    certificate = (
        builder(subject, subject, key.public_key(), now - _DAY, now + _DAY)
        .add_extension(alternative_names([name]), critical=True)
        .add_extension(x509.UnrecognizedExtension(_ACME_IDENTIFIER, b"\x04\x20" + digest), critical=True)
        .sign(key, hashes.SHA256())
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_alpn_protocols([_ALPN])
    load_certificate_chain(context, certificate.public_bytes(Encoding.PEM) + key_pem(key))
    return context
