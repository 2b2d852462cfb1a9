"""Finds out why Apprise could not send a message.

Apprise only logs the cause, and both its log and the messages of exceptions can quote the URL. A reason therefore
consists only of fixed texts and numeric codes.
"""

import logging
import os
import re
import smtplib
import socket
import ssl
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import override

_NAME_MISMATCH_CODES = 62, 64  # OpenSSL's, for a hostname and an IP address. Python's message quotes the name.
_HTTP_STATUS = re.compile(r"\berror=(\d{3})(?:\d\d)?\b")  # ntfy appends two digits of its own, as in 40301.


class Redirected(Exception):
    """A service has redirected a request in a way that drops its body."""


class Failure(logging.Handler):
    reason = "could not be reached, or rejected the message"
    """Completes a sentence that starts with the name of the service."""

    @override
    def emit(self, record: logging.LogRecord) -> None:
        if record.levelno >= logging.WARNING and (status := _HTTP_STATUS.search(record.getMessage())):
            self.reason = f"returned status {status[1]}"
            return
        error = sys.exception()  # Apprise logs from its ``except`` blocks
        while error is not None:
            if reason := _describe(error):
                self.reason = reason
                return
            error = error.__cause__ or error.__context__


@contextmanager
def capture_failure() -> Iterator[Failure]:
    logger, failure = logging.getLogger("apprise"), Failure()
    logger.setLevel(logging.DEBUG)  # the level of some SMTP errors
    logger.addHandler(failure)
    try:
        yield failure
    finally:
        logger.removeHandler(failure)


def _describe(error: BaseException) -> str:
    match error:
        case Redirected():
            return "redirected the message, which would drop it: use its final URL, such as the one with TLS"
        case smtplib.SMTPAuthenticationError():
            return f"rejected the username or password (SMTP status {error.smtp_code})"
        case smtplib.SMTPResponseException():
            return f"returned SMTP status {error.smtp_code}"
        case smtplib.SMTPRecipientsRefused():
            return "rejected the recipient"
        case smtplib.SMTPNotSupportedError():
            return "does not offer the encryption or login that the URL requires"
        case ssl.SSLCertVerificationError() if error.verify_code in _NAME_MISMATCH_CODES:
            return "has a TLS certificate for another name"
        case ssl.SSLCertVerificationError():
            return f"has an untrusted TLS certificate: {error.verify_message}"
        case ssl.SSLError():
            return "failed the TLS handshake: check that it uses TLS on this port"
        case socket.gaierror():
            return "could not be reached: the DNS lookup failed"
        case TimeoutError():
            return "did not respond in time"
        case OSError(errno=int(number)):
            return f"could not be reached: {os.strerror(number)}"
        case ConnectionError():
            return "closed the connection without a response"
    return ""
