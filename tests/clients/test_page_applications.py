"""Real applications, added in the web UI, log in through Caveau with a passkey, refresh their tokens and log out."""

import json

import hvac
import pytest
from caveau.tests.clients.conftest import log_in, log_out
from caveau.tests.clients.passkeys import add_user_with_passkey, log_in_with_passkey, turn_on_passkeys
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import caveau_server, free_port
from caveau.tests.support.reverse_proxies import oauth2_proxy
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

PASSKEY_PROMPT = "Log in with a passkey"


@pytest.fixture
def server():
    with caveau_server() as running:
        yield running


@pytest.fixture
def client(server):
    client = hvac.Client(url=server.address, token=server.token)
    yield client
    client.adapter.close()


@pytest.fixture
def page(chromium):
    with chromium.virtual_authenticator():
        yield chromium


@pytest.fixture
def ada(page, server, client):
    """The entity ID of a user with a passkey, who is in the group "family".

    The administrator uses the UI at 127.0.0.1, and users log in at localhost, so each has a separate session.
    """
    client.write("identity/oidc/provider/default", issuer=turn_on_passkeys(client))
    entity_id = add_user_with_passkey(page, client, "ada")
    client.write("identity/group/name/family", member_entity_ids=[entity_id])
    client.write(f"identity/entity/id/{entity_id}", metadata={"email": "ada@home.example", "floor": "2"})
    log_in(page, server)
    return entity_id


def add_application(page, title, fields):
    """Go through the guide, and admit the group "family"."""
    page.click("OIDC applications")
    page.click("Add an application")
    page.choose(title)
    for label, value in fields.items():
        page.fill(label, value)
    page.click("Continue")
    page.toggle("family")
    page.click("Add application")
    page.wait_for_text("Test the login")
    assert not page.warnings


def copy(page, label):
    """Return what the copy button with this label puts on the clipboard."""
    # The text is intercepted, because the UI clears the real clipboard on a timer.
    page.run("window.copied = ''; navigator.clipboard.writeText = async (text) => void (window.copied ||= text)")
    page.click(f"Copy {label}")
    until(lambda: page.run("return window.copied"))
    return page.run("return window.copied")


def session_count(client, entity_id):
    return client.read(f"identity/entity/id/{entity_id}/sessions")["data"]["total"]


def test_oauth2_proxy_with_the_copied_configuration(page, accessible, server, client, ada):
    port = free_port()
    address = f"http://127.0.0.1:{port}"
    page.open(f"{server.address}/ui/#/entity/{ada}")
    page.fill("Email address", "ada@new.example")
    page.run("document.querySelector('[type=email]').form.requestSubmit()")
    page.wait_for_text("Saved.")
    assert client.read(f"identity/entity/id/{ada}")["data"]["metadata"] == {"email": "ada@new.example", "floor": "2"}
    add_application(page, "oauth2-proxy", {"Address": f"{address}/"})
    page.fill("Upstream", "static://200")
    page.wait_for_text("static://200")
    accessible()
    config, logout_link = copy(page, "oauth2-proxy.cfg"), copy(page, "Logout link")

    def groups_after_a_request():
        page.open(f"{address}/oauth2/userinfo")
        user = json.loads(page.run("return document.querySelector('pre').textContent"))
        assert (user["email"], user["preferredUsername"]) == ("ada@new.example", "ada")
        return user["groups"]

    # The flag only spares the test the minute until the first refresh.
    with oauth2_proxy(port, config, "--cookie-refresh=1s") as log:
        page.open(address)
        log_in_with_passkey(page)
        page.wait_for_text("Authenticated")
        assert groups_after_a_request() == ["family"]
        client.write("identity/group/name/gardeners", member_entity_ids=[ada])
        until(lambda: groups_after_a_request() == ["family", "gardeners"], problem=log.read_text)

        page.open(logout_link)
        page.wait_for_text("Do you want to log out?")
        accessible()
        page.click("Log out")
        page.wait_for_text("Log in to Oauth2-proxy")
        assert session_count(client, ada) == 0


def test_a_group_and_missing_claims_are_added_without_leaving_the_guide(chromium, accessible, server, client):
    page = chromium
    ids = {}
    for name, fields in {"bob": {}, "cleo": {"metadata": {"email": "c@home.example"}}, "outsider": {}}.items():
        ids[name] = client.write("identity/entity", name=name, **fields)["data"]["id"]
    client.write("identity/group", name="taken", member_entity_ids=[ids["outsider"]])
    unnamed = client.write("identity/entity", metadata={"email": "d@home.example"})["data"]
    log_in(page, server)
    page.click("OIDC applications")
    page.click("Add an application")
    page.fill("Address", "https://grafana.home.lan")
    page.click("Continue")
    page.click("New group")
    page.fill("Name", "Taken")
    for name in ("bob", "cleo", unnamed["name"]):
        page.toggle(name)
    page.click("Create group")
    page.wait_for_text("This name is already taken.")
    assert client.read("identity/group/name/taken")["data"]["member_entity_ids"] == [ids["outsider"]]
    page.fill("Name", "Home & garden")
    accessible()
    page.click("Create group")
    page.wait_for_text("Home & garden")
    page.click("Add application")
    page.wait_for_text("bob\nNeeds an email address")
    page.wait_for_text(f"{unnamed['name']}\nNeeds a username")
    assert "cleo" not in page.text
    assert "outsider" not in page.text
    accessible()
    group = client.read("identity/group/name/Home & garden")["data"]
    assert client.read("identity/oidc/assignment/app-grafana")["data"]["group_ids"] == [group["id"]]
    page.click("Edit bob")
    page.fill("Email address", "bob@home.example")
    page.press("Enter")
    until(lambda: "Needs an email address" not in page.text)
    assert client.read("identity/entity/name/bob")["data"]["metadata"] == {"email": "bob@home.example"}
    page.wait_for_text("root_url = https://grafana.home.lan/")


def test_the_login_test_tells_an_administrator_outside_the_groups_what_to_do(page, server, client):
    client.sys.create_or_update_policy("admin", 'path "*" { capabilities = ["read", "list", "update"] }')
    client.write("identity/oidc/client/wiki", redirect_uris=["https://wiki.home.lan/callback"])
    client.sys.enable_auth_method("userpass")
    client.auth.userpass.create_or_update_user("bob", "p", policies=["admin"])
    token = client.auth.userpass.login("bob", "p", use_token=False)["auth"]["client_token"]
    log_out(page, server, "sessionStorage.setItem('caveau-token', arguments[0])", token)
    page.open(f"{server.address}/ui/#/applications/wiki")
    page.click("Test with my account")
    page.wait_for_text("open one of its groups under Users, and add yourself")


def test_the_openid_client_library(page, accessible, server, client, ada, node, tmp_path):
    port = free_port()
    address = f"http://127.0.0.1:{port}"
    fields = {"Client ID": "my-wiki", "Address": address, "Redirect URI": f"{address}/callback"}
    add_application(page, "Other application", fields)
    arguments = [str(port), copy(page, "Issuer URL"), copy(page, "Client ID")]
    (tmp_path / "secret").write_text(copy(page, "Client secret"))
    page.click("Test with my account")
    page.wait_for_text("A root token does not belong to any user.")

    def visit(path, expected):
        page.open(address + path)
        page.wait_for_text(expected)

    logged_in = "Logged in: ada, ada@home.example, groups family."
    with run_process(["node", str(node / "relying-party.mjs"), *arguments], tmp_path, port):
        visit("/login?prompt=none", "Failed: login_required.")
        visit("/login?prompt=login", PASSKEY_PROMPT)
        log_in_with_passkey(page)  # One login is enough.
        page.wait_for_text(logged_in)
        visit("/login?prompt=none", logged_in)
        for demand in ("prompt=login", "max_age=0"):
            visit(f"/login?{demand}", "The application requires you to log in again.")
            log_in_with_passkey(page)
            page.wait_for_text(logged_in)
        assert session_count(client, ada) == 1
        visit("/login?prompt=consent&confirmed=true", "You are logged in as")
        accessible()
        page.click("Cancel")
        page.wait_for_text("Failed: access_denied.")
        visit("/login?prompt=consent", "You are logged in as")
        page.click("Continue")
        page.wait_for_text(logged_in)

        client.write("identity/group/name/gardeners", member_entity_ids=[ada])
        for _ in range(2):
            visit("/refresh", "Refreshed: ada, ada@home.example, groups family+gardeners.")
        visit("/logout", "Home: goodbye.")
        assert session_count(client, ada) == 0
        visit("/refresh", "Failed: invalid_grant.")

    page.open(f"{server.address}/ui/#/applications/my-wiki")
    page.choose("Everyone who can log in to Caveau")
    page.click("Save")
    until(lambda: client.list("identity/oidc/assignment")["data"]["keys"] == ["allow_all"])
    page.click("Delete application")
    page.wait_for_text("Delete my-wiki?")
    page.click("Delete application")
    page.wait_for_text("No applications yet")


def test_an_application_moves_to_another_address(page, accessible, server, client):
    client.write("identity/group/name/family", policies=[])
    log_in(page, server)
    add_application(page, "Grafana", {"Address": "http://grafna.lan"})
    before = client.read("identity/oidc/client/grafana")["data"]
    page.open(f"{server.address}/ui/#/applications/grafana")
    page.click("Change address")
    page.fill("Address", "nas.lan")
    page.click("Save")
    page.wait_for_text("Enter the application's address")
    address = "https://nas.lan/grafana"
    page.fill("Address", f"{address}/")
    accessible()
    page.click("Save")
    page.wait_for_text(f"root_url = {address}/")
    assert client.read("identity/oidc/client/grafana")["data"] == before | {
        "redirect_uris": [f"{address}/login/generic_oauth"],
        "post_logout_redirect_uris": [address, f"{address}/", f"{address}/login"],
    }
