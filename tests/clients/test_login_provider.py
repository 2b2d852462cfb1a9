"""``caveau login -method=oidc`` with a real browser and a provider built on the ``oidc-provider`` library."""

import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import hvac
import pytest
from caveau.tests.clients.conftest import openid_provider
from caveau.tests.support.peers import clean_environment, free_port

pytestmark = [
    pytest.mark.slow, pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
]  # fmt: skip


@pytest.fixture(scope="module")
def callback() -> str:
    return f"http://127.0.0.1:{free_port()}/oidc/callback"


@pytest.fixture(scope="module")
def issuer(node: Path, callback: str) -> Iterator[str]:
    with openid_provider(node, callback) as address:
        yield address


@pytest.fixture
def mount(root: hvac.Client, name: str, issuer: str, callback: str) -> str:
    """The path of an OIDC auth mount with one role for a local browser and one for the device flow."""
    root.sys.enable_auth_method("oidc", path=name)
    client = {"oidc_client_id": "caveau", "oidc_client_secret": "the secret of caveau"}
    root.write(f"auth/{name}/config", oidc_discovery_url=issuer, default_role="people", **client)
    role = {"user_claim": "email", "groups_claim": "groups", "oidc_scopes": "people", "token_policies": "p"}
    root.write(f"auth/{name}/role/people", allowed_redirect_uris=callback, **role)
    root.write(f"auth/{name}/role/tv", callback_mode="device", poll_interval=1, **role)
    return name


@contextlib.contextmanager
def running_login(server, mount, home, **settings):
    """Run ``caveau login``. Yield its instructions to the user, and a list that holds the ``auth`` result after
    exit.
    """
    arguments = [f"{name}={value}" for name, value in settings.items()]
    command = [sys.executable, "-m", "caveau", "login", "-no-store", "-format=json", "-method=oidc", f"-path={mount}"]
    environment = clean_environment(home) | {"VAULT_ADDR": server.address}
    with subprocess.Popen(
        [*command, "skip_browser=true", *arguments],
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        instructions, auth_results = "", []
        for line in process.stderr:
            instructions += line
            if line.startswith("Waiting"):
                break
        try:
            yield instructions, auth_results
            out, errors = process.communicate(timeout=60)
            assert process.returncode == 0, errors
            auth_results.append(json.loads(out)["auth"])
        finally:
            process.kill()


@pytest.fixture
def chromium(chromium):
    """The browser, without a session at the provider."""
    chromium.delete_cookies()
    return chromium


def sign_in(page):
    page.wait_for_text("Sign-in")
    page.run("for (const name of ['login', 'password']) document.querySelector(`[name=${name}]`).value = 'ada'")
    page.click("Sign-in")
    page.click("Continue")


def test_the_browser_returns_to_the_command(dev_server, root, mount, callback, chromium, tmp_path):
    port = callback.split(":")[2].partition("/")[0]
    callback_settings = {"listenaddress": "127.0.0.1", "callbackhost": "127.0.0.1", "port": port}
    with running_login(dev_server, mount, tmp_path, **callback_settings) as (instructions, auth_results):
        chromium.open(re.search(r"http://\S+", instructions)[0])
        sign_in(chromium)
        chromium.wait_for_text("Return to the terminal")
    assert auth_results[0]["token_policies"] == ["default", "p"]
    entity = root.secrets.identity.read_entity(auth_results[0]["entity_id"])["data"]
    assert entity["aliases"][0]["name"] == "ada@house.example"


def test_device_flow(dev_server, mount, chromium, tmp_path):
    with running_login(dev_server, mount, tmp_path, role="tv", callbackmode="device") as (instructions, auth_results):
        url = re.search(r"http://\S+", instructions)[0]
        chromium.open(url)
        chromium.wait_for_text(re.search(r"type (\S+)", instructions)[1])
        chromium.click("Continue")
        sign_in(chromium)
        chromium.wait_for_text("Sign-in Success")
    assert auth_results[0]["metadata"]["role"] == "tv"
