"""The web UI in a browser that translates it."""

import re

import pytest
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

# Like Chromium's translator, this replaces each text node with two nested <font> elements, also in content that appears
# later. It records what it would send to the service. The text stays in English, so that tests can find it.
TRANSLATOR_JS = """
    window.sent = new Set();
    window.failures = [];
    addEventListener("error", ({ message }) => failures.push(message));
    addEventListener("unhandledrejection", ({ reason }) => failures.push(String(reason)));
    const translate = () => {
        sent.add(document.title);
        for (const element of document.body.querySelectorAll(":not(font)")) {
            if (element.closest("[translate]")?.getAttribute("translate") === "no") continue;
            for (const key of ["alt", "aria-label", "placeholder", "title"]) sent.add(element.getAttribute(key) ?? "");
            for (const node of [...element.childNodes].filter((node) => node instanceof Text && node.data.trim())) {
                sent.add(node.data);
                const [outer, inner] = [document.createElement("font"), document.createElement("font")];
                inner.textContent = node.data;
                outer.append(inner);
                node.replaceWith(outer);
            }
        }
    };
    new MutationObserver(translate).observe(document, { subtree: true, childList: true, attributes: true });
    translate();
"""


@pytest.fixture
def page_server():
    with caveau_server() as server:
        yield server


def assert_only_the_wording_was_sent(page, *wording):
    """Every name and value in these tests contains "zq"."""
    sent, failures = page.run("return [[...sent], failures]")
    assert not failures
    assert not [text for text in sent if re.search("zq|caveau kv|[\\ufdd0\\ufdd1]", text)]
    assert set(wording) <= {text.strip() for text in sent}


def test_a_translated_secret_is_read_and_changed(page, accessible, client):
    values = {"zq-key": "zq-first", "username": "zq-guest"}
    client.write_data("secret/data/zq-home/zq-wifi", data={"data": values})
    client.write_data("secret/metadata/zq-home/zq-wifi", data={"custom_metadata": {"zq-note": "zq-text"}})
    page.run(TRANSLATOR_JS)
    page.fill("Search", "zq-wifi")
    page.click("zq-wifi")
    page.click("Show all")
    page.wait_for_text("zq-first")
    page.click("Hide all")  # This button's text has changed after it was translated.
    until(lambda: "zq-first" not in page.text)
    assert not [tool for tool in ("Copy command", "JSON", "Export .env", "Versions") if tool in page.text]
    page.click("Add zq-wifi to favourites")
    page.click("Edit")
    page.fill("Value of zq-key", "zq-second")
    page.click("Review changes")
    page.click("Show values")
    page.click("Save as version 2")
    page.wait_for_text("zq-wifi saved.")
    page.wait_for_text("Version 2, ")

    page.click("Tools")
    accessible()
    page.click("Show as JSON")
    page.wait_for_text('"zq-key": "zq-second"')
    page.click("Show versions")
    page.click("Version 1")
    page.click("View version 1")
    page.wait_for_text("(the latest is 2)")
    page.wait_for_text('"zq-key": "zq-first"')
    page.allow_copying()
    page.click("Tools")
    page.click("Copy command")
    page.wait_for_text("Copied the command.")
    assert page.run("return await navigator.clipboard.readText()").endswith("zq-home/zq-wifi")
    page.click("Share this secret")
    page.wait_for_text("Link expires after")
    page.click("Dashboard")
    page.click("Copy the password of zq-wifi")
    page.wait_for_text("Copied zq-key of zq-wifi.")
    assert_only_the_wording_was_sent(page, "Hide all", "saved.", "Tools", "Secrets – Caveau", "Search all secrets")


def test_a_user_is_added_on_translated_pages(page, client):
    client.write_data("secret/data/zq-door", data={"data": {"pin": "1234"}})
    page.run(TRANSLATOR_JS)
    page.click("Users")
    for outcome, button in (("can log in as zq-ann", "Done"), ("The username zq-ann is already taken.", "Cancel")):
        page.click("Add user")
        page.fill("Username", "zq-ann")
        page.click("Add")
        page.wait_for_text(outcome)
        page.click(button)
    page.run("location.hash = '#/secrets/secret/zq-door'")
    page.click("Manage access to this secret")
    page.choose("zq-ann", within="User or group")
    page.choose("read-write", within="Access level")
    page.click("Grant access")
    page.wait_for_text("zq-ann now has access to secret/zq-door.")
    page.click("Users")
    page.click("zq-ann")
    with page.using_keyboard():  # Cards that are still loading move the button.
        page.click("Delete")
    page.wait_for_text("zq-ann will no longer be able to log in")
    page.click("Delete")
    page.wait_for_text("zq-ann deleted.")
    assert_only_the_wording_was_sent(page, "is already taken. Choose another one.", "now has access to")


def test_the_names_of_an_application_are_not_translated(page, client):
    client.write_data("identity/oidc/client/zq-app", data={"display_name": "zq-photos"})
    page.run(TRANSLATOR_JS)
    page.click("OIDC applications")
    page.click("zq-photos")
    page.click("Name and icon")
    page.click("Cancel")
    page.click("Delete application")
    page.wait_for_text("Delete zq-app?")
    assert_only_the_wording_was_sent(page, "Name and icon")
