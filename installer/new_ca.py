"""``caveau setup -new-ca``: replaces the server's CA, after a leak of its key or for a name in another domain."""

import secrets
import shlex
import time
from typing import Any

from ..cli import terminal
from ..cli.errors import CommandError
from ..cli.http.client import Client
from ..common.clock import rfc3339
from ..common.text import printable
from . import configuration, joined_machines
from .endpoint import Endpoint
from .site import Site, load_config

_ACME_PATH = "pki/config/acme"
_LIFETIME_SECONDS = 87600 * 3600  # as in caveau.hcl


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
    from ..server.process.certificates.setup_ca import request_fields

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
        "This REVOKES every CA of the mount pki/, turns off ACME there, and creates a new CA for these domains and "
        f"networks: {', '.join((*ca['permitted_dns_domains'], *ca['permitted_ip_ranges']))}. Certificates from the old "
        "CA can then no longer log in, and you must install the new CA on each device that "
        "trusts the old one."
    )
    return f"\n{text}" + (f"\n{joined_machines.warning(site)}" if endpoint.uses_own_ca else "")


def replace(site: Site, client: Client) -> list[str]:
    """Replace the CA with a root token, and return what the operator still has to do.

    Raises ClientError, CommandError and OSError.
    """
    endpoint = Endpoint.from_config(site)
    ca = settings(site, endpoint)
    try:
        configuration.write_name_constraints(site, ca["permitted_dns_domains"], ca["permitted_ip_ranges"])
        if client.read_entries("sys/mounts").get("pki/", {}).get("type") != "pki":
            client.write("sys/mounts/pki", {"type": "pki", "config": {"max_lease_ttl": _LIFETIME_SECONDS}})
        # ACME needs no token, so settings that an attacker has left there would get them certificates from the new CA.
        if has_acme := client.request_data("GET", _ACME_PATH)["enabled"]:
            client.write(_ACME_PATH, {"enabled": False})
        name = _replace_issuers(site, client, ca)
    except BaseException:
        terminal.error("\nThe CA is NOT replaced yet. Run this command again.")
        raise
    print(f'\nThe CA was replaced. The new one is named "{name}".')
    return [
        "On each phone and computer, remove the old CA, and install the new one.",
        *(joined_machines.tasks(client) if endpoint.uses_own_ca else ()),
        *(
            f"Check each role at auth/{mount}certs, and give the new CA to those that have the old one."
            for mount, entry in client.read_entries("sys/auth").items()
            if entry["type"] == "cert"
        ),
        *(
            f"If a role of the cert auth method in the namespace {printable(namespace)} or below it has the old CA, "
            "give it the new one."
            for namespace in client.list_keys("sys/namespaces")
        ),
        *(
            f"The role {printable(role)} names an old CA. To use the new one, run: "
            f"caveau patch {printable(shlex.quote(f'pki/roles/{role}'))} issuer_ref=default"
            for role in client.list_keys("pki/roles")
            if client.request_data("GET", f"pki/roles/{role}")["issuer_ref"] != "default"
        ),
        *[
            f'ACME is off. Check its settings with "caveau read {_ACME_PATH}" and its accounts with '
            f'"caveau list pki/acme/mgmt/account/keyid", and then run: '
            f"caveau write {_ACME_PATH} enabled=true allowed_issuers=default"
        ]
        * has_acme,
        'Renew the certificates that the old CA has issued, except those of "caveau sync". To list them, run: '
        "caveau list -detailed pki/certs/detailed",
    ]


def _replace_issuers(site: Site, client: Client, ca: dict[str, Any]) -> str:
    """Create the CA, revoke the saved one and all others whose key the mount has, and return the new one's name.

    The old CAs are revoked last, so that a failure never leaves the server without one. Their revocation keeps their
    certificates from logging in at a role of the cert auth method that trusts them.
    """
    from ..server.process.certificates.pair import CertificatePair

    saved_ids = {}
    if saved := CertificatePair.read(str(site.ca_file)):  # it may have been deleted from the mount after the leak
        bundle = {"pem_bundle": saved.pem.decode()}
        saved_ids = client.request_data("POST", "pki/issuers/import/cert", body=bundle)["mapping"]
    # Devices list their CAs by name, and the owner must tell the new one from those that they have to remove.
    name = f"Home CA {time.strftime('%Y-%m-%d')} {secrets.token_hex(2)}"
    # The mount's max_lease_ttl, which may have been lowered since the setup, would shorten a ttl, but not a not_after.
    not_after = rfc3339(int(time.time()) + _LIFETIME_SECONDS)
    # The mount's URLs would stay in the certificate for good, and may be an attacker's or have the server's old name.
    body = ca | {"common_name": name, "ttl": 0, "not_after": not_after, "exclude_urls": True}
    root = client.request_data("POST", "pki/root/generate/internal", body=body)
    client.write("pki/config/issuers", {"default": root["issuer_id"]})
    client.write("pki/config/setup-ca", {"issuer_ref": root["issuer_id"]})
    client.write("pki/config/keys", {"default": root["key_id"]})
    for id_, issuer in client.request_data("LIST", "pki/issuers")["key_info"].items():
        if id_ in saved_ids or issuer["key_id"] not in ("", root["key_id"]):
            client.write(f"pki/issuer/{id_}/revoke", {})
    return name
