"""Chromium and Caddy work with a server that has its own CA, after following the web UI's instructions."""

import contextlib
import os
import socket
import subprocess
from types import SimpleNamespace

import hvac
import pytest
from caveau.tests.clients.conftest import log_in, log_out, run
from caveau.tests.clients.home_network import CA_FILE, HomeServer
from caveau.tests.clients.test_page_applications import copy
from caveau.tests.engines.pki.acme.dns_server import serve_dns
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import clean_environment, free_port
from caveau.tests.support.tools import find, require
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """A server from ``caveau setup``, with its CA file and the administrator's token and client."""
    server, port = HomeServer(tmp_path_factory.mktemp("home") / "caveau"), free_port()
    server.set_up("-name=127.0.0.1", f"-port={port}")
    address, ca_file = f"https://127.0.0.1:{port}", server.ca_file
    client = hvac.Client(url=address, verify=str(ca_file))
    with server.running(), contextlib.closing(client.adapter):
        client.auth.userpass.login("admin", server.shown["Password"])
        yield SimpleNamespace(address=address, token=client.token, client=client, ca_file=ca_file)


@pytest.fixture
def page(chromium):
    with chromium.accepting_any_certificate(), chromium.using_keyboard():
        yield chromium


def test_chromium_trusts_the_server_after_the_steps_of_the_trust_page(page, accessible, home, tmp_path):
    require("certutil")
    environment = {name: value for name, value in clean_environment(tmp_path).items() if "XDG_" not in name}

    def new_browser_connects():
        flags = ["--no-sandbox", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--dump-dom"]
        command = [find("chromium-headless-shell"), *flags, f"{home.address}/v1/sys/health"]
        return b'"initialized"' in subprocess.run(command, env=environment, capture_output=True).stdout

    assert not new_browser_connects()
    log_out(page, home)
    page.open(f"{home.address}/ui/#/trust/pki")
    downloaded = page.run("return (await fetch(document.querySelector('a[download]').href)).text()")
    (tmp_path / "ca.pem").write_text(downloaded)
    fingerprint = run(f"openssl x509 -in {home.ca_file} -noout -fingerprint -sha256", tmp_path, environment)
    page.wait_for_text(fingerprint.split("=")[1].strip())
    accessible()
    run(copy(page, "Commands"), tmp_path, environment)
    until(new_browser_connects)


def test_caddy_on_the_same_machine_gets_a_certificate(page, accessible, home, tmp_path):
    require("caddy")
    address, port = "127.{}.{}.2".format(*os.urandom(2)), free_port()  # Challenges need port 80 of an unused address.
    try:
        socket.create_server((address, 80)).close()
    except PermissionError:
        pytest.skip("only root may listen at port 80 and 443 here")
    (tmp_path / "dns").mkdir()
    with serve_dns(tmp_path / "dns") as names:
        names.host("www.home.arpa", address)
        home.client.write("pki/config/acme", dns_resolver=names.address, allowed_addresses="192.0.2.1")
        log_in(page, home)
        page.click("Certificates")
        page.fill("Domains", "home.arpa")
        page.click("Create role")
        page.wait_for_text("Host name")
        page.run("location.hash = '#/authority/pki/'")
        page.toggle("Allow clients on the same machine as Caveau")
        page.click("Enable ACME")
        (tmp_path / CA_FILE).write_text(copy(page, CA_FILE))
        accessible()
        tls = copy(page, "Caddyfile").replace("/etc/caddy/", "")
        site = f"www.home.arpa {{\n{tls}bind {address}\nrespond hello\n}}\n"
        (tmp_path / "Caddyfile").write_text(f"{{\nadmin 127.0.0.1:{port}\nskip_install_trust\n}}\n{site}")
        curl = ["curl", "--noproxy", "*", "--cacert", home.ca_file, "--resolve", f"www.home.arpa:443:{address}"]
        # Nothing listens at the proxy's address, so Caddy cannot fall back to a public CA.
        with run_process(["env", f"HTTPS_PROXY=127.0.0.1:{free_port()}", "caddy", "run"], tmp_path, port):
            until(
                lambda: subprocess.run([*curl, "https://www.home.arpa"], capture_output=True).stdout == b"hello",
                problem=(tmp_path / "log").read_text,
            )
    page.toggle("Allow clients on the same machine as Caveau")
    page.click("Save")
    page.wait_for_text("Saved.")
    assert home.client.read("pki/config/acme")["data"]["allowed_addresses"] == ["192.0.2.1"]


def test_the_certificate_of_the_server_is_named_and_cannot_be_revoked(page, home):
    listed = {"allowed_domains": "localhost,caveau", "allowed_ip_sans_cidr": "127.0.0.1"}
    home.client.write("pki/roles/other", allow_any_name=True, ttl="1h", **listed)
    lookalike = {"common_name": "localhost", "alt_names": "caveau,127.0.0.1"}  # newer, and with the server's names
    serial = home.client.write("pki/issue/other", **lookalike)["data"]["serial_number"]
    log_in(page, home)
    page.click("Certificates")
    page.wait_for_text("This server")
    can_revoke = page.run("""
        const rows = [...document.querySelectorAll("main .item")];
        const subtitle = (row) => row.querySelector("small").innerText;
        return Object.fromEntries(rows.map((row) => [subtitle(row), !!row.querySelector(".danger")]));
    """)
    assert (can_revoke["Renewed automatically before it expires"], can_revoke[serial]) == (False, True)


def test_the_setup_tidies_certificates_but_keeps_acme_accounts(home):
    settings = home.client.read("pki/config/auto-tidy")["data"]
    assert [settings[name] for name in ("enabled", "tidy_cert_store", "tidy_acme")] == [True, True, False]
