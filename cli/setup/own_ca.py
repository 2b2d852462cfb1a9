"""Facts about the server's private CA, from the certificate that the setup has saved."""

from __future__ import annotations

from .site import Site


def fingerprint(site: Site) -> str:
    """Return the SHA-256 fingerprint of the CA's certificate, or "" if there is none."""
    from ...server.process.certificates.pair import CertificatePair

    pair = CertificatePair.read(str(site.ca_file))
    return pair.fingerprint if pair else ""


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
