"""``caveau setup -new-ca``: replaces the server's CA, after a leak of its key or for a name in another domain."""

from __future__ import annotations

import secrets
import time
from typing import Any

from .. import terminal
from ..client import Client
from ..errors import CommandError
from . import configuration, joined_machines
from .endpoint import Endpoint
from .site import Site, load_config


def check_preconditions(site: Site, *, is_restore: bool) -> None:
    """Raise CommandError if there is no CA to replace yet."""
    if is_restore:
        raise CommandError("Restore the snapshot first, and then run the setup with -new-ca", 1)
    if not configuration.is_complete(site):
        raise CommandError(
            f"-new-ca needs a server, and there is none in {site.config}: did you set it up with sudo?", 1
        )


def settings(site: Site, endpoint: Endpoint) -> dict[str, Any]:
    """Return the parameters of a CA for a server at ``endpoint``. Raises CommandError.

    They come from the configuration and not from the old CA, which an attacker may have replaced.
    """
    from ...server.process.certificates.setup_ca import request_fields

    if not (data := request_fields(load_config(site)).get("data")):
        raise CommandError(
            f'{site.config_file} lacks the request "authority", which has the settings of the CA: put it back, or '
            "write a new file with -new-config",
            1,
        )
    domains, networks = data.get("permitted_dns_domains", []), data.get("permitted_ip_ranges", [])
    if not (isinstance(domains, list) and isinstance(networks, list)):
        raise CommandError(f"permitted_dns_domains and permitted_ip_ranges in {site.config_file} must be lists", 1)
    domains, networks = configuration.name_constraints([endpoint.host] * endpoint.uses_own_ca, domains, networks)
    return {**data, "permitted_dns_domains": domains, "permitted_ip_ranges": networks}


def describe(site: Site, endpoint: Endpoint) -> str:
    """Return the paragraph for the plan. Raises CommandError."""
    ca = settings(site, endpoint)
    text = terminal.wrap(
        "This DELETES every CA in the mount pki/ with its key, and creates a new one for these domains and networks: "
        f"{', '.join((*ca['permitted_dns_domains'], *ca['permitted_ip_ranges']))}. You must then install the new CA on "
        "each device that trusts the old one."
    )
    return f"\n{text}" + (f"\n{joined_machines.warning(site)}" if endpoint.uses_own_ca else "")


def replace(site: Site, client: Client) -> list[str]:
    """Replace the CA with a root token, and return what the operator still has to do.

    The old CAs are deleted last, so that a failure never leaves the server without one. Raises ClientError,
    CommandError and OSError.
    """
    from ...server.process.certificates.setup_ca import REPLACEMENT_UNIT

    endpoint = Endpoint.from_config(site)
    ca = settings(site, endpoint)
    configuration.write_name_constraints(site, ca["permitted_dns_domains"], ca["permitted_ip_ranges"])
    # Devices list their CAs by name, and the owner must tell the new one from those that they have to remove.
    name = f"Home CA {time.strftime('%Y-%m-%d')} {secrets.token_hex(2)}"
    body = ca | {"common_name": name, "ou": REPLACEMENT_UNIT}
    root = client.request_data("POST", "pki/root/generate/internal", body=body)
    client.write("pki/root/replace", {"default": root["issuer_id"]})
    for kind in ("issuer", "key"):
        for id_ in client.request_data("LIST", f"pki/{kind}s")["keys"]:
            if id_ != root[f"{kind}_id"]:
                client.delete(f"pki/{kind}/{id_}")
    print(f'\nThe CA was replaced. The new one is named "{name}".')
    return [
        "On each phone and computer, remove the old CA, and install the new one.",
        *(joined_machines.tasks(client) if endpoint.uses_own_ca else ()),
        *(
            f"Roles at auth/{mount} that have the old CA still accept its certificates. Give them the new CA instead."
            for mount, entry in client.read_entries("sys/auth").items()
            if entry["type"] == "cert"
        ),
        'Renew the certificates that the old CA has issued, except those of "caveau sync". To list them, run: '
        "caveau list -detailed pki/certs/detailed",
    ]
