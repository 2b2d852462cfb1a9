"""Tests for certificate lifetimes, as limited by the request, role, mount and issuer."""

import pytest
from caveau.common.clock import rfc3339
from caveau.common.errors import InvalidRequest

from .conftest import YEAR, certificate
from .test_issue_routes import csr

DAY = 86400
FAR_FUTURE = "2034-01-01T00:00:00Z"
"""A distant date that is still before the issuer of ``ca`` expires."""


async def test_role_max_ttl_caps_the_lifetime(ca):
    await ca.post("roles/daily", allow_any_name=True, key_type="any", max_ttl="24h")
    soon = await ca("update", "issue/daily", common_name="a.example.com", not_after="2025-06-16T00:00:00Z")
    assert soon.data["expiration"] < ca.clock.time() + DAY
    assert not soon.warnings
    for path, body in (("issue/daily", {}), ("sign/daily", {"csr": csr()}), ("sign-verbatim/daily", {"csr": csr()})):
        for lifetime in ({"ttl": "9000h"}, {"not_after": FAR_FUTURE}):
            response = await ca("update", path, common_name="a.example.com", **body, **lifetime)
            assert response.data["expiration"] == ca.clock.time() + DAY
            assert "maximum TTL" in response.warnings[0] or "maxTTL" in response.warnings[0]


async def test_not_after_bound_ttl_limited(ca):
    await ca.post(
        "roles/short", allow_any_name=True, key_type="ec", ttl="1h", max_ttl="24h", not_after_bound="ttl-limited"
    )
    for seconds, allowed in ((3600, True), (3660, False)):
        lifetime = {"ttl": 0, "not_after": rfc3339(ca.clock.time() + seconds)}
        if allowed:
            assert (await ca.issue("short", **lifetime))["expiration"] == ca.clock.time() + seconds
        else:
            with pytest.raises(InvalidRequest, match="beyond the TTL of 1h"):
                await ca.issue("short", **lifetime)


async def test_without_a_role_the_mount_limits_certificates(ca):
    ca.engine.context.system.max_ttl = lambda: YEAR
    response = await ca("update", "sign-verbatim", csr=csr(), not_after=FAR_FUTURE)
    assert response.data["expiration"] == ca.clock.time() + YEAR


async def test_role_can_set_not_after(ca):
    """Devices get certificates that never expire (IEEE 802.1AR), regardless of the mount's maximum TTL."""
    ca.engine.context.system.max_ttl = lambda: DAY
    await ca("patch", "issuer/default", leaf_not_after_behavior="permit")
    await ca.post("roles/devices", allow_any_name=True, key_type="ec", not_after="9999-12-31T23:59:59Z")
    assert (await ca.issue("devices", ttl=0))["expiration"] == 253402300799
    soon = await ca.issue("devices", ttl=0, not_after="2025-06-16T00:00:00Z")  # a client may request less
    assert soon["expiration"] == 1750032000
    assert (await ca.issue("devices", ttl="1h"))["expiration"] == ca.clock.time() + 3600
    await ca("patch", "roles/devices", max_ttl="2h")
    assert (await ca.issue("devices", ttl=0))["expiration"] == ca.clock.time() + 7200


@pytest.mark.parametrize("behavior", ["err", "truncate", "permit"])
async def test_an_expired_issuer_signs_nothing(ca, behavior):
    await ca("patch", "issuer/default", leaf_not_after_behavior=behavior, issuer_name="old")
    ca.clock.advance(11 * YEAR)
    self_issued = (await ca.root(common_name="New"))["certificate"]
    for path, body in (
        ("issue/any", {"common_name": "a.example.com"}),
        ("sign-verbatim", {"csr": csr()}),
        ("root/sign-intermediate", {"csr": csr()}),
        ("root/sign-self-issued", {"certificate": self_issued}),
    ):
        with pytest.raises(InvalidRequest, match="issuer old expired"):
            await ca.post(path, **body)


async def test_an_expired_root_is_signed_with_a_warning(ca):
    self_issued = (await ca.root(common_name="Old", ttl="1h"))["certificate"]
    ca.clock.advance(2 * 3600)
    signed = await ca("update", "root/sign-self-issued", certificate=self_issued)
    assert signed.data["certificate"]
    assert "the certificate expired at" in signed.warnings[0]


async def test_already_expired_certificate_is_rejected(ca):
    for path in ("issue/any", "root/generate/internal"):
        with pytest.raises(InvalidRequest, match="would already be expired"):
            await ca.post(path, common_name="a", not_before="2020-01-01T00:00:00Z", not_after="2021-01-01T00:00:00Z")


async def test_a_request_can_backdate_a_certificate_only_slightly(ca):
    now = int(ca.clock.time())
    assert (await ca.issue(not_before=rfc3339(now - 300)))["not_before"] == now - 300
    request = {"common_name": "a.example.com", "ttl": "1h", "not_before": "2001-01-01T00:00:00Z"}
    response = await ca("update", "issue/any", request)
    assert certificate(response.data).not_valid_before_utc.timestamp() == now - 3600
    assert "not_before_duration" in str(response.warnings)
    await ca("patch", "roles/any", {"not_before_duration": "48h"})
    assert (await ca.issue(**request))["not_before"] == now - 48 * 3600
    await ca("patch", "roles/any", {"not_before": "2002-01-01T00:00:00Z"})
    assert certificate(await ca.issue(**request)).not_valid_before_utc.year == 2002
    assert certificate(await ca.root(not_before=request["not_before"])).not_valid_before_utc.year == 2001
