"""The ACME client of the listeners."""

import asyncio
import base64
import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from aiohttp import test_utils, web
from caveau.framework.clients.http_client import HttpClient
from caveau.server.config import ListenerConfig
from caveau.server.process.certificates import client
from caveau.server.process.certificates.client import AcmeClient, AcmeError
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec


async def test_a_url_that_is_not_a_directory_is_reported_with_its_status():
    """An example is the ACME path of a Vault server without the trailing /directory."""

    async def deny(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 403 Forbidden\r\nContent-Type: application/json\r\nContent-Length: 13\r\n\r\n")
        writer.write(b'{"errors":[]}')
        writer.close()

    async with await asyncio.start_server(deny, "127.0.0.1", 0) as server:
        http = HttpClient()
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/v1/pki/acme"
        listener = ListenerConfig(tls_acme_domains=("a.example",), tls_acme_ca_directory=url)
        with pytest.raises(AcmeError, match=f"{url}: status 403"):
            await AcmeClient(http, listener, ec.generate_private_key(ec.SECP256R1())).obtain(None)
    await http.close()


@pytest.fixture
async def ca():
    """An ACME server that validates after ``polls`` requests, records the ``payloads``, and issues nothing."""
    ca = SimpleNamespace(payloads={}, profiles={}, polls=2)

    async def respond(request):
        base, name = request.url.origin(), request.path[1:]
        if request.method == "POST" and (payload := (await request.json())["payload"]):
            ca.payloads[name] = json.loads(base64.urlsafe_b64decode(payload + "=="))
        if name == "finalize":
            return web.json_response({"detail": "finalized"}, status=403)
        ca.polls -= name == "authorization"
        body = {name: f"{base}/{name}" for name in ("newNonce", "newAccount", "newOrder", "finalize")} | {
            "meta": {"profiles": ca.profiles},
            "status": "pending" if ca.polls >= 0 else "valid",
            "authorizations": [f"{base}/authorization"],
            "identifier": {"value": "a.example"},
            "challenges": [{"type": "http-01", "token": "t", "url": f"{base}/challenge"}],
        }
        return web.json_response(body, headers={"Replay-Nonce": "n", "Retry-After": "86400"})

    async def order(*names):
        listener = ListenerConfig(tls_acme_domains=names, tls_acme_ca_directory=str(server.make_url("/directory")))
        solver = SimpleNamespace(provision=AsyncMock(return_value="http-01"), demote=lambda kind: None)
        with pytest.raises(AcmeError) as raised:
            await AcmeClient(http, listener, ec.generate_private_key(ec.SECP256R1())).obtain(solver)
        return raised.value

    http, ca.order = HttpClient(), order
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(client, "_MAX_POLL_INTERVAL_SECONDS", 0)
        async with test_utils.RawTestServer(respond) as server:
            yield ca
    await http.close()


@pytest.mark.parametrize(("names", "offered", "profile", "subject"), [
    (("192.0.2.1",), "shortlived", "shortlived", ""), (("192.0.2.1",), "classic", None, ""),
    (("a.example", "2001:db8::1"), "shortlived", "shortlived", "CN=a.example"),
    (("a.example",), "shortlived", None, "CN=a.example"),
])  # fmt: skip
async def test_an_ip_address_is_ordered_as_lets_encrypt_requires(ca, names, offered, profile, subject):
    ca.profiles = {offered: "A profile"}
    await ca.order(*names)
    assert ca.payloads["newOrder"].get("profile") == profile
    csr = x509.load_der_x509_csr(base64.urlsafe_b64decode(ca.payloads["finalize"]["csr"] + "=="))
    assert csr.subject.rfc4514_string() == subject


async def test_a_long_retry_after_does_not_stop_the_polling(ca):
    assert "finalized" in str(await ca.order("a.example"))


async def test_the_retry_after_of_a_poll_does_not_delay_the_next_order(ca, monkeypatch):
    monkeypatch.setattr(client, "_POLL_TIMEOUT_SECONDS", 0.05)
    ca.polls = 10**9
    error = await ca.order("a.example")
    assert ("timed out" in str(error), error.retry_after) == (True, "")
