"""With a persistent cache, an agent in a pod resumes with the token and leases of the previous agent."""

from __future__ import annotations

import contextlib
import stat
from threading import Thread
from typing import Any

import pytest
from caveau.agent import saved
from caveau.agent.config import PersistConfig
from caveau.agent.saved import SavedFile
from caveau.server.config import ConfigError
from caveau.testing import Server
from caveau.tests.agent.conftest import Home, until
from caveau.tests.agent.test_proxy import client

CONFIG = """
vault {{ address = "{address}" }}
auto_auth {{
  method "approle" {{ config = {{ role_id_file_path = "$HOME/role-id" }} }}
  sink "file" {{ config = {{ path = "$HOME/token" }} }}
}}
api_proxy {{ use_auto_auth_token = true }}
cache {{
  persist "kubernetes" {{
    path = "$HOME"
    service_account_token_file = "$HOME/account"
    {more}
  }}
}}
listener "tcp" {{
  address     = "127.0.0.1:0"
  tls_disable = true
}}
template {{
  contents = <<EOF
{{{{ with secret "auth/token/create" "ttl=1h" "policies=default" }}}}{{{{ .Auth.ClientToken }}}}{{{{ end }}}}
EOF
  destination = "$HOME/rendered"
}}
"""
FILE = "vault-agent-cache.db"


@pytest.fixture
def role(caveau: Server, home: Home) -> Server:
    caveau.write("sys/auth/approle", {"type": "approle"})
    caveau.write("sys/policies/acl/issue", {"policy": 'path "auth/token/create" { capabilities = ["update", "sudo"] }'})
    caveau.write("auth/approle/role/app", {"bind_secret_id": False, "token_policies": "issue", "token_ttl": "1h",
                                           "secret_id_bound_cidrs": "127.0.0.0/8"})  # fmt: skip
    home.write("role-id", caveau.client.read("auth/approle/role/app/role-id")["data"]["role_id"])
    home.write("account", "token-1")
    return caveau


def started(server: Server, home: Home, more: str = "") -> tuple[str, ...]:
    """Start and stop an agent. Return its token, the rendered secret, and a token that was created through it."""
    for name in ("rendered", "token"):
        (home.folder / name).unlink(missing_ok=True)
    with home.agent(CONFIG.format(address=server.address, more=more)) as agent:
        assert agent.proxy is not None
        rendered, token = until(lambda: home.read("rendered")), until(lambda: home.read("token"))
        with client(f"http://{agent.proxy.listeners[0].address}") as app:
            return token, rendered, app.auth.token.create(ttl="1h")["auth"]["client_token"]


def test_tokens_and_leases_outlive_the_agent_once_or_always(role: Server, home: Home) -> None:
    file = home.folder / FILE
    first = started(role, home)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert not any(text.encode() in file.read_bytes() for text in first)
    assert started(role, home) == first
    assert not file.exists()
    second = started(role, home, "keep_after_import = true")
    assert not set(second) & set(first)
    for _ in range(2):
        assert started(role, home, "keep_after_import = true") == second
    role.write("auth/token/revoke", {"token": second[0]})
    assert not set(started(role, home, "keep_after_import = true")) & set(second)


def save(file: SavedFile, value: str) -> None:
    file.put("a", {"b": value})
    file.stop()
    file.run()


def opened(home: Home, **more: Any) -> SavedFile:
    return SavedFile(
        PersistConfig(path=str(home.folder), service_account_token_file=str(home.folder / "account"), **more)
    )


def test_a_file_that_cannot_be_restored_is_replaced_or_ends_the_agent(home: Home) -> None:
    home.write("account", "token-1")
    save(opened(home), "c")
    home.write("account", "token-2")
    with pytest.raises(ConfigError, match="written with another service account token"):
        opened(home, exit_on_err=True)
    assert opened(home).restored == {}
    home.write(FILE, "nonsense" * 200)
    with pytest.raises(ConfigError, match="cannot be restored: it has another format"):
        opened(home, exit_on_err=True)
    save(opened(home), "d")
    assert opened(home).restored == {"a": {"b": "d"}}
    (home.folder / "account").unlink()
    with pytest.raises(ConfigError, match="there is no service account token in"):
        opened(home)


def test_a_new_service_account_token_can_read_the_file(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(saved, "_LOOK_SECONDS", 0.01)
    home.write("account", "token-1")
    file = opened(home)
    file.put("a", {"b": "c"})
    thread = Thread(target=file.run)
    thread.start()
    home.write("account", "token-2")

    def restored() -> dict[str, Any]:
        with contextlib.suppress(ConfigError):
            return opened(home, keep_after_import=True, exit_on_err=True).restored
        return {}

    assert until(restored) == {"a": {"b": "c"}}
    file.stop()
    thread.join()
