"""The parameters of the proxies' configuration. tests/clients/test_forward_auth.py runs it on the real proxies."""

import pytest
import yaml
from caveau.common.errors import InvalidRequest
from caveau.server.config import ListenerConfig
from caveau.tests.server.harness import Server

CLIENT = "identity/oidc/client/app"


async def start(**config):
    server = await Server(api_addr="https://caveau.example", **config).start()
    await server.call("update", CLIENT, {"protected_address": "https://app.example"})
    return server


@pytest.fixture
async def server():
    server = await start()
    yield server
    await server.core.stop()


@pytest.mark.parametrize(
    "parameters",
    [{"upstream": text} for text in ("http://a/path", "a b", "a;", "ftp://a")]
    + [{"public_paths": text} for text in ("health", "/api/*", "/a/../b", "/a b", "/a\n}b", "/.caveau/callback")]
    + [{"public_paths": ["/a"] * 21}, {"ca_file": "ca.pem"}, {"ca_file": "/ca.pem;"}, {"server_address": "a{"}],
    ids=str,
)
async def test_a_value_that_would_need_quoting_is_rejected(server, parameters):
    with pytest.raises(InvalidRequest, match=next(iter(parameters))):
        await server.call("read", f"{CLIENT}/proxy", parameters)


async def test_only_a_protected_application_with_a_plain_path_has_snippets(server):
    await server.call("update", "identity/oidc/client/plain")
    with pytest.raises(InvalidRequest, match="no protected_address"):
        await server.call("read", "identity/oidc/client/plain/proxy")
    await server.call("update", "sys/namespaces/.team")
    await server.call("update", f".team/{CLIENT}", {"protected_address": "https://app.example"})
    with pytest.raises(InvalidRequest, match="namespace's name"):
        await server.call("read", f".team/{CLIENT}/proxy")


async def test_the_ca_is_used_only_with_https(server):
    async def snippets(**parameters):
        data = (await server.call("read", f"{CLIENT}/proxy", {"ca_file": "/my-ca.pem", **parameters})).data
        return [data[proxy] for proxy in ("caddy", "traefik", "nginx")]

    assert all("/my-ca.pem" in text and "https://caveau.example" in text for text in await snippets())
    plain = await snippets(server_address="10.0.0.1:8200", public_paths="/,/.well-known/a.txt")
    assert all("/my-ca.pem" not in text and "http://10.0.0.1:8200" in text for text in plain)
    assert list(yaml.safe_load(plain[1])["http"]["routers"]) == ["app-protected", "app-admitted", "app-public"]


async def test_behind_a_proxy_the_check_goes_to_the_full_listener():
    proxied = {"tls_disable": True, "x_forwarded_for_authorized_addrs": ("127.0.0.1",)}
    listeners = (
        ListenerConfig(address="0.0.0.0:8200", **proxied),
        ListenerConfig(address="127.0.0.1:8202", role="login", **proxied),
    )
    server = await start(listeners=listeners)
    assert (await server.call("read", f"{CLIENT}/proxy")).data["server_address"] == "http://127.0.0.1:8200"
    await server.core.stop()


async def test_a_wildcards_snippets_name_no_upstream_and_no_public_path(server):
    await server.call("update", CLIENT, {"protected_address": "https://*.example"})
    snippets = (await server.call("read", f"{CLIENT}/proxy", {"upstream": "upstream.example"})).data
    assert "upstream.example" not in str(snippets)
    assert "\n(caveau-app) {\n" in snippets["caddy"]
    assert list(yaml.safe_load(snippets["traefik"])["http"]) == ["middlewares"]
    with pytest.raises(InvalidRequest, match="cannot have public_paths"):
        await server.call("read", f"{CLIENT}/proxy", {"public_paths": "/health"})
