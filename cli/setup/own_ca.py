"""Facts about the server's private CA, from the certificate that the setup has saved."""

from __future__ import annotations

from .site import Site, load_config


def fingerprint(site: Site) -> str:
    """Return the SHA-256 fingerprint of the CA's certificate, or "" if there is none."""
    from ...server.process.certificates.pair import CertificatePair

    pair = CertificatePair.read(str(site.ca_file))
    return pair.fingerprint if pair else ""


def has_issued_certificate(site: Site) -> bool:
    """Return whether the listener's certificate names this CA as its issuer, even if it was installed by hand."""
    from ...server.process.certificates.pair import CertificatePair

    ca, served = map(CertificatePair.read, (str(site.ca_file), load_config(site).listeners[0].tls_cert_file))
    return ca is not None and served is not None and served.certificate.issuer == ca.certificate.subject


def name_problem(site: Site, name: str) -> str:
    """Explain why the CA may not issue a certificate for ``name``, or return ""."""
    from cryptography import x509

    from ...server.process.certificates.mount import is_permitted

    try:
        extensions = x509.load_pem_x509_certificate(site.ca_file.read_bytes()).extensions
        constraints = extensions.get_extension_for_class(x509.NameConstraints).value
    except (FileNotFoundError, ValueError, x509.ExtensionNotFound):
        return ""
    if is_permitted(name, constraints):
        return ""
    domains = [subtree.value for subtree in constraints.permitted_subtrees or () if type(subtree) is x509.DNSName]
    return (
        f"The name constraints of the server's CA do not permit {name}: use -new-name with a name in one of these "
        f"domains: {', '.join(domains)}. For another domain, use -tls-cert-file or -proxy."
    )
