"""Tests for root and intermediate CAs, multiple issuers and keys, and imports."""

import plistlib
from datetime import UTC, datetime, timedelta
from ipaddress import ip_network

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.engines.pki import Pki, pem
from caveau.framework.engine import Context
from caveau.tests.engines.pki import raw_der
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.name import _ASN1Type
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from .conftest import YEAR, PkiMount, certificate

raises = pytest.raises


def extension(cert, kind):
    return cert.extensions.get_extension_for_class(kind).value


async def create_intermediate(pki, **extra):
    """Create an intermediate CA under the default issuer in the same mount, and return its ID."""
    csr = (await pki.post("intermediate/generate/internal", common_name="Intermediate", key_type="ec"))["csr"]
    signed = await pki.post("root/sign-intermediate", csr=csr, common_name="Intermediate", ttl="1000h", **extra)
    data = await pki.post("intermediate/set-signed", certificate=signed["certificate"])
    (id_,) = data["imported_issuers"]
    assert data["mapping"][id_]
    return id_


async def test_root_certificate_fields(pki):
    data = await pki.root(
        organization="Örg Ltd", country="DE", permitted_dns_domains=".example.com,example.org", max_path_length=1,
        alt_names="ca.example.com", issuer_name="one", key_name="k",
    )  # fmt: skip
    cert = certificate(data)
    assert cert.subject.rfc4514_string() == "CN=Example Root,O=Örg Ltd,C=DE"
    constraints = extension(cert, x509.BasicConstraints)
    assert (constraints.ca, constraints.path_length) == (True, 1)
    assert extension(cert, x509.NameConstraints).permitted_subtrees == [
        x509.DNSName(".example.com"), x509.DNSName("example.org"),
    ]  # fmt: skip
    usage = extension(cert, x509.KeyUsage)
    assert usage.key_cert_sign
    assert usage.crl_sign
    assert not usage.digital_signature
    assert "private_key" not in data
    assert (await pki.get("issuer/one"))["certificate"].strip() == data["certificate"]
    assert (await pki.get("config/issuers"))["default"] == data["issuer_id"]
    assert (await pki.get("config/keys"))["default"] == data["key_id"]


@pytest.mark.parametrize("side", ["permitted", "excluded"])
async def test_ca_name_constraints(ca, side):
    limits = {
        f"{side}_dns_domains": ["example.com"], f"{side}_ip_ranges": "192.0.2.0/24, 2001:db8::/32",
        f"{side}_email_addresses": ".example.com,a@example.org", f"{side}_uri_domains": "example.com",
    }  # fmt: skip
    csr = (await ca.post("intermediate/generate/internal", common_name="Below", key_type="ec"))["csr"]
    for data in (
        await ca.root(**limits),
        await ca.post("root/sign-intermediate", csr=csr, common_name="Below", **limits),
    ):
        constraints = extension(certificate(data), x509.NameConstraints)
        assert getattr(constraints, f"{side}_subtrees") == [
            x509.DNSName("example.com"), x509.IPAddress(ip_network("192.0.2.0/24")),
            x509.IPAddress(ip_network("2001:db8::/32")), x509.RFC822Name(".example.com"),
            x509.RFC822Name("a@example.org"), x509.UniformResourceIdentifier("example.com"),
        ]  # fmt: skip


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("permitted_ip_ranges", "192.0.2.0/40"),
        ("excluded_uri_domains", "spiffe://"),
        ("permitted_dns_domains", "ü.de"),
    ],
)
async def test_invalid_name_constraints_are_rejected(ca, field, value):
    with raises(InvalidRequest, match=f"^{field}: "):
        await ca.root(**{field: value})


async def test_leaves_of_an_intermediate_come_with_the_whole_chain(ca):
    id_ = await create_intermediate(ca)
    await ca.post("roles/int", allow_any_name=True, key_type="ec", issuer_ref=id_)
    data = await ca.issue("int")
    chain = [certificate(item) for item in data["ca_chain"]]
    assert [item.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value for item in chain] == [
        "Intermediate", "Example Root",
    ]  # fmt: skip
    for child, parent in zip([certificate(data), *chain], chain, strict=False):
        child.verify_directly_issued_by(parent)


async def test_without_a_default_issuer_only_a_new_one_becomes_it(pki):
    """An existing issuer never becomes the default as a side effect of another change."""
    first, other = [(await pki.root())["issuer_id"] for _ in range(2)]
    await pki("delete", f"issuer/{first}")
    await pki.post(f"issuer/{other}", issuer_name="other")
    await pki.post("keys/generate/internal", key_type="ec")
    assert (await pki.get("config/issuers"))["default"] == ""
    new = (await pki.root())["issuer_id"]
    assert (await pki.get("config/issuers"))["default"] == new


async def test_the_default_issuer_in_all_forms(ca):
    id_ = await create_intermediate(ca)
    await ca.post("config/issuers", default=id_)
    issuer_pem = (await ca.get("cert/ca"))["certificate"]
    chain = (await ca.raw("ca_chain")).decode()
    assert chain.startswith(issuer_pem)
    assert chain.count("BEGIN") == 2
    data = await ca.get("cert/ca_chain")
    assert data["certificate"] == data["ca_chain"] == chain
    assert await ca.raw("ca/pem") == await ca.raw("cert/ca/raw/pem") == issuer_pem.encode()
    assert await ca.raw("ca") == await ca.raw("cert/ca/raw") == certificate(issuer_pem).public_bytes(Encoding.DER)


async def test_apple_configuration_profile(ca):
    """The profile contains the root, which the device must trust, and the intermediates below it."""
    await ca.post("config/issuers", default=await create_intermediate(ca))
    raw = await ca.raw("ca/profile")
    profile = plistlib.loads(raw)
    issuer, root = profile["PayloadContent"]
    assert issuer["PayloadContent"] == await ca.raw("ca")
    assert (issuer["PayloadType"], root["PayloadType"]) == ("com.apple.security.pkcs1", "com.apple.security.root")
    assert profile["PayloadDisplayName"] == issuer["PayloadDisplayName"] == "Intermediate"
    assert len({payload["PayloadUUID"] for payload in (profile, issuer, root)}) == 3
    assert raw == await ca.raw("ca/profile")  # identical, so it replaces an installed profile


async def test_a_cross_signed_root_is_part_of_the_chain(ca):
    """A client that trusts only the old root can still build a path to it."""
    await ca.root(common_name="New Root", issuer_name="new")
    new = (await ca.get("issuer/new"))["key_id"]
    csr = (await ca.post("intermediate/cross-sign", common_name="New Root", key_ref=new))["csr"]
    crossed = (await ca.post("root/sign-intermediate", csr=csr, use_csr_values=True, ttl="1000h"))["certificate"]
    await ca.post("issuers/import/cert", pem_bundle=crossed)
    await ca.post("config/issuers", default="new")
    id_ = await create_intermediate(ca)
    chain = [certificate(item) for item in (await ca.get(f"issuer/{id_}"))["ca_chain"]]
    pairs = [(item.subject.rfc4514_string(), item.issuer.rfc4514_string()) for item in chain]
    assert pairs == [
        ("CN=Intermediate", "CN=New Root"), ("CN=New Root", "CN=New Root"), ("CN=New Root", "CN=Example Root"),
        ("CN=Example Root", "CN=Example Root"),
    ]  # fmt: skip
    await ca.post("roles/direct", issuer_ref="new", allow_any_name=True, key_type="ec")
    assert [certificate(item) for item in (await ca.issue("direct"))["ca_chain"]] == chain[1:]


async def test_csr_can_request_key_usages(ca):
    generated = await ca.post(
        "intermediate/generate/internal", common_name="A", key_type="ec", key_usage="CertSign,CRLSign"
    )
    usage = extension(x509.load_pem_x509_csr(generated["csr"].encode()), x509.KeyUsage)
    assert (usage.key_cert_sign, usage.crl_sign, usage.digital_signature) == (True, True, False)


async def test_intermediate_gets_the_constraints_in_its_csr(ca):
    limits = [
        x509.NameConstraints([x509.DNSName("example.com")], None),
        x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]),
        x509.CertificatePolicies([x509.PolicyInformation(x509.ObjectIdentifier("1.2.3"), None)]),
        x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), b"\x05\x00"),
    ]
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Outside")])
    request = x509.CertificateSigningRequestBuilder().subject_name(name)
    usage = x509.KeyUsage(True, False, False, False, False, False, False, False, False)
    for item in (*limits, usage, x509.BasicConstraints(True, 7)):
        request = request.add_extension(item, critical=True)
    csr = request.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()
    cert = certificate(await ca.post("root/sign-intermediate", csr=csr, use_csr_values=True))
    assert [item.value for item in cert.extensions if item.value in limits] == limits
    assert (extension(cert, x509.BasicConstraints).ca, extension(cert, x509.BasicConstraints).path_length) == (
        True,
        None,
    )
    assert (extension(cert, x509.KeyUsage).digital_signature, extension(cert, x509.KeyUsage).key_cert_sign) == (
        True,
        True,
    )
    overrides = {"permitted_dns_domains": "a.example.com", "ext_key_usage": "ClientAuth"}
    cert = certificate(await ca.post("root/sign-intermediate", csr=csr, use_csr_values=True, **overrides))
    assert extension(cert, x509.NameConstraints).permitted_subtrees == [x509.DNSName("a.example.com")]
    assert extension(cert, x509.ExtendedKeyUsage) == x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])


async def test_intermediate_subject_defaults_to_the_csr(ca):
    generated = await ca.post(
        "intermediate/generate/internal", common_name="Lower", serial_number="7", organization="Old"
    )
    for extra, name in (
        ({}, "2.5.4.5=7,CN=Lower"),
        ({"organization": "Example"}, "2.5.4.5=7,CN=Lower,O=Example"),
        ({"common_name": "Other", "serial_number": "8"}, "2.5.4.5=8,CN=Other"),
        ({"common_name": "Other", "use_csr_values": True}, "2.5.4.5=7,CN=Lower,O=Old"),
    ):
        signed = await ca.post("root/sign-intermediate", csr=generated["csr"], **extra)
        assert certificate(signed).subject.rfc4514_string() == name


async def test_intermediate_csr_without_subject_uses_the_parameters(ca):
    nameless = x509.CertificateSigningRequestBuilder(x509.Name([]))
    csr = nameless.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(Encoding.PEM).decode()
    signed = await ca.post(
        "root/sign-intermediate", csr=csr, use_csr_values=True, common_name="Lower", alt_names="ca.example.com"
    )
    assert certificate(signed).subject.rfc4514_string() == "CN=Lower"
    names = extension(certificate(signed), x509.SubjectAlternativeName)
    assert names.get_values_for_type(x509.DNSName) == ["ca.example.com"]


async def test_max_path_length_is_enforced(pki):
    await pki.root(max_path_length=0)
    with raises(InvalidRequest, match="maximum path length of zero"):
        await create_intermediate(pki)
    await pki("delete", "root")
    await pki.root(max_path_length=1)
    with raises(InvalidRequest, match="must be less than the issuer's max_path_length"):
        await create_intermediate(pki, max_path_length=1)
    id_ = await create_intermediate(pki)
    cert = certificate(await pki.get(f"issuer/{id_}"))
    assert extension(cert, x509.BasicConstraints).path_length == 0


async def test_root_rotation(ca):
    old = (await ca.issue())["issuing_ca"]
    new = await ca.post("root/rotate/internal", common_name="Next Root", key_type="ec", ttl="1000h")
    assert new["issuer_name"] == "next"
    assert (await ca.issue())["issuing_ca"] == old
    await ca.post("root/replace")
    assert (await ca.issue())["issuing_ca"] == new["certificate"]


async def test_the_second_rotation_of_a_root_does_not_seem_to_succeed(ca):
    """The first new root keeps the name ``next``, which is what root/replace looks for."""
    await ca.post("root/rotate/internal", common_name="Second", key_type="ec", ttl="1000h")
    await ca.post("root/replace")
    third = await ca("update", "root/rotate/internal", common_name="Third", key_type="ec", ttl="1000h")
    assert f"by its id {third.data['issuer_id']}" in third.warnings[-1]
    assert (await ca("update", "root/replace")).warnings == [
        "The issuer next was the default already, so nothing has changed."
    ]
    assert not (await ca("update", "root/replace", default=third.data["issuer_id"])).warnings


async def test_the_default_follows_the_latest_issuer(ca):
    ids = (await ca("list", "issuers")).data["keys"]
    await ca.post("config/issuers", default=ids[0], default_follows_latest_issuer=True)
    latest = await ca.root(common_name="Latest")
    assert (await ca.get("config/issuers"))["default"] == latest["issuer_id"]


async def test_issuer_usage_and_not_after_behavior(ca):
    ca.engine.context.system.max_ttl = lambda: 20 * YEAR
    await ca("patch", "issuer/default", usage="read-only,crl-signing", issuer_name="first")
    with raises(InvalidRequest, match="does not have the required usage issuing-certificates"):
        await ca.issue()
    await ca("patch", "issuer/first", usage="issuing-certificates")
    with raises(InvalidRequest, match="beyond the expiration of the CA certificate"):
        await ca.issue(ttl="", not_after="2050-01-01T00:00:00Z")
    expires_at = (await ca.root(common_name="x"))["expiration"]
    await ca("patch", "issuer/first", leaf_not_after_behavior="truncate")
    assert (await ca.issue(ttl="", not_after="2050-01-01T00:00:00Z"))["expiration"] == expires_at
    await ca("patch", "issuer/first", leaf_not_after_behavior="permit")
    assert (await ca.issue(ttl="", not_after="2050-01-01T00:00:00Z"))["expiration"] == ca.clock.time() + 20 * YEAR


async def test_issuer_can_limit_intermediate_lifetimes(ca):
    ca.engine.context.system.max_ttl = lambda: 20 * YEAR
    csr = (await ca.post("intermediate/generate/internal", common_name="below"))["csr"]
    body = {"csr": csr, "common_name": "below", "ttl": 15 * YEAR}
    for behavior, limited in (("err", None), ("truncate", True), ("permit", False)):
        await ca("patch", "issuer/default", leaf_not_after_behavior=behavior)
        if limited is None:
            with raises(InvalidRequest, match="beyond the expiration of the CA certificate"):
                await ca.post("root/sign-intermediate", **body, enforce_leaf_not_after_behavior=True)
            continue
        signed = await ca.post("root/sign-intermediate", **body, enforce_leaf_not_after_behavior=True)
        assert (signed["expiration"] < ca.clock.time() + 15 * YEAR) == limited


async def test_intermediate_does_not_outlive_its_issuer(ca):
    """Clients would reject its certificates as soon as the issuer expires."""
    ca.engine.context.system.max_ttl = lambda: 20 * YEAR
    csr = (await ca.post("intermediate/generate/internal", common_name="below"))["csr"]
    body = {"csr": csr, "common_name": "below", "ttl": 15 * YEAR}
    expires_at = (await ca("read", "issuer/default/json")).data["certificate"]
    expires_at = x509.load_pem_x509_certificate(expires_at.encode()).not_valid_after_utc.timestamp()
    for behavior in ("err", "permit"):
        await ca("patch", "issuer/default", leaf_not_after_behavior=behavior)
        assert (await ca.post("root/sign-intermediate", **body))["expiration"] == expires_at
    await ca("patch", "issuer/default", leaf_not_after_behavior="always_enforce_err")
    for enforced in (True, False):
        with raises(InvalidRequest, match="beyond the expiration of the CA certificate"):
            await ca.post("root/sign-intermediate", **body, enforce_leaf_not_after_behavior=enforced)


async def test_revoked_issuer_is_in_its_parents_crl(ca):
    id_ = await create_intermediate(ca)
    await ca.post("roles/int", allow_any_name=True, key_type="ec", issuer_ref=id_)
    await ca.issue("int")
    issuer = await ca.post(f"issuer/{id_}/revoke")
    assert issuer["revoked"]
    with raises(InvalidRequest, match="required usage"):
        await ca.issue("int")
    with raises(InvalidRequest, match="unable to modify its usage"):
        await ca("patch", f"issuer/{id_}", usage="issuing-certificates")
    (entry,) = x509.load_der_x509_crl(await ca.raw("crl"))
    assert entry.serial_number == certificate(issuer).serial_number


async def test_a_revoked_issuer_keeps_its_manual_chain(ca):
    id_ = await create_intermediate(ca)
    await ca("patch", f"issuer/{id_}", manual_chain="self")
    assert len((await ca.post(f"issuer/{id_}/revoke"))["ca_chain"]) == 1


async def test_a_bundle_may_contain_something_twice(ca, mount):
    root = await ca.root(exported="exported", common_name="x")
    other = PkiMount(mount(Pki))
    twice = "\n".join([root["certificate"], root["private_key"]] * 2)
    data = await other.post("issuers/import/bundle", pem_bundle=twice)
    (issuer,), (key,) = data["imported_issuers"], data["imported_keys"]
    assert data["mapping"] == {issuer: key}
    assert (await other.get("config/issuers"))["default"] == issuer
    assert (await other.get("config/keys"))["default"] == key


async def test_a_self_issued_certificate_is_signed_as_it_is(ca, mount):
    self_issued = (await ca.root(common_name="Other", issuer_name="other"))["certificate"]
    data = await ca.post("root/sign-self-issued", certificate=self_issued)
    signed = certificate(data)
    signed.verify_directly_issued_by(certificate(data["issuing_ca"]))
    assert signed.subject == certificate(self_issued).subject
    assert signed.public_key() == certificate(self_issued).public_key()
    leaf = await ca.issue()
    with raises(InvalidRequest, match="not a CA certificate"):
        await ca.post("root/sign-self-issued", certificate=leaf["certificate"])


async def test_ca_of_another_mount_can_be_imported(ca, mount):
    other = PkiMount(mount(Pki))
    root = await other.root(exported="exported")
    both = f"{root['private_key']}\n{root['certificate']}"
    leaf = await other.post("roles/any", allow_any_name=True, key_type="ec") and await other.issue()
    for bundle in (both, both.replace("\n", "\r\n"), "\ufeff" + both):
        data = await ca.post("issuers/import/bundle", pem_bundle=bundle)
    assert data["imported_issuers"] is data["imported_keys"] is None
    (id_,) = data["existing_issuers"]
    await ca.post("revoke", certificate=leaf["certificate"])
    (entry,) = x509.load_der_x509_crl(await ca.raw(f"issuer/{id_}/crl/der"))
    assert entry.serial_number == certificate(leaf).serial_number


async def test_renewed_or_cross_signed_ca_keeps_subject_and_key_identifier(ca, mount):
    """Many CAs encode these differently from Caveau. Clients can build the chain only if every byte stays the same."""
    common = x509.NameAttribute(NameOID.COMMON_NAME, "Old", _ASN1Type.PrintableString)
    key, name = (
        ec.generate_private_key(ec.SECP256R1()),
        x509.Name([common, x509.NameAttribute(NameOID.COUNTRY_NAME, "DE")]),
    )
    now, identifier = datetime.now(UTC), x509.SubjectKeyIdentifier(b"1234567890")
    builder = x509.CertificateBuilder(name, name, key.public_key(), 7, now, now + timedelta(days=99))
    builder = builder.add_extension(x509.BasicConstraints(True, None), critical=True).add_extension(
        identifier, critical=False
    )
    text = builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()
    text += key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    old = PkiMount(mount(Pki))
    await old.post("config/ca", pem_bundle=text)
    subject = {"common_name": "Old", "country": "DE"}
    csr = (await old.post("intermediate/cross-sign", **subject))["csr"]
    for extra, expected in (({}, identifier), ({"skid": "0a:0b"}, x509.SubjectKeyIdentifier(b"\x0a\x0b"))):
        cert = certificate(await ca.post("root/sign-intermediate", csr=csr, use_csr_values=True, **extra))
        assert extension(cert, x509.SubjectKeyIdentifier) == expected
    renewed = certificate(await old.post("issuers/generate/root/existing", **subject, ttl="999h"))
    assert extension(renewed, x509.SubjectKeyIdentifier) == identifier
    for signed in (cert, renewed, certificate(await ca.post("root/sign-intermediate", csr=csr, **subject))):
        assert signed.subject.public_bytes() == name.public_bytes()


async def test_ca_without_crl_sign_usage(ca, mount):
    """Clients reject CRLs from an issuer whose certificate lacks the key usage cRLSign."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Old")])
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 7, now, now + timedelta(days=99))
    builder = builder.add_extension(x509.BasicConstraints(True, None), critical=True)
    builder = builder.add_extension(
        x509.KeyUsage(False, False, False, False, False, True, False, False, False), critical=True
    )
    text = builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()
    text += key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    old = PkiMount(mount(Pki))
    assert "lacks the key usage cRLSign" in (await old("update", "config/ca", pem_bundle=text)).warnings[-1]
    usage = "issuing-certificates,ocsp-signing,read-only"
    assert (await old.get("issuer/default"))["usage"] == usage
    assert (await old.post("issuer/default", issuer_name="old"))["usage"] == usage
    for refused in (old.post("issuer/old", usage="crl-signing"), old.raw("issuer/old/crl/der")):
        with raises(InvalidRequest, match="lacks the key usage cRLSign"):
            await refused
    assert (await old("read", "crl")).status == 204
    assert (await old.get("crl/rotate"))["success"]


async def test_a_signed_certificate_for_another_mount_is_reported(ca, mount):
    response = await PkiMount(mount(Pki))(
        "update", "intermediate/set-signed", certificate=(await ca.root())["certificate"]
    )
    assert "belongs to a key of this mount" in response.warnings[-1]


async def test_a_key_that_does_not_fit_is_reported(ca, mount):
    roots = [await ca.root(exported="exported", common_name=name) for name in ("a", "b")]
    other = PkiMount(mount(Pki))
    text = f"{roots[0]['private_key']}\n{roots[1]['certificate']}"
    mixed = await other("update", "issuers/import/bundle", pem_bundle=text)
    assert "does not match any issuer" in mixed.warnings[-1]
    again = await other("update", "issuers/import/bundle", pem_bundle=roots[0]["certificate"])
    assert len(again.warnings) == 1
    assert all(again.data["mapping"].values())


async def test_ca_with_a_weak_key_completes_chains(ca):
    """Its certificate can be imported, but not its key."""
    key, name = rsa.generate_private_key(65537, 1024), x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Old")])
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 7, now, now + timedelta(days=99))
    builder = builder.add_extension(x509.BasicConstraints(True, None), critical=True).sign(key, hashes.SHA256())
    text = builder.public_bytes(Encoding.PEM).decode()
    assert (await ca.post("issuers/import/cert", pem_bundle=text))["imported_issuers"]
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    with raises(InvalidRequest, match="RSA keys < 2048 bits are unsafe"):
        await ca.post("issuers/import/bundle", pem_bundle=text + private)


async def test_import_is_atomic(ca):
    root = await ca.root(exported="exported", common_name="x")
    before = await ca.keys()
    raw = await ca.view.get("authorities")
    leaf = (await ca.issue())["certificate"]
    damaged = root["certificate"].replace("MII", "MIJ", 1)
    for text, problem in (
        ("", "parameters were empty"),
        ("x" * 100, "contains no data in PEM"),
        ("short", "too short; perhaps a path"),
        (root["certificate"] + "\n" + leaf, "not a CA certificate"),
        (root["certificate"] + "\n" + damaged, "PEM block 2 cannot be read"),
        (root["certificate"] + "\n" + leaf[:300], "incomplete PEM block"),
        (root["private_key"].replace("EC PRIVATE", "ENCRYPTED PRIVATE"), "is encrypted: remove its password"),
        (
            root["certificate"].replace("CERTIFICATE", "CERTIFICATE REQUEST"),
            "only certificates and private keys can be imported",
        ),
    ):
        with raises(InvalidRequest, match=problem):
            await ca.post("issuers/import/bundle", pem_bundle=text)
    assert await ca.view.get("authorities") == raw
    assert len(await ca.keys()) == len(before) + 1  # the leaf


async def test_terraform_notices_that_an_issuer_was_deleted(ca):
    """Terraform recreates a root if it gets status 500 with this message."""
    with raises(InvalidRequest, match="^unable to find PKI issuer for reference: gone$") as refused:
        await ca.raw("issuer/gone/pem")
    assert refused.value.response.status == 500
    assert str(refused.value).encode() in refused.value.response.body


async def test_an_unknown_issuer_or_key_is_not_found(ca):
    for op, path in (("read", "issuer/x"), ("update", "issuer/x"), ("read", "issuer/x/crl"), ("read", "key/x")):
        with raises(InvalidRequest, match="unable to find PKI") as refused:
            await ca(op, path)
        assert refused.value.status == 404
    for path, body in (
        ("config/issuers", {"default": "x"}),
        ("issue/any", {"common_name": "a"}),
        ("issuer/default", {}),
    ):
        await ca("patch", "roles/any", issuer_ref="x")
        with raises(InvalidRequest, match="unable to find PKI") as refused:
            await ca("update", path, {**body, "manual_chain": "x"})
        assert refused.value.status == 400


async def test_an_issuer_without_a_key_has_no_crl(ca, mount):
    """``vault pki health-check`` skips it if the error says so."""
    other = PkiMount(mount(Pki))
    await other.root()
    await ca.post("issuers/import/cert", pem_bundle=(await other.get("issuer/default"))["certificate"])
    (keyless,) = [id_ for id_, info in (await ca("list", "issuers")).data["key_info"].items() if not info["key_id"]]
    with raises(InvalidRequest, match=f"^unable to find CRL for issuer {keyless}"):
        await ca.get(f"issuer/{keyless}/crl")


async def test_issuer_and_key_names_are_unique(ca):
    await ca.root(issuer_name="a", key_name="k", common_name="x")
    for body, problem in (
        ({"issuer_name": "a"}, "issuer name already in use"),
        ({"key_name": "k"}, "key name already in use"),
        ({"issuer_name": "default"}, "reserved keyword"),
        ({"issuer_name": "a/b"}, "invalid characters"),
    ):
        with raises(InvalidRequest, match=problem):
            await ca.root(**body)


async def test_key_in_use_cannot_be_deleted(ca):
    id_ = (await ca.get("config/keys"))["default"]
    with raises(InvalidRequest, match="Key in Use by Issuer"):
        await ca("delete", f"key/{id_}")
    await ca("delete", "issuer/default")
    await ca("delete", f"key/{id_}")
    with raises(NotFound):
        await ca("list", "keys")


async def test_wrong_cluster_path_gets_a_warning(ca):
    """Otherwise, ACME clients only report a 403."""
    ca.mount.engine.context = Context(mount_point="ca/", namespace="home/")
    for path, right in (("/v1/ca", False), ("", False), ("/v1/home/ca", True), ("/v1/home/ca/", True)):
        response = await ca("update", "config/cluster", path=f"https://example.com{path}")
        assert response.warnings == [] if right else "/v1/home/ca" in response.warnings[0]


async def test_urls_are_filled_in(ca):
    cluster = {"path": "https://example.com/v1/pki", "aia_path": "http://example.com/v1/pki/"}
    await ca.post("config/cluster", **cluster)
    assert await ca.get("config/cluster") == cluster  # Terraform compares what it reads with what it has written
    await ca.post(
        "config/urls",
        issuing_certificates="{{cluster_aia_path}}/issuer/{{issuer_id}}/der",
        crl_distribution_points="{{cluster_aia_path}}/crl",
        ocsp_servers="{{cluster_aia_path}}/ocsp",
        enable_templating=True,
    )
    cert, id_ = certificate(await ca.issue()), (await ca.get("config/issuers"))["default"]
    urls = [access.access_location.value for access in extension(cert, x509.AuthorityInformationAccess)]
    assert urls == ["http://example.com/v1/pki/ocsp", f"http://example.com/v1/pki/issuer/{id_}/der"]
    (point,) = extension(cert, x509.CRLDistributionPoints)
    assert point.full_name == [x509.UniformResourceIdentifier("http://example.com/v1/pki/crl")]
    await ca("patch", "issuer/default", crl_distribution_points="http://other.example.com/crl")
    with raises(x509.ExtensionNotFound):
        extension(certificate(await ca.issue()), x509.AuthorityInformationAccess)


async def sign_two_intermediates(server):
    """Mount pki with a root and a role, and sign two intermediates. Only the first is imported."""
    await server.call("update", "sys/mounts/pki", {"type": "pki"})

    async def post(path, token=None, **body):
        return await server.call("update", f"pki/{path}", body, *([token] if token else []))

    await post("root/generate/internal", common_name="Root", key_type="ec", ttl="700h")
    await post("roles/any", allow_any_name=True, key_type="ec", ttl="1h")
    signed = []
    for name in ("First", "Second"):
        csr = (await post("intermediate/generate/internal", common_name=name, key_type="ec")).data["csr"]
        signed.append((await post("root/sign-intermediate", csr=csr, common_name=name, ttl="100h")).data)
    first = (await post("intermediate/set-signed", certificate=signed[0]["certificate"])).data["imported_issuers"][0]
    return post, signed, first


async def test_an_issuer_whose_certificate_is_revoked_issues_nothing(server):
    """This holds however it was revoked, even if it is imported only afterwards."""
    post, signed, first = await sign_two_intermediates(server)
    for data in signed:
        response = await post("revoke", serial_number=data["serial_number"])
        assert bool(response.warnings) == (data is signed[0])
    second = (await post("intermediate/set-signed", certificate=signed[1]["certificate"])).data["imported_issuers"][0]
    for issuer in (first, second):
        assert (await server.call("read", f"pki/issuer/{issuer}")).data["revoked"]
        with pytest.raises(InvalidRequest, match="does not have the required usage issuing-certificates"):
            await post(f"issuer/{issuer}/issue/any", common_name="a.example.com")
    assert await post("issue/any", common_name="a.example.com")


@pytest.mark.parametrize("field", ["certificate", "serial_number"])
async def test_permission_to_revoke_certificates_cannot_disable_an_issuer(server, field):
    post, signed, issuer = await sign_two_intermediates(server)
    await server.policy("leaves", 'path "pki/revoke" { capabilities = ["update"] }')
    await server.policy("issuers", 'path "pki/issuer/+/revoke" { capabilities = ["update"] }')
    token = await server.token(["leaves"])
    with pytest.raises(PermissionDenied, match=f"pki/issuer/{issuer}/revoke"):
        await post("revoke", token, **{field: signed[0][field]})
    leaf = (await post(f"issuer/{issuer}/issue/any", common_name="a.example.com")).data
    assert (await post("revoke", token, **{field: leaf[field]})).data["state"] == "revoked"
    await post("revoke", await server.token(["leaves", "issuers"]), **{field: signed[0][field]})
    assert (await server.call("read", f"pki/issuer/{issuer}")).data["revoked"]


def with_other_signature(text):
    """Return the certificate with the signature (r, -s), which is as valid as (r, s) and needs no private key."""
    original = x509.load_pem_x509_certificate(text.encode())
    r, s = decode_dss_signature(original.signature)
    algorithm = raw_der.tlv(0x30, raw_der.oid(original.signature_algorithm_oid.dotted_string))
    signature = raw_der.tlv(0x03, b"\0" + encode_dss_signature(r, ec.SECP256R1().group_order - s))
    return pem.encode(raw_der.tlv(0x30, original.tbs_certificate_bytes, algorithm, signature))


async def test_an_issuer_is_recognized_with_another_signature(server):
    post, signed, issuer = await sign_two_intermediates(server)
    await server.policy("leaves", 'path "pki/revoke" { capabilities = ["update"] }')
    token, altered = await server.token(["leaves"]), with_other_signature(signed[0]["certificate"])
    with pytest.raises(PermissionDenied, match=f"pki/issuer/{issuer}/revoke"):
        await post("revoke", token, certificate=altered)
    with pytest.raises(InvalidRequest, match="to its own CRL"):
        await post("revoke", token, certificate=with_other_signature(signed[0]["issuing_ca"]))
    await post("revoke", certificate=altered)
    assert (await server.call("read", f"pki/issuer/{issuer}")).data["revoked"]


async def test_revoking_a_certificate_does_not_validate_a_copy_with_an_invalid_signature(pki):
    await pki.root()
    await pki.post("roles/any", allow_any_name=True, key_type="ec", ttl="1h", no_store=True)
    genuine = (await pki.post("issue/any", common_name="a.example.com"))["certificate"]
    der = certificate(genuine).public_bytes(Encoding.DER)
    assert (await pki.post("revoke", certificate=genuine))["state"] == "revoked"
    with raises(InvalidRequest, match="unable to verify signature"):
        await pki.post("revoke", certificate=pem.encode(der[:-1] + bytes([der[-1] ^ 1])))
