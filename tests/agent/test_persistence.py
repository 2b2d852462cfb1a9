"""With a persistent cache, an agent in a pod resumes with the token and leases of the previous agent."""

import contextlib
import stat
from threading import Thread
from typing import Any

import pytest
from caveau.agent import persistence
from caveau.agent.config import PersistConfig
from caveau.agent.persistence import FilePersistence
from caveau.server.config import ConfigError
from caveau.testing import Server
from caveau.tests.agent.conftest import Home
from caveau.tests.agent.test_proxy import client
from caveau.tests.support.waiting import until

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


def run_agent_once(server: Server, home: Home, more: str = "") -> tuple[str, ...]:
    """Start and stop an agent. Return its token, the rendered secret, and a token that was created through it."""
    for name in ("rendered", "token"):
        (home.directory / name).unlink(missing_ok=True)
    with home.agent(CONFIG.format(address=server.address, more=more)) as agent:
        assert agent.proxy is not None
        rendered, token = until(lambda: home.read("rendered")), until(lambda: home.read("token"))
        with client(f"http://{agent.proxy.listeners[0].address}") as app:
            return token, rendered, app.auth.token.create(ttl="1h")["auth"]["client_token"]


def test_the_cache_is_restored_once_unless_keep_after_import_is_set(role: Server, home: Home) -> None:
    file = home.directory / FILE
    first = run_agent_once(role, home)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert not any(text.encode() in file.read_bytes() for text in first)
    assert run_agent_once(role, home) == first
    assert not file.exists()
    second = run_agent_once(role, home, "keep_after_import = true")
    assert not set(second) & set(first)
    for _ in range(2):
        assert run_agent_once(role, home, "keep_after_import = true") == second
    role.write("auth/token/revoke", {"token": second[0]})
    assert not set(run_agent_once(role, home, "keep_after_import = true")) & set(second)


def save(file: FilePersistence, value: str) -> None:
    file.put("a", {"b": value})
    file.stop()
    file.run()


def open_cache_file(home: Home, **more: Any) -> FilePersistence:
    return FilePersistence(
        PersistConfig(path=str(home.directory), service_account_token_file=str(home.directory / "account"), **more)
    )


def test_an_unreadable_cache_file_is_replaced_unless_exit_on_err_is_set(home: Home) -> None:
    home.write("account", "token-1")
    save(open_cache_file(home), "c")
    home.write("account", "token-2")
    with pytest.raises(ConfigError, match="written with another service account token"):
        open_cache_file(home, exit_on_err=True)
    assert open_cache_file(home).restored == {}
    home.write(FILE, "nonsense" * 200)
    with pytest.raises(ConfigError, match="cannot be restored: unknown file format"):
        open_cache_file(home, exit_on_err=True)
    save(open_cache_file(home), "d")
    assert open_cache_file(home).restored == {"a": {"b": "d"}}
    (home.directory / "account").unlink()
    with pytest.raises(ConfigError, match="no service account token found in"):
        open_cache_file(home)


def test_a_new_service_account_token_can_read_the_file(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(persistence, "_TOKEN_POLL_SECONDS", 0.01)
    home.write("account", "token-1")
    file = open_cache_file(home)
    file.put("a", {"b": "c"})
    thread = Thread(target=file.run)
    thread.start()
    home.write("account", "token-2")

    def restored() -> dict[str, Any]:
        with contextlib.suppress(ConfigError):
            return open_cache_file(home, keep_after_import=True, exit_on_err=True).restored
        return {}

    assert until(restored) == {"a": {"b": "c"}}
    file.stop()
    thread.join()
