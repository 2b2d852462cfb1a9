"""The web UI behind real reverse proxies with their own login, and logging in to it through a real OIDC provider."""

import contextlib
from urllib.parse import parse_qs, quote, urlsplit

import bcrypt
import hvac
import pytest
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.clients.conftest import choose_method, openid_provider
from caveau.tests.support.peers import REFUSING_ADDRESS, caveau_server, free_port
from caveau.tests.support.reverse_proxies import caddy, oauth2_proxy, oauth2_proxy_config

pytestmark = pytest.mark.slow
CLIENT_SECRET = "the secret of caveau"


@pytest.fixture(scope="module")
def server():
    with caveau_server() as server, contextlib.closing(hvac.Client(server.address, server.token).adapter) as adapter:
        adapter.post("/v1/secret/data/wifi", json={"data": {"network_at_home": "x"}})
        yield server


@pytest.fixture
def browser(chromium, server):
    """The browser without cookies, which all ports of a host share."""
    chromium.delete_cookies()
    yield chromium
    chromium.delete_cookies()


def log_in_at_provider(browser):
    browser.wait_for_text("Sign-in")
    browser.run("for (const name of ['login', 'password']) document.querySelector(`[name=${name}]`).value = 'ada'")
    browser.click("Sign-in")
    browser.click("Continue")


def log_in_and_save_a_secret(browser, name):
    """Log in with the root token on a page that was opened at a new secret, and save that secret."""
    choose_method(browser, "Token")
    browser.fill("Token", "root")
    browser.click("Log in")
    browser.fill("Value", "ann")
    browser.click("Save")
    browser.wait_for_text(f"{name} saved.")


def test_behind_oauth2_proxy(browser, server, node):
    port = free_port()
    address = f"http://127.0.0.1:{port}"
    with openid_provider(node, f"{address}/oauth2/callback") as issuer:
        config = oauth2_proxy_config(port, issuer, "caveau", CLIENT_SECRET, server.address)
        with oauth2_proxy(port, config, "--scope=openid people"):
            browser.open(f"{address}/ui/?redirect_to={quote('#/secrets/secret/proxied')}")
            log_in_at_provider(browser)
            log_in_and_save_a_secret(browser, "proxied")
            browser.click("Edit")
            browser.fill("Value", "bob")
            browser.delete_cookies()  # The session at the proxy expires.
            browser.click("Save")
            browser.wait_for_text("A reverse proxy in front of the server requires a login.")
            assert browser.run("return sessionStorage.getItem('caveau-token')") == "root"
            browser.click("Cancel")


def test_behind_caddy_with_a_password_and_a_sub_path(browser, server):
    port, password_hash = free_port(), bcrypt.hashpw(b"pass", bcrypt.gensalt(4)).decode()
    address = f"http://127.0.0.1:{port}/caveau"
    directives = f"""
        basicauth {{
            ann {password_hash}
        }}
        handle_path /caveau/* {{
            reverse_proxy /v1/secret/data/down {REFUSING_ADDRESS}
            reverse_proxy {server.netloc}
        }}
    """
    with caddy(port, directives):
        browser.open(address.replace("//", "//ann:pass@") + "/#/secrets/secret/nested")  # as if typed at the prompt
        browser.wait_for_text("Log in")
        browser.open(f"{address}/ui/vault/secrets/secret/show/nested")
        log_in_and_save_a_secret(browser, "nested")
        with browser.using_keyboard():  # The Access button appears later, and moves this one.
            browser.click("Share this secret")
        browser.click("Create link")
        browser.wait_for_text("Copy link")
        assert browser.run("return document.querySelector('input[readonly]').value").startswith(f"{address}/ui/#/")
        browser.open(f"{address}/ui/#/import")  # Its code is in a separate file.
        browser.wait_for_text("Choose the exported file")
        browser.open(f"{address}/ui/#/secrets/secret/down")
        browser.wait_for_text("returned status 502. It cannot reach the server")


def test_single_sign_on_under_a_sub_path_leads_to_the_link_that_was_opened(browser, server, node):
    port = free_port()
    address = f"http://127.0.0.1:{port}/caveau"
    callback = f"{address}/ui/vault/auth/house/oidc/callback"
    root = hvac.Client(server.address, server.token)
    with (
        contextlib.closing(root.adapter),
        caddy(port, f"handle_path /caveau/* {{\nreverse_proxy {server.netloc}\n}}"),
        openid_provider(node, callback) as issuer,
    ):
        for path, kind in (("a-passwords", "userpass"), ("house", "oidc")):
            root.sys.enable_auth_method(kind, path=path, config={"listing_visibility": "unauth"})
        # This client must send its secret in the form, and the groups are only in the signed userinfo response.
        client = {"oidc_client_id": "signed-userinfo", "oidc_client_secret": CLIENT_SECRET}
        root.write("auth/house/config", oidc_discovery_url=issuer, default_role="people", **client)
        root.sys.create_or_update_policy("reader", 'path "secret/*" { capabilities = ["read", "list"] }')
        role = {"user_claim": "sub", "oidc_scopes": "people", "bound_claims": {"groups": "ops"}, "policies": "reader"}
        root.write("auth/house/role/people", allowed_redirect_uris=callback, **role)

        browser.open(f"{address}/ui/vault/auth?with=house/&redirect_to=/vault/secrets/secret/show/wifi")
        browser.click("Log in with house")
        log_in_at_provider(browser)
        browser.wait_for_text("network_at_home")

        root.write("sys/auth/house/tune", options={"auto_redirect": "true"})
        browser.click("Log out")
        browser.wait_for_text("Other ways to log in")  # Logging out does not start the next login.
        browser.open(f"{address}/ui/?with=token")
        browser.fill("Token", "the form is still available")
        browser.open(f"{address}/ui/#/secrets/secret/wifi")
        browser.wait_for_text("network_at_home")

        root.write("auth/house/role/people", bound_claims={"groups": "nobody"})
        browser.run("localStorage.clear()")
        browser.open(f"{address}/ui/")
        browser.wait_for_text('claim "groups" does not match')  # A failed login does not start the next one either.
        browser.fill("Username", "the form is available")


def test_the_code_for_one_auth_method_is_not_sent_to_the_provider_of_another(browser, server):
    """The provider of a namespace's auth method forwards the user to the callback of another auth method."""
    with serving() as provider, contextlib.closing((root := hvac.Client(server.address, server.token)).adapter):
        issuer = provider.address
        document = {f"{name}_endpoint": f"{issuer}/{name}" for name in ("authorization", "token")}
        provider.responses = [StubResponse(200, document | {"issuer": issuer, "jwks_uri": issuer, "keys": []})]
        root.write("sys/namespaces/guest")
        tuning = {"config": {"listing_visibility": "unauth"}, "options": {"auto_redirect": "true"}}
        root.write("guest/sys/auth/own", type="oidc", **tuning)
        client = {"oidc_client_id": "app", "oidc_client_secret": "s3cret"}
        root.write("guest/auth/own/config", oidc_discovery_url=issuer, default_role="all", **client)
        callback = f"{server.address}/ui/vault/auth/own/oidc/callback"
        root.write("guest/auth/own/role/all", user_claim="sub", allowed_redirect_uris=callback)

        def requests_to(endpoint):
            return [request.path for request in provider.requests if request.path.startswith(endpoint)]

        browser.open(f"{server.address}/ui/?namespace=guest&with=own")
        browser.click("Log in with own")  # A link to an unknown namespace does not redirect automatically.
        browser.wait_for_text("jwks_uri")
        state = parse_qs(urlsplit(requests_to("/authorization")[0]).query)["state"][0]
        browser.open(f"{server.address}/ui/vault/auth/house/oidc/callback?code=stolen&state={state}")
        browser.wait_for_text("The response is for a different auth method")
        assert not requests_to("/token")
