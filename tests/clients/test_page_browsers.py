"""The flows of a family member and of a secret's page, in each browser engine."""

import re
from collections.abc import Iterator
from contextlib import closing

import hvac
import pytest
from caveau.tests.clients.browser import Browser, firefox, webkit
from caveau.tests.clients.conftest import choose_method, log_in, log_out
from caveau.tests.support.peers import Server, caveau_server
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.peer]

FOCUSED_VALUE = "return document.activeElement.value"


@pytest.fixture(scope="module")
def page_server() -> Iterator[Server]:
    with caveau_server() as server:
        client = hvac.Client(url=server.address, token=server.token)
        with closing(client.adapter):
            client.sys.enable_auth_method("userpass")
        yield server


@pytest.fixture(scope="module", params=["chromium", "firefox", "webkit"])
def page(request: pytest.FixtureRequest) -> Iterator[Browser]:
    if request.param == "chromium":
        chromium = request.getfixturevalue("chromium")
        chromium.allow_copying()
        yield chromium
        return
    with {"firefox": firefox, "webkit": webkit}[request.param]() as started:
        started.resize(1300, 950)
        yield started


@pytest.fixture(autouse=True)
def _keyboard(page: Browser) -> Iterator[None]:
    with page.using_keyboard():
        yield


def open_secret(page, server, client, name, data):
    client.write_data(f"secret/data/{name}", data={"data": data})
    log_in(page, server)
    page.run("location.hash = arguments[0]", f"#/secrets/secret/{name}")
    page.wait_for_text("Version 1")


def test_a_family_member_accepts_an_invitation_and_finds_a_shared_password(page, page_server, client, name):
    log_in(page, page_server)
    page.click("Users")
    page.click("Add user")
    page.fill("Username", name)
    page.click("Add")
    invitation = page.run("return document.querySelector('dialog input[readonly]').value")
    page.run("window.confirm = () => true")
    page.click("Done")
    entity = client.read(f"identity/entity/name/{name}")["data"]["id"]
    client.write_data(f"secret/data/{name}/wifi", data={"data": {"password": "hunter2"}})
    client.write_data(f"sys/grants/entity/id/{entity}", data={"grants": {f"secret/{name}/wifi": "reader"}})

    log_out(page, page_server)
    page.open(invitation)
    page.fill("Password", "correct horse battery")
    page.click("Log in")
    page.wait_for_text("Shared with you")
    page.click("Log out")

    page.fill("Username", name)
    assert page.run("return getComputedStyle(document.activeElement).borderTopStyle") == "solid"
    assert "too old" not in page.text
    page.fill("Password", "correct horse battery")
    page.click("Log in")
    page.click("wifi")
    page.wait_for_text("Version 1")
    assert "hunter2" not in page.text
    page.click("Show password")
    page.wait_for_text("hunter2")


def test_a_secret_is_copied_changed_and_compared(page, page_server, client, name):
    data = {"APP_URL": "https://photos.example.com", "new": "copied ", "password": "old", "port": 5432}
    open_secret(page, page_server, client, name, data)
    page.wait_for_text("https://photos.example.com")
    page.click("Copy new")
    page.wait_for_text("Copied new.")
    page.click("Edit")
    page.paste("Value of password")
    page.wait_for_text("This value ends with a space.")
    page.click("Save")
    page.wait_for_text("Version 2")
    assert client.read(f"secret/data/{name}")["data"]["data"] == data | {"password": "copied "}
    page.click("Show versions")
    page.click("Version 2")
    page.click("Show values")
    until(lambda: re.search(r"\bold\b", page.text))


def test_a_large_number_is_not_rounded(page, page_server, client, name):
    open_secret(page, page_server, client, name, {"id": 1234567890123456789})
    page.click("Show id")
    page.wait_for_text("1234567890123456789")
    page.wait_for_text("Use the CLI to edit it.")


def test_clearing_the_clipboard_without_tls_keeps_what_is_typed(page, page_server, client, name):
    open_secret(page, page_server, client, name, {"pin": "1234"})
    page.run("""
        Object.defineProperty(navigator, "clipboard", { value: undefined });  // as on pages without TLS
        const later = window.setTimeout;
        window.setTimeout = (work, time) => time === 30_000 ? void (window.expire = work) : later(work, time);
        window.copied = [];
        addEventListener("copy", (event) => copied.push(event.clipboardData.getData("text/plain")));
    """)
    page.click("Copy pin")
    page.wait_for_text("Copied pin.")
    page.click("Edit")
    page.paste("Value of pin")
    until(lambda: page.run(FOCUSED_VALUE) == "1234")
    page.run("""
        // A browser may count a driver's script as a user's gesture, so the first attempt has to fail by force.
        document.execCommand = () => false;
        expire();
        await new Promise((done) => setTimeout(done));
        delete document.execCommand;
    """)
    page.press(*"abc")
    assert page.run(FOCUSED_VALUE) == "1234abc"
    assert len(page.run("return copied")) == 2
    page.fill("Value of pin", "5678")
    page.paste("Name 2")
    assert page.run(FOCUSED_VALUE) == ""
    page.click("Save")
    page.wait_for_text("Version 2")


def test_the_recipient_of_a_link_gets_a_confirmation_after_copying(page, page_server):
    log_in(page, page_server)
    page.click("Share")
    page.fill("Secret", "the door code")
    page.click("Create link")
    link = page.run("return document.querySelector('input[readonly]').value")
    log_out(page, page_server)
    page.open(link)
    page.click("View secret")
    page.click("Copy secret")
    page.wait_for_text("Copied secret.")
    page.run("window.confirm = () => true; location.hash = '#/start'")
    page.wait_for_text("Log in")


@pytest.mark.parametrize("page", ["chromium"], indirect=True)
class TestWithEmulation:
    @pytest.mark.parametrize("width", [768, 1024, 1025])
    def test_a_secret_has_room_at_each_breakpoint(self, page, page_server, client, name, width):
        with page.as_laptop(width):
            open_secret(page, page_server, client, name, {"pin": "1234"})
            assert page.run("return document.querySelector('.detail').offsetWidth") > 400

    def test_a_phone_has_no_reason_to_zoom_in_on_a_field(self, page, page_server, client, name):
        with page.as_phone(), page.with_touch():
            open_secret(page, page_server, client, name, {"pin": "1234"})
            page.click("Edit")
            page.fill("Value of pin", "1234")
            assert page.run("return getComputedStyle(document.activeElement).fontSize") == "16px"

    def test_an_old_browser_shows_a_notice_and_still_logs_in(self, page, page_server):
        log_out(page, page_server)
        page.run("""
            const css = await (await fetch(document.querySelector("link[rel=stylesheet]").href)).text();
            const sheet = new CSSStyleSheet();
            sheet.replaceSync(css.replaceAll("light-dark(", "unknown("));
            document.styleSheets[0].disabled = true;
            document.adoptedStyleSheets = [sheet];
            delete HTMLElement.prototype.showPopover;
            delete HTMLElement.prototype.hidePopover;
        """)
        page.wait_for_text("This browser is too old")
        choose_method(page, "Token")
        page.fill("Token", page_server.token)
        assert page.run("return getComputedStyle(document.activeElement).borderTopStyle") == "solid"
        page.click("Log in")
        page.wait_for_text("Guided setup")

    def test_used_by_follows_the_machine_without_a_click(self, page, page_server, client, name):
        open_secret(page, page_server, client, name, {"pin": "1234"})
        client.sys.enable_auth_method("approle")
        client.write_data("identity/machine", data={"name": "nas", "grants": {f"secret/{name}": "reader"}})
        approle = client.auth.approle
        approle.login(
            approle.read_role_id("nas")["data"]["role_id"], approle.generate_secret_id("nas")["data"]["secret_id"]
        )

        def report(version):
            projects = {"/srv/app": {"secrets": {f"secret/{name}": version}}}
            client.write("identity/machine-report", host="root@nas", projects=projects)

        report(1)
        page.click("Edit")
        page.fill("Value of pin", "5678")
        page.click("Save")
        page.wait_for_text("behind")
        report(2)
        page.wait_for_text("on nas current")
