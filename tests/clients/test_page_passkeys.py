"""Passkeys in the web UI, with Chromium's virtual authenticator."""

from dataclasses import replace

import hvac
import pytest
from caveau.tests.clients.conftest import log_in, log_out
from caveau.tests.clients.passkeys import (
    add_user_with_passkey,
    clear_session,
    log_in_with_passkey,
    on_localhost,
    scanned_code,
    turn_on_passkeys,
)
from caveau.tests.server.identity.passkeys.authenticator import Authenticator
from caveau.tests.support.peers import caveau_server

pytestmark = pytest.mark.slow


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


def open_login_page(page, address):
    clear_session(page, address)
    page.open(f"{address}/ui/")


def test_an_invited_user_logs_in_with_a_passkey_until_the_phone_is_lost(page, accessible, server, client):
    address = turn_on_passkeys(client)
    entity_id = add_user_with_passkey(page, client, "ada")
    open_login_page(page, address)
    page.wait_for_text("Log in with a passkey")
    accessible()
    log_in_with_passkey(page)
    page.click("ada")
    page.wait_for_text("last used")
    page.wait_for_text("this device")
    page.wait_for_text("have no password")
    assert "Current password" not in page.text
    assert "2FA off" not in page.text
    accessible()

    log_in(page, server)
    page.run("location.hash = arguments[0]", f"#/entity/{entity_id}")
    with page.using_keyboard():  # Cards that are still loading move the button.
        page.click("Lost phone")
    page.wait_for_text("because ada has no password")  # This text loads later, and moves the button.
    page.click("Remove and log out")
    invitation = page.run("return document.querySelector('dialog input[readonly]').value")
    page.click("Done")
    open_login_page(page, address)
    log_in_with_passkey(page)
    page.wait_for_text("This passkey was not accepted")
    page.open(on_localhost(invitation))
    page.click("Create a passkey")
    page.wait_for_text("Your passkey is ready")


def test_lost_phone_does_not_lock_out_an_administrator_without_a_password(page, client):
    address = turn_on_passkeys(client)
    entity_id = add_user_with_passkey(page, client, "ada")
    client.sys.create_or_update_policy("users", 'path "identity/*" { capabilities = ["read", "list", "update"] }')
    client.write(f"identity/entity/id/{entity_id}", policies="users")
    open_login_page(page, address)
    log_in_with_passkey(page)
    page.wait_for_text("Dashboard")
    page.run("location.hash = arguments[0]", f"#/entity/{entity_id}")
    with page.using_keyboard():  # Cards that are still loading move the button.
        page.click("Lost phone")
    page.wait_for_text("this would lock you out")
    assert "Remove and log out" not in page.text


def test_an_invitation_at_an_ip_address_leads_to_the_address_of_the_passkeys(page, server, client):
    address = turn_on_passkeys(client)
    invitation = client.write_data("identity/user", data={"name": "ada"})["data"]["invitation"]
    page.open(f"{server.address}/ui/#/invitation/{invitation['token']}")
    page.click(f"open this invitation at {address}")
    page.wait_for_text("Create a passkey")
    assert page.text.index("Create a passkey") < page.text.index("Choose a password")
    page.click("Create a passkey")
    page.wait_for_text("Your passkey is ready")


def test_an_administrator_turns_passkeys_on_and_a_user_makes_one_the_second_factor(page, accessible, server, client):
    client.sys.enable_auth_method("userpass", config={"listing_visibility": "unauth"})
    client.auth.userpass.create_or_update_user("ada", "p")
    address = on_localhost(server.address)
    log_in(page, server)
    page.click("Users")
    page.wait_for_text("Passkeys do not work at an IP address")
    page.click("Set up passkeys")
    page.fill("Host name", "nas.lan")
    page.wait_for_text("caveau setup -new-name=nas.lan")
    accessible()
    log_in(page, replace(server, address=address))
    page.click("Users")
    page.click("Turn on passkeys")
    page.wait_for_text(f"Users can log in with a passkey at {address}")
    page.wait_for_text(f"Applications send users to {server.address}")
    log_out(page, server)
    page.wait_for_text(f"To use them, open {address}")

    def enter_password():
        open_login_page(page, address)
        page.fill("Username", "ada")
        page.fill("Password", "p")
        page.click("Log in")

    enter_password()
    page.click("ada")
    page.click("Add passkey")
    page.fill("Your password", "p")
    page.click("Continue")
    page.fill("Passkey name", "Laptop")
    page.click("Create passkey")
    page.click("Use as second factor")
    page.click("Turn on 2FA")
    page.wait_for_text("They are shown only now")
    recovery_code = page.run("return document.querySelector('form pre').textContent").split()[0]
    page.click("I have saved the codes")
    page.wait_for_text("Logging in requires a passkey.")

    log_in(page, replace(server, address=address))
    page.click("Users")
    page.click("Turn off passkeys")
    page.wait_for_text("This affects ada.")
    page.click("Cancel")

    enter_password()
    page.click("Use a code instead")
    page.fill("Recovery code for authenticator", recovery_code)
    page.click("Log in")
    page.wait_for_text("Log out")

    enter_password()
    page.click("Use your passkey")
    page.click("ada")
    page.click("Turn off")
    page.click("Turn off 2FA")
    page.wait_for_text("2FA off")
    page.click("Remove")
    page.click("Remove passkey")
    page.wait_for_text("The passkey has been removed")


def test_changing_a_password_announces_the_removal_of_passkeys_and_offers_to_add_one(page, accessible, client):
    address = turn_on_passkeys(client)
    client.write_data("identity/user", data={"name": "ada", "password": "p"})
    client.auth.userpass.update_password_on_user("ada", "p")  # so that it is no longer temporary

    def add_passkey(button, password, name):
        page.click(button)
        page.fill("Your password", password)
        page.click("Continue")
        page.fill("Passkey name", name)
        page.click("Create passkey")
        page.wait_for_text(name)

    open_login_page(page, address)
    page.fill("Username", "ada")
    page.fill("Password", "p")
    page.click("Log in")
    page.click("ada")
    page.wait_for_text("Log out my other devices")
    assert "also removes your passkeys" not in page.text
    add_passkey("Add passkey", "p", "Unknown laptop")
    page.wait_for_text("also removes your passkeys")
    page.fill("Current password", "p")
    page.fill("New password", "a new password")
    page.click("Change password")
    page.wait_for_text("Add your passkey again")
    accessible()
    add_passkey("Add your passkey again", "a new password", "My phone")
    assert "Unknown laptop" not in page.text
    open_login_page(page, address)
    log_in_with_passkey(page)


def test_turning_on_2fa_and_resetting_a_password_offer_to_remove_passkeys(page, accessible, server, client):
    address = turn_on_passkeys(client)
    entity_ids = {}
    for name in ("ada", "bob"):
        entity_ids[name] = client.write_data("identity/user", data={"name": name, "password": "p"})["data"]["entity_id"]
        client.auth.userpass.update_password_on_user(name, "p")  # so that it is no longer temporary
        user, own = hvac.Client(url=server.address), "identity/mfa/self/passkeys"
        user.auth.userpass.login(name, "p")
        device = Authenticator()
        credential = device.create(user.write(f"{own}/options", password="p")["data"], origin=address)
        user.write(f"{own}/add", name="Unknown laptop", credential=credential)
        if name == "bob":  # Without 2FA, a reset removes the passkeys anyway.
            proof = device.sign(user.write_data(f"{own}/challenge")["data"], origin=address)
            user.write(f"{own}/require", current_passkey=proof)
        user.adapter.close()

    def choose_removal():
        page.wait_for_text("Remove these passkeys")
        assert "Unknown laptop" in page.run("return document.querySelector('dialog[open]').textContent")
        page.run("document.querySelector('dialog[open] [type=checkbox]').click()")
        accessible()

    open_login_page(page, address)
    page.fill("Username", "ada")
    page.fill("Password", "p")
    page.click("Log in")
    page.click("ada")
    page.click("Set up authenticator")
    choose_removal()
    page.fill("Code from the app", scanned_code(page))
    page.fill("Your password", "p")
    page.click("Verify code")
    page.click("I have saved the codes")

    log_in(page, server)
    page.click("Users")
    page.click("bob")
    page.click("Reset password")
    choose_removal()
    page.click("Reset and log out")
    page.wait_for_text("can log in as bob")
    for entity_id in entity_ids.values():
        assert "passkeys" not in client.read(f"identity/mfa/status/{entity_id}")["data"]
