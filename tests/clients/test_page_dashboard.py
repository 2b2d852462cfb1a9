"""The dashboard, as a family member and as the administrator of a new server see it."""

from __future__ import annotations

from dataclasses import replace

import pytest
from caveau.tests.clients.conftest import log_in
from caveau.tests.clients.passkeys import turn_on_passkeys
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.fixture
def page_server():
    with caveau_server() as server:
        yield server


def headings(page):
    return page.run("return [...document.querySelectorAll('main h2')].map((heading) => heading.textContent)")


def add_user(client, name, *policies):
    """Create a user, and return the ``auth`` object of their login."""
    if "userpass/" not in client.sys.list_auth_methods():
        client.sys.enable_auth_method("userpass")
    client.write(f"auth/userpass/users/{name}", password="p", token_policies=policies)
    return client.auth.userpass.login(name, "p", use_token=False)["auth"]


def add_application(client, name, assignments="allow_all"):
    client.write(f"identity/oidc/client/{name}", redirect_uris=f"http://{name}.home.arpa/cb", assignments=assignments)


def test_a_family_member_sees_her_applications_and_then_her_secrets(chromium, accessible, page_server, client):
    mia = add_user(client, "mia")
    session = replace(page_server, token=mia["client_token"])
    add_application(client, "proxmox", assignments="")
    log_in(chromium, session)
    until(lambda: headings(chromium) == ["Nothing has been shared with you here yet"])
    accessible()

    for name in ("photos", "nextcloud"):
        add_application(client, name)
    log_in(chromium, session)
    until(lambda: headings(chromium) == ["Your applications"])
    links = chromium.run("return [...document.querySelectorAll('main a')].map((link) => link.href)")
    assert links == ["http://nextcloud.home.arpa/", "http://photos.home.arpa/"]

    client.write_data("secret/data/family/wifi", data={"data": {"password": "p"}})
    client.write(f"sys/grants/entity/id/{mia['entity_id']}", grants={"secret/family/": "reader"})
    log_in(chromium, session)
    chromium.wait_for_text("wifi")
    assert headings(chromium) == ["Your applications", "Shared with you"]
    accessible()
    loaded = chromium.run("return performance.getEntriesByType('resource').map(({ name }) => new URL(name).origin)")
    assert set(loaded) == {page_server.address}


def test_the_first_steps_stay_until_they_are_done(page, page_server, client):
    def wait_for_steps(*names):
        log_in(page, page_server)
        script = "return [...document.querySelectorAll('.first-steps a strong')].map((step) => step.textContent)"
        until(lambda: page.run(script) == list(names), problem=lambda: page.text)

    client.sys.enable_auth_method("approle")
    accessor = client.sys.list_auth_methods()["approle/"]["accessor"]
    client.write("identity/entity-alias", name="a machine is not a user", mount_accessor=accessor)
    wait_for_steps("Allow passkeys", "Invite your first user", "Connect your first application")
    turn_on_passkeys(client)
    add_user(client, "mia")
    wait_for_steps("Connect your first application")
    add_application(client, "photos")
    log_in(page, page_server)
    page.wait_for_text("Server health")
    assert "First steps" not in headings(page)


def test_the_second_factor_cannot_be_skipped(chromium, accessible, page_server, client):
    rules = 'path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }'
    client.sys.create_or_update_policy("admin", rules)
    add_application(client, "photos")
    log_in(chromium, replace(page_server, token=add_user(client, "admin", "admin")["client_token"]))
    chromium.wait_for_text("Invite your first user")
    accessible()
    chromium.click("Skip optional steps")
    chromium.open(f"{page_server.address}/ui/?again")
    chromium.wait_for_text("Turn on two-factor authentication")
    assert "Invite your first user" not in chromium.text
