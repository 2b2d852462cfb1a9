"""How long certificates last, whatever decides it."""

from __future__ import annotations

import pytest
from caveau.framework.clock import rfc3339
from caveau.framework.errors import InvalidRequest

from .conftest import YEAR
from .test_issue_routes import csr

DAY = 86400
FAR = "2034-01-01T00:00:00Z"
"""Before the issuer of ``ca`` ends."""


async def test_a_client_cannot_ask_for_more_than_the_role_allows(ca):
    await ca.post("roles/daily", allow_any_name=True, key_type="any", max_ttl="24h")
    soon = await ca("update", "issue/daily", common_name="a.example.com", not_after="2025-06-16T00:00:00Z")
    assert soon.data["expiration"] < ca.clock.time() + DAY
    assert not soon.warnings
    for path, body in (("issue/daily", {}), ("sign/daily", {"csr": csr()}), ("sign-verbatim/daily", {"csr": csr()})):
        for asked in ({"ttl": "9000h"}, {"not_after": FAR}):
            answer = await ca("update", path, common_name="a.example.com", **body, **asked)
            assert answer.data["expiration"] == ca.clock.time() + DAY
            assert "maximum TTL" in answer.warnings[0] or "maxTTL" in answer.warnings[0]


async def test_a_role_may_limit_the_end_to_its_usual_lifetime(ca):
    await ca.post(
        "roles/short", allow_any_name=True, key_type="ec", ttl="1h", max_ttl="24h", not_after_bound="ttl-limited"
    )
    for seconds, allowed in ((3600, True), (3660, False)):
        asked = {"ttl": 0, "not_after": rfc3339(ca.clock.time() + seconds)}
        if allowed:
            assert (await ca.issue("short", **asked))["expiration"] == ca.clock.time() + seconds
        else:
            with pytest.raises(InvalidRequest, match="beyond the TTL of 1h"):
                await ca.issue("short", **asked)


async def test_without_a_role_the_mount_limits_certificates(ca):
    ca.engine.context.system.max_ttl = lambda: YEAR
    answer = await ca("update", "sign-verbatim", csr=csr(), not_after=FAR)
    assert answer.data["expiration"] == ca.clock.time() + YEAR


async def test_a_role_may_set_an_end_of_its_own(ca):
    """Devices get certificates without an end (IEEE 802.1AR), whatever the mount is tuned to."""
    ca.engine.context.system.max_ttl = lambda: DAY
    await ca("patch", "issuer/default", leaf_not_after_behavior="permit")
    await ca.post("roles/devices", allow_any_name=True, key_type="ec", not_after="9999-12-31T23:59:59Z")
    assert (await ca.issue("devices", ttl=0))["expiration"] == 253402300799
    soon = await ca.issue("devices", ttl=0, not_after="2025-06-16T00:00:00Z")  # whoever asks for less gets it
    assert soon["expiration"] == 1750032000
    assert (await ca.issue("devices", ttl="1h"))["expiration"] == ca.clock.time() + 3600
    await ca("patch", "roles/devices", max_ttl="2h")
    assert (await ca.issue("devices", ttl=0))["expiration"] == ca.clock.time() + 7200


@pytest.mark.parametrize("behavior", ["err", "truncate", "permit"])
async def test_an_expired_issuer_signs_nothing(ca, behavior):
    await ca("patch", "issuer/default", leaf_not_after_behavior=behavior, issuer_name="old")
    ca.clock.advance(11 * YEAR)
    own = (await ca.root(common_name="New"))["certificate"]
    for path, body in (
        ("issue/any", {"common_name": "a.example.com"}),
        ("sign-verbatim", {"csr": csr()}),
        ("root/sign-intermediate", {"csr": csr()}),
        ("root/sign-self-issued", {"certificate": own}),
    ):
        with pytest.raises(InvalidRequest, match="issuer old expired"):
            await ca.post(path, **body)


async def test_an_expired_root_is_signed_with_a_warning(ca):
    own = (await ca.root(common_name="Old", ttl="1h"))["certificate"]
    ca.clock.advance(2 * 3600)
    signed = await ca("update", "root/sign-self-issued", certificate=own)
    assert signed.data["certificate"]
    assert "the certificate expired at" in signed.warnings[0]


async def test_a_certificate_that_has_ended_serves_nobody(ca):
    for path in ("issue/any", "root/generate/internal"):
        with pytest.raises(InvalidRequest, match="expired from the beginning"):
            await ca.post(path, common_name="a", not_before="2020-01-01T00:00:00Z", not_after="2021-01-01T00:00:00Z")
