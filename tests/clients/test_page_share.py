"""One-time share links in the web UI."""

from dataclasses import replace

import pytest
from caveau.tests.clients.browser import Browser
from caveau.tests.support.waiting import until

from .conftest import log_in

pytestmark = pytest.mark.slow

LINK = "return document.querySelector('input[readonly]').value"


def visit(page: Browser, link: str) -> None:
    """Open a link as an anonymous user."""
    page.run("sessionStorage.clear()")
    page.open("about:blank")
    page.open(link)


def test_a_link_shows_a_secret_once(page, accessible):
    page.click("Share")
    page.fill("Secret", "the door code is 1234")
    accessible()
    page.click("Create link")
    page.wait_for_text("not opened yet")
    accessible()
    link = page.run(LINK)
    with page.as_phone():
        visit(page, link)
        page.wait_for_text("You can view this secret only once.")
        accessible()
        page.click("View secret")
        page.click("Show secret")
        page.wait_for_text("the door code is 1234")
        accessible()
    visit(page, link)
    page.wait_for_text("This link has already been used")
    visit(page, link.rpartition("/")[0][:-4])
    page.wait_for_text("This link does not work")


def test_some_values_of_a_secret_are_shared_and_withdrawn(page):
    page.run("""
        const body = JSON.stringify({ data: { username: "ann", password: "hunter2" } });
        await fetch("/v1/secret/data/shared", { method: "POST", headers: { "X-Vault-Token": "root" }, body });
        location.hash = "#/secrets/secret/shared";
    """)
    with page.using_keyboard():  # The Access button appears later, and moves this one.
        page.click("Share this secret")
    page.wait_for_text("One-time link")
    page.run("[...document.querySelectorAll('label')].find((each) => each.textContent.trim() === 'username').click()")
    page.click("Create link")
    page.wait_for_text("not opened yet")
    link = page.run(LINK)
    page.click("Revoke link")
    page.wait_for_text("Link revoked.")
    page.click("Share something else")
    page.click("Create link")
    page.wait_for_text("not opened yet")
    other = page.run(LINK)
    visit(page, link)
    page.wait_for_text("This link has been revoked")
    visit(page, other)
    page.click("View secret")
    page.click("Show password")
    page.wait_for_text("hunter2")
    assert "ann" not in page.text


def test_sent_links_are_listed_and_revoked_after_a_reload(page, page_server, client, accessible):
    sender = replace(page_server, token=client.auth.token.create(policies=["default"])["auth"]["client_token"])
    log_in(page, sender)
    page.click("Share")
    page.fill("Secret", "the door code is 1234")
    page.click("Create link")
    page.wait_for_text("Link status: not opened yet")
    link = page.run(LINK)
    page.run("window.fetch = () => Promise.reject(new TypeError('offline'))")
    page.wait_for_text("Link status: could not be checked")
    log_in(page, sender)
    page.click("Share")
    with page.as_phone():
        page.wait_for_text("not opened yet")
        accessible()
        assert page.run("return document.documentElement.scrollWidth <= innerWidth")
        page.click("Revoke")
        page.wait_for_text("Link revoked.")
    until(lambda: "not opened yet" not in page.text)
    visit(page, link)
    page.wait_for_text("It was revoked before anyone opened it.")
