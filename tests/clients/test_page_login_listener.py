"""On a login listener, the web UI offers what works there, and nothing else."""

import hvac
import pytest
from caveau.tests.clients.passkeys import log_in_with_passkey, scanned_code
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server, free_port

pytestmark = pytest.mark.slow

LISTENER = 'listener "tcp" {\n address = "127.0.0.1:%d"\n role = "login"\n tls_disable = true\n}\n'
PASSWORD = "correct horse battery staple"
DENIED = "return performance.getEntriesByType('resource').filter((r) => r.responseStatus == 403).map((r) => r.name)"
MENU = "return [...document.querySelectorAll('nav[aria-label=Navigation] a')].map((link) => link.textContent)"


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """A client of the full listener, and the address of the login listener."""
    port, config = free_port(), tmp_path_factory.mktemp("config") / "server.hcl"
    config.write_text(LISTENER % port)
    with caveau_server(f"-config={config}") as server:
        client, outside = hvac.Client(url=server.address, token=server.token), f"http://localhost:{port}"
        client.sys.enable_auth_method("userpass", config={"listing_visibility": "unauth"})
        client.write("sys/config/address", address=outside)
        client.write("identity/passkey/config", origins=[outside])
        client.sys.create_or_update_policy("admin", 'path "*" { capabilities = ["read", "list", "update", "sudo"] }')
        yield client, outside
        client.adapter.close()


@pytest.fixture
def page(chromium, home):
    chromium.open(f"{home[1]}/v1/sys/seal-status")
    chromium.run("localStorage.clear(); sessionStorage.clear()")
    with chromium.virtual_authenticator():
        yield chromium


def open_invitation(page, home, name, **fields):
    user = home[0].write_data("identity/user", data={"name": name, **fields})["data"]
    page.open(f"{home[1]}/ui/#/invitation/{user['invitation']['token']}")


def test_an_administrator_sees_only_applications_and_their_account(page, accessible, home):
    client, outside = home
    callback = f"{outside}/v1/sys/seal-status"
    client.write(
        "identity/oidc/client/notes",
        redirect_uris=[callback, "https://notes.example/callback"],
        assignments=["allow_all"],
    )
    client_id = client.read("identity/oidc/client/notes")["data"]["client_id"]
    open_invitation(page, home, "ada", policies=["admin"])
    page.click("Create a passkey")
    page.wait_for_text("Your passkey is ready")
    page.run("localStorage.clear(); location.hash = '#/start'; location.reload()")
    log_in_with_passkey(page)
    page.wait_for_text("Secrets and settings are available only")
    page.wait_for_text("notes")
    assert page.run(MENU) == ["Dashboard"]
    accessible()
    page.run("location.hash = '#/secrets'")
    page.wait_for_text("Not available from here")
    page.run("location.hash = '#/account'")
    page.wait_for_text("Current session")
    assert page.run(DENIED) == []

    query = f"client_id={client_id}&redirect_uri={callback}&response_type=code&scope=openid&state=s"
    page.open(f"{outside}/ui/vault/identity/oidc/provider/default/authorize?{query}")
    page.wait_for_text("login_listener")
    assert "code=" in page.run("return location.search")


def test_a_user_manages_their_password_and_two_factor_authentication(page, home):
    client, outside = home
    user = client.write_data("identity/user", data={"name": "bob"})["data"]
    client.write("identity/invitation/accept", token=user["invitation"]["token"], password=PASSWORD)
    page.open(f"{outside}/ui/#/account")
    page.fill("Username", "bob")
    page.fill("Password", PASSWORD)
    page.click("Log in")
    page.fill("Current password", PASSWORD)
    page.fill("New password", f"another {PASSWORD}")
    page.click("Change password")
    page.wait_for_text("Password changed.")
    page.click("Set up authenticator")
    page.fill("Code from the app", scanned_code(page))
    page.click("Verify code")
    page.click("I have saved the codes")
    page.click("Log out")
    page.wait_for_text("Other ways to log in")
    assert page.run(DENIED) == []
    assert client.read(f"identity/entity/id/{user['entity_id']}/sessions")["data"]["total"] == 0


def test_a_one_time_link_says_where_it_works(page, home):
    page.open(f"{home[1]}/ui/#/open/token")
    page.wait_for_text("Not available from here")


def test_a_sealed_server_does_not_ask_for_keys(chromium, tmp_path):
    port, config = free_port(), tmp_path / "server.hcl"
    config.write_text(LISTENER % port)
    with caveau_server(f"-config={config}") as server:
        Api(server).write("sys/seal")
        chromium.open(f"http://127.0.0.1:{port}/ui/")
        chromium.wait_for_text("An administrator must unseal the server")
        assert not chromium.run("return document.querySelector('input')")
