"""One-time share links in the web UI."""

from __future__ import annotations

import pytest
from caveau.tests.clients.browser import Browser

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
    visit(page, f"{link.rpartition('/')[0]}/1700000000")
    page.wait_for_text("This link has expired")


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
    page.wait_for_text("This link has already been used")
    visit(page, other)
    page.click("View secret")
    page.click("Show password")
    page.wait_for_text("hunter2")
    assert "ann" not in page.text
