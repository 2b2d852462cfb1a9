"""Tests for database TLS: server verification and client certificates."""

import asyncio
import json
import ssl

import pytest
from caveau.engines.database.servers import DatabaseFailed
from caveau.engines.database.servers.http import HttpApi
from caveau.engines.database.servers.tls import BundleSettings, bundle_context
from caveau.tests.server.conftest import CertificateAuthority


@pytest.fixture(scope="module")
def bundles(tmp_path_factory):
    """The TLS context of a server that requires client certificates, and client settings by name."""
    authority = CertificateAuthority(tmp_path_factory.mktemp("tls"))
    server, client = authority.issue("server"), authority.issue("client")
    ca, certificate, key = (file.read_text() for file in (authority.pem, client.cert, client.key))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(server.cert, server.key)
    context.load_verify_locations(authority.pem)
    context.verify_mode = ssl.CERT_REQUIRED
    return context, {
        "bundle": {"pem_bundle": f"{key}\n{certificate}\n{ca}"},
        "issued": {"pem_json": json.dumps({"private_key": key, "certificate": certificate, "ca_chain": [ca]})},
        "insecure": {"pem_bundle": f"{certificate}\n{key}", "insecure_tls": True},
        "unknown server": {"pem_bundle": f"{certificate}\n{key}"},
        "no certificate": {"pem_json": json.dumps({"issuing_ca": ca})},
    }


@pytest.mark.parametrize("name", ["bundle", "issued", "insecure", "unknown server", "no certificate"])
async def test_bundles(bundles, name):
    context, settings = bundles

    async def respond(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b'HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{"ok": 1}')
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0, ssl=context) as server:
        loaded, _ = BundleSettings.load(settings[name], {})
        tls = await asyncio.to_thread(bundle_context, loaded)
        api = HttpApi("Test", tls, "127.0.0.1", server.sockets[0].getsockname()[1])
        try:
            if name in ("unknown server", "no certificate"):
                with pytest.raises(DatabaseFailed, match="Test at 127"):
                    await api.request(("a", "b"), "GET", "/")
            else:
                assert await api.request(("a", "b"), "GET", "/") == (200, {"ok": 1})
        finally:
            await api.close()
