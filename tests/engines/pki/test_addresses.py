"""A client gets a certificate for an IP address or localhost only if its role and its policy allow that."""

import json
from contextlib import nullcontext

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.config import ListenerConfig
from caveau.tests.server.harness import Server
from cryptography import x509

from .conftest import certificate

ADDRESS = "192.0.2.1"
APPS = {"allowed_domains": "apps.lan", "allow_subdomains": True, "key_type": "ec", "ttl": "1h"}
ANY_NAME = {"allow_any_name": True, "key_type": "ec", "ttl": "1h"}
BY_ADDRESS = {"common_name": "a.apps.lan", "ip_sans": ADDRESS}


@pytest.fixture
async def server():
    listener = ListenerConfig(tls_acme_domains=("caveau.lan",), tls_acme_ca_directory="/pki/")
    server = await Server(listeners=(listener,)).start()
    for mount in ("pki", "other"):
        await server.call("update", f"sys/mounts/{mount}", {"type": "pki"})
        await server.call("update", f"{mount}/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    yield server
    await server.core.stop()


async def issue(server, role, request, mount="other", token=None):
    await server.call("update", f"{mount}/roles/web", role)
    extensions = certificate((await server.call("update", f"{mount}/issue/web", request, token)).data).extensions
    return [str(name.value) for e in extensions if isinstance(e.value, x509.SubjectAlternativeName) for name in e.value]


@pytest.mark.parametrize(
    ("request_", "setting"),
    [
        (BY_ADDRESS, {"allow_ip_sans": True}),
        (BY_ADDRESS, {"allowed_ip_sans_cidr": ADDRESS}),
        ({"common_name": "localhost"}, {"allow_localhost": True}),
    ],
)
async def test_the_mount_that_signs_the_listener_needs_an_explicit_setting(server, request_, setting):
    with pytest.raises(InvalidRequest, match="not allowed"):
        await issue(server, APPS, request_, "pki")
    assert await issue(server, APPS | setting, request_, "pki") == await issue(server, APPS, request_, "other")
    await server.call("patch", "pki/roles/web", {"ttl": "2h"})
    await server.call("update", "pki/issue/web", request_)


@pytest.mark.parametrize(
    ("mount", "setting", "allows_all"),
    [("pki", {}, False), ("pki", {"allow_ip_sans": True}, True), ("other", {}, True)],
)
async def test_removing_the_address_ranges_does_not_allow_the_servers_address(server, mount, setting, allows_all):
    await server.call("update", f"{mount}/roles/web", APPS | {"allowed_ip_sans_cidr": "10.0.0.0/8"})
    await server.call("patch", f"{mount}/roles/web", {"allowed_ip_sans_cidr": [], **setting})
    with nullcontext() if allows_all else pytest.raises(InvalidRequest, match="not allowed"):
        await server.call("update", f"{mount}/issue/web", BY_ADDRESS)


async def test_an_excluded_common_name_does_not_evade_the_policy(server):
    async def token(allowed):
        rule = {"capabilities": ["update"], "allowed_parameters": allowed}
        await server.policy("web", json.dumps({"path": {"other/*": rule}}))
        return await server.token(["web"])

    request = {"common_name": ADDRESS, "exclude_cn_from_sans": True}
    limited = await token({"*": [], "ip_sans": ["192.0.2.5"]})
    with pytest.raises(PermissionDenied):
        await issue(server, ANY_NAME, request, token=limited)
    assert await issue(server, ANY_NAME, request | {"common_name": "192.0.2.5"}, token=limited) == []
    assert await issue(server, ANY_NAME, request | {"alt_names": "web"}, token=limited) == ["web"]
    assert await issue(server, ANY_NAME | {"server_flag": False}, request, token=limited) == []

    # With a DNS SAN, clients ignore the common name.
    silent = await token({"common_name": [], "exclude_cn_from_sans": []})
    assert await issue(server, ANY_NAME, request, token=silent) == [ADDRESS]


@pytest.mark.parametrize("limit", [{"allow_ip_sans": False}, {"allowed_ip_sans_cidr": "10.0.0.0/8"}])
async def test_an_excluded_common_name_does_not_evade_the_role(server, limit):
    request = {"common_name": ADDRESS, "exclude_cn_from_sans": True}
    with pytest.raises(InvalidRequest, match="not allowed in this role"):
        await issue(server, ANY_NAME | limit, request)
    assert await issue(server, ANY_NAME | limit | {"server_flag": False}, request) == []


TERRAFORM = APPS | {"allow_ip_sans": True, "allow_localhost": True}
GLOB = {"allowed_domains": "*.lan", "allow_glob_domains": True}


@pytest.mark.parametrize(
    ("general", "request_", "listing"),
    [
        (TERRAFORM, BY_ADDRESS, {"allowed_ip_sans_cidr": ADDRESS}),
        (TERRAFORM, BY_ADDRESS | {"ip_sans": f"::ffff:{ADDRESS}"}, {"allowed_ip_sans_cidr": f"{ADDRESS}/32"}),
        (APPS | {"allowed_ip_sans_cidr": "192.0.2.0/24"}, BY_ADDRESS, {"allowed_ip_sans_cidr": ADDRESS}),
        (ANY_NAME, {"common_name": "Caveau.lan"}, {"allowed_domains": "caveau.lan"}),
        (ANY_NAME, {"common_name": "*.lan"}, {"allowed_domains": "*.lan"}),
        (ANY_NAME | GLOB, {"common_name": "*.lan"}, {"allow_glob_domains": False}),
    ],
)
async def test_only_a_role_that_lists_it_certifies_a_name_of_the_server(server, general, request_, listing):
    await server.call("update", "sys/config/address", {"address": f"https://{ADDRESS}:8200"})
    with pytest.raises(InvalidRequest, match="could impersonate this server"):
        await issue(server, general, request_, "pki")
    assert await issue(server, general, request_, "other")
    assert await issue(server, general, {"common_name": "a.apps.lan"}, "pki")
    assert await issue(server, general | listing, request_, "pki")


@pytest.mark.parametrize(
    ("mount", "template", "is_rejected"),
    [
        ("pki", "DNSNames: ['a.lan', 'Caveau.lan']", True),
        ("pki", "Subject: PKIX.Name{CommonName: 'caveau.lan'}", True),
        ("pki", "DNSNames: ['a.lan']", False),
        ("pki", "DNSNames: ['caveau.lan'], ExtKeyUsage: [ExtKeyUsage.ExtKeyUsageClientAuth]", False),
        ("other", "DNSNames: ['caveau.lan']", False),
    ],
)
async def test_a_cel_role_does_not_certify_a_name_of_the_server(server, mount, template, is_rejected):
    program = {"expression": f"ValidationOutput{{key_type: 'ec', template: CertTemplate{{{template}}}}}"}
    await server.call("update", f"{mount}/cel/roles/any", {"cel_program": program})
    with pytest.raises(InvalidRequest, match="could impersonate this server") if is_rejected else nullcontext():
        assert (await server.call("update", f"{mount}/cel/issue/any")).data["certificate"]
