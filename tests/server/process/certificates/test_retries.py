"""A listener stays within the rate limits of an ACME server that keeps rejecting its orders."""

import asyncio
from types import SimpleNamespace

import pytest
from aiohttp import test_utils, web
from caveau.server.config import ListenerConfig
from caveau.server.config.acme import with_cert_paths
from caveau.server.http.listeners import Listener
from caveau.server.process.certificates.renewer import CertificateRenewer
from caveau.tests.server.harness import Server


@pytest.fixture
async def ca(tmp_path):
    """An ACME server that fails every challenge, with a ``renewer`` that uses it."""
    ca = SimpleNamespace(chosen=[], retry_after="")

    async def respond(request):
        base, name = request.url.origin(), request.path[1:]
        if name == "newOrder" and ca.retry_after:
            return web.json_response({"detail": "rate limited"}, status=429, headers={"Retry-After": ca.retry_after})
        if name.endswith("-01"):
            ca.chosen.append(name)
        body = {name: f"{base}/{name}" for name in ("newNonce", "newAccount", "newOrder")} | {
            "status": "invalid",
            "authorizations": [f"{base}/authorization"],
            "identifier": {"value": "a.example"},
            "challenges": [
                {"type": kind, "token": "t", "url": f"{base}/{kind}"} for kind in ("http-01", "tls-alpn-01")
            ],
        }
        return web.json_response(body, headers={"Replay-Nonce": "n"})

    server = await Server().start()
    async with test_utils.RawTestServer(respond) as ca.http:
        config = ListenerConfig(
            tls_acme_domains=("a.example",),
            tls_acme_ca_directory=str(ca.http.make_url("/directory")),
            tls_acme_cache_path=str(tmp_path),
            tls_acme_challenge_host="127.0.0.1",
            tls_acme_http_challenge_port=0,
        )
        ca.renewer = CertificateRenewer(
            server.core, Listener(with_cert_paths(config, None)), lambda: None, asyncio.Lock()
        )
        yield ca
    await server.core.stop()


async def test_challenge_types_alternate_with_at_most_four_failures_in_an_hour(ca):
    assert sum([await ca.renewer.renew_if_due() for _ in range(4)]) > 3600
    assert ca.chosen == ["http-01", "tls-alpn-01"] * 2


async def test_retry_after_is_respected(ca):
    ca.retry_after = "7200"
    assert await ca.renewer.renew_if_due() == 7200


async def test_an_unreachable_server_is_retried_within_seconds(ca):
    await ca.http.close()
    assert await ca.renewer.renew_if_due() <= 5
