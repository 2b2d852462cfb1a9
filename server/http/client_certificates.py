"""TLS connections that request a client certificate and accept any, leaving verification to the auth method.

The handshake proves that the client holds the certificate's key, but does not check the issuer. Python's ``ssl`` cannot
do this, because it rejects a certificate that it cannot verify. These connections therefore use pyOpenSSL, behind the
part of the ``ssl.SSLObject`` interface that event loops need. Each request takes 25 microseconds longer.
"""

import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, override

from cryptography import x509
from OpenSSL import SSL, crypto

from . import key_exchange

_BIO_READ_BYTES = 32 << 10  # larger buffers are slower to allocate
_RECORD_HEADER_BYTES, _MAX_RECORD_BYTES = 5, 16 << 10  # the maximum applies to the record's content
_ALPN_PROTOCOL = b"http/1.1"
_OPTIONS = SSL.OP_NO_RENEGOTIATION | SSL.OP_NO_COMPRESSION | SSL.OP_CIPHER_SERVER_PREFERENCE
_OPTIONS |= SSL.OP_NO_TICKET  # a session that is resumed from a ticket lacks the client's CAs


class ClientCertificateContext(ssl.SSLContext):
    """An ``ssl.SSLContext`` stand-in whose connections use pyOpenSSL and request client certificates."""

    openssl_context: SSL.Context

    @classmethod
    def create(
        cls,
        template: ssl.SSLContext,
        certificates: bytes,
        key: bytes,
        groups: Sequence[str] = (),
        *,
        request_certificate: bool = True,
    ) -> ClientCertificateContext:
        """Create a context with the protocol versions and ciphers of ``template``.

        ``certificates`` and ``key`` are the PEM data that ``template`` has loaded. ``groups`` restricts the key
        exchange. If ``request_certificate`` is false, that restriction is the context's only purpose.
        """
        openssl_context = SSL.Context(SSL.TLS_SERVER_METHOD)
        if groups and not key_exchange.set_groups(openssl_context, groups):
            raise ValueError(f"OpenSSL does not support {', '.join(groups)}")
        openssl_context.set_min_proto_version(template.minimum_version)
        openssl_context.set_max_proto_version(template.maximum_version)
        openssl_context.set_options(_OPTIONS)
        openssl_context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
        names = (str(cipher["name"]) for cipher in template.get_ciphers())
        if tls12_ciphers := [name for name in names if not name.startswith("TLS_")]:
            openssl_context.set_cipher_list(":".join(tls12_ciphers).encode())
        openssl_context.set_alpn_select_callback(
            lambda _, offered: _ALPN_PROTOCOL if _ALPN_PROTOCOL in offered else SSL.NO_OVERLAPPING_PROTOCOLS
        )
        leaf, *chain = x509.load_pem_x509_certificates(certificates)
        openssl_context.use_certificate(leaf)
        for certificate in chain:
            openssl_context.add_extra_chain_cert(certificate)
        openssl_context.use_privatekey(crypto.load_privatekey(crypto.FILETYPE_PEM, key).to_cryptography_key())  # type: ignore[arg-type]
        openssl_context.check_privatekey()
        if request_certificate:
            openssl_context.set_verify(SSL.VERIFY_PEER, lambda *_: True)
        context = cls(ssl.PROTOCOL_TLS_SERVER)
        context.openssl_context = openssl_context
        return context

    @override
    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *_: Any, **__: Any) -> Any:
        return ClientCertificateConnection(self, incoming, outgoing)


class ClientCertificateConnection:
    """The part of ``ssl.SSLObject`` that event loops use, implemented with pyOpenSSL for one connection.

    OpenSSL is fed one complete record at a time (RFC 8446, section 5.1), so that it is known whether there is more to
    read. Reading until an error occurs took 20 microseconds longer per request.
    """

    def __init__(self, context: ClientCertificateContext, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO) -> None:
        self.context = context
        self._incoming, self._outgoing = incoming, outgoing
        self._records, self._offset = b"", 0  # received data, and the offset of the next record
        self._tls = SSL.Connection(context.openssl_context)
        self._tls.set_accept_state()

    def certificates(self) -> Sequence[bytes]:
        """Return the client's certificates (DER), leaf first. Only possession of the leaf's key has been verified."""
        leaf = self._tls.get_peer_certificate()
        if leaf is None:
            return ()
        # They are not parsed here, because OpenSSL accepts certificates that ``cryptography`` rejects.
        first, *chain = (
            crypto.dump_certificate(crypto.FILETYPE_ASN1, certificate)
            for certificate in (leaf, *(self._tls.get_peer_cert_chain() or ()))
        )
        return [first, *(certificate for certificate in chain if certificate != first)]

    def do_handshake(self) -> None:
        """Advance the TLS handshake, and flush its output even if it fails or needs more data."""
        try:
            self._call_openssl(self._tls.do_handshake)
        finally:
            self._flush_output()

    def read(self, length: int = 1024, buffer: Any = None) -> Any:
        """Read up to ``length`` decrypted bytes, like ``ssl.SSLObject.read``.

        Raises SSLWantReadError if more input is needed.
        """
        length = min(length, _MAX_RECORD_BYTES)
        if not (self._tls.pending() or self._feed_record()):
            raise ssl.SSLWantReadError
        return (
            self._call_openssl(self._tls.recv, length)
            if buffer is None
            else self._call_openssl(self._tls.recv_into, buffer, length)
        )

    def write(self, data: bytes) -> int:
        """Encrypt ``data`` into the outgoing buffer, and return the number of plaintext bytes written."""
        written = self._call_openssl(self._tls.send, data)
        self._flush_output()
        return written

    def pending(self) -> int:
        """Return a positive number if there is data to read, and otherwise 0."""
        return self._tls.pending() or int(self._next_record_end() > 0)

    def unwrap(self) -> None:
        """Perform the TLS shutdown. Raises SSLWantReadError until the peer's close_notify has arrived."""
        complete = self._call_openssl(self._tls.shutdown)
        self._flush_output()
        while not complete:
            if not self._feed_record():
                raise ssl.SSLWantReadError
            complete = self._call_openssl(self._tls.shutdown)

    def getpeercert(self, binary_form: bool = False) -> None:
        """Return None, because the event loop does not need the certificate. Use ``certificates`` instead."""

    def cipher(self) -> tuple[str, str, int] | None:
        """Return the negotiated cipher's name, protocol version and key size in bits, or None if there is none yet."""
        name, version, bits = self._tls.get_cipher_name(), self._tls.get_cipher_version(), self._tls.get_cipher_bits()
        return None if name is None else (name, version or "", bits or 0)

    def compression(self) -> None: ...

    def _call_openssl[T](self, method: Callable[..., T], *arguments: Any) -> T:
        """Call a pyOpenSSL method, feeding it more records as needed, and translate its exceptions to those of
        ``ssl``.
        """
        while True:
            try:
                return method(*arguments)
            except SSL.WantReadError:
                if not self._feed_record():
                    raise ssl.SSLWantReadError from None
            except SSL.ZeroReturnError:
                raise ssl.SSLZeroReturnError from None
            except SSL.SysCallError:
                raise ssl.SSLEOFError(ssl.SSL_ERROR_EOF, "the connection was closed") from None
            except SSL.Error as error:
                self._flush_output()  # an alert
                reasons = [str(entry[-1]) for entry in error.args[0]] if error.args else []
                raise ssl.SSLError(ssl.SSL_ERROR_SSL, "; ".join(reasons) or "unknown") from None

    def _feed_record(self) -> bool:
        """Give OpenSSL the next record. Returns False if there is no complete one."""
        if self._incoming.pending:
            self._records, self._offset = self._records[self._offset :] + self._incoming.read(), 0
        end = self._next_record_end()
        if end:
            self._tls.bio_write(self._records[self._offset : end])
            self._offset = end
        return end > 0

    def _next_record_end(self) -> int:
        """Return the offset at which the next buffered record ends, or 0 if it is incomplete."""
        start, size = self._offset, len(self._records)
        if size < start + _RECORD_HEADER_BYTES:
            return 0
        end = start + _RECORD_HEADER_BYTES + int.from_bytes(self._records[start + 3 : start + _RECORD_HEADER_BYTES])
        return end if end <= size else 0

    def _flush_output(self) -> None:
        """Move OpenSSL's pending output to the event loop's outgoing buffer."""
        with suppress(SSL.WantReadError):
            while len(data := self._tls.bio_read(_BIO_READ_BYTES)) == _BIO_READ_BYTES:
                self._outgoing.write(data)
            self._outgoing.write(data)
