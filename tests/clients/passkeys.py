"""Helpers for browser tests that log in with a passkey.

Browsers allow passkeys only on a host name, so the tests open the web UI at ``localhost`` instead of 127.0.0.1:

    with chromium.virtual_authenticator():
        address = turn_on_passkeys(client)
        add_user_with_passkey(chromium, client, "ada")
        chromium.open(f"{address}/ui/")
        log_in_with_passkey(chromium)
"""

import time
from typing import Any
from urllib.parse import parse_qs, urlsplit

import hvac
from caveau.framework.totp import Totp
from caveau.tests.clients.browser import Browser


def on_localhost(address: str) -> str:
    """Return a loopback address with the host name ``localhost``."""
    return address.replace("127.0.0.1", "localhost")


def turn_on_passkeys(client: hvac.Client) -> str:
    """Turn on passkeys and userpass on the client's server, and return the address at which passkeys work."""
    address = on_localhost(client.url)
    client.write("identity/passkey/config", origins=[address])
    if "userpass/" not in client.sys.list_auth_methods():
        client.sys.enable_auth_method("userpass", config={"listing_visibility": "unauth"})
    return address


def clear_session(page: Browser, address: str) -> None:
    """Remove the session and the preferences that the web UI at ``address`` has stored in the browser."""
    page.open(f"{address}/v1/sys/health")
    page.run("localStorage.clear(); sessionStorage.clear()")


def add_user_with_passkey(page: Browser, client: hvac.Client, name: str, **user_fields: Any) -> str:
    """Add a user who creates a passkey through the invitation, and return the entity ID. The user is not logged in."""
    user, address = client.write_data("identity/user", data={"name": name, **user_fields})["data"], client.url
    clear_session(page, on_localhost(address))
    page.open(f"{on_localhost(address)}/ui/#/invitation/{user['invitation']['token']}")
    page.click("Create a passkey")
    page.wait_for_text("Your passkey is ready")
    clear_session(page, on_localhost(address))
    return user["entity_id"]


def log_in_with_passkey(page: Browser) -> None:
    """Log in on the login page. The virtual authenticator must have the passkey of exactly one user."""
    page.click("Log in with a passkey")


def scanned_code(page: Browser) -> str:
    """Return the current TOTP code for the key that the UI shows."""
    page.wait_for_text("Scan this QR code with")
    url = page.run("return document.querySelector('a[href^=otpauth]').href")
    app = Totp(parse_qs(urlsplit(url).query)["secret"][0])
    return app.code(app.counter(time.time()))
