"""From ``caveau setup`` to a family member's logins to real applications, and to their offboarding.

The administrator and the user each have a browser that verifies certificates. They use only the web UI and the commands
that it shows. Along the way, the server is restored on another machine.
"""

import contextlib
import hashlib
import json
import shlex
import ssl
import subprocess
from types import SimpleNamespace

import pytest
from caveau.tests.clients.browser import browser
from caveau.tests.clients.home_network import (
    CA_FILE,
    HOST_NAME,
    HomeServer,
    browser_client,
    gitea,
    oauth2_proxy,
    served_certificate,
)
from caveau.tests.clients.home_tls import Lego, start_caddy
from caveau.tests.clients.passkeys import log_in_with_passkey
from caveau.tests.clients.test_page_applications import copy
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import require
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.fixture
def stack():
    with contextlib.ExitStack() as opened:
        yield opened


def open_browser(stack, ca_certificate, window_size="1280,900"):
    page = stack.enter_context(browser(ca_certificate, window_size=window_size))
    stack.enter_context(page.using_keyboard())
    return page


# Each of these sets up the server, and starts it in ``running``. It returns the administrator's browser at the login
# for the account page, and the certificate of the public CA, if there is one.


def with_private_ca(server, running, stack, tmp_path):
    output = server.set_up("-name=127.0.0.1", f"-port={free_port()}")
    ca_certificate = server.ca_file.read_text()
    assert hashlib.sha256(ssl.PEM_cert_to_DER_cert(ca_certificate)).digest().hex(":").upper() in output
    admin = open_browser(stack, ca_certificate)
    with server.running():
        admin.open(server.shown["Address"].replace("127.0.0.1", HOST_NAME))
        assert admin.run("return location.protocol") == "chrome-error:", "the certificate lacks this name"
        admin.open(server.shown["Address"])
        log_in_with_password(admin, server)
        flags, account_page = choose_host_name(admin)
    server.set_up(*flags)
    running.enter_context(server.running())
    admin.open(account_page)
    return admin, ""


def with_lego(server, running, stack, tmp_path):
    lego, port = Lego(tmp_path / "lego", stack), free_port()
    lego.run("run")
    server.set_up(f"-port={port}", *lego.flags)
    running.enter_context(server.running())
    first = served_certificate(port, lego.root)
    lego.run("renew", "--days=9999", "--no-random-sleep")
    until(lambda: served_certificate(port, lego.root) != first)
    admin = open_browser(stack, lego.root)
    admin.open(f"{server.shown['Address']}#/account")
    return admin, lego.root


def behind_caddy(server, running, stack, tmp_path):
    port, audit_log = free_port(), tmp_path / "audit.log"
    address = f"https://{HOST_NAME}:{port}"
    output = server.set_up(f"-port={free_port()}", f"-proxy={address}")
    root = start_caddy(tmp_path / "caddy", stack, port, output.split("Caddyfile:\n\n")[1].split("\n\n")[0])
    running.enter_context(server.running())
    until(lambda: served_certificate(port, root), ignoring=OSError)

    server.admin().write("sys/audit/file", {"type": "file", "options": {"file_path": str(audit_log)}})
    (tmp_path / "root.pem").write_text(root)
    subprocess.run(
        ["curl", "-sS", "--noproxy", "*", "--cacert", tmp_path / "root.pem", "--interface", "127.0.0.9", "--resolve",
         f"{HOST_NAME}:{port}:127.0.0.1", "-H", "X-Forwarded-For: 192.0.2.1", f"{address}/v1/sys/mounts"], check=True,
    )  # fmt: skip
    assert json.loads(audit_log.read_text().splitlines()[-1])["request"]["remote_address"] == "127.0.0.9"

    admin = open_browser(stack, root)
    admin.open(f"{server.shown['Address']}#/account")
    return admin, root


@pytest.mark.peer
@pytest.mark.parametrize(
    "set_up", [with_private_ca, *(pytest.param(other, marks=pytest.mark.long) for other in (with_lego, behind_caddy))]
)
def test_a_family_from_the_setup_to_offboarding(set_up, node, stack, tmp_path):
    require("gitea", "oauth2-proxy")
    server, running = HomeServer(tmp_path / "old-machine"), stack.enter_context(contextlib.ExitStack())
    admin, public_ca = set_up(server, running, stack, tmp_path)
    ada = open_browser(stack, public_ca or server.ca_file.read_text(), "500,900")
    stack.enter_context(admin.virtual_authenticator())
    log_in_with_password(admin, server)
    add_passkey(admin, server)

    invitation = invite_ada(admin)
    git = add_gitea(admin, stack, tmp_path / "gitea", public_ca)
    proxy = add_oauth2_proxy(admin, stack, tmp_path / "proxy", public_ca)
    notes = add_browser_client(admin, stack, tmp_path / "notes", node)

    with ada.virtual_authenticator():
        accept(ada, invitation)
        open_gitea_login(ada, git)
        log_in_with_passkey(ada)
        assert gitea_account(ada, git) == ["ada", "Ada Lovelace", "ada@home.example"]
        log_in_to_proxy_and_notes(ada, proxy, notes)

        ada.click("Log out of Notes")
        ada.wait_for_text("Nobody is logged in.")
        wait_until_the_proxy_cannot_refresh(ada, proxy)

        snapshot, replacement = server.snapshot(), HomeServer(tmp_path / "new-machine")
        running.close()
        assert f"Make sure that {HOST_NAME} points to this machine" in replacement.restore(server, snapshot)
        running.enter_context(replacement.running())
        open_gitea_login(ada, git)
        log_in_with_passkey(ada)
        assert gitea_account(ada, git)[0] == "ada"
        log_in_to_proxy_and_notes(ada, proxy, notes)

        invitation = report_lost_phone(admin)
        assert_locked_out(ada, git, proxy)

    with ada.virtual_authenticator():  # the new phone
        accept(ada, invitation)
        open_gitea_login(ada, git)
        log_in_with_passkey(ada)
        assert gitea_account(ada, git)[0] == "ada"
        log_in_to_proxy_and_notes(ada, proxy, notes)

        offboard(admin)
        assert_locked_out(ada, git, proxy)


# The administrator


def log_in_with_password(admin, server):
    admin.fill("Username", server.shown["User"])
    admin.fill("Password", server.shown["Password"])
    admin.click("Log in")
    admin.wait_for_text("Guided setup")


def choose_host_name(admin):
    """Return the flags of the setup command that the page shows, and the link at which to continue."""
    admin.run("document.querySelector('a[href=\"#/account\"]').click()")
    admin.click("Set up passkeys")
    admin.fill("Host name", HOST_NAME)
    command = shlex.split(copy(admin, "Command"))
    assert command[:3] == ["sudo", "caveau", "setup"]
    return command[3:], admin.run("return document.querySelector('dialog li:last-child a').href")


def add_passkey(admin, server):
    admin.click("Turn on passkeys")
    admin.click("Add passkey")
    admin.fill("Your password", server.shown["Password"])
    admin.click("Continue")
    admin.click("Create passkey")
    admin.wait_for_text("The passkey has been added.")
    admin.click("Log out")
    log_in_with_passkey(admin)


def take_invitation(admin):
    link = admin.run("return document.querySelector('dialog input[readonly]').value")
    assert link.startswith(f"https://{HOST_NAME}:")
    admin.click("Done")
    return link


def invite_ada(admin):
    admin.click("Users")
    admin.click("Add user")
    for label, value in {"Username": "ada", "Full name": "Ada Lovelace", "Email address": "ada@home.example"}.items():
        admin.fill(label, value)
    admin.click("Add")
    return take_invitation(admin)


def start_guide(admin, title):
    """Choose an application in the guide, and return its port and its address."""
    port = free_port()
    address = f"http://127.0.0.1:{port}"
    admin.click("Guided setup")
    admin.click("Add an application")
    admin.choose(title)
    admin.fill("Address", address)
    return port, address


def admit_family(admin):
    admin.click("Continue")
    admin.toggle("family")
    admin.click("Add application")


def add_gitea(admin, stack, home, public_ca):
    port, address = start_guide(admin, "Gitea or Forgejo")
    admin.click("Continue")
    admin.click("New group")
    admin.fill("Name", "family")
    admin.toggle("ada")
    admin.toggle("admin")
    admin.click("Create group")
    admin.click("Add application")
    admin.wait_for_text("Needs an email address")
    admin.click("Edit admin")
    admin.fill("Email address", "admin@home.example")
    admin.click("Save")
    until(lambda: "Needs an email address" not in admin.text)
    snippets = [public_ca or copy(admin, CA_FILE), copy(admin, "app.ini"), copy(admin, "Gitea command")]
    assert not (public_ca and CA_FILE in admin.text)
    assert "BEGIN CERTIFICATE" not in admin.text
    stack.enter_context(gitea(home, port, *snippets))
    guide = admin.run("return location.href")
    open_gitea_login(admin, address, is_logged_in=True)
    assert gitea_account(admin, address) == ["admin", "admin", "admin@home.example"]
    admin.open(guide)
    return address


def add_oauth2_proxy(admin, stack, home, public_ca):
    port, address = start_guide(admin, "oauth2-proxy")
    admit_family(admin)
    admin.fill("Upstream", "static://200")
    admin.wait_for_text("static://200")
    stack.enter_context(oauth2_proxy(home, port, public_ca or copy(admin, CA_FILE), copy(admin, "oauth2-proxy.cfg")))
    return SimpleNamespace(address=address, log=home / "log")


def add_browser_client(admin, stack, home, node):
    port, address = start_guide(admin, "Other application")
    admin.fill("Client ID", "notes")
    admin.fill("Redirect URI", f"{address}/")
    admin.toggle("The application has no server that can keep a client secret (public client)")
    admit_family(admin)
    labels = {"authority": "Issuer URL", "client_id": "Client ID", "scope": "Scopes"}
    stack.enter_context(browser_client(home, port, node, **{key: copy(admin, label) for key, label in labels.items()}))
    return address


def report_lost_phone(admin):
    """Lock out the lost phone, and return the invitation for the new one."""
    admin.click("Users")
    admin.click("ada")
    admin.click("Lost phone")
    admin.wait_for_text("because ada has no password")
    admin.wait_for_text("keep their own sessions")
    admin.click("Remove and log out")
    admin.wait_for_text("to create a passkey on their new phone")
    return take_invitation(admin)


def offboard(admin):
    admin.click("Delete")
    admin.wait_for_text("will no longer be able to log in")
    admin.click("Delete")
    admin.wait_for_text("deleted.")


# The user


def accept(ada, invitation):
    ada.open(invitation)
    ada.click("Create a passkey")
    ada.wait_for_text("Your passkey is ready")


def open_gitea_login(page, git, is_logged_in=False):
    """Start a login to Gitea without a Gitea session. Unless ``is_logged_in``, Caveau must ask who the user is."""
    page.delete_cookies()
    page.open(f"{git}/user/login")
    page.click("Sign in with caveau")
    if not is_logged_in:
        page.wait_for_text("Log in to Gitea")


def gitea_account(page, git):
    """Wait for Gitea's dashboard, and return the username, name and email address in the user's settings."""
    page.wait_for_text("No Activity")
    page.open(f"{git}/user/settings")
    return page.run("""
        const field = (name) => document.querySelector(`input[name=${name}]`).value;
        return [field("name"), field("full_name"), document.querySelector("#signed-user-email").textContent.trim()];
    """)


def log_in_to_proxy_and_notes(ada, proxy, notes):
    """Log in to both without a prompt, because Ada is logged in to Caveau."""
    ada.open(proxy.address)
    ada.wait_for_text("Authenticated")
    ada.open(f"{proxy.address}/oauth2/userinfo")
    user = json.loads(ada.run("return document.querySelector('pre').textContent"))
    assert (user["preferredUsername"], user["email"], user["groups"]) == ("ada", "ada@home.example", ["family"])
    ada.open(notes)
    ada.click("Log in to Notes")
    ada.wait_for_text("Logged in: Ada Lovelace, ada@home.example.")
    ada.click("Refresh")
    ada.wait_for_text("Refreshed: Ada Lovelace, ada@home.example.")


def wait_until_the_proxy_cannot_refresh(ada, proxy):
    """oauth2-proxy then still accepts its last ID token for up to five minutes, so only its log shows the rejection."""
    start = len(proxy.log.read_text())

    def is_rejected():
        ada.open(f"{proxy.address}/oauth2/userinfo")
        return "invalid_grant" in proxy.log.read_text()[start:]

    until(is_rejected, problem=proxy.log.read_text)


def assert_locked_out(ada, git, proxy):
    """Neither the refresh tokens nor the passkey on Ada's phone work any longer. The phone shows Notes."""
    ada.click("Refresh")
    ada.wait_for_text("Failed: invalid_grant.")
    wait_until_the_proxy_cannot_refresh(ada, proxy)
    open_gitea_login(ada, git)
    log_in_with_passkey(ada)
    assert "passkey" in ada.run("return document.querySelector('[role=alert]').textContent")
