"""Tests for which names certificates can have, and which of them a role allows."""

from ipaddress import ip_address

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.pki.fields import NameFields
from caveau.engines.pki.name_policy import check
from caveau.engines.pki.names import Names, OtherName, email_address, host_name, requested_names
from caveau.engines.pki.role_fields import ALLOW_ALL, RoleFields
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from .conftest import certificate


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("example.com", "example.com"),
        ("localhost", "localhost"),
        ("*.example.com", "*.example.com"),
        ("bücher.example", "xn--bcher-kva.example"),
        ("*.bücher.example", "*.xn--bcher-kva.example"),
        ("日本語.jp", "xn--wgv71a119e.jp"),
        ("STRASSE.de", "STRASSE.de"),
        ("my_host.example.com", "my_host.example.com"),
        ("a" + "\u0300" * 200_000 + "\u0316" * 200_000, ""),  # would take half an hour to normalize
        ("", ""),
        ("a b", ""),
        ("a..b", ""),
        (".example.com", ""),
        ("example.com.", ""),
        ("a.*.com", ""),
        ("x" * 64 + ".com", ""),
        (".".join(["x" * 60] * 5), ""),
        ("a\0.com", ""),
        ("a/b", ""),
    ],
)
def test_names_of_hosts(text, name):
    assert host_name(text) == name


def test_email_addresses():
    assert email_address("first.last+tag@mail.example.com") == "first.last+tag@mail.example.com"
    assert email_address("me@bücher.example") == "me@xn--bcher-kva.example"
    for text in (
        "@example.com",
        "a@",
        "a b@example.com",
        "a@b@c",
        "ü@example.com",
        "a@-x.com",
        "a@*.b.com",
        "a.example.com",
    ):
        assert not email_address(text)


@pytest.mark.parametrize(
    ("fields", "addresses"),
    [
        ({"common_name": "192.0.2.1"}, ["192.0.2.1"]),
        ({"common_name": "2001:db8::1"}, ["2001:db8::1"]),
        ({"common_name": "192.0.2.1", "ip_sans": "192.0.2.1,192.0.2.2"}, ["192.0.2.1", "192.0.2.2"]),
        ({"common_name": "a", "alt_names": "2001:DB8:0::1,192.0.2.1"}, ["2001:db8::1", "192.0.2.1"]),
        ({"common_name": "a", "ip_sans": "::ffff:192.0.2.1"}, ["192.0.2.1"]),
    ],
)
async def test_ip_addresses_are_found_by_clients_that_connect_to_them(ca, fields, addresses):
    """Clients ignore IP addresses that are encoded as DNS names."""
    issued = certificate(await ca.issue(**fields))
    named = issued.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [*map(str, named.get_values_for_type(x509.IPAddress))] == addresses
    assert named.get_values_for_type(x509.DNSName) == ["a"] * (fields["common_name"] == "a")
    await ca.post("roles/any", allow_any_name=True, key_type="ec", allowed_ip_sans_cidr="10.0.0.0/8")
    with pytest.raises(InvalidRequest, match="not allowed"):
        await ca.issue(**fields)


@pytest.mark.advisory("GHSA-g892-p242-8g86")
async def test_the_ip_addresses_of_a_csr_are_limited_by_the_role(ca):
    await ca.post("roles/r", allow_any_name=True, key_type="ec", allowed_ip_sans_cidr="10.0.0.0/8")

    async def sign(address):
        builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name.from_rfc4514_string("CN=a"))
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))]), False)
        request = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
        return await ca.post("sign/r", csr=request.public_bytes(serialization.Encoding.PEM).decode())

    await sign("10.1.2.3")
    with pytest.raises(InvalidRequest, match="not allowed"):
        await sign("192.0.2.1")


ALLOWED = {
    "bare": ({"allow_bare_domains": True}, "example.com me@example.com", "a.example.com *.example.com"),
    "subdomains": (
        {"allow_subdomains": True}, "a.example.com a.b.example.com *.example.com *.a.example.com me@a.example.com",
        "example.com notexample.com me@example.com",
    ),
    "no stars": ({"allow_subdomains": True, "allow_wildcard_certificates": False}, "a.example.com", "*.example.com"),
    "globs": (
        {"allowed_domains": ["web-*.example.com"], "allow_glob_domains": True}, "web-1.example.com web-a.b.example.com",
        "example.com web.example.com",
    ),
    "globs for e-mail": (
        {"allowed_domains": ["*@example.com", "a*.example.com"], "allow_glob_domains": True},
        "me@example.com Me@EXAMPLE.com me@a1.example.com", "example.com me@b.example.com a@b.example.com",
    ),
    "a pattern without permission for it": ({"allowed_domains": ["*.example.com"]}, "localhost", "a.example.com"),
    "no localhost": ({"allow_localhost": False, "allow_bare_domains": True}, "example.com", "localhost *.localhost"),
    "the token's name": ({"allow_token_displayname": True}, "token.example.org", "other.example.org"),
    "names of this machine": ({}, "localhost *.localhost localdomain", "a.localhost *.localdomain"),
    "any": ({"allow_any_name": True}, "a.b *.c me@d.e", "a_b.c"),
}  # fmt: skip


@pytest.mark.parametrize("case", ALLOWED)
def test_names_allowed_by_a_role(case):
    fields, allowed, refused = ALLOWED[case]
    role = RoleFields(**{"allowed_domains": ["example.com"], **fields})

    def check_name(name):
        check(Names(name), role, role.allowed_domains, role.allowed_uri_sans, "token.example.org")

    for name in allowed.split():
        check_name(name)
    for name in refused.split():
        with pytest.raises(InvalidRequest, match="not allowed by this role"):
            check_name(name)


@pytest.mark.parametrize(
    "names",
    [
        Names(),
        Names("Device 7.", serial_number="7", user_ids=("one",)),
        Names(hosts=("my_host", "*.example.com"), emails=("one@example.com",), addresses=(ip_address("10.0.0.1"),)),
        Names(uris=("spiffe://example.com/one",), others=(OtherName("1.2.3", "one"),)),
    ],
)
def test_without_a_role_every_name_is_allowed(names):
    check(names, ALLOW_ALL, ALLOW_ALL.allowed_domains, ALLOW_ALL.allowed_uri_sans, "")


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"ip_sans": ["10.0.0.300"]}, "not a valid IP address"),
        ({"ip_sans": ["fe80::1%eth0"]}, "not a valid IP address"),
        ({"uri_sans": ["spiffe://ü"]}, "must be percent-encoded"),
        ({"other_sans": ["1.2.3"]}, "expected a semicolon"),
        ({"other_sans": ["x;utf8:a"]}, "not a valid object identifier"),
        ({"common_name": "a\nb"}, "cannot be printed"),
        ({"alt_names": ",".join(f"{n}.example.com" for n in range(1001))}, "at most 1000 names"),
    ],
)
def test_invalid_names_are_rejected(fields, problem):
    with pytest.raises(InvalidRequest, match=problem):
        requested_names(NameFields(**fields))


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"alt_names": "a b"}, "'a b' was left out"),
        ({"alt_names": "b.example.com;c.example.com"}, "separated by commas"),
        ({"alt_names": "Me <me@example.com>"}, "not a valid e-mail address"),
        ({"alt_names": "a_b.example.com"}, "as the role's enforce_hostnames requires"),
        ({"uri_sans": "example.com"}, "has no scheme"),
    ],
)
async def test_unusable_names_get_a_warning(ca, fields, problem):
    await ca.post("roles/any", allow_any_name=True, key_type="ec", allowed_uri_sans="*")
    response = await ca("update", "issue/any", common_name="a.example.com", **fields)
    named = certificate(response.data).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert named.get_values_for_type(x509.DNSName) == ["a.example.com"]
    (warning,) = response.warnings
    assert problem in warning


async def test_a_certificate_without_any_name(ca):
    await ca.post("roles/any", allow_any_name=True, key_type="ec", require_cn=False)
    response = await ca("update", "issue/any", ttl="1h")
    assert not certificate(response.data).subject
    assert "has no subject" in response.warnings[0]


async def test_a_long_common_name(ca):
    """The limit is 64 characters, not bytes, including in an issuer's name."""
    name = "Zertifizierungsstelle für Ämter, Behörden und Körperschaften".ljust(64, "ß")
    await ca.root(common_name=name, issuer_name="long")
    await ca.post("roles/any", allow_any_name=True, key_type="ec", cn_validations="disabled", issuer_ref="long")
    response = await ca("update", "issue/any", common_name=name)
    assert certificate(response.data).subject == certificate(response.data).issuer
    assert not response.warnings
    longer = await ca("update", "issue/any", common_name=name + "ß")
    assert certificate(longer.data).subject.rfc4514_string() == f"CN={name.replace(',', chr(92) + ',')}ß"
    assert "has 65 characters, but may have only 64" in longer.warnings[0]
    with pytest.raises(InvalidRequest, match="may have only 1024"):
        await ca.issue(common_name="x" * 1025)


async def test_a_long_host_name_is_only_an_alternative_name(ca):
    name = ".".join(["x" * 30] * 3) + ".example.com"
    response = await ca("update", "issue/any", common_name=name)
    cert = certificate(response.data)
    assert not cert.subject
    named = cert.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    assert (named.critical, named.value.get_values_for_type(x509.DNSName)) == (True, [name])
    assert "has 104 characters" in response.warnings[0]


@pytest.mark.parametrize(
    ("field", "value", "problem"),
    [
        ("country", "Germany", "two-letter code"),
        ("country", "ÄÖ", "may only have letters from A to Z"),
        ("organization", "x" * 65, "has 65 characters, but may have only 64"),
        ("ou", "x" * 65, "may have only 64"),
        ("postal_code", "1" * 41, "may have only 40"),
    ],
)
async def test_nonconforming_subject_attributes_get_a_warning(ca, field, value, problem):
    for path, body in (("roles/r", {}), ("root/generate/internal", {"common_name": "x", "key_type": "ec"})):
        response = await ca("update", path, {**body, field: value})
        assert [problem in warning for warning in response.warnings].count(True) == 1
        assert not [
            warning
            for warning in (await ca("update", path, {**body, field: "DE"})).warnings
            if "Some clients reject" in warning
        ]
    await ca("patch", "roles/r", allow_any_name=True)
    (part,) = [
        attribute for attribute in certificate(await ca.issue("r")).subject if attribute.oid != x509.NameOID.COMMON_NAME
    ]
    assert part.value == "DE"


async def test_the_parts_of_a_subject_have_the_order_of_vault(ca):
    """Salt compares them, and would otherwise request a new certificate on every run."""
    parts = {
        "ou": "a,b", "organization": "O", "postal_code": "1", "street_address": "S", "locality": "L", "province": "P",
        "country": "DE", "serial_number": "A_1",
    }  # fmt: skip
    await ca.post(
        "roles/any", **parts, allow_any_name=True, key_type="ec", allowed_user_ids="*", allowed_serial_numbers="*"
    )
    leaf = certificate(await ca.issue(serial_number="A_1", user_ids="u,v"))
    root = certificate(await ca.root(common_name="a.example.com", **parts))
    expected = "2.5.4.5=A_1,CN=a.example.com,OU=a+OU=b,O=O,2.5.4.17=1,STREET=S,L=L,ST=P,C=DE"
    assert (leaf.subject.rfc4514_string(), root.subject.rfc4514_string()) == (f"UID=v,UID=u,{expected}", expected)


async def test_ca_common_name_that_looks_like_a_host(ca):
    """As in Vault, it also becomes a SAN, unless clients would then reject the whole chain."""

    def hosts(data):
        san_extensions = [
            extension.value
            for extension in certificate(data).extensions
            if extension.oid == x509.SubjectAlternativeName.oid
        ]
        return [name for sans in san_extensions for name in sans.get_values_for_type(x509.DNSName)]

    limits = {"permitted_dns_domains": "example.com", "issuer_name": "limited"}
    assert hosts(await ca.root(common_name="root.example.com", **limits)) == ["root.example.com"]
    assert hosts(await ca.root(common_name="Home")) == ["Home"]
    assert hosts(await ca.root(common_name="Home", permitted_dns_domains="lan")) == []
    assert hosts(await ca.root(common_name="ca.lan", excluded_dns_domains="lan")) == []
    assert hosts(await ca.root(common_name="ca.example.org", exclude_cn_from_sans=True)) == []
    csr = (await ca.post("intermediate/generate/internal", common_name="Int", key_type="ec"))["csr"]
    for name, expected in (("ca.example.com", ["ca.example.com"]), ("Int", [])):
        assert hosts(await ca.post("issuer/limited/sign-intermediate", csr=csr, common_name=name)) == expected
