"""TLS connections on which the server asks for a client certificate, and accepts any: the auth method verifies it.

The handshake proves that the client has the key of its certificate. It does not check who has signed it. Python's
``ssl`` cannot do this: it refuses the connection if it cannot verify the certificate. These connections therefore use
pyOpenSSL, with the interface of ``ssl.SSLObject`` that event loops need. Each request takes 25 microseconds longer.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, TypeVar

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from OpenSSL import SSL, crypto

from . import key_exchange

T = TypeVar("T")

_AT_A_TIME = 32 << 10  # bytes; larger buffers are slower to allocate
_HEADER, _LONGEST_RECORD = 5, 16 << 10  # bytes; the second is that of the content
_PROTOCOL = b"http/1.1"
_OPTIONS = SSL.OP_NO_RENEGOTIATION | SSL.OP_NO_COMPRESSION | SSL.OP_CIPHER_SERVER_PREFERENCE
_OPTIONS |= SSL.OP_NO_TICKET  # a session that is resumed from a ticket lacks the client's CAs


class ClientCertificateContext(ssl.SSLContext):
    """Accepts connections like ``like``, and asks for client certificates."""

    own: SSL.Context

    @classmethod
    def create(
        cls, like: ssl.SSLContext, certificates: bytes, key: bytes, groups: Sequence[str] = (), *, asks: bool = True
    ) -> ClientCertificateContext:
        """``certificates`` and ``key`` are those that ``like`` has loaded (PEM). ``groups`` restricts the key exchange.
        Without ``asks``, that is its only purpose, and clients are not asked for certificates."""
        own = SSL.Context(SSL.TLS_SERVER_METHOD)
        if groups and not key_exchange.offer(own, groups):
            raise ValueError(f"OpenSSL does not support {', '.join(groups)}")
        own.set_min_proto_version(like.minimum_version)
        own.set_max_proto_version(like.maximum_version)
        own.set_options(_OPTIONS)
        own.set_session_cache_mode(SSL.SESS_CACHE_OFF)
        names = (str(each["name"]) for each in like.get_ciphers())
        if older := [name for name in names if not name.startswith("TLS_")]:
            own.set_cipher_list(":".join(older).encode())
        own.set_alpn_select_callback(
            lambda _, offered: _PROTOCOL if _PROTOCOL in offered else SSL.NO_OVERLAPPING_PROTOCOLS
        )
        first, *others = x509.load_pem_x509_certificates(certificates)
        own.use_certificate(first)
        for each in others:
            own.add_extra_chain_cert(each)
        own.use_privatekey(crypto.load_privatekey(crypto.FILETYPE_PEM, key).to_cryptography_key())  # type: ignore[arg-type]
        own.check_privatekey()
        if asks:
            own.set_verify(SSL.VERIFY_PEER, lambda *_: True)
        made = cls(ssl.PROTOCOL_TLS_SERVER)
        made.own = own
        return made

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *_: Any, **__: Any) -> Any:
        return ClientCertificateConnection(self, incoming, outgoing)


class ClientCertificateConnection:
    """What event loops use of ``ssl.SSLObject``, for one connection.

    OpenSSL gets one complete record at a time (RFC 8446, section 5.1), so that it is known whether there is more to
    read. Reading until that fails took 20 microseconds more for each request.
    """

    def __init__(self, context: ClientCertificateContext, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO) -> None:
        self.context = context
        self._incoming, self._outgoing = incoming, outgoing
        self._records, self._place = b"", 0  # what has arrived, and where the next record begins
        self._tls = SSL.Connection(context.own)
        self._tls.set_accept_state()

    def certificates(self) -> Sequence[bytes]:
        """The certificates that the client has sent (DER), its own first. Nothing about them was verified, except that
        the client has the key of the first."""
        own = self._tls.get_peer_certificate(as_cryptography=True)
        if own is None:
            return ()
        others = self._tls.get_peer_cert_chain(as_cryptography=True) or ()
        return [each.public_bytes(Encoding.DER) for each in (own, *(each for each in others if each != own))]

    def do_handshake(self) -> None:
        try:
            self._run(self._tls.do_handshake)
        finally:
            self._send()

    def read(self, length: int = 1024, buffer: Any = None) -> Any:
        length = min(length, _LONGEST_RECORD)
        if not (self._tls.pending() or self._feed()):
            raise ssl.SSLWantReadError
        return self._run(self._tls.recv, length) if buffer is None else self._run(self._tls.recv_into, buffer, length)

    def write(self, data: bytes) -> int:
        written = self._run(self._tls.send, data)
        self._send()
        return written

    def pending(self) -> int:
        """At least 1 if there is something to read."""
        return self._tls.pending() or int(self._end_of_next() > 0)

    def unwrap(self) -> None:
        both = self._run(self._tls.shutdown)
        self._send()
        while not both:
            if not self._feed():
                raise ssl.SSLWantReadError
            both = self._run(self._tls.shutdown)

    def getpeercert(self, binary_form: bool = False) -> None:
        """For the event loop, which does not need it. Use ``certificates``."""

    def cipher(self) -> tuple[str, str, int] | None:
        name, version, bits = self._tls.get_cipher_name(), self._tls.get_cipher_version(), self._tls.get_cipher_bits()
        return None if name is None else (name, version or "", bits or 0)

    def compression(self) -> None: ...

    def _run(self, step: Callable[..., T], *arguments: Any) -> T:
        """Call a method of the connection, with further records if it needs them. Raises the exceptions of ``ssl``."""
        while True:
            try:
                return step(*arguments)
            except SSL.WantReadError:
                if not self._feed():
                    raise ssl.SSLWantReadError from None
            except SSL.ZeroReturnError:
                raise ssl.SSLZeroReturnError from None
            except SSL.SysCallError:
                raise ssl.SSLEOFError(ssl.SSL_ERROR_EOF, "the connection was closed") from None
            except SSL.Error as error:
                self._send()  # an alert
                reasons = [str(each[-1]) for each in error.args[0]] if error.args else []
                raise ssl.SSLError(ssl.SSL_ERROR_SSL, "; ".join(reasons) or "unknown") from None

    def _feed(self) -> bool:
        """Give OpenSSL the next record. Returns False if there is no complete one."""
        if self._incoming.pending:
            self._records, self._place = self._records[self._place :] + self._incoming.read(), 0
        end = self._end_of_next()
        if end:
            self._tls.bio_write(self._records[self._place : end])
            self._place = end
        return end > 0

    def _end_of_next(self) -> int:
        """Where the next record ends in what has arrived; 0 if it is not complete."""
        start, size = self._place, len(self._records)
        if size < start + _HEADER:
            return 0
        end = start + _HEADER + int.from_bytes(self._records[start + 3 : start + _HEADER])
        return end if end <= size else 0

    def _send(self) -> None:
        """Give the event loop what is to be sent."""
        with suppress(SSL.WantReadError):
            while len(data := self._tls.bio_read(_AT_A_TIME)) == _AT_A_TIME:
                self._outgoing.write(data)
            self._outgoing.write(data)
