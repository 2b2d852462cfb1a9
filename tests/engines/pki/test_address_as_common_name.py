"""A policy that does not allow ``ip_sans`` yields no certificate that curl accepts for an address."""

import json
from ipaddress import ip_address

import pytest
from cryptography import x509

pytestmark = pytest.mark.slow


@pytest.fixture
def issue(api):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"})
    only_hosts = {"allowed_domains": "web", "allow_bare_domains": True, "cn_validations": "disabled"}
    api.write("pki/roles/web", {**only_hosts, "key_type": "ec", "ttl": "1h"})
    api.write("pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})

    def send(allowed=("common_name", "alt_names"), role="any", **body):
        rule = {"capabilities": ["update"], "allowed_parameters": dict.fromkeys(allowed, ())}
        api.write("sys/policies/acl/names", {"policy": json.dumps({"path": {"pki/issue/*": rule}})})
        return api.call("POST", f"pki/issue/{role}", body, api.token("names"))

    return send


def sans(reply):
    extensions = x509.load_pem_x509_certificate(reply.data["certificate"].encode()).extensions
    return [name for each in extensions if isinstance(each.value, x509.SubjectAlternativeName) for name in each.value]


def test_clients_cannot_fall_back_to_the_common_name(issue):
    for alt_names in ("", "ann@example.com", "dropped_name"):
        for address in ("192.0.2.1", "::ffff:192.0.2.1"):
            names = sans(issue(common_name=address, alt_names=alt_names))
            assert x509.DNSName("192.0.2.1") in names
        assert issue(common_name="2001:db8::1", alt_names=alt_names).status == 403


def test_a_certificate_with_a_host_name_gets_no_address(issue):
    for address in ("192.0.2.1", "2001:db8::1"):
        assert sans(issue(role="web", common_name=address, alt_names="web")) == [x509.DNSName("web")]


def test_a_client_certificate_gets_no_address(api, issue):
    role = {"cn_validations": "disabled", "server_flag": False, "key_type": "ec", "ttl": "1h"}
    api.write("pki/roles/device", role)
    for address in ("192.0.2.1", "2001:db8::1"):
        assert sans(issue(role="device", common_name=address)) == []
    for also_for_servers in ({"ext_key_usage": "ServerAuth"}, {"ext_key_usage": "Any"}, {"client_flag": False}):
        api.write("pki/roles/device", role | also_for_servers)
        assert issue(role="device", common_name="2001:db8::1").status == 403


def test_other_requests_with_addresses_still_work(issue):
    assert sans(issue(common_name="web", alt_names="192.0.2.1,2001:db8::1")) == [x509.DNSName("web")]
    allowed = issue(("common_name", "ip_sans"), common_name="2001:db8::1")
    assert sans(allowed) == [x509.IPAddress(ip_address("2001:db8::1"))]
