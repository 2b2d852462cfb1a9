"""Checks a listener's TLS certificate and key: whether they match, and when the certificate expires."""

import stat
from datetime import datetime, timedelta
from pathlib import Path

from cryptography import x509

from ....common.clock import system_datetime
from ....common.host.paths import exists
from ....framework.tls.chains import chain_warning, is_from_public_ca
from ...config import ConfigError, ListenerConfig
from ...http.tls import server_context
from .report import ERROR, WARNING, Check

_EXPIRY_WARNING_PERIOD = timedelta(days=30)


def check(result: Check, listener: ListenerConfig, now: datetime | None = None) -> None:
    """Check a listener's certificate chain, names and key file permissions, and record the findings in ``result``."""
    if listener.tls_acme_domains and not exists(Path(listener.tls_cert_file)):
        result.message = "The server obtains its certificate through ACME when it runs."
        return
    try:
        server_context(listener)
    except ConfigError as error:
        result.status, result.message = ERROR, str(error)
        return
    now = now or system_datetime()
    try:
        chain = x509.load_pem_x509_certificates(Path(listener.tls_cert_file).read_bytes())
    except ValueError as error:  # OpenSSL accepts it, but this library is stricter
        result.status, result.message = WARNING, f"{listener.tls_cert_file} is not a well-formed certificate: {error}"
        return
    for index, certificate in enumerate(chain):
        # ACME renews it automatically
        warning_period = timedelta() if listener.tls_acme_domains else _EXPIRY_WARNING_PERIOD
        _check_validity(
            result, certificate, now, warning_period, "Certificate" if index == 0 else f"Issuer {index} in the chain"
        )
    if is_from_public_ca(chain[0]) and (warning := chain_warning(listener.tls_cert_file, chain)):
        result.add("Check Chain", WARNING, warning).advisory = True
    if not _has_subject_alt_names(chain[0]):
        advice = "Clients only check the host name against subjectAltName (RFC 9525)."
        result.add("Check Names", WARNING, "The certificate has no subjectAltName.", advice)
    mode = Path(listener.tls_key_file).stat().st_mode
    if mode & (stat.S_IRWXO | stat.S_IWGRP):
        message = f"{listener.tls_key_file} is accessible to other users: {stat.filemode(mode)}."
        result.add("Check Key Permissions", WARNING, message, f"Run: chmod 600 {listener.tls_key_file}")


def _check_validity(
    result: Check, certificate: x509.Certificate, now: datetime, warning_period: timedelta, label: str
) -> None:
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    subject = certificate.subject.rfc4514_string() or "without a subject"
    if now < begin:
        result.add("Check Validity", ERROR, f"{label} {subject} is not valid before {begin:%Y-%m-%d %H:%M} UTC.")
    elif now > end:
        result.add(
            "Check Validity", ERROR, f"{label} {subject} expired on {end:%Y-%m-%d %H:%M} UTC.", "Renew the certificate."
        )
    elif end - now < warning_period:
        result.add(
            "Check Validity",
            WARNING,
            f"{label} {subject} expires in {(end - now).days} days.",
            "Renew the certificate.",
        )
    else:
        result.add("Check Validity", message=f"{label} {subject} is valid until {end:%Y-%m-%d}.")


def _has_subject_alt_names(certificate: x509.Certificate) -> bool:
    try:
        return bool(list(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value))
    except x509.ExtensionNotFound:
        return False
