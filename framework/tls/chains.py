"""Finds a server certificate that was installed without its intermediate, such as certbot's ``cert.pem``."""

import logging
import ssl
from contextlib import suppress
from pathlib import Path

from cryptography import x509

_log = logging.getLogger(__name__)

_REMEDY = "use a file with the full chain, such as certbot's fullchain.pem"
_PUBLIC_POLICIES = "2.23.140.1."  # of the CA/Browser Forum, whose rules do not let a root CA sign for a server
_ISSUER_NOT_FOUND = 20  # X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
_UNTRUSTED_ROOT = (18, 19, _ISSUER_NOT_FOUND)  # 18 and 19 are for a self-signed certificate


def chain_warning(path: str, chain: list[x509.Certificate]) -> str:
    """Verify the certificates of a file as a client on this machine would. Return why that fails, or "".

    A root that this machine does not trust is no mistake. But a certificate that such a root has signed itself looks
    just like one whose intermediate is missing, so the result is never a reason to reject a file.
    """
    from OpenSSL import crypto  # slow to import

    store, paths = crypto.X509Store(), ssl.get_default_verify_paths()
    with suppress(crypto.Error):  # this machine trusts no CA
        store.load_locations(paths.cafile, paths.capath)
    leaf, *others = map(crypto.X509.from_cryptography, chain)
    try:
        crypto.X509StoreContext(store, leaf, others).verify_certificate()
    except crypto.X509StoreContextError as error:
        code, depth, reason = error.errors
        if (code, depth) == (_ISSUER_NOT_FOUND, 0):
            return (
                f"{path} lacks the certificate of its issuer, {chain[0].issuer.rfc4514_string()}. Unless that is a "
                f"root CA that your clients trust, they will reject the server: {_REMEDY}."
            )
        if depth and code not in _UNTRUSTED_ROOT:
            return f"Clients will reject the chain in {path}: {reason}."
    return ""


def is_from_public_ca(certificate: x509.Certificate) -> bool:
    """Return whether a server's certificate claims a policy under which it must have an intermediate."""
    try:
        policies = certificate.extensions.get_extension_for_class(x509.CertificatePolicies).value
    except ValueError, x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        return False
    return any(policy.policy_identifier.dotted_string.startswith(_PUBLIC_POLICIES) for policy in policies)


def log_missing_intermediate(path: str) -> None:
    """Log a warning if the file has only the certificate from a public CA. This loads no trusted CAs, which is slow."""
    with suppress(OSError, ValueError):
        leaf, *others = x509.load_pem_x509_certificates(Path(path).read_bytes())
        if not others and is_from_public_ca(leaf):
            _log.warning("clients will reject the certificate in %s, which lacks its intermediate: %s", path, _REMEDY)
