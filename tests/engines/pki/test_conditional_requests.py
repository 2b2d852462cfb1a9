"""Tests for conditional requests with ``If-Modified-Since``."""

from email.utils import formatdate

import pytest
from caveau.framework.messages import Request

CERTIFICATES = ("ca", "ca/pem", "cert/ca", "issuer/default/json", "issuer/default/der", "issuer/default/pem")
CRLS = ("crl", "crl/pem", "cert/crl", "issuer/default/crl", "issuer/default/crl/der", "issuer/default/crl/pem")
DELTAS = ("crl/delta", "cert/delta-crl", "issuer/default/crl/delta", "issuer/default/crl/delta/der")


@pytest.fixture
def fetch(ca):
    async def ask(path, since=""):
        """Return the status and ``Last-Modified``."""
        headers = {"if-modified-since": since} if since else {}
        response = await ca.engine.handle(Request("read", path, ca.view, headers=headers))
        assert response.status != 304 or response.data is response.body is None
        return response.status or 200, response.headers.get("Last-Modified")

    return ask


@pytest.mark.parametrize("path", CERTIFICATES + CRLS + DELTAS)
async def test_unchanged_resource_returns_304(ca, clock, fetch, path):
    assert await fetch(path) == (200, None)  # it could still change within this second
    clock.advance(60)
    status, modified = await fetch(path)
    assert status == 200
    assert await fetch(path, modified) == (304, modified)
    for older in (formatdate(clock.time() - 100, usegmt=True), "yesterday", ""):
        assert await fetch(path, older) == (200, modified)
    if path in CERTIFICATES:
        await ca.post("config/issuers", default=(await ca.root(common_name="Next"))["issuer_id"])
    else:
        await ca.post("revoke", serial_number=(await ca.issue())["serial_number"])
    now = formatdate(clock.time(), usegmt=True)
    assert await fetch(path, now) == (200, None)
    clock.advance(60)
    assert (await fetch(path, now))[0] == (await fetch(path, modified))[0] == 200
    assert (await fetch(path, formatdate(clock.time(), usegmt=True)))[0] == 304
