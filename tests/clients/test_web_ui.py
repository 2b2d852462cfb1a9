"""End-to-end and accessibility tests of the web UI at ``/ui/`` in a real browser."""

import json
import re
import time
from collections.abc import Iterator
from dataclasses import replace
from urllib.parse import parse_qs, urlencode, urlsplit

import hvac
import pytest
from caveau.framework.totp import Totp
from caveau.tests.auth.directory import PEOPLE, READER, READER_PASSWORD
from caveau.tests.clients.browser import Browser
from caveau.tests.clients.conftest import choose_method, log_in, log_out, openid_provider
from caveau.tests.support.peers import CAVEAU_CONFIG, Server, caveau_server_sealed
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

CONFIG = f"""
ui = true
audit "file" "log" {{
  options {{
    file_path = "$HOME/audit.log"
  }}
}}
{CAVEAU_CONFIG}
"""


@pytest.fixture(scope="module")
def server(chromium: Browser, accessible) -> Iterator[Server]:
    """A server that was initialized and unsealed through the UI, with its root token."""
    with caveau_server_sealed(CONFIG) as server:
        chromium.open(server.address)
        chromium.wait_for_text("Initialize this server")
        accessible()
        chromium.fill("Key shares", "1")
        chromium.fill("Key threshold", "1")
        chromium.click("Initialize")
        chromium.wait_for_text("Save these keys")
        accessible()
        link = "return decodeURIComponent(document.querySelector('a[download]').href.split(',')[1])"
        keys = json.loads(chromium.run(link))
        assert keys["keys"][0] not in chromium.text
        leave = "return dispatchEvent(new Event('beforeunload', { cancelable: true }))"
        assert not chromium.run(leave)  # The browser asks for confirmation first.
        chromium.run("document.querySelector('input[type=checkbox]').click()")
        chromium.click("Continue")
        chromium.wait_for_text("0 of 1 key shares entered")
        chromium.fill("Key share", keys["keys"][0])
        chromium.click("Unseal")
        chromium.wait_for_text("Log in")
        yield Server(server.address, keys["root_token"], server.pid, server.log)


@pytest.fixture
def client(server: Server) -> Iterator[hvac.Client]:
    client = hvac.Client(url=server.address, token=server.token)
    yield client
    client.adapter.close()


def open_secrets(page: Browser, server: Server) -> None:
    log_in(page, server)
    page.click("Secrets")


def test_a_secret_is_found_compared_and_changed(chromium, accessible, server, client):
    client.sys.enable_secrets_engine("kv", path="kv", options={"version": "2"})
    secrets = client.secrets.kv.v2
    for value in ("spring", "summer"):
        secrets.create_or_update_secret("shop/db", {"password": value, "port": 5432}, mount_point="kv")
    log_out(chromium, server)
    choose_method(chromium, "Token")
    chromium.fill("Token", server.token)
    chromium.click("Log in")
    chromium.click("Secrets")
    chromium.fill("Search", "shop d")
    chromium.click("db")
    chromium.wait_for_text("Version 2")
    assert "summer" not in chromium.text
    chromium.click("Show versions")
    chromium.click("Version 2")
    chromium.click("Show values")
    chromium.wait_for_text("spring")
    accessible()
    chromium.click("Back to the values")
    chromium.click("Search the audit log")
    chromium.wait_for_text("127.0.0.1")
    chromium.click("Edit")
    chromium.wait_for_text("Review changes")
    assert chromium.run("return document.activeElement.id") == "detail"
    chromium.fill("Value", "<b>third</b>")
    chromium.click("Review changes")
    chromium.wait_for_text("changed")
    accessible()
    chromium.click("Save as version 3")
    chromium.wait_for_text("Version 3")
    response = secrets.read_secret_version("shop/db", mount_point="kv", raise_on_deleted_version=False)
    assert response["data"]["data"] == {"password": "<b>third</b>", "port": 5432}
    chromium.click("Add db to favourites")
    chromium.click("Dashboard")
    chromium.wait_for_text("Favourites")
    accessible()
    chromium.click("Remove db from favourites")
    until(lambda: "Favourites" not in chromium.text)


def test_a_copied_secret_does_not_stay_in_the_clipboard(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="copied", options={"version": "1"})
    client.secrets.kv.v1.create_or_update_secret("app", {"pin": "1234"}, mount_point="copied")
    open_secrets(chromium, server)
    chromium.run("""
        const later = window.setTimeout;
        window.setTimeout = (work, time) => later(work, time < 20_000 ? time : time / 1000);
        window.copied = [];
        navigator.clipboard.writeText = async (text) => copied.push(text);
    """)
    chromium.click("copied")
    chromium.click("app")
    chromium.click("Copy pin")
    chromium.wait_for_text("Copied")
    end = "return new Promise((done) => setInterval(() => copied.at(-1) === '' && done(copied), 5))"
    assert chromium.run(end) == ["1234", ""]
    # Some browsers only write to the clipboard while the user clicks or types.
    chromium.run("""
        window.refused = new Promise((refuse) => {
            const write = navigator.clipboard.writeText;
            navigator.clipboard.writeText = async (text) => {
                if (text || window.clicked) return write(text);
                refuse(true);
                throw new Error();
            };
        });
    """)
    chromium.click("Copy pin")
    assert chromium.run("return await refused")
    chromium.run("window.clicked = true")
    chromium.click("Show pin")
    assert chromium.run(end) == ["1234", "", "1234", ""]


def test_a_password_is_found_with_the_keyboard(chromium, accessible, server, client):
    client.sys.enable_secrets_engine("kv", path="many", options={"version": "2"})
    for number in range(150):
        client.secrets.kv.v2.create_or_update_secret(f"site-{number:03}", {"username": "ann"}, mount_point="many")
    client.secrets.kv.v2.create_or_update_secret("site-148", {"username": "bea@home.example"}, mount_point="many")
    open_secrets(chromium, server)
    chromium.run("location.hash = '#/secrets/many/'")
    chromium.wait_for_text("site-001")
    rows = "return document.querySelectorAll('.item').length"
    assert chromium.run(rows) < 100  # browsers become slow otherwise
    chromium.press("/", *"many 14", "Down", "Down", "Enter")
    chromium.wait_for_text("ann")
    assert chromium.run("return location.hash") == "#/secrets/many/site-114"
    chromium.press("/", "Escape")
    chromium.wait_for_text("site-111")
    chromium.press("Down", "End")
    chromium.wait_for_text("site-149")
    accessible()
    chromium.press("Up", "Enter")
    # Wait for the focus to move to the secret, or it would later be taken from the search field.
    until(lambda: chromium.run("return document.activeElement.id") == "detail")
    assert chromium.run("return location.hash") == "#/secrets/many/site-148"
    chromium.press("/", "0")
    chromium.wait_for_text("114 secrets\n")
    searches = """
        const all = performance.getEntriesByType("resource").map((each) => each.name);
        return all.filter((each) => /sys.search/.test(each) && !/data=true/.test(each)).length"""
    before = chromium.run(searches)
    chromium.press(*"77", "Enter")
    chromium.wait_for_text("1 secret\n")
    assert chromium.run("return location.hash") == "#/secrets/many/site-077"
    assert chromium.run(searches) == before  # The results for the first character already included it.
    chromium.fill("Search", "bea@")
    chromium.wait_for_text("username: bea@home.example")
    accessible()


def test_a_phone_shows_a_password_and_its_code(chromium, accessible, server, client):
    client.sys.enable_secrets_engine("kv", path="phone", options={"version": "2"})
    key = "JBSWY3DPEHPK3PXP"
    values = {"username": "ann", "password": "hidden", "totp": f"otpauth://totp/site:ann?secret={key}&digits=8"}
    client.secrets.kv.v2.create_or_update_secret("site", values, mount_point="phone")
    with chromium.as_phone():
        open_secrets(chromium, server)
        chromium.click("phone")
        chromium.click("site")
        chromium.wait_for_text("ann")
        app = Totp(key, digits=8)
        expected = [app.code(app.counter(time.time()) + step) for step in (0, 1)]
        read_code_script = "return document.querySelector('.one-time code')?.getAttribute('aria-label')"
        until(lambda: chromium.run(read_code_script) in expected)
        assert "hidden" not in chromium.text
        assert chromium.run("return document.documentElement.scrollWidth") == 390  # nothing is cut off
        accessible()
        chromium.click("Show password")
        chromium.wait_for_text("hidden")
        chromium.click("More")
        chromium.click("Policies")
        chromium.wait_for_text("default")


def test_a_password_is_replaced_by_a_random_one(chromium, accessible, server, client):
    client.sys.enable_secrets_engine("kv", path="rotated", options={"version": "2"})
    client.secrets.kv.v2.create_or_update_secret("site", {"password": "old"}, mount_point="rotated")
    open_secrets(chromium, server)
    chromium.run("location.hash = '#/secrets/rotated/site'")
    chromium.click("Generate a new value for password")
    chromium.wait_for_text("Use this value")
    accessible()
    suggested = chromium.run("return document.querySelector('dialog output').textContent")
    chromium.click("Use this value")
    chromium.click("Save")
    chromium.wait_for_text("Version 2")
    response = client.secrets.kv.v2.read_secret_version("site", mount_point="rotated", raise_on_deleted_version=False)
    assert response["data"]["data"] == {"password": suggested}
    assert len(suggested) == 24


def test_a_secret_is_written_as_json(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="json", options={"version": "1"})
    open_secrets(chromium, server)
    chromium.click("json")
    chromium.wait_for_text("No secrets yet")  # The previous view has a button with the same label.
    chromium.click("New secret")
    chromium.fill("Name", "app")
    chromium.click("Next")
    chromium.click("Edit as JSON")
    chromium.fill("JSON", '{"ports": [1, 2]')
    chromium.click("Save")
    chromium.wait_for_text("This text is not valid JSON.")
    chromium.fill("JSON", '{"ports": [1, 2]}')
    assert "not valid" not in chromium.text
    chromium.click("Save")
    chromium.wait_for_text("app saved.")
    until(lambda: chromium.run("return document.activeElement.id") == "detail")
    assert client.secrets.kv.v1.read_secret("app", mount_point="json")["data"] == {"ports": [1, 2]}


def test_values_are_copied_without_tls(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="http", options={"version": "1"})
    client.secrets.kv.v1.create_or_update_secret("app", {"pin": "1234"}, mount_point="http")
    open_secrets(chromium, server)
    chromium.run("""
        Object.defineProperty(navigator, "clipboard", { value: undefined });  // as on such pages
        addEventListener("copy", (event) => { window.copied = event.clipboardData.getData("text/plain"); });
    """)
    chromium.run("location.hash = '#/secrets/http/app'")
    chromium.click("Copy pin")
    chromium.wait_for_text("Copied pin")
    assert chromium.run("return copied") == "1234"


def test_what_is_typed_stays_hidden_and_is_not_lost(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="typed", options={"version": "1"})
    client.secrets.kv.v1.create_or_update_secret("app", {"pin": "1234"}, mount_point="typed")
    open_secrets(chromium, server)
    chromium.run("window.confirm = (question) => { window.asked = question; return false; }")
    chromium.click("typed")
    chromium.click("app")
    chromium.click("Edit")
    chromium.fill("Name", "code")
    assert "1234" not in chromium.accessibility_tree
    assert chromium.run("return document.querySelector('textarea').autocapitalize") == "none"  # on phones
    chromium.run("""
        const left = new Promise((done) => addEventListener("hashchange", done, { once: true }));
        history.back();
        await left;
    """)
    assert chromium.run("return [asked, location.hash]") == [
        "Leave without saving your changes?",
        "#/secrets/typed/app",
    ]
    chromium.click("Review changes")
    chromium.click("Save changes")
    chromium.wait_for_text("Who has read this?")
    assert client.secrets.kv.v1.read_secret("app", mount_point="typed")["data"] == {"code": "1234"}


def test_unsaved_input_survives_session_expiry_and_concurrent_changes(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="both", options={"version": "2"})
    secrets, both = client.secrets.kv.v2, {"mount_point": "both"}
    secrets.create_or_update_secret("app", {"user": "ann", "password": "old"}, **both)
    token = client.auth.token.create(policies=["root"])["auth"]["client_token"]
    open_secrets(chromium, replace(server, token=token))
    chromium.run("location.hash = '#/secrets/both/app'")
    chromium.click("Edit")
    chromium.fill("Value", "mine", position=2)
    secrets.create_or_update_secret("app", {"user": "bob", "password": "old"}, **both)
    client.auth.token.revoke(token)
    chromium.click("Save")
    chromium.wait_for_text("Your session has expired or was revoked.")
    choose_method(chromium, "Token")
    chromium.fill("Token", server.token)
    chromium.click("Log in")
    chromium.click("Save")
    chromium.wait_for_text("Someone else changed this secret while you were editing it.")
    chromium.click("Save as version 3")
    chromium.wait_for_text("Version 3")
    response = secrets.read_secret_version("app", raise_on_deleted_version=False, **both)
    assert response["data"]["data"] == {"user": "bob", "password": "mine"}
    secrets.create_or_update_secret("app", {"user": "eve"}, **both)
    chromium.click("Delete")
    chromium.wait_for_text("Delete this secret")
    chromium.click("Delete")
    chromium.wait_for_text("so nothing was done.")
    assert secrets.read_secret_version("app", raise_on_deleted_version=False, **both)["data"]["data"] == {"user": "eve"}


def test_deleted_secret_is_rewritten_without_metadata_permissions(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="plain", options={"version": "2"})
    rules = 'path "plain/data/*" { capabilities = ["create", "read", "update", "delete"] }'
    client.sys.create_or_update_policy("plain", rules)
    exact = {"account": 12345678901234567890}
    client.secrets.kv.v2.create_or_update_secret("app", exact, mount_point="plain")
    token = client.auth.token.create(policies=["plain"])["auth"]["client_token"]
    open_secrets(chromium, replace(server, token=token))
    chromium.run("location.hash = '#/secrets/plain/app'")
    chromium.click("Show account")
    chromium.wait_for_text("12345678901234567890")
    chromium.click("Delete")
    chromium.wait_for_text("It can be restored.")
    chromium.click("Delete")
    chromium.click("Create new version")
    chromium.fill("Name", "pin")
    chromium.fill("Value", "1234")
    chromium.click("Save")
    chromium.click("Edit")
    client.auth.token.revoke(token)
    chromium.run("location.hash = '#/secrets/plain/other'")
    chromium.wait_for_text("Your session has expired or was revoked.")


def test_failed_request_can_be_retried(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="reached", options={"version": "1"})
    client.secrets.kv.v1.create_or_update_secret("app", {"pin": "1234"}, mount_point="reached")
    open_secrets(chromium, server)
    chromium.click("reached")
    until(lambda: "app" in chromium.text.split())  # The whole word, because the menu contains "applications".
    chromium.run("window.online = fetch; window.fetch = async () => { throw new TypeError('Failed to fetch'); }")
    chromium.click("app")
    chromium.wait_for_text("Cannot connect to the server.")
    # The first request after that fails too, as when a phone switches networks.
    chromium.run("window.fetch = async () => { window.fetch = online; throw new TypeError('Failed to fetch'); }")
    chromium.click("Try again")
    chromium.wait_for_text("pin")
    chromium.run("location.hash = '#/secrets/kv/../reached/app'")  # A browser would normalize this to reached/app.
    chromium.wait_for_text("A path cannot contain")


def test_forbidden_actions_are_hidden(chromium, server, client):
    rules = 'path "kv1/*" { capabilities = ["read", "list"] }\npath "kv1/safe" { capabilities = ["deny"] }'
    client.sys.create_or_update_policy("reader", rules)
    client.sys.enable_secrets_engine("kv", path="kv1", options={"version": "1"})
    for name in ("app", "safe"):
        client.secrets.kv.v1.create_or_update_secret(name, {"user": "ann"}, mount_point="kv1")
    client.sys.enable_auth_method("userpass", description="Family")
    client.sys.tune_auth_method("userpass", listing_visibility="unauth")
    client.auth.userpass.create_or_update_user("ann", "pass word", policies=["reader"])
    log_out(chromium, server)
    chromium.wait_for_text("Username")
    assert not re.search("(?i)method|namespace|userpass", chromium.text)
    chromium.fill("Username", "ann")
    chromium.fill("Password", "wrong")
    chromium.click("Log in")
    chromium.wait_for_text("Invalid username or password. If you have forgotten your password")
    chromium.fill("Password", "pass word")
    chromium.click("Log in")
    chromium.click("Secrets")
    chromium.click("kv1")
    chromium.click("app")
    chromium.wait_for_text("user")
    for hidden in ("Policies", "Edit", "Delete", "Who has read this?"):
        assert hidden not in chromium.text
    assert "New secret" not in chromium.text
    chromium.click("safe")
    chromium.wait_for_text("You do not have permission to read kv1/safe")
    chromium.wait_for_text("The matching rule is kv1/safe in the policy reader.")
    chromium.click("Log out")
    chromium.wait_for_text("Log in")


def test_oidc_login_with_mfa(chromium, server, client, node):
    redirect_uri = f"{server.address}/ui/vault/auth/oidc/oidc/callback"
    with openid_provider(node, redirect_uri) as issuer:
        client.sys.enable_auth_method("oidc", description="House account")
        client.sys.tune_auth_method("oidc", listing_visibility="unauth")
        secret = {"oidc_client_id": "caveau", "oidc_client_secret": "the secret of caveau"}
        client.write("auth/oidc/config", oidc_discovery_url=issuer, default_role="people", **secret)
        client.write("auth/oidc/role/people", user_claim="sub", allowed_redirect_uris=redirect_uri)
        accessor = client.sys.list_auth_methods()["data"]["oidc/"]["accessor"]
        entity = client.secrets.identity.create_or_update_entity("ada")["data"]["id"]
        client.secrets.identity.create_or_update_entity_alias("ada", entity, accessor)
        method = client.write_data("identity/mfa/method/totp", data={"method_name": "phone", "issuer": "i"})
        method = method["data"]["method_id"]
        generated = client.write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity)
        app = Totp(parse_qs(urlsplit(generated["data"]["url"]).query)["secret"][0])
        enforcement = {"mfa_method_ids": [method], "auth_method_accessors": [accessor]}
        client.write_data("identity/mfa/login-enforcement/oidc", data=enforcement)
        log_out(chromium, server)
        chromium.click("Log in with House account")
        chromium.wait_for_text("Sign-in")  # at the provider
        chromium.run("for (const name of ['login', 'password']) document.querySelector(`[name=${name}]`).value = 'ada'")
        chromium.click("Sign-in")
        chromium.click("Continue")
        chromium.fill("Code for phone", app.code(app.counter(time.time())))
        chromium.click("Log in")
        chromium.click("oidc-ada")
        chromium.wait_for_text("You are logged in as oidc-ada")
        chromium.click("Share")
        chromium.fill("Secret", "typed before the session ends")
        client.auth.token.revoke(chromium.run("return localStorage.getItem('caveau-token')"))
        chromium.click("Create link")
        chromium.wait_for_text("Your session has expired or was revoked.")
        chromium.click("Log in with House account")
        chromium.wait_for_text("Log in with your identity provider")  # in another tab, so that the text stays
        until(lambda: chromium.run("return document.activeElement.localName") == "main")
        chromium.press("Tab")
        assert chromium.run("return document.activeElement.textContent") == "your identity provider"


def test_a_device_login_that_is_cancelled_during_a_poll_polls_no_more(chromium, server, client, node):
    with openid_provider(node, f"{server.address}/ui/vault/auth/device/oidc/callback") as issuer:
        listed = {"listing_visibility": "unauth"}
        client.sys.enable_auth_method("oidc", path="device", description="Your phone", config=listed)
        secret = {"oidc_client_id": "caveau", "oidc_client_secret": "the secret of caveau"}
        client.write("auth/device/config", oidc_discovery_url=issuer, default_role="tv", **secret)
        client.write("auth/device/role/tv", user_claim="sub", callback_mode="device", poll_interval=1)
        log_out(chromium, server)
        chromium.run("""const send = fetch;
            window.polls = [];
            window.fetch = (url, init) => url.endsWith("/poll")
                ? new Promise((resolve) => send(url, init).then((response) => polls.push(() => resolve(response))))
                : send(url, init)""")
        chromium.click("Log in with Your phone")
        until(lambda: chromium.run("return polls.length"))
        chromium.run("polls.pop()()")
        until(lambda: chromium.run("return polls.length"))  # A pending login is polled again.
        chromium.click("Cancel")
        chromium.wait_for_text("Log in with Your phone")
        # The page schedules its next poll when it has read the response, which is long before the last timer here.
        assert not chromium.run("""const schedule = setTimeout, delays = [];
            window.setTimeout = (task, delay) => (delays.push(delay), schedule(task, delay));
            return new Promise((done) => requestAnimationFrame(() => schedule(() => {
                polls.pop()();
                schedule(() => done(delays.some((delay) => [1000, 6000].includes(delay))), 300);
            }, 100)))""")


def test_session_is_shared_by_all_tabs_and_oidc_clients(chromium, accessible, server, client):
    client.sys.enable_auth_method("userpass", path="apps")
    client.auth.userpass.create_or_update_user("ada", "pass word", mount_point="apps")
    redirect_uri = f"{server.address}/v1/sys/health"

    def authorize(application: str, **overrides: str) -> None:
        client.write(f"identity/oidc/client/{application}", redirect_uris=redirect_uri, assignments="allow_all")
        client_id = client.read(f"identity/oidc/client/{application}")["data"]["client_id"]
        query = {
            "response_type": "code",
            "scope": "openid",
            "state": application,
            "client_id": client_id,
            "redirect_uri": redirect_uri,
        }
        chromium.run("sessionStorage.clear()")  # each tab has its own
        chromium.open(
            f"{server.address}/ui/vault/identity/oidc/provider/default/authorize?{urlencode(query | overrides)}"
        )

    def assert_redirected(application: str) -> None:
        chromium.wait_for_text('"initialized":true')
        callback_query = parse_qs(urlsplit(chromium.run("return location.href")).query)
        assert (len(callback_query["code"]), callback_query["state"]) == (1, [application])

    log_out(chromium, server)
    chromium.wait_for_text("Log in")
    authorize("wiki")
    chromium.wait_for_text("Log in to Wiki")
    accessible()
    choose_method(chromium, "Other userpass method")
    chromium.fill("Mount path", "apps")
    chromium.fill("Username", "ada")
    chromium.fill("Password", "pass word")
    chromium.click("Log in")
    assert_redirected("wiki")
    authorize("photos")
    assert_redirected("photos")
    authorize("photos", client_id="unknown")
    chromium.wait_for_text("client with client_id not found")
    chromium.open(f"{server.address}/ui/vault/nowhere/identity/oidc/provider/x/authorize")
    chromium.wait_for_text("This application belongs to another namespace.")
    accessible()
    chromium.click("Stay logged in")
    chromium.wait_for_text("Log out")

    chromium.open(f"{server.address}/ui/#/account")
    chromium.wait_for_text("apps-ada")
    token = chromium.run("return localStorage.getItem('caveau-token')")
    until(lambda: client.lookup_token(token)["data"]["ttl"] <= 12 * 3600)  # The initial TTL was 32 days.
    # the other tab logs out
    chromium.run("""
        localStorage.removeItem("caveau-token");
        dispatchEvent(new StorageEvent("storage", { key: "caveau-token", newValue: null }));
    """)
    chromium.wait_for_text("Log in")
    assert "apps-ada" not in chromium.text
    client.sys.disable_auth_method("apps")


def test_every_page_can_be_used_with_a_screen_reader(chromium, accessible, server, client):
    for engine in ("transit", "pki"):
        client.sys.enable_secrets_engine(engine)
    client.write("transit/keys/app")
    client.write("pki/root/generate/internal", common_name="Home CA")
    group = client.secrets.identity.create_or_update_group("family")["data"]["id"]
    open_secrets(chromium, server)
    for route, text in (
        ("encryption", "Ciphertext"),
        ("certificates", "CA and roles"),
        ("share", "Create link"),
        ("import", "Choose the exported file"),
        ("snapshots", "Snapshots"),
        ("audit", "Audit devices"),
        ("seal", "Seal the server"),
        ("policies/default", "All changes saved"),
        ("people", "family"),
        (f"group/{group}", "Policies"),
        ("tokens", "Accessor"),
        ("engines", "transit/"),
        ("engines/secret/pki/", "Disable"),
        ("cluster", "sqlite"),
    ):
        chromium.run("location.hash = arguments[0]", f"#/{route}")
        chromium.wait_for_text(text)
        accessible()
    assert chromium.run("return document.title") == "Cluster – Caveau"


def test_the_tester_names_the_rule_that_decides(chromium, accessible, server, client):
    token = client.auth.token.create(policies=["default"])["auth"]["client_token"]
    open_secrets(chromium, server)
    chromium.click("Policies")
    chromium.fill("Token or accessor", token)
    chromium.fill("Path", "auth/token/lookup-self")
    chromium.click("Test")
    chromium.wait_for_text("The matching rule is auth/token/lookup-self in")
    accessible()


def test_denial_links_to_the_policy_rule(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="ruled", options={"version": "1"})
    rules = """
        path "ruled/app" { capabilities = ["deny"] }
        path "ruled/*" { capabilities = ["read", "list"] }
        path "sys/policies/*" { capabilities = ["read", "list"] }
    """
    client.sys.create_or_update_policy("ruler", rules)
    token = client.auth.token.create(policies=["ruler"])["auth"]["client_token"]
    open_secrets(chromium, replace(server, token=token))
    chromium.run("location.hash = '#/secrets/ruled/app'")
    chromium.wait_for_text("You do not have permission to read ruled/app.")
    chromium.click("ruler")
    chromium.wait_for_text("Rules")
    until(lambda: chromium.run("return getSelection().toString()") == "ruled/app")


def test_user_lifecycle(chromium, accessible, server, client):
    """Add an administrator, a user with a phone, and a user who is later deleted. None of them sees policy text."""
    client.sys.enable_secrets_engine("kv", path="family", options={"version": "2"})
    for name, user in (("kids/wifi", "guests"), ("bank", "ann")):
        client.secrets.kv.v2.create_or_update_secret(name, {"username": user}, mount_point="family")
    open_secrets(chromium, server)
    chromium.click("Users")
    chromium.click("Add user")
    chromium.fill("Username", "Mia")
    chromium.choose("read-only", within="Access level")
    chromium.choose("family", within="Mount")
    chromium.fill("Folder or secret", "kid")
    chromium.wait_for_text("This folder does not exist yet.")
    chromium.fill("Folder or secret", "kids")
    accessible()
    chromium.click("Add")
    chromium.wait_for_text("User Mia added")
    invitation = chromium.run("return document.querySelector('input[readonly]').value")
    chromium.run("window.confirm = (question) => { window.asked = question; return false; }")
    chromium.press("Escape")
    until(lambda: "will not be shown again" in (chromium.run("return window.asked") or ""))
    chromium.click("Done")
    chromium.wait_for_text("Logs in as mia")
    chromium.click("Add user")
    chromium.fill("Username", "mia")
    chromium.click("Add")
    chromium.wait_for_text("The username mia is already taken.")
    invalid = "return [...document.querySelectorAll('[aria-invalid=true]')].map((field) => field.labels[0].textContent)"
    assert chromium.run(invalid) == ["Username"]
    until(lambda: chromium.run("return document.activeElement.textContent") == "Add")  # it was disabled meanwhile
    chromium.fill("Username", "tom")
    assert chromium.run(invalid) == []
    chromium.fill("Password", "from the administrator")
    chromium.click("Add")
    chromium.wait_for_text("Password: from the administrator")

    with chromium.as_phone():
        chromium.run("window.confirm = () => true; location.href = arguments[0]", invitation)
        chromium.wait_for_text("You are already logged in")
        chromium.click("Log out")
        chromium.wait_for_text("Choose a password that only you know.")
        assert chromium.run("return document.querySelector('input[readonly]').value") == "mia"
        accessible()
        chromium.fill("Password", "only Mia knows")
        chromium.click("Log in")
        chromium.click("Secrets")
        chromium.click("family")
        chromium.click("kids")
        assert "bank" not in chromium.text
        chromium.click("wifi")
        chromium.wait_for_text("guests")
        assert "Edit" not in chromium.text
        chromium.run("location.hash = '#/account'")
        chromium.fill("Current password", "only Mia knows")
        chromium.fill("New password", "only Mia knew")
        accessible()
        chromium.click("Change password")
        chromium.wait_for_text("Password changed.")
        chromium.wait_for_text("Chrome on iPhone\nLogged in just now")
        chromium.click("Set up authenticator")
        chromium.wait_for_text("Scan this QR code with an authenticator app")
        accessible()
        chromium.run("window.confirm = () => true")
        chromium.click("Close")
        unfinished = hvac.Client(url=server.address).auth.userpass.login("mia", "only Mia knew")
        assert unfinished["auth"]["client_token"]  # without a code
        chromium.click("Set up authenticator")
        chromium.wait_for_text("Scan this QR code with an authenticator app")
        key = chromium.run("return document.querySelector('dialog a').href")
        app = Totp(parse_qs(urlsplit(key).query)["secret"][0])
        chromium.fill("Code from the app", app.code(app.counter(time.time())))
        chromium.click("Verify code")
        chromium.wait_for_text("Two-factor authentication is on.")
        chromium.click("I have saved the codes")
        chromium.click("More")
        chromium.click("Log out")
        chromium.fill("Username", "mia")
        chromium.fill("Password", "only Mia knew")
        chromium.click("Log in")
        chromium.fill("Code for authenticator", app.code(app.counter(time.time()) + 1))  # each is valid once
        chromium.click("Log in")
        chromium.wait_for_text("Your account")
        token = chromium.run("return localStorage.getItem('caveau-token')")
    mia, tom = hvac.Client(url=server.address, token=token), hvac.Client(url=server.address)
    for name in ("kids/wifi", "bank"):
        with pytest.raises(hvac.exceptions.Forbidden):
            mia.secrets.kv.v2.create_or_update_secret(name, {}, mount_point="family")
    tom.auth.userpass.login("tom", "from the administrator")

    chromium.run("localStorage.removeItem('caveau-token'); location.reload()")
    chromium.fill("Username", "tom")
    chromium.fill("Password", "from the administrator")
    chromium.click("Log in")
    chromium.wait_for_text("Choose a new password")
    chromium.run("location.reload()")
    chromium.fill("Current password", "from the administrator")
    chromium.fill("New password", "only tom knows")
    accessible()
    chromium.click("Change password")
    chromium.click("Secrets")
    with pytest.raises(hvac.exceptions.InvalidRequest):
        hvac.Client(url=server.address).auth.userpass.login("tom", "from the administrator")
    tom.auth.userpass.login("tom", "only tom knows")

    open_secrets(chromium, server)
    chromium.run("location.hash = '#/secrets/family/kids/'")
    chromium.click("Manage access to this folder")
    chromium.click("Grant access")  # Nobody is preselected.
    until(lambda: chromium.run(invalid) == ["User or group"])
    chromium.choose("Mia", within="User or group")
    chromium.choose("read-write", within="Access level")
    accessible()
    chromium.click("Grant access")
    chromium.wait_for_text("Mia now has access to family/kids/.")
    mia.secrets.kv.v2.create_or_update_secret("kids/wifi", {"username": "all"}, mount_point="family")
    chromium.click("Users")
    chromium.click("Mia")
    chromium.wait_for_text("Has read-write access to this folder")
    chromium.click("Remove access to family/kids/")
    chromium.wait_for_text("No grants. Policies may still give access to secrets.")
    with pytest.raises(hvac.exceptions.Forbidden):
        mia.secrets.kv.v2.read_secret_version("kids/wifi", mount_point="family", raise_on_deleted_version=False)
    chromium.click("Users")
    chromium.click("tom")
    chromium.wait_for_text("Logged in just now")
    accessible()
    for _ in range(5):
        with pytest.raises(hvac.exceptions.InvalidRequest):
            tom.auth.userpass.login("tom", "forgotten")
    with pytest.raises(hvac.exceptions.Forbidden):
        tom.auth.userpass.login("tom", "only tom knows")
    chromium.click("Reset password")
    chromium.fill("Password", "the next one")
    chromium.click("Reset and log out")
    chromium.wait_for_text("Password: the next one")
    tom.auth.userpass.login("tom", "the next one")
    chromium.run("window.confirm = () => true")
    chromium.click("Done")
    chromium.click("Delete")
    chromium.wait_for_text("tom will no longer be able to log in")
    client.write_data("sys/grants/entity/name/tom", data={"grants": {"family/bank": "reader"}})
    chromium.click("Delete")
    chromium.wait_for_text("tom deleted.")
    chromium.wait_for_text("Rotate these secrets, which they could read")
    chromium.wait_for_text("family/bank")
    accessible()
    chromium.click("Done")
    with pytest.raises(hvac.exceptions.Forbidden):
        tom.auth.token.lookup_self()
    with pytest.raises(hvac.exceptions.InvalidRequest):
        tom.auth.userpass.login("tom", "the next one")
    chromium.click("Add user")
    chromium.fill("Username", "tom")
    chromium.click("Add")
    chromium.wait_for_text("User tom added")
    for user_client in (mia, tom):
        user_client.adapter.close()


def test_policy_tester_suggests_the_kv_v2_data_path(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="tested", options={"version": "2"})
    client.sys.create_or_update_policy("tested", 'path "tested/data/app" { capabilities = ["read"] }')
    token = client.auth.token.create(policies=["tested"])["auth"]["client_token"]
    open_secrets(chromium, server)
    chromium.click("Policies")
    chromium.fill("Token or accessor", token)
    chromium.fill("Path", "tested/app")
    chromium.click("Test")
    chromium.wait_for_text("need the path tested/data/app")
    chromium.click("Test that path")
    chromium.wait_for_text("The matching rule is tested/data/app in")


def test_creating_an_existing_name_is_rejected(chromium, server, client):
    client.sys.create_or_update_policy("admin", 'path "a" { capabilities = ["read"] }')
    client.secrets.identity.create_or_update_entity("backup", policies=["admin"])
    open_secrets(chromium, server)
    chromium.click("Policies")
    chromium.click("New policy")
    chromium.fill("Name", "Admin")
    chromium.click("Next")
    chromium.wait_for_text("This name is already taken.")
    chromium.click("Cancel")
    chromium.click("Users")
    chromium.click("New entity")
    chromium.fill("Name", "backup")
    chromium.click("Create")
    chromium.wait_for_text("This name is already taken.")
    assert client.read("identity/entity/name/backup")["data"]["policies"] == ["admin"]


def test_the_back_button_shows_nothing_after_the_end_of_a_session(chromium, server, client):
    client.sys.enable_secrets_engine("kv", path="left", options={"version": "1"})
    client.secrets.kv.v1.create_or_update_secret("app", {"pin": "1234"}, mount_point="left")
    open_secrets(chromium, server)
    chromium.run("location.hash = '#/secrets/left/app'")
    chromium.click("Show pin")
    chromium.wait_for_text("1234")
    # Another page in this tab logs out, and the browser then restores this one from its back/forward cache.
    chromium.run("""
        sessionStorage.clear();
        dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true }));
    """)
    chromium.wait_for_text("Log in")
    assert "1234" not in chromium.text


def test_policy_edit_keeps_expiration_and_concurrent_changes(chromium, accessible, server, client):
    path = "sys/policies/acl/guest"
    client.write_data(path, data={"policy": 'path "a" { capabilities = ["read"] }', "ttl": "1h"})
    client.secrets.identity.create_or_update_entity("visitor", policies=["guest"])
    end = client.read(path)["data"]["expiration"]
    open_secrets(chromium, server)
    chromium.click("Policies")
    chromium.click("guest")
    chromium.click("Show policy holders")
    chromium.wait_for_text("visitor")
    chromium.click("Add a rule")
    chromium.fill("Path", "sys/raft/+/x/*")
    chromium.wait_for_text("Can read everything under sys/raft/+/x/.")
    until(lambda: chromium.run("return document.querySelector('option[value=\"sys/policies/acl/*\"]') !== null"))
    accessible()
    chromium.press("Enter")
    chromium.wait_for_text("Can read a.")
    added = 'path "a" { capabilities = ["read"] }\n\npath "sys/raft/+/x/*" {\n  capabilities = ["read"]\n}\n'
    assert chromium.run("return document.querySelector('textarea').value") == added
    chromium.fill("Rules", 'path "b" { capabilities = ["read"] }')
    chromium.click("Save")
    chromium.wait_for_text("All changes saved.")
    saved = client.read(path)["data"]
    assert (saved["policy"], saved["expiration"]) == ('path "b" { capabilities = ["read"] }', end)
    client.write_data(path, data={"policy": 'path "c" { capabilities = ["read"] }', "ttl": "1h"})
    chromium.fill("Rules", 'path "d" { capabilities = ["read"] }')
    chromium.click("Save")
    chromium.wait_for_text("Someone else changed this policy while you were editing it.")
    assert client.read(path)["data"]["policy"] == 'path "c" { capabilities = ["read"] }'


def test_policies_with_spaces_in_their_names_stay(chromium, server, client):
    entity = client.secrets.identity.create_or_update_entity("mary", policies=["my family"])["data"]["id"]
    open_secrets(chromium, server)
    chromium.run("location.hash = arguments[0]", f"#/entity/{entity}")
    chromium.fill("Policies", "my family, backups guests")
    chromium.press("Enter")
    chromium.wait_for_text("Saved.")
    assert client.secrets.identity.read_entity(entity)["data"]["policies"] == ["backups", "guests", "my family"]


def test_a_group_keeps_what_others_have_changed_meanwhile(chromium, server, client):
    identity = client.secrets.identity
    ann, bob, eve = (identity.create_or_update_entity(name)["data"]["id"] for name in ("ann1", "bob1", "eve1"))
    group = identity.create_or_update_group("house", policies=["a"], member_entity_ids=[eve])["data"]["id"]
    open_secrets(chromium, server)
    chromium.run("location.hash = arguments[0]", f"#/group/{group}")
    chromium.wait_for_text("ann1")
    client.write_data(f"identity/group/id/{group}", data={"policies": ["b"], "member_entity_ids": [bob, eve]})
    for name in ("ann1", "eve1"):
        box = "[...document.querySelectorAll('label')].find((each) => each.textContent.trim() === arguments[0])"
        chromium.run(f"{box}.click()", name)
    chromium.click("Save")
    chromium.wait_for_text("Saved.")
    saved = identity.read_group(group)["data"]
    assert (saved["policies"], sorted(saved["member_entity_ids"])) == (["b"], sorted([ann, bob]))


def test_keys_are_shown_although_those_of_another_mount_are_not(chromium, server, client):
    for mount in ("first-keys", "other-keys"):
        client.sys.enable_secrets_engine("transit", path=mount)
        client.write(f"{mount}/keys/app")
    rules = """
        path "first-keys/*" { capabilities = ["read", "list"] }
        path "other-keys/encrypt/app" { capabilities = ["update"] }
    """
    client.sys.create_or_update_policy("some-keys", rules)
    token = client.auth.token.create(policies=["some-keys"])["auth"]["client_token"]
    open_secrets(chromium, replace(server, token=token))
    chromium.click("Encryption")
    chromium.wait_for_text("first-keys/app")


def test_ldap_user_who_lost_their_phone_gets_a_new_totp_key(chromium, accessible, server, client, ldap):
    client.sys.enable_auth_method("ldap", path="house")
    search = {"url": ldap.url, "userdn": PEOPLE, "userattr": "uid", "binddn": READER, "bindpass": READER_PASSWORD}
    client.write_data("auth/house/config", data=search)
    people = hvac.Client(url=server.address)
    entity = people.auth.ldap.login("bob", "bobs", mount_point="house")["auth"]["entity_id"]
    method = client.write("identity/mfa/method/totp", method_name="phone", issuer="Home")["data"]["method_id"]
    old = client.write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity)["data"]["url"]
    accessor = client.read("sys/auth/house")["data"]["accessor"]
    rule = {"mfa_method_ids": [method], "auth_method_accessors": [accessor]}
    client.write_data("identity/mfa/login-enforcement/house", data=rule)

    log_in(chromium, server)
    chromium.run("location.hash = arguments[0]", f"#/entity/{entity}")
    chromium.click("Lost phone")
    accessible()
    chromium.click("Remove and log out")
    chromium.wait_for_text("MFA is required for bob")
    accessible()
    chromium.click("Show key")
    key = chromium.run("return document.querySelector('dialog code').textContent")
    assert key not in old
    mfa_request_id = people.auth.ldap.login("bob", "bobs", mount_point="house")["auth"]["mfa_requirement"][
        "mfa_request_id"
    ]
    app = Totp(key)
    payload = {method: [app.code(app.counter(time.time()))]}
    response = people.write_data("sys/mfa/validate", data={"mfa_request_id": mfa_request_id, "mfa_payload": payload})
    assert response["auth"]["entity_id"] == entity

    client.write_data("identity/mfa/login-enforcement/house", data=rule | {"with_key_only": True})
    chromium.run("window.confirm = () => true")
    chromium.click("Done")
    chromium.click("Lost phone")
    chromium.click("Remove and log out")
    chromium.wait_for_text("bob has been logged out, and their authenticator and passkeys have been removed.")
    assert people.auth.ldap.login("bob", "bobs", mount_point="house")["auth"]["client_token"]
    people.adapter.close()
    client.delete("identity/mfa/login-enforcement/house")
    client.sys.disable_auth_method("house")
    client.delete(f"identity/entity/id/{entity}")


def test_the_dashboard_explains_a_problem(chromium, server, client):
    config = {"jwks_url": f"{client.url}/v1/missing", "skip_jwks_validation": True}
    client.sys.enable_auth_method("jwt", path="broken")
    client.write_data("auth/broken/config", data=config)
    client.write_data("auth/broken/role/a", data={"role_type": "jwt", "user_claim": "sub", "bound_subject": "a"})
    with pytest.raises(hvac.exceptions.InvalidRequest):
        client.write_data("auth/broken/login", data={"role": "a", "jwt": "eyJhbGciOiJSUzI1NiJ9.e30.AAAA"})
    open_secrets(chromium, server)
    chromium.click("Dashboard")
    chromium.wait_for_text("failed to refresh auth/broken/keys")
    chromium.wait_for_text("Make their URL reachable.")
    client.sys.disable_auth_method("broken")
