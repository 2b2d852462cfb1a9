"""Tests that issuers enforce their name constraints."""

import re

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.support.tools import needs_cel

CASES = [
    ({"permitted_dns_domains": "example.com"}, {"alt_names": "a.example.com,*.b.example.com,a@other.org"}, ""),
    ({"permitted_dns_domains": "example.com"}, {"alt_names": "a.b.org,notexample.com"}, "a.b.org, notexample.com"),
    ({"permitted_dns_domains": ".example.com"}, {"alt_names": "A.EXAMPLE.com"}, ""),
    ({"excluded_dns_domains": "b.example.com"}, {"alt_names": "a.example.com,a.b.example.com"}, "a.b.example.com"),
    ({"excluded_dns_domains": "b.example.com"}, {"alt_names": "*.a.example.com,*.Example.com"}, "*.Example.com"),
    ({"permitted_ip_ranges": "10.0.0.0/8"}, {"ip_sans": "10.1.1.1,192.0.2.1,::1"}, "192.0.2.1, ::1"),
    ({"excluded_ip_ranges": "10.0.0.0/8"}, {"ip_sans": "10.1.1.1,192.0.2.1"}, "10.1.1.1"),
    ({"permitted_email_addresses": "example.com"}, {"alt_names": "a@example.com,a@b.example.com"}, "a@b.example.com"),
    ({"permitted_email_addresses": ".example.com"}, {"alt_names": "a@example.com,a@b.example.com"}, "a@example.com"),
    ({"permitted_email_addresses": "a@example.com"}, {"alt_names": "a@example.com,b@example.com"}, "b@example.com"),
    ({"permitted_uri_domains": "example.com"}, {"uri_sans": "spiffe://example.com/a"}, ""),
    ({"permitted_uri_domains": "spiffe://example.com"}, {"uri_sans": "spiffe://example.com/a"}, ""),
    ({"permitted_uri_domains": "example.com"}, {"uri_sans": "http://[,urn:a:b"}, "http://[, urn:a:b"),
    ({"excluded_uri_domains": ".example.com"}, {"uri_sans": "spiffe://a.example.com/a"}, "spiffe://a.example.com/a"),
]  # fmt: skip


@pytest.mark.parametrize(("limits", "names", "refused"), CASES)
async def test_an_issuer_signs_only_names_that_its_constraints_allow(pki, limits, names, refused):
    """Each case was also checked with ``openssl verify``.

    OpenSSL accepts the wildcard name that covers an excluded host, but newer Go clients do not.
    """
    await pki.root(**limits)
    await pki.post("roles/any", allow_any_name=True, allowed_uri_sans="*", require_cn=False, key_type="ec")
    if refused:
        with pytest.raises(InvalidRequest, match=re.escape(f"CN=Example Root do not allow {refused}") + "$"):
            await pki("update", "issue/any", names)
        assert not await pki.store.list("m/certs/")
    else:
        assert not (await pki("update", "issue/any", names)).warnings


@pytest.mark.parametrize("use_csr_values", [True, False])
async def test_constraints_apply_to_intermediates(pki, use_csr_values):
    """Clients would reject all certificates below it. Vault's CSRs include the common name as a DNS name."""
    await pki.root(permitted_dns_domains="example.com")
    names = {"common_name": "Web", "alt_names": "web"}
    csr = (await pki.post("intermediate/generate/internal", key_type="ec", **names))["csr"]
    with pytest.raises(InvalidRequest, match="do not allow web"):
        await pki("update", "root/sign-intermediate", {"csr": csr, "use_csr_values": use_csr_values, **names})


@needs_cel
async def test_the_constraints_apply_to_every_way_to_sign(pki):
    """They also apply to a common name without SANs, which some clients treat as a host name."""
    await pki.root(permitted_dns_domains="example.com")
    await pki.post("roles/any", allow_any_name=True, key_type="ec")
    csr = (await pki.post("intermediate/generate/internal", key_type="ec", common_name="a.other.org"))["csr"]
    program = "ValidationOutput{template: CertTemplate{Subject: PKIX.Name{CommonName: 'a'}, DNSNames: ['a.other.org']}}"
    await pki.post("cel/roles/any", cel_program={"expression": program})
    for path, body in (
        ("issue/any", {"common_name": "a.other.org"}),
        ("issue/any", {"common_name": "a.other.org", "exclude_cn_from_sans": True}),
        ("sign/any", {"csr": csr}),
        ("sign-verbatim", {"csr": csr}),
        ("cel/issue/any", {}),
    ):
        with pytest.raises(InvalidRequest, match=r"do not allow a\.other\.org"):
            await pki.post(path, **body)
    await pki.post("issue/any", common_name="Ann", exclude_cn_from_sans=True)


async def test_the_constraints_of_all_issuers_above_apply(pki):
    """``manual_chain`` only selects which certificates clients get. If there is a second chain, some clients accept
    it.
    """
    await pki.root(permitted_dns_domains="example.com", issuer_name="limited")
    csr = (await pki.post("intermediate/generate/internal", key_type="ec", common_name="Lower"))["csr"]
    lower = (await pki.post("issuer/limited/sign-intermediate", csr=csr, common_name="Lower"))["certificate"]
    id_ = (await pki.post("issuers/import/cert", pem_bundle=lower))["imported_issuers"][0]
    await pki("patch", f"issuer/{id_}", {"manual_chain": "self"})
    await pki.post("roles/any", allow_any_name=True, key_type="ec", issuer_ref=id_)
    with pytest.raises(InvalidRequest, match=r"do not allow a\.other\.org"):
        await pki.issue(common_name="a.other.org")
    await pki.root(common_name="Free", issuer_name="free")
    again = (await pki.post("issuer/free/sign-intermediate", csr=csr, common_name="Lower"))["certificate"]
    other = (await pki.post("issuers/import/cert", pem_bundle=again))["imported_issuers"][0]
    await pki.post("roles/any", allow_any_name=True, key_type="ec", issuer_ref=other)
    assert (await pki.issue(common_name="a.other.org"))["certificate"]


async def test_another_root_is_cross_signed_within_the_limits_of_the_issuer(pki):
    await pki.root(issuer_name="limited", permitted_dns_domains="example.com", max_path_length=0, ttl="100h")
    await pki.root(issuer_name="short", ttl="100h")
    await pki("patch", "issuer/short", {"leaf_not_after_behavior": "always_enforce_err"})
    other = (await pki.root(common_name="Other", exclude_cn_from_sans=True))["certificate"]
    for issuer, problem in (("limited", "path length of zero"), ("short", "beyond the expiration")):
        with pytest.raises(InvalidRequest, match=problem):
            await pki.post(f"issuer/{issuer}/sign-self-issued", certificate=other)
    await pki.root(issuer_name="names", permitted_dns_domains="example.com")
    other = (await pki.root(common_name="ca.other.org"))["certificate"]
    with pytest.raises(InvalidRequest, match=r"do not allow ca\.other\.org"):
        await pki.post("issuer/names/sign-self-issued", certificate=other)


async def test_accidentally_empty_constraints_are_rejected(pki):
    """For example, ``"$A,$B"`` when these shell variables are not set."""
    for name in ("permitted_dns_domains", "excluded_ip_ranges", "permitted_uri_domains"):
        with pytest.raises(InvalidRequest, match="only empty items"):
            await pki.root(**{name: ","})
    with pytest.raises(InvalidRequest, match="only empty items"):
        await pki.post("roles/r", allowed_ip_sans_cidr=[""])
    with pytest.raises(InvalidRequest, match="only empty items"):
        await pki.post("config/acme", challenge_excluded_ip_ranges=",")
    await pki.root(permitted_dns_domains="", excluded_ip_ranges=[])
