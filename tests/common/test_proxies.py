"""All HTTP clients follow one proxy rule. ``tests/cli/http/test_proxy.py`` has the forms of ``NO_PROXY``."""

import asyncio

import pytest
from caveau.common.proxies import proxy_for_url
from caveau.framework.clients.http_client import HttpClient, TransportError
from caveau.framework.clients.stdlib_http_client import StdlibHttpClient
from caveau.server.audit.http import HttpDevice
from caveau.server.audit.options import Options
from caveau.tests.storage.seals.fake_kms import serve_json


@pytest.fixture
def service(monkeypatch):
    """A service that is also the proxy. Yields its port, and the target and the proxy credentials of each request."""
    seen = []
    with serve_json(lambda request, body: seen.append((request.path, request.headers["Proxy-Authorization"]))) as at:
        monkeypatch.setenv("http_proxy", f"ann:s3cret@{at}")
        monkeypatch.setenv("no_proxy", "0.0.0.0/8")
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
    monkeypatch.setenv("no_proxy", "other.test")
    monkeypatch.setenv("CAVEAU_PROXY_ALL", proxy_all)
    url = f"http://0.0.0.0:{port}/a"  # this machine, but not a loopback address
    await StdlibHttpClient(proxies=False).request("GET", url)
    device = HttpDevice.from_options(Options({"uri": url, "timeout": "3s"}))
    await asyncio.to_thread(device.write, [b"{}\n"])
    device.close()
    assert seen == [(url, "Basic YW5uOnMzY3JldA==") if proxy_all else ("/a", None)] * 2


@pytest.mark.parametrize(
    ("variables", "for_server", "for_cli"),
    [
        ({"HTTP_PROXY": "upper", "http_proxy": "lower"}, "http://lower", "http://upper"),
        ({"Http_Proxy": "mixed"}, "http://mixed", ""),
        ({"HTTP_PROXY": "upper", "No_Proxy": "home.test"}, "", "http://upper"),
        ({"HTTP_PROXY": "upper", "http_proxy": ""}, "", "http://upper"),
        ({"HTTP_PROXY": "upper", "NO_PROXY": "other.test", "no_proxy": "home.test"}, "", "http://upper"),
        ({"HTTP_PROXY": "http://upper:3128 "}, "http://upper:3128", "http://upper:3128"),
        ({"HTTP_PROXY": "upper", "NO_PROXY": ".home.test"}, "", "http://upper"),
        ({"HTTP_PROXY": "upper", "NO_PROXY": "*.home.test"}, "http://upper", "http://upper"),
    ],
)
def test_the_server_reads_the_variables_like_curl_and_the_cli_like_vault(monkeypatch, variables, for_server, for_cli):
    for name in ("http_proxy", "HTTP_PROXY", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert proxy_for_url("http://home.test/") == for_server
    assert proxy_for_url("http://home.test/", like_go=True) == for_cli


@pytest.mark.parametrize("proxy", ["socks5://127.0.0.1:{}", "http://", "http://ann:s3cret/@"])
async def test_nothing_is_sent_if_the_proxy_is_not_supported(service, monkeypatch, proxy):
    port, seen = service
    monkeypatch.setenv("http_proxy", proxy.format(port))
    monkeypatch.setenv("no_proxy", "")
    monkeypatch.setenv("CAVEAU_PROXY_ALL", "true")
    monkeypatch.setattr("caveau.server.audit.http._DELIVERY_TIMEOUT_SECONDS", 0.0)
    url, message = f"http://0.0.0.0:{port}/a", "the proxy in HTTP_PROXY is not supported"
    for client in (HttpClient(), StdlibHttpClient()):
        with pytest.raises(TransportError, match=message):
            await client.request("GET", url)
        await client.request("GET", f"http://127.0.0.1:{port}/exempt")
        await client.close()
    device = HttpDevice.from_options(Options({"uri": url}))
    with pytest.raises(OSError, match=message):
        await asyncio.to_thread(device.write, [b"{}\n"])
    device.close()
    assert seen == [("/exempt", None)] * 2


@pytest.mark.parametrize("kind", [HttpClient, StdlibHttpClient])
@pytest.mark.parametrize(
    ("scheme", "credentials", "start"),
    [("https", "", b"CO"), ("https", "ann:s3cret@", b""), ("http", "ann:s3cret@", b"\x16\x03")],
    ids=["plain tunnel", "rejected", "TLS handshake"],
)
async def test_an_https_proxy_gets_no_credentials_without_tls(monkeypatch, caplog, kind, scheme, credentials, start):
    received, client = bytearray(), kind()

    async def record(reader, writer):
        received.extend(await reader.read(4096))
        writer.close()

    monkeypatch.setenv("no_proxy", "")
    async with await asyncio.start_server(record, "127.0.0.1", 0) as proxy:
        port = proxy.sockets[0].getsockname()[1]
        monkeypatch.setenv(f"{scheme}_proxy", f"https://{credentials}127.0.0.1:{port}")
        with pytest.raises(TransportError):
            await client.request("GET", f"{scheme}://0.0.0.0:{port}/a")
        await client.close()
    assert (received[:2], b"authorization" in received.lower()) == (start, False)
    assert (f"{port} without TLS" in caplog.text) == (start == b"CO")
