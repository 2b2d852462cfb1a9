"""Tests that CAs keep issuing and revoking after a migration from Vault or OpenBao."""

import pytest
from caveau.tests.engines.pki.external_ca import ExternalCa, pem
from caveau.tests.engines.pki.vault_storage import ISSUER, VaultCa, certificate_entry, revocation_entry, serial
from caveau.tests.support.adopting import adopt_mount
from cryptography import x509

ROLE = {
    "ttl": "", "max_ttl": "", "lease": "", "lease_max": "", "ttl_duration": 3600 * 10**9,
    "max_ttl_duration": 7200 * 10**9, "allowed_domains_list": ["example.com"], "allow_subdomains": True,
    "key_type": "ec", "key_bits": 256, "key_usage_list": ["DigitalSignature"], "extended_key_usage_list": [],
    "ou_list": ["Shop"], "organization_list": [], "not_before_duration": 60 * 10**9, "issuer": "default",
    "allow_wildcard_certificates": None, "cn_validations": None, "allow_localhost": False,
    "allowed_ip_sans_cidr": [{"IP": "10.0.0.0", "Mask": "/wAAAA=="}],
}  # fmt: skip


@pytest.fixture
async def old(server):
    return await VaultCa(server).start()


async def crl(server):
    return x509.load_der_x509_crl((await server.call("read", "pki/crl")).body)


async def test_migrated_ca_issues_for_its_roles(server, old):
    report = await adopt_mount(server, "pki", {**old.entries(), "role/web": ROLE})
    assert not report.warnings
    issuer = (await server.call("read", f"pki/issuer/{ISSUER}")).data
    assert (issuer["issuer_name"], issuer["leaf_not_after_behavior"]) == ("own", "truncate")
    assert issuer["usage"] == "crl-signing,issuing-certificates,ocsp-signing,read-only"
    role = (await server.call("read", "pki/roles/web")).data
    assert (role["ttl"], role["max_ttl"], role["not_before_duration"]) == (3600, 7200, 60)
    assert (role["allowed_domains"], role["ou"], role["allow_localhost"]) == (["example.com"], ["Shop"], False)
    assert (role["cn_validations"], role["allowed_ip_sans_cidr"]) == (["email", "hostname"], ["10.0.0.0/8"])
    issued = (await server.call("update", "pki/issue/web", {"common_name": "a.example.com"})).data
    root = x509.load_pem_x509_certificate(old.root["certificate"].encode())
    x509.load_pem_x509_certificate(issued["certificate"].encode()).verify_directly_issued_by(root)


async def test_certificates_can_be_revoked_and_stay_revoked(server, old):
    first, second = await old.issue(), await old.issue()
    numbers = {"issuer_id_crl_map": {ISSUER: "some-crl"}, "crl_number_map": {"some-crl": 41}}
    report = await adopt_mount(
        server,
        "pki",
        {
            **old.entries(),
            **certificate_entry(first),
            **certificate_entry(second),
            **revocation_entry(first),
            "crls/config": numbers,
        },
    )
    assert not report.warnings
    certificate_data = (await server.call("read", f"pki/cert/{serial(first, ':')}")).data
    assert (certificate_data["revocation_time"], certificate_data["issuer_id"]) == (1749905211, ISSUER)
    before = await crl(server)
    assert [entry.serial_number for entry in before] == [first.serial_number]
    assert before.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number > 40
    lease = server.tenant.router.get("pki/").engine.adopted_lease(
        "pki", {"secret_type": "pki", "serial_number": serial(second, ":")}
    )
    assert lease == ("certificate", {"serial_number": serial(second, ":")})
    await server.call("update", "pki/revoke", {"serial_number": serial(second, ":")})
    assert {entry.serial_number for entry in await crl(server)} == {first.serial_number, second.serial_number}


async def test_a_revoked_issuer_is_in_the_crl_of_a_parent_that_is_imported_later(server, old):
    parent, child = ExternalCa("Parent"), ExternalCa("Child")
    old.root = {"certificate": pem(parent.sign(7, b"a", ca=child, ca_key_id=b"b")), "private_key": child.key_pem}
    assert not (await adopt_mount(server, "pki", old.entries(revoked=True, revocation_time=1749905211))).warnings
    await server.call("delete", "pki/root")
    await server.call("update", "pki/issuers/import/bundle", {"pem_bundle": parent.bundle(b"a")})
    assert [(each.serial_number, each.revocation_date_utc.timestamp()) for each in await crl(server)] == [
        (7, 1749905211)
    ]


async def test_a_revocation_stays_with_its_ca_when_another_ca_takes_the_key_identifier(server, old):
    ca, namesake = ExternalCa(), ExternalCa()
    old.root = {"certificate": pem(ca.root(b"former")), "private_key": ca.key_pem}
    await adopt_mount(server, "pki", {**old.entries(), **revocation_entry(ca.sign(7, None))})
    await server.call("delete", "pki/root")
    for bundle in (ca.bundle(b"renewed"), namesake.bundle(b"former")):
        await server.call("update", "pki/issuers/import/bundle", {"pem_bundle": bundle})
    assert [entry.serial_number for entry in await crl(server)] == [7]


async def test_settings(server, old):
    urls = {"issuing_certificates": ["http://ca.example.com/ca"], "enable_templating": False}
    tidying = {"enabled": True, "interval_duration": 3600 * 10**9, "tidy_cert_store": True, "pause_duration": 10**9}
    entries = {
        "urls": urls, "config/cluster": {"path": "https://vault.example.com/v1/pki", "aia_path": ""},
        "config/crl": {"version": 1, "expiry": "48h", "auto_rebuild": True, "ocsp_expiry": "", "unified_crl": False},
        "config/auto-tidy": tidying,
    }  # fmt: skip
    issuer_fields = {"aia_uris": {"ocsp_servers": ["http://ocsp.example.com"]}, "revocation_signature_algorithm": 10}
    await adopt_mount(server, "pki", {**old.entries(**issuer_fields), **entries})
    assert (await server.call("read", "pki/config/urls")).data["issuing_certificates"] == ("http://ca.example.com/ca",)
    assert (await server.call("read", "pki/config/cluster")).data["path"] == "https://vault.example.com/v1/pki"
    crls = (await server.call("read", "pki/config/crl")).data
    assert (crls["expiry"], crls["auto_rebuild"], crls["ocsp_expiry"]) == ("48h", True, "12h")
    tidy = (await server.call("read", "pki/config/auto-tidy")).data
    assert (tidy["enabled"], tidy["interval_duration"], tidy["pause_duration"]) == (True, 3600, "1s")
    issuer = (await server.call("read", f"pki/issuer/{ISSUER}")).data
    assert issuer["ocsp_servers"] == ("http://ocsp.example.com",)
    assert issuer["revocation_signature_algorithm"] == "ECDSAWithSHA256"


async def test_a_mount_from_before_several_issuers(server, old):
    bundle = {"private_key": old.root["private_key"], "certificate": old.root["certificate"], "ca_chain": None}
    older = {"allowed_domains": "example.com,example.org", "ttl": "1h", "allow_subdomains": True, "key_type": "ec"}
    assert not (await adopt_mount(server, "pki", {"config/ca_bundle": bundle, "role/web": older})).warnings
    role = (await server.call("read", "pki/roles/web")).data
    assert (role["allowed_domains"], role["ttl"]) == (["example.com", "example.org"], 3600)
    await server.call("update", "pki/issue/web", {"common_name": "a.example.org"})


async def test_unreadable_entries_are_reported(server, old):
    damaged = {"id": "x", "name": "x", "private_key": "made-up-secret"}
    roles = {"role/web": {"ttl": "soon"}, "role/newer": {**ROLE, "allowed_moons": ["io"]}}
    report = await adopt_mount(server, "pki", {**old.entries(), "config/key/x": damaged, **roles})
    assert {item.path for item in report.warnings} == {"pki/key/x", "pki/roles/newer", "pki/roles/web"}
    assert (
        "migrating it would grant more access than before, because this server does not support allowed_moons"
        in str(report.warnings)
    )
    assert "made-up" not in str(report.warnings)
