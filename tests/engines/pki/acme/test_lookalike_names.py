"""ACME names that only resemble a validated one, and their harmless neighbours."""

import asyncio
import hashlib

import pytest
import requests
from caveau.tests.engines.pki.acme.client import AcmeResponse, Client, b64, csr
from caveau.tests.engines.pki.acme.dns_server import serve_dns
from caveau.tests.support.waiting import eventually

KELVIN = "\N{KELVIN SIGN}.example"


@pytest.fixture
def dns():
    with serve_dns() as server:
        yield server


@pytest.fixture
def base_url(api, dns):
    url = f"{api.server.address}/v1/pki"
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec", "ttl": "720h"})
    api.write("pki/config/cluster", {"path": url})
    api.write("pki/config/acme", {"enabled": True, "dns_resolver": dns.address})
    return url


async def transport(method, url, body):
    headers = {"Content-Type": "application/jose+json"}
    response = await asyncio.to_thread(requests.request, method, url, data=body, headers=headers, timeout=120)
    return AcmeResponse(response.status_code, response.headers, response.content)


async def register(base_url):
    client = await Client(transport, f"{base_url}/acme/directory").start()
    assert (await client.register()).status == 201
    return client


async def finalize(client, dns, name, common_name):
    """Order and validate ``name``, and request its certificate with ``common_name``."""
    order = await client.order(name)
    (url,) = order.json["authorizations"]
    challenge = next(each for each in (await client.post(url)).json["challenges"] if each["type"] == "dns-01")
    digest = hashlib.sha256(f"{challenge['token']}.{client.thumbprint}".encode()).digest()
    dns.text(f"_acme-challenge.{name.lower()}", b64(digest))
    await client.post(challenge["url"], {})

    async def is_ready():
        return (await client.post(order.headers["Location"])).json["status"] == "ready"

    await eventually(is_ready)
    return await client.post(order.json["finalize"], {"csr": csr(name, common_name=common_name)})


async def test_a_lookalike_name_is_rejected(base_url, dns):
    client = await register(base_url)
    for name in (KELVIN, "192.0.2.0x1", "0xc0000201"):
        order = await client.order(name)
        assert order.status == 400
    response = await finalize(client, dns, "k.example", KELVIN)
    assert response.status == 400


async def test_similar_valid_names_are_accepted(base_url, dns):
    client = await register(base_url)
    for name in ("0xc0.example", "host.0xg", "host.cafe", "xn--bcher-kva.example", "192.0.2.1"):
        assert (await client.order(name)).status == 201
    assert (await finalize(client, dns, "K.example", "K.Example")).json["status"] == "valid"
