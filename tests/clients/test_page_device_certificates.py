"""A client certificate from the web UI, used with the proxy configuration of the guide."""

import re
import subprocess
from pathlib import Path

import pytest
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import caveau_server, free_port
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]

GUIDE = Path(__file__).parents[2] / "docs/pki.md"


@pytest.fixture
def page_server():
    """A separate server, because other tests expect no PKI mount."""
    with caveau_server() as server:
        yield server


def test_the_proxy_admits_a_device_but_not_a_server(page, accessible, client, tmp_path):
    client.sys.enable_secrets_engine("pki", config={"max_lease_ttl": "87600h"})
    root = client.write(
        "pki/root/generate/internal",
        common_name="Home CA",
        key_type="ec",
        ttl="87600h",
        permitted_dns_domains="home.lan",
    )
    client.write("pki/roles/servers", allowed_domains="home.lan", allow_subdomains=True, key_type="ec")
    page.set_download_directory(tmp_path)
    with page.as_phone():
        page.run("location.hash = '#/certificates'")
        page.wait_for_text("New device certificate")
        assert page.run("return document.documentElement.scrollWidth <= innerWidth")
        page.click("New device certificate")
        page.click("Create role")
        page.fill("Device name", "Ann's phone")
        accessible()
        page.press("Enter")
        page.click("Show Password")
        accessible()
        password = page.run("return document.querySelector('dialog pre').textContent")
        page.click("Download .p12 file")
        archive = tmp_path / "anns-phone.devices.home.lan.p12"
        until(lambda: archive.exists() and archive.stat().st_size)
        page.click("Done")
    assert not client.read("pki/roles/devices")["data"]["server_flag"]
    page.click("New certificate")
    page.fill("Host name", "tv.home.lan")  # The new role has not become the default.
    assert page.run("return document.querySelector('dialog select').value") == "servers"

    host, port = "photos.devices.home.lan", free_port()
    server = client.write("pki/issue/servers", common_name=host)["data"]
    site = re.search(r"```caddyfile\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1]
    site = site.replace("photos.example.com {", f"{host}:{port} {{\nbind 127.0.0.1")
    site = site.replace("127.0.0.1:2283", client.url)
    files = {
        "root.pem": root["data"]["certificate"],
        "www.pem": server["certificate"],
        "www.key": server["private_key"],
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "Caddyfile").write_text(f"{{\nadmin off\nauto_https off\n}}\n{site}")

    def status(*options):
        command = [
            find("curl"), "-so", "/dev/null", "-w", "%{http_code}", "--noproxy", "*", "--cacert", "root.pem",
            "--resolve", f"{host}:{port}:127.0.0.1", *options, f"https://{host}:{port}/v1/sys/health",
        ]  # fmt: skip
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout

    with run_process([find("caddy"), "run"], tmp_path, port):
        assert status("--cert-type", "P12", "--cert", f"{archive}:{password}") == "200"
        assert status("--cert", "www.pem", "--key", "www.key") == "403"
        assert status() == "000"
