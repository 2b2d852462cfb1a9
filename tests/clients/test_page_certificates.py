"""Certificates in the web UI: first-time setup, issuance, and the management of a CA's roles and issuers."""

import time
from urllib.parse import unquote

import pytest
from caveau.tests.clients.browser import Browser
from caveau.tests.support.waiting import until
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

pytestmark = pytest.mark.slow


def download_content(page: Browser, label: str) -> bytes:
    """Return the content of the file that the download link with this text saves."""
    link = "[...document.querySelectorAll('a[download]')].find((each) => each.textContent === arguments[0])"
    return unquote(page.run(f"return {link}.href", label).partition(",")[2]).encode()


def test_certificate_is_issued_in_three_steps_on_a_phone(page, accessible, page_server, client):
    with page.as_phone():
        page.run("location.hash = '#/certificates'")
        page.fill("Network domain", "home.lan")
        accessible()
        page.press("Enter")
        page.wait_for_text("Create a role")
        accessible()
        page.fill("Lifetime", "90d")
        page.run("document.querySelector('form details').open = true")
        assert not page.run("return document.querySelector('form details input[type=checkbox]').checked")
        page.toggle("Allow IP addresses")
        page.click("Create role")
        page.fill("IP addresses", "192.168.0.5")
        page.fill("Host name", "nas.home.lan")
        accessible()
        page.press("Enter")
        page.wait_for_text("The certificate for nas.home.lan is ready.")
        assert not page.warnings
        accessible()
        assert page.run("return document.documentElement.scrollWidth <= innerWidth")
    certificate = x509.load_pem_x509_certificate(download_content(page, "Download certificate"))
    key = load_pem_private_key(download_content(page, "Download private key"), None)
    ca = x509.load_pem_x509_certificate(page.run("return await (await fetch('/v1/pki/ca/pem')).text()").encode())
    certificate.verify_directly_issued_by(ca)
    assert certificate.public_key() == key.public_key()
    usages = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usages) == [x509.ExtendedKeyUsageOID.SERVER_AUTH]
    assert not client.read("pki/roles/servers")["data"]["allow_localhost"]
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["nas.home.lan"]
    assert [str(address) for address in names.get_values_for_type(x509.IPAddress)] == ["192.168.0.5"]
    assert (certificate.not_valid_after_utc - certificate.not_valid_before_utc).days == 90
    constraints = ca.extensions.get_extension_for_class(x509.NameConstraints).value
    assert x509.DNSName("home.lan") in (constraints.permitted_subtrees or ())
    page.click("Download private key")
    page.click("Done")
    page.click("Revoke")
    page.wait_for_text("Revoke the certificate for nas.home.lan?")
    page.click("Revoke")
    page.wait_for_text("Certificate for nas.home.lan revoked.")
    page.click("New certificate")
    page.fill("Host name", "tv.home.lan")
    page.press("Enter")
    page.wait_for_text("The certificate for tv.home.lan is ready.")
    page.run("window.asked = []; window.confirm = (question) => { asked.push(question); return false; }")
    for times in (1, 2):
        page.press("Escape")
        until(lambda times=times: page.run("return asked.length") == times)
    page.click("Close")
    until(lambda: page.run("return asked.length") == 3)
    # The key is not stored anywhere else.
    assert load_pem_private_key(download_content(page, "Download private key"), None)
    page.click("Download private key")
    page.click("Close")
    until(lambda: page.run("return !document.querySelector('dialog')"))
    assert page.run("return asked.length") == 3
    with page.as_phone():  # A phone that does not trust the CA yet.
        page.run("location.hash = '#/trust/pki'")
        page.wait_for_text("Certificate Trust Settings")
        accessible()
        profile = page.run("return await (await fetch(document.querySelector('a.button').href)).text()")
        assert "<string>Home CA</string>" in profile


def test_roles_and_issuers_are_managed(page, accessible, page_server):
    root = {"X-Vault-Token": "root"}
    page.run(
        """
        const ask = (path, body) =>
            fetch(`/v1/${path}`, { method: "POST", headers: arguments[0], body: JSON.stringify(body) });
        await ask("sys/mounts/second", { type: "pki" });
        await ask("second/root/generate/internal", { common_name: "Old CA", issuer_name: "old" });
        await ask("second/roles/web", { allowed_domains: "a.lan", allow_subdomains: false, max_ttl: "36h" });
        location.hash = "#/authority/second/";
        """,
        root,
    )
    page.wait_for_text("web")
    accessible()
    page.click("Edit web")
    page.fill("Domains", "*.b.lan")
    accessible()
    page.click("Save")
    page.wait_for_text("b.lan")
    page.click("New role")
    page.fill("Name", "web")
    page.fill("Domains", "c.lan")
    page.click("Create role")
    page.wait_for_text("This name is already taken.")
    page.fill("Name", "www")
    page.click("Create role")
    page.choose("www", within="Role")  # The ACME form offers the new role without a reload.
    read = "return (await (await fetch('/v1/second/roles/web', { headers: arguments[0] })).json()).data"
    role = page.run(read, root)
    assert (role["allowed_domains"], role["allow_subdomains"], role["max_ttl"]) == (["b.lan"], False, 36 * 3600)
    page.click("Enable ACME")
    page.click("Disable ACME")  # This button appears only when ACME is enabled.
    page.click("Close")
    order = "return (await (await fetch('/v1/second/acme/directory')).json()).newOrder"
    assert page.run(order) == f"{page_server.address}/v1/second/acme/new-order"
    settings = page.run(read.replace("roles/web", "config/acme"), root)
    assert (settings["allowed_roles"], settings["default_directory_policy"]) == (["www"], "role:www")
    page.click("New issuer")
    page.fill("Name", "New CA")
    page.click("Create CA")
    page.click("Set as default")
    page.wait_for_text("may reject these certificates")
    page.click("Set as default")
    page.wait_for_text("New CA is now the default issuer.")


def test_host_name_example_uses_the_domain_of_the_role(page, client):
    client.sys.enable_secrets_engine("pki", path="attic")
    client.write("attic/root/generate/internal", common_name="Attic CA", key_type="ec")
    try:
        page.click("Certificates")
        page.fill("Domains", "*.attic.lan, cellar.lan")
        page.click("Create role")
        page.wait_for_text("Host name")
        field = "[...document.querySelectorAll('label')].find((label) => label.textContent === 'Host name').control"
        assert page.run(f"return {field}.placeholder") == "nas.attic.lan"
    finally:
        client.sys.disable_secrets_engine("attic")  # The other tests use the same server.


def test_a_domain_outside_the_name_constraints_gets_its_own_ca(page, accessible, client):
    client.sys.enable_secrets_engine("pki", path="attic")
    constraints = {"permitted_dns_domains": ["lan", ".internal"], "permitted_ip_ranges": ["10.0.0.0/8"]}
    client.write("attic/root/generate/internal", common_name="Attic CA", key_type="ec", **constraints)
    try:
        page.click("Certificates")
        page.fill("Domains", "attic.lan, internal, example.com")
        page.click("Create role")
        page.wait_for_text("This CA cannot issue certificates for example.com.")
        page.wait_for_text("names that end in lan, .internal.")
        accessible()
        assert client.list("attic/roles") is None

        client.write("attic/roles/old", allowed_domains="example.com", allow_subdomains=True, key_type="ec")
        page.run("window.confirm = () => true")
        page.click("Secrets")
        page.click("Certificates")
        page.click("New certificate")
        page.fill("Host name", "nas.example.com")
        page.click("Issue certificate")
        page.click("Create a CA for example.com")
        page.click("Create CA")
        page.click("Create role")
        page.fill("Host name", "nas.example.com")
        page.click("Issue certificate")
        page.wait_for_text("The certificate for nas.example.com is ready.")
        page.wait_for_text("Trust the CA on your devices")
        assert len(client.list("attic/issuers")["data"]["keys"]) == 1
        page.click("Secrets")
    finally:
        for mount in ("attic", "pki-example-com"):
            client.sys.disable_secrets_engine(mount)


def test_a_new_engine_gets_a_lasting_ca_and_a_role_keeps_other_changes(page, client, name):
    client.sys.enable_secrets_engine("pki", path=name)
    try:
        page.run("location.hash = arguments[0]", f"#/authority/{name}/")
        page.click("New issuer")
        page.fill("Network domain", "my home")
        page.click("Create CA")
        page.wait_for_text("A domain cannot contain spaces.")
        page.fill("Network domain", "home.lan")
        page.click("Create CA")
        page.click("New role")
        page.fill("Domains", "home.lan")
        page.click("Create role")
        page.wait_for_text("Role saved.")
        issued = client.write(f"{name}/issue/servers", common_name="nas.home.lan")["data"]
        assert issued["expiration"] > time.time() + 360 * 86_400
        assert client.read(f"{name}/config/expiry")["data"] == {"enabled": True}

        for days in (30, 90):
            page.click("Edit servers")
            page.fill("Lifetime", f"{days}d")
            role = client.read(f"{name}/roles/servers")["data"]
            client.write_data(f"{name}/roles/servers", data=role | {"ou": [str(days)]})
            page.click("Save")
            until(lambda: "Key type" not in page.text and "Lifetime" not in page.text)
            role = client.read(f"{name}/roles/servers")["data"]
            assert (role["ttl"], role["max_ttl"], role["ou"]) == (days * 86_400, days * 86_400, [str(days)])
    finally:
        client.sys.disable_secrets_engine(name)
