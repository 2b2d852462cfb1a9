"""The ACME client of the listeners."""

from __future__ import annotations

import asyncio

import pytest
from caveau.framework.clients.http_client import HttpClient
from caveau.server.config import ListenerConfig
from caveau.server.process.certificates.client import AcmeClient, AcmeError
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
