"""Two-factor authentication in the web UI."""

import hvac
import pytest
from caveau.tests.clients.conftest import log_in, log_out, openid_provider
from caveau.tests.clients.passkeys import scanned_code
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def server():
    with caveau_server() as running:
        yield running


@pytest.fixture
def client(server):
    client = hvac.Client(url=server.address, token=server.token)
    yield client
    client.adapter.close()


def saved_codes(page):
    """Read the recovery codes that the UI shows, confirm that they are saved and return them."""
    page.wait_for_text("They are shown only now")
    codes = page.run("return document.querySelector('form pre').textContent").split()
    page.click("I have saved the codes")
    return codes


def test_an_administrator_turns_it_on_loses_the_phone_and_turns_it_off(chromium, accessible, server, client):
    client.sys.enable_auth_method("userpass", config={"listing_visibility": "unauth"})
    client.sys.create_or_update_policy("admin", 'path "*" { capabilities = ["read", "update", "list", "sudo"] }')
    client.auth.userpass.create_or_update_user("admin", "p", policies="admin")

    def enter_password():
        log_out(chromium, server)
        chromium.fill("Username", "admin")
        chromium.fill("Password", "p")
        chromium.click("Log in")

    enter_password()
    chromium.click("Turn on two-factor authentication")
    chromium.wait_for_text("2FA off")
    chromium.click("Set up authenticator")
    chromium.fill("Code from the app", scanned_code(chromium))
    accessible()
    chromium.click("Verify code")
    codes = saved_codes(chromium)
    chromium.wait_for_text("You have 10 unused recovery codes")
    accessible()

    enter_password()
    chromium.click("Use a recovery code")
    chromium.fill("Recovery code for authenticator", codes[0])
    chromium.click("Log in")
    chromium.click("Users")
    chromium.wait_for_text("2FA on")
    chromium.run("location.hash = '#/account'")
    chromium.click("Log out")
    chromium.fill("Username", "admin")
    chromium.fill("Password", "p")
    chromium.click("Log in")
    chromium.click("Use a recovery code")
    chromium.fill("Recovery code for authenticator", codes[2])
    chromium.click("Log in")
    chromium.wait_for_text("2FA on")
    assert not chromium.warnings  # The same user's login keeps the page, with any warnings.
    accessible()
    chromium.run("location.hash = '#/account'")
    chromium.click("Replace authenticator")
    chromium.fill("Code from the app", scanned_code(chromium))
    chromium.fill("Code from your current app, or a recovery code", codes[1])
    chromium.click("Verify code")
    codes = saved_codes(chromium)
    chromium.click("Turn off")
    chromium.fill("Code from your current app, or a recovery code", codes[0])
    chromium.click("Turn off 2FA")
    chromium.wait_for_text("2FA off")


def test_oidc_leaves_it_to_the_provider_until_an_administrator_requires_it(chromium, accessible, server, client, node):
    callback = f"{server.address}/ui/vault/auth/oidc/oidc/callback"
    with openid_provider(node, callback) as issuer:
        client.sys.enable_auth_method("oidc", description="House account", config={"listing_visibility": "unauth"})
        secret = {"oidc_client_id": "caveau", "oidc_client_secret": "the secret of caveau"}
        client.write("auth/oidc/config", oidc_discovery_url=issuer, default_role="people", **secret)
        client.write("auth/oidc/role/people", user_claim="sub", allowed_redirect_uris=callback)

        def go_to_provider():
            log_out(chromium, server)
            chromium.click("Log in with House account")

        go_to_provider()
        chromium.wait_for_text("Sign-in")
        chromium.run("for (const name of ['login', 'password']) document.querySelector(`[name=${name}]`).value = 'ada'")
        chromium.click("Sign-in")
        chromium.click("Continue")
        chromium.click("oidc-ada")
        chromium.wait_for_text("your identity provider is responsible for the second factor")

        log_in(chromium, server)
        chromium.click("Users")
        chromium.wait_for_text("Require 2FA for oidc/")
        chromium.run(
            "[...document.querySelectorAll('label')].find((each) => /for oidc/.test(each.textContent)).click()"
        )
        until(lambda: client.read("identity/mfa/login-enforcement/two-factor-required"))
        chromium.wait_for_text("2FA not set up")

        go_to_provider()  # The user still has a session at the provider.
        chromium.fill("Code for authenticator", scanned_code(chromium))
        accessible()
        chromium.click("Log in")
        assert len(saved_codes(chromium)) == 10
        chromium.click("oidc-ada")
        chromium.wait_for_text("2FA on")
        assert "Turn off" not in chromium.text
