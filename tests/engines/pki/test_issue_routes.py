"""Tests for ``issue``, ``sign`` and ``sign-verbatim``."""

import asyncio
import base64
import ipaddress

import pytest
from caveau.common.errors import InvalidRequest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from . import appliances
from .conftest import certificate

KEY = ec.generate_private_key(ec.SECP256R1())
SUBJECT = x509.Name([
    x509.NameAttribute(NameOID.COMMON_NAME, "leaf.example.com"), x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Örg"),
])  # fmt: skip


def csr(*names, key=KEY, subject=SUBJECT, extensions=()):
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), False)
    for extension in extensions:
        builder = builder.add_extension(extension, False)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


def names_of(cert):
    return cert.extensions.get_extension_for_class(x509.SubjectAlternativeName).value


async def test_a_certificate_is_signed_by_the_root_and_has_its_key(ca):
    data = await ca.issue(alt_names="b.example.com,*.c.example.com,me@example.com", ip_sans="10.0.0.1,::1")
    leaf, root = certificate(data), certificate(data["issuing_ca"])
    leaf.verify_directly_issued_by(root)
    assert data["ca_chain"] == [data["issuing_ca"]]
    assert load_pem_private_key(data["private_key"].encode(), None).public_key() == leaf.public_key()
    assert data["private_key_type"] == "ec"
    assert int(data["serial_number"].replace(":", ""), 16) == leaf.serial_number
    assert data["expiration"] == leaf.not_valid_after_utc.timestamp() == ca.clock.time() + 3600
    assert data["not_before"] == leaf.not_valid_before_utc.timestamp() == ca.clock.time() - 30
    named = names_of(leaf)
    assert named.get_values_for_type(x509.DNSName) == ["a.example.com", "b.example.com", "*.c.example.com"]
    assert named.get_values_for_type(x509.RFC822Name) == ["me@example.com"]
    assert named.get_values_for_type(x509.IPAddress) == [*map(ipaddress.ip_address, ("10.0.0.1", "::1"))]
    usage = leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert set(usage) == {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH}


async def test_certificates_are_stored_in_the_order_of_their_issue(ca, monkeypatch):
    serials = []
    for seconds in (1_000_000_000, 1_700_000_000, 1_700_000_000.01, 4_000_000_000):
        monkeypatch.setattr("caveau.engines.pki.certificate_builder.system_time", lambda seconds=seconds: seconds)
        serials.append(certificate(await ca.issue()).serial_number)
    assert serials == sorted(serials)
    assert {serial.bit_length() for serial in serials} == {159}
    assert len({serial % (1 << 118) for serial in serials}) == 4


@pytest.mark.parametrize("kind", ["rsa", "ec", "ed25519", "mldsa"])
async def test_every_kind_of_key(ca, kind):
    await ca.root(key_type=kind, issuer_name=kind)
    await ca.post("roles/k", allow_any_name=True, key_type=kind, issuer_ref=kind)
    data = await ca.issue("k", private_key_format="pkcs8")
    assert data["private_key"].startswith("-----BEGIN PRIVATE KEY-----")
    leaf = certificate(data)
    leaf.verify_directly_issued_by(certificate(data["issuing_ca"]))


async def test_forms_of_certificates(ca):
    der = await ca.issue(format="der")
    assert x509.load_der_x509_certificate(base64.b64decode(der["certificate"]))
    bundle = (await ca.issue(format="pem_bundle"))["certificate"]
    assert [line for line in bundle.splitlines() if "BEGIN" in line] == [
        "-----BEGIN EC PRIVATE KEY-----", "-----BEGIN CERTIFICATE-----", "-----BEGIN CERTIFICATE-----",
    ]  # fmt: skip
    assert "ca_chain" not in await ca.issue(remove_roots_from_chain=True)
    with pytest.raises(InvalidRequest, match='must be "pem", "der", or "pem_bundle"'):
        await ca.issue(format="p12")


async def test_the_request_of_cert_manager(ca):
    """Send the fields that its Vault issuer sends, and check those that it reads."""
    names = x509.DNSName("leaf.example.com"), x509.UniformResourceIdentifier("spiffe://cluster.local/ns/a/sa/b")
    await ca.post("roles/cm", allow_any_name=True, key_type="any", allowed_uri_sans="spiffe://*", require_cn=False)
    response = await ca("update", "sign/cm", {
        "csr": csr(*names), "common_name": "leaf.example.com", "alt_names": "leaf.example.com", "ip_sans": "",
        "uri_sans": "spiffe://cluster.local/ns/a/sa/b", "ttl": "2160h0m0s", "exclude_cn_from_sans": "true",
    })  # fmt: skip
    leaf = certificate(response.data)
    assert leaf.public_key() == KEY.public_key()
    assert set(names_of(leaf)) == set(names)
    assert leaf.not_valid_after_utc.timestamp() == ca.clock.time() + 90 * 86400
    assert response.data["ca_chain"] == [response.data["issuing_ca"]]


async def test_responses_include_the_authority_key_id(ca):
    """Clients need this to find the issuer, even after a new one is added."""
    data = await ca.issue()
    identifier = certificate(data).extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    assert data["authority_key_id"] == identifier.hex(":")
    for path in (f"cert/{data['serial_number']}", "cert/ca", "cert/ca_chain"):
        assert (await ca.get(path))["authority_key_id"] == identifier.hex(":")
    signed = await ca.post("sign-verbatim", csr=csr())
    assert signed["authority_key_id"] == identifier.hex(":")


async def test_role_decides_whether_csr_names_are_used(ca):
    request = csr(x509.DNSName("san.example.com"))
    await ca.post("roles/own", allow_any_name=True, key_type="any", use_csr_common_name=False, use_csr_sans=False)
    data = await ca.post("sign/own", csr=request, common_name="x.example.com", alt_names="y.example.com")
    assert names_of(certificate(data)).get_values_for_type(x509.DNSName) == ["x.example.com", "y.example.com"]
    await ca.post("roles/csr", allow_any_name=True, key_type="any", organization="Role Ltd")
    response = await ca("update", "sign/csr", csr=request, common_name="x.example.com")
    leaf = certificate(response.data)
    assert names_of(leaf).get_values_for_type(x509.DNSName) == ["leaf.example.com", "san.example.com"]
    assert leaf.subject.rfc4514_string() == "CN=leaf.example.com,O=Role Ltd"
    assert response.warnings == [
        'the common_name field was provided but the role is set with "use_csr_common_name" set to true'
    ]


@pytest.mark.parametrize(
    "forbidden", [{"alt_names": "b.example.com,c.test"}, {"ip_sans": "192.0.2.1"}, {"uri_sans": "spiffe://a"}]
)
async def test_a_role_that_uses_the_csr_leaves_out_only_the_forbidden_requested_names(ca, forbidden):
    role = {"allowed_domains": "example.com", "allow_subdomains": True, "allow_ip_sans": False, "key_type": "any"}
    await ca.post("roles/csr", **role)
    params = {"csr": csr(), "alt_names": "b.example.com"} | forbidden
    response = await ca("update", "sign/csr", **params)
    assert [name.value for name in names_of(certificate(response.data))] == ["leaf.example.com", "b.example.com"]
    assert sum("was left out: the role does not allow it" in warning for warning in response.warnings) == 1
    await ca.post("roles/own", **role, use_csr_sans=False)
    for path, request in (("sign/own", params), ("sign/csr", {"csr": csr(x509.DNSName("c.test"))})):
        with pytest.raises(InvalidRequest, match="allowed"):
            await ca.post(path, **request)


async def test_other_sans_are_never_ignored(ca):
    role = {"allowed_domains": "example.com", "allow_subdomains": True, "allowed_other_sans": "1.2.3;utf8:ok"}
    await ca.post("roles/csr", **role, key_type="any")
    response = await ca("update", "sign/csr", csr=csr(), alt_names="c.test", other_sans="1.2.3;utf8:ok")
    assert names_of(certificate(response.data)).get_values_for_type(x509.OtherName)
    with pytest.raises(InvalidRequest, match="not allowed for OID"):
        await ca.post("sign/csr", csr=csr(), other_sans="1.2.3;utf8:no")


async def test_names_missing_from_the_csr_come_from_parameters(ca):
    params = {"common_name": "a.example.com", "alt_names": "b.example.com"}
    for path in ("sign/any", "sign-verbatim"):
        leaf = certificate(await ca.post(path, csr=csr(subject=x509.Name([])), **params))
        assert leaf.subject.rfc4514_string() == "CN=a.example.com"
        assert names_of(leaf).get_values_for_type(x509.DNSName) == ["a.example.com", "b.example.com"]
    leaf = certificate(await ca.post("sign-verbatim", csr=csr(), **params))
    assert leaf.subject == SUBJECT
    assert names_of(leaf).get_values_for_type(x509.DNSName) == ["b.example.com"]


async def test_invalid_name_in_a_csr_gets_a_warning(ca):
    response = await ca("update", "sign/any", csr=csr(x509.DNSName("a b.example.com")))
    assert names_of(certificate(response.data)).get_values_for_type(x509.DNSName) == ["leaf.example.com"]
    assert "'a b.example.com' was left out" in response.warnings[0]


async def test_a_role_that_ignores_the_names_of_a_request_never_takes_them(ca):
    """Otherwise, a policy that limits the parameter common_name would limit nothing."""
    await ca.post("roles/own", allow_any_name=True, key_type="any", use_csr_common_name=False, use_csr_sans=False)
    with pytest.raises(InvalidRequest, match="common_name field is required"):
        await ca.post("sign/own", csr=csr(x509.DNSName("san.example.com")))


async def test_a_role_may_ignore_the_serial_number_of_a_request(ca):
    subject = x509.Name([*SUBJECT, x509.NameAttribute(NameOID.SERIAL_NUMBER, "7")])
    await ca.post("roles/r", allow_any_name=True, key_type="any", allowed_serial_numbers="8")
    with pytest.raises(InvalidRequest, match="serial_number 7 not allowed"):
        await ca.post("sign/r", csr=csr(subject=subject))
    await ca("patch", "roles/r", serial_number_source="json")
    subjects = [
        certificate(await ca.post("sign/r", csr=csr(subject=subject), serial_number=number)).subject
        for number in ("", "8")
    ]
    assert [name.get_attributes_for_oid(NameOID.SERIAL_NUMBER) for name in subjects] == [
        [],
        [x509.NameAttribute(NameOID.SERIAL_NUMBER, "8")],
    ]
    with pytest.raises(InvalidRequest, match="must be json-csr or json"):
        await ca.post("roles/r", serial_number_source="csr")


async def test_a_certificate_is_found_by_the_serial_number_that_openssl_shows(ca):
    serial = (await ca.issue())["serial_number"]
    openssl_serial = serial.replace(":", "").upper()
    assert (await ca.get(f"cert/{openssl_serial}"))["certificate"]
    await ca.post("revoke", serial_number=openssl_serial)
    assert (await ca.get(f"cert/{serial}"))["revocation_time"]


async def test_verbatim_keeps_csr_values_except_basic_constraints(ca):
    usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING])
    request = csr(x509.DNSName("any.thing"), extensions=[usage, x509.BasicConstraints(True, None)])
    response = await ca("update", "sign-verbatim", csr=request, ttl="1h")
    leaf = certificate(response.data)
    assert leaf.subject == SUBJECT
    assert leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value == usage
    assert response.warnings == [
        "specified CSR contained a Basic Constraints extension that was ignored during issuance"
    ]
    with pytest.raises(x509.ExtensionNotFound):
        leaf.extensions.get_extension_for_class(x509.BasicConstraints)


async def test_invalid_csrs_are_rejected(ca):
    good = csr()
    broken = x509.load_pem_x509_csr(good.encode()).public_bytes(Encoding.DER)
    broken = broken[:-3] + bytes([broken[-3] ^ 1]) + broken[-2:]
    tampered = (
        f"-----BEGIN CERTIFICATE REQUEST-----\n{base64.b64encode(broken).decode()}\n-----END CERTIFICATE REQUEST-----"
    )
    await ca.post("roles/rsa", allow_any_name=True)
    weak = csr(key=rsa.generate_private_key(65537, 1024))
    for role, body, problem in (
        ("any", {}, '"csr" is empty'),
        ("any", {"csr": "x"}, "no data"),
        ("any", {"csr": good[:-40]}, "incomplete PEM block"),
        ("any", {"csr": tampered}, "signature invalid"),
        ("rsa", {"csr": good}, "role requires keys of type rsa"),
        ("rsa", {"csr": weak}, "RSA keys < 2048 bits are unsafe"),
        ("none", {"csr": good}, "unknown role: none"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await ca.post(f"sign/{role}", **body)
    assert len((await ca("list", "certs")).data["keys"]) == 1  # the root


@pytest.mark.parametrize(
    "spoilt",
    [
        lambda text: "\ufeff" + text.replace("\n", "\r\n"),
        lambda text: text.replace("\n", "\\n"),
        lambda text: "Certificate Request:\n    Data:\n" + text + "\n\n",
        lambda text: text.replace("CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"),
    ],
    ids=["Windows", "escaped", "with text", "old label"],
)
async def test_csr_encoding_variants_are_accepted(ca, spoilt):
    assert certificate(await ca.post("sign/any", csr=spoilt(csr()))).public_key() == KEY.public_key()


async def test_unvalidated_common_name_cannot_become_a_forbidden_san(ca):
    await ca.post("roles/d", allowed_domains="example.com", allow_subdomains=True, cn_validations="disabled")
    with pytest.raises(InvalidRequest, match=r"subject alternate name www\.example\.org not allowed by this role"):
        await ca.issue("d", common_name="www.example.org")
    alone = certificate(await ca.issue("d", common_name="Device 7", alt_names="a.example.com"))
    assert names_of(alone).get_values_for_type(x509.DNSName) == ["a.example.com"]


async def test_csr_with_duplicate_extension_is_rejected(ca):
    twice = appliances.requested(appliances.sans(appliances.DNS_NAME)) * 2
    for path in ("sign/any", "sign-verbatim"):
        with pytest.raises(InvalidRequest, match="could not be parsed"):
            await ca.post(path, csr=appliances.request(attributes=twice))


async def test_reading_the_default_of_a_mount_without_a_ca_returns_404(pki):
    """Salt creates a CA only after this status."""
    for operation, path, status in (
        ("read", "issuer/default", 404), ("read", "key/default", 404), ("update", "issuer/default", 400),
    ):  # fmt: skip
        with pytest.raises(InvalidRequest, match=r"no default \w+ currently configured") as caught:
            await pki(operation, path)
        assert caught.value.status == status


async def test_settings_of_a_role_that_have_no_effect_are_reported(ca):
    response = await ca("update", "roles/r", {
        "allow_any_name": True, "key_type": "ec", "signature_bits": 2048, "ext_key_usage": "code signing,TLS",
        "key_usage": "Digital Signature,KeyUsageCRLSign,all",
    })  # fmt: skip
    assert [warning.partition(" is ")[0] for warning in response.warnings] == [
        "key_usage 'all'", "ext_key_usage 'TLS'", "signature_bits 2048",
    ]  # fmt: skip
    extensions = certificate(await ca.issue("r")).extensions
    usage = extensions.get_extension_for_class(x509.KeyUsage).value
    assert (usage.digital_signature, usage.crl_sign, usage.key_encipherment) == (True, True, False)
    assert ExtendedKeyUsageOID.CODE_SIGNING in extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    with pytest.raises(InvalidRequest, match="valid for everything"):
        await ca.post("roles/r", server_flag=False, client_flag=False, ext_key_usage="TLS")


async def test_a_role_with_a_url_as_domain_is_reported(ca):
    (warning,) = (await ca("update", "roles/web", allowed_domains="example.com,https://example.org")).warnings
    assert warning.startswith("No name matches https://example.org")


async def test_roles_with_unencodable_values_are_rejected(ca):
    with pytest.raises(InvalidRequest, match="valid oid"):
        await ca.post("roles/long", ext_key_usage_oids=["1.2" + f".{9**39}" * 28])
    with pytest.raises(InvalidRequest, match="must be a URL in ASCII"):
        await ca.post("roles/cps", policy_identifiers='[{"oid": "1.2.3", "cps": "https://ä.example"}]')


@pytest.mark.parametrize("kind", ["any", "ed25519"])
async def test_a_role_shows_the_key_bits_that_terraform_always_sends(ca, kind):
    await ca.post("roles/tf", key_type=kind, key_bits=2048, allow_any_name=True)
    assert (await ca.get("roles/tf"))["key_bits"] == 2048
    assert await ca.issue("tf", key_type="ed25519")


async def test_other_requests_run_while_many_certificates_are_listed(ca):
    for _ in range(120):
        await ca.issue()
    listing = asyncio.create_task(ca("list", "certs/detailed"))
    turns = 0
    while not listing.done():
        await asyncio.sleep(0)
        turns += 1
    assert len(listing.result().data["key_info"]) == 121
    assert turns > 2


async def test_many_unterminated_pem_blocks_are_rejected_quickly(ca):
    with pytest.raises(InvalidRequest, match="is missing"):
        await ca.post("sign/any", csr="-----BEGIN A-----" * 60_000)  # searching for each block's end would take an hour


async def test_the_issuer_of_a_role_applies_to_verbatim_requests(ca):
    await ca.root(common_name="Other Root", issuer_name="other")
    for path, issuer in (
        ("sign-verbatim/any", "Example Root"),
        ("sign-verbatim", "Other Root"),
        ("issuer/other/sign-verbatim/any", "Other Root"),
    ):
        body = {} if path.startswith("issuer/") else {"issuer_ref": "other"}
        cert = certificate(await ca.post(path, csr=csr(), ttl="1h", **body))
        assert cert.issuer.rfc4514_string() == f"CN={issuer}", path


async def test_verbatim_certificates_have_no_policies_of_a_role(ca):
    await ca.post("roles/checked", allow_any_name=True, key_type="any", policy_identifiers="1.2.3.4")
    for path, expected in (("sign/checked", True), ("sign-verbatim/checked", False)):
        kinds = [extension.oid for extension in certificate(await ca.post(path, csr=csr(), ttl="1h")).extensions]
        assert (x509.CertificatePolicies.oid in kinds) == expected, path


async def test_without_an_issuer(pki):
    await pki.post("roles/any", allow_any_name=True, key_type="ec")
    with pytest.raises(InvalidRequest, match="no default issuer currently configured"):
        await pki.issue()
