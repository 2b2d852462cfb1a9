"""All HTTP clients follow one proxy rule. ``tests/cli/test_proxy.py`` has the forms of ``NO_PROXY``."""

from __future__ import annotations

import asyncio

import pytest
from caveau.framework.clients.http_client import HttpClient
from caveau.framework.clients.stdlib_http_client import StdlibHttpClient
from caveau.server.audit.http import HttpDevice
from caveau.server.audit.options import Options
from caveau.tests.storage.seals.fake_kms import serve_json


@pytest.fixture
def service(monkeypatch):
    """A service that is also the proxy. Yields its port, and the target and the proxy credentials of each request."""
    seen = []
    with serve_json(lambda request, body: seen.append((request.path, request.headers["Proxy-Authorization"]))) as at:
        monkeypatch.setenv("HTTP_PROXY", f"ann:s3cret@{at}")
        monkeypatch.setenv("NO_PROXY", "0.0.0.0/8")
        yield at.rpartition(":")[2], seen


@pytest.mark.parametrize("kind", [HttpClient, StdlibHttpClient])
async def test_only_remote_hosts_are_reached_through_the_proxy(service, kind):
    (port, seen), client = service, kind()
    for host in ("localhost", "127.0.0.1", "0.0.0.0", "remote.test"):
        await client.request("GET", f"http://{host}:{port}/a")
    await client.close()
    assert seen == [*[("/a", None)] * 3, (f"http://remote.test:{port}/a", "Basic YW5uOnMzY3JldA==")]


@pytest.mark.parametrize("proxy_all", ["", "true"])
async def test_local_services_use_the_proxy_only_on_request(service, monkeypatch, proxy_all):
    port, seen = service
    monkeypatch.setenv("NO_PROXY", "other.test")
    monkeypatch.setenv("CAVEAU_PROXY_ALL", proxy_all)
    url = f"http://0.0.0.0:{port}/a"  # this machine, but not a loopback address
    await StdlibHttpClient(proxies=False).request("GET", url)
    device = HttpDevice.from_options(Options({"uri": url, "timeout": "3s"}))
    await asyncio.to_thread(device.write, [b"{}\n"])
    device.close()
    assert seen == [(url, "Basic YW5uOnMzY3JldA==") if proxy_all else ("/a", None)] * 2
