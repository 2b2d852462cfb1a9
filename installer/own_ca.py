"""The certificate of the server's private CA, which the setup saves for clients."""

from ..cli import terminal
from ..common.host.paths import exists
from . import own_files
from .local_server import LocalServer
from .private_server import PrivateServer
from .service import Service
from .site import Site, is_port_in_use, load_config


def update_without_tls(site: Site, local_server: LocalServer, service: Service, private: PrivateServer) -> None:
    """Update the saved certificate of a server behind a proxy. Raises CommandError and OSError.

    Any local user may have taken the port, so its response only tells whether to read the certificate over the private
    socket, which needs a restart.
    """
    if exists(site.ca_file) and local_server.fetch_ca_certificate() in (None, site.ca_file.read_bytes()):
        return
    with private.replacing(service):
        if is_port_in_use(site.port):
            terminal.warn(f"To update {site.ca_file}, stop the process on port {site.port}, and run this again.")
            return
        private.restart()
        if (certificate := private.admin.fetch_ca_certificate()) is not None or not exists(site.ca_file):
            own_files.write(site, site.ca_file, certificate or b"")
    local_server.wait_until_ready(service)


def fingerprint(site: Site) -> str:
    """Return the SHA-256 fingerprint of the CA's certificate, or "" if there is none."""
    from ..server.process.certificates.pair import CertificatePair

    pair = CertificatePair.read(str(site.ca_file))
    return pair.fingerprint if pair else ""


def has_issued_certificate(site: Site) -> bool:
    """Return whether the listener's certificate names this CA as its issuer, even if it was installed by hand."""
    from ..server.process.certificates.pair import CertificatePair

    ca, served = map(CertificatePair.read, (str(site.ca_file), load_config(site).listeners[0].tls_cert_file))
    return ca is not None and served is not None and served.certificate.issuer == ca.certificate.subject


def name_problem(site: Site, name: str) -> str:
    """Explain why the CA may not issue a certificate for ``name``, or return ""."""
    from cryptography import x509

    from ..server.process.certificates.mount import is_permitted

    try:
        extensions = x509.load_pem_x509_certificate(site.ca_file.read_bytes()).extensions
        constraints = extensions.get_extension_for_class(x509.NameConstraints).value
    except FileNotFoundError, ValueError, x509.ExtensionNotFound:
        return ""
    if is_permitted(name, constraints):
        return ""
    domains = [subtree.value for subtree in constraints.permitted_subtrees or () if type(subtree) is x509.DNSName]
    return (
        f"The name constraints of the server's CA do not permit {name}: use -new-name with a name in one of these "
        f"domains: {', '.join(domains)}. For another domain, use -tls-cert-file or -proxy, or add -new-ca."
    )
