"""A user's profile, status and administrator label in the web UI."""

from dataclasses import replace

import hvac
import pytest
from caveau.tests.clients.conftest import log_in
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

CHECKBOX = "[...document.querySelectorAll('label')].find((each) => each.textContent.trim() === arguments[0]).click()"


@pytest.fixture
def server():
    with caveau_server() as running:
        yield running


@pytest.fixture
def client(server, chromium):
    """The client of an administrator whose entity was created by a login, and who is logged in to the UI."""
    client = hvac.Client(url=server.address, token=server.token)
    client.sys.enable_auth_method("userpass")
    capabilities = '["create", "read", "update", "delete", "list", "sudo"]'
    client.sys.create_or_update_policy("everything", f'path "*" {{ capabilities = {capabilities} }}')
    client.write(
        "auth/userpass/users/sam", password="of sam", token_policies="everything", token_no_default_policy=True
    )
    client.auth.userpass.login("sam", "of sam")
    log_in(chromium, replace(server, token=client.token))
    chromium.click("Users")
    yield client
    client.adapter.close()


def test_an_administrator_is_offered_a_username_but_not_their_own_removal(chromium, accessible, client):
    # The menu has a link of the same name, and the previous page has a list too.
    chromium.run("document.querySelector('main .list a[href^=\"#/entity\"]').click()")
    chromium.wait_for_text("An administrator, who")
    chromium.wait_for_text("Applications know this user as entity_")
    chromium.wait_for_text("This is your own account.")
    assert not [word for word in ("Disable", "Delete", "Aliases", "Entity") if word in chromium.text]
    accessible()
    chromium.click("Choose a username")
    chromium.click("Rename")
    until(lambda: "Applications know this user" not in chromium.text)
    assert client.read("identity/entity/name/sam")["data"]["aliases"][0]["name"] == "sam"
    chromium.run("document.querySelector('main summary').click()")
    chromium.wait_for_text("Aliases")
    accessible()


def test_a_user_is_added_edited_and_disabled(chromium, accessible, client):
    family = client.write("identity/group", name="family")["data"]["id"]
    admins = client.write("identity/group", name="admins", policies="everything")["data"]["id"]

    def mia():
        return client.read("identity/entity/name/mia")["data"]

    chromium.click("Add user")
    chromium.fill("Username", "mia")
    chromium.fill("Full name", "Mia Hall")
    chromium.fill("Email address", "mia@example.com")
    chromium.run(CHECKBOX, "family")
    accessible()
    chromium.click("Add")
    chromium.wait_for_text("User mia added")
    assert (mia()["metadata"], mia()["group_ids"]) == ({"name": "Mia Hall", "email": "mia@example.com"}, [family])
    chromium.run("window.confirm = () => true")
    chromium.click("Done")

    chromium.click("mia")
    chromium.wait_for_text("Mia Hall, mia@example.com")
    assert "An administrator, who" not in chromium.text
    for group in ("family", "admins"):
        chromium.run(CHECKBOX, group)
    chromium.click("Save")
    chromium.wait_for_text("An administrator, who")
    assert mia()["group_ids"] == [admins]

    chromium.click("Disable")
    chromium.wait_for_text("Disable mia?")
    assert not mia()["disabled"]
    chromium.run("document.querySelector('dialog form').requestSubmit()")
    until(lambda: mia()["disabled"])
    chromium.click("Enable")
    until(lambda: not mia()["disabled"])
