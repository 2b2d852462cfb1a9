"""``login -method=oidc`` with ``bao`` and ``caveau``, with the callback going to the command or to the server."""

import json
import os
import re
import subprocess
import sys
import urllib.request
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit

import hvac
import pytest
from caveau.tests.support.peers import bao_binary, clean_environment, free_port

pytestmark = [pytest.mark.peer, pytest.mark.slow]


@pytest.fixture
def mount(root: hvac.Client, dev_server, name: str) -> tuple[str, hvac.Client]:
    """The path of an OIDC auth mount whose provider is the server itself, and a client logged in to that provider."""
    root.sys.enable_auth_method("userpass", path=f"{name}-up")
    root.auth.userpass.create_or_update_user("ada", "pw", policies=["default"], mount_point=f"{name}-up")
    user = hvac.Client(dev_server.address)
    user.auth.userpass.login("ada", "pw", mount_point=f"{name}-up")
    callback = "http://localhost:8250/oidc/callback"
    root.write(f"identity/oidc/key/{name}", algorithm="RS256", allowed_client_ids="*")
    root.write(f"identity/oidc/provider/{name}", allowed_client_ids="*")
    root.write(f"identity/oidc/client/{name}", redirect_uris=callback, assignments="allow_all", key=name)
    client = root.read(f"identity/oidc/client/{name}")["data"]
    root.sys.enable_auth_method("oidc", path=name)
    root.write(
        f"auth/{name}/config", oidc_discovery_url=f"{dev_server.address}/v1/identity/oidc/provider/{name}",
        oidc_client_id=client["client_id"], oidc_client_secret=client["client_secret"], default_role="r",
    )  # fmt: skip
    root.write(f"auth/{name}/role/r", user_claim="sub", allowed_redirect_uris=callback, token_policies="p")
    yield name, user
    user.adapter.close()


@pytest.mark.parametrize("cli", ["bao", pytest.param("caveau", marks=pytest.mark.own_client)])
@pytest.mark.parametrize("mode", ["query", "form_post"])
def test_callback_to_the_command(mount, root: hvac.Client, dev_server, mode, cli, tmp_path: Path):
    """In ``form_post`` mode the browser posts a form, which bao forwards to the server before it requests the token."""
    name, user = mount
    config = root.read(f"auth/{name}/config")["data"]
    secret = root.read(f"identity/oidc/client/{name}")["data"]["client_secret"]
    root.write_data(f"auth/{name}/config", data=config | {"oidc_client_secret": secret, "oidc_response_mode": mode})
    command = [bao_binary()] if cli == "bao" else [sys.executable, "-m", "caveau"]
    environment = clean_environment(tmp_path) | {"BAO_ADDR": dev_server.address, "VAULT_ADDR": dev_server.address}
    port = free_port()
    process = subprocess.Popen(
        [*command, "login", "-no-store", "-format=json", "-method=oidc", f"-path={name}", "skip_browser=true",
         f"port={port}"],
        env=environment | {"PYTHONUNBUFFERED": "1"}, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
    )  # fmt: skip
    assert process.stderr is not None
    url = next(match[0] for line in process.stderr if (match := re.search(r"https?://\S+authorize\S+", line)))
    query = dict(parse_qsl(urlsplit(url).query))
    authorization = user.write_data(f"identity/oidc/provider/{name}/authorize", data=query)
    redirect_uri, form = query["redirect_uri"], urlencode(authorization)
    request = f"{redirect_uri}?{form}" if mode == "query" else urllib.request.Request(redirect_uri, form.encode())
    with urllib.request.urlopen(request, timeout=30) as page:
        assert page.status == 200
    out, errors = process.communicate(timeout=60)
    assert process.returncode == 0, errors
    assert json.loads(out)["auth"]["token_policies"] == ["default", "p"]
    assert os.listdir(tmp_path) == []


@pytest.mark.own_client
@pytest.mark.not_vault  # Vault's server only redirects the browser.
@pytest.mark.parametrize("allowed", ["the server", "the command too"])
def test_callback_to_the_server_in_direct_mode(mount, root, dev_server, allowed, tmp_path: Path):
    name, user = mount
    server_callback = f"{dev_server.address}/v1/auth/{name}/oidc/callback"
    uris = [server_callback] if allowed == "the server" else ["http://localhost:8250/oidc/callback", server_callback]
    root.write(f"identity/oidc/client/{name}", redirect_uris=uris, assignments="allow_all", key=name)
    root.write(
        f"auth/{name}/role/r", user_claim="sub", allowed_redirect_uris=uris, token_policies="p", callback_mode="direct",
        oidc_disable_confirmation=True, poll_interval=1,
    )  # fmt: skip
    process = subprocess.Popen(
        [sys.executable, "-m", "caveau", "login", "-no-store", "-format=json", "-method=oidc", f"-path={name}",
         "skip_browser=true", f"port={free_port()}"],
        env=clean_environment(tmp_path) | {"VAULT_ADDR": dev_server.address, "PYTHONUNBUFFERED": "1"},
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
    )  # fmt: skip
    assert process.stderr is not None
    url = next(match[0] for line in process.stderr if (match := re.search(r"https?://\S+authorize\S+", line)))
    query = dict(parse_qsl(urlsplit(url).query))
    assert query["redirect_uri"] == server_callback
    authorization = user.write_data(f"identity/oidc/provider/{name}/authorize", data=query)
    with urllib.request.urlopen(f"{server_callback}?{urlencode(authorization)}", timeout=30) as page:
        assert page.status == 200
    out, errors = process.communicate(timeout=60)
    assert process.returncode == 0, errors
    assert json.loads(out)["auth"]["token_policies"] == ["default", "p"]
