"""``-new-name``: gives an existing server another address, such as the host name that passkeys need."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import urlsplit

from ..errors import CommandError
from . import configuration
from .first_login import LocalServer
from .service import ChildProcessService, Service
from .site import Site, is_port_in_use

_DOMAINS = re.compile(r"(?m)^([ \t]*tls_acme_domains\s*=\s*\[)([^\]]*)")
_API_ADDR = re.compile(r'(?m)^([ \t]*api_addr\s*=\s*)"[^"\n]*"')
_OWN_CA = re.compile(r'(?m)^[ \t]*tls_acme_ca_directory\s*=\s*"pki/?"')


class NameChange(NamedTuple):
    """A new host name or IP address, the resulting ``api_addr``, and the text of the changed configuration file."""

    name: str
    address: str
    config: str

    def describe(self) -> str:
        return (
            f"\nThis restarts the server with the address {self.address}. Its certificate keeps the old names.\n"
            "The OIDC issuer changes too: update any application that already logs in through Caveau."
        )


def plan_name_change(site: Site, runner: Service, name: str) -> NameChange:
    """Return the change for ``-new-name``, without writing anything. Raises CommandError if it would not work."""
    if not configuration.is_generated(site) or not site.ca_file.exists():
        raise CommandError(
            f"-new-name needs a server that is already set up, and there is none in {site.config}: use sudo if you "
            "did so for the setup, or use -name for a new server",
            1,
        )
    text = site.config_file.read_text()
    if any(len(pattern.findall(text)) != 1 for pattern in (_DOMAINS, _API_ADDR, _OWN_CA)):
        raise CommandError(
            f"The listener or api_addr in {site.config_file} was changed by hand: set api_addr and a certificate for "
            f"{name} in that file, and restart the server",
            1,
        )
    _check_name_constraints(site, name)
    port = urlsplit(LocalServer(site).local).port or site.port
    if isinstance(runner, ChildProcessService) and is_port_in_use(port):
        raise CommandError("The server is running without systemd: stop it, and run this command again", 1)
    address = site._replace(names=(name,), port=port).address
    text = _DOMAINS.sub(lambda match: match[0] if f'"{name}"' in match[2] else f'{match[1]}"{name}", {match[2]}', text)
    return NameChange(name, address, _API_ADDR.sub(lambda match: f'{match[1]}"{address}"', text))


def _check_name_constraints(site: Site, name: str) -> None:
    """Raise CommandError if the server's CA may not issue a certificate for ``name``."""
    from cryptography import x509

    from ...server.process.certificates.mount import is_permitted

    try:
        extensions = x509.load_pem_x509_certificate(site.ca_file.read_bytes()).extensions
        constraints = extensions.get_extension_for_class(x509.NameConstraints).value
    except (ValueError, x509.ExtensionNotFound):
        return
    if not is_permitted(name, constraints):
        domains = [subtree.value for subtree in constraints.permitted_subtrees or () if type(subtree) is x509.DNSName]
        raise CommandError(
            f"The name constraints of the server's CA do not permit {name}: choose a name in one of these domains: "
            f'{", ".join(domains)}. For another domain, see docs/home.md, "Change the host name or IP address".',
            1,
        )
