"""The real ``bao agent`` and ``caveau agent`` render a secret and renew their token, using the same configuration."""

import contextlib
import itertools
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import hvac
import pytest
from caveau.tests.support.peers import (
    CAVEAU,
    CAVEAU_CONFIG,
    Server,
    bao_binary,
    clean_environment,
    free_port,
    server_at,
)
from caveau.tests.support.waiting import until
from hvac.exceptions import Forbidden

from ..auth.kubernetes_api import kubernetes_api
from ..auth.test_jwt import pem, token
from .test_login_cert import CA, write_certificates

pytestmark = [pytest.mark.peer, pytest.mark.slow, pytest.mark.own_client]

TTL, MAX_TTL = 3, 10  # seconds
CYCLES = 3
AGENT_BINARIES = ("bao", "caveau")
TIMEOUT_SECONDS = 180.0

CONFIG = """
vault {{
  address = "{address}"
  ca_cert = "{trusted}"
}}
auto_auth {{
  method "{method}" {{
    mount_path = "auth/{mount}"
    max_backoff = "2s"
    config = {{
      {config}
    }}
  }}
  sink "file" {{
    config = {{
      path = "token"
    }}
  }}
}}
template_config {{
  static_secret_render_interval = "1s"
}}
template {{
  contents = "password={{{{ with secret \\"secret/data/{name}\\" }}}}{{{{ .Data.data.password }}}}{{{{ end }}}}"
  destination = "rendered"
}}
"""


APPROLE = """role_id_file_path = "role-id"
      secret_id_file_path = "secret-id"
      remove_secret_id_file_after_reading = false"""


def command(program: str) -> list[str]:
    return CAVEAU if program == "caveau" else [bao_binary()]


@contextlib.contextmanager
def agent(
    server: Server,
    home: Path,
    mount: str,
    name: str,
    method: str = "approle",
    config: str = APPROLE,
    trusted: str = "",
    program: str = "bao",
) -> Iterator[subprocess.Popen[bytes]]:
    """Run an agent in ``home``, which must contain the files that ``config`` refers to."""
    text = CONFIG.format(address=server.address, mount=mount, name=name, method=method, config=config, trusted=trusted)
    (home / "agent.hcl").write_text(text)
    with (home / "agent.log").open("wb") as log:
        process = subprocess.Popen(
            [*command(program), "agent", "-config=agent.hcl"],
            cwd=home,
            stdout=log,
            stderr=log,
            env=clean_environment(home),
        )
        try:
            yield process
        finally:
            process.terminate()
            process.wait(TIMEOUT_SECONDS)


def wait_for_agent(condition: Callable[[], Any], home: Path) -> Any:
    """Wait until ``condition`` holds. A failure shows the agent logs under ``home``."""

    def logs() -> str:
        return "\n".join(log.read_text()[-3000:] for log in home.rglob("agent.log"))

    return until(condition, problem=logs, ignoring=(FileNotFoundError, Forbidden))


def test_the_agent_renders_a_secret_and_renews_its_token(
    root: hvac.Client, dev_server: Server, name: str, tmp_path: Path
) -> None:
    mount = f"{name}-approle"
    root.sys.enable_auth_method("approle", path=mount)
    root.sys.create_or_update_policy(name, f'path "secret/data/{name}" {{ capabilities = ["read"] }}')
    root.auth.approle.create_or_update_approle(
        name, token_policies=[name], token_ttl=TTL, token_max_ttl=MAX_TTL, mount_point=mount
    )
    homes = {program: tmp_path / program for program in AGENT_BINARIES}
    for home in homes.values():
        home.mkdir()
        (home / "role-id").write_text(root.auth.approle.read_role_id(name, mount_point=mount)["data"]["role_id"])
        secret = root.auth.approle.generate_secret_id(name, mount_point=mount)["data"]["secret_id"]
        (home / "secret-id").write_text(secret)
    root.secrets.kv.v2.create_or_update_secret(name, {"password": "first"})

    def tokens() -> list[str]:
        return [(home / "token").read_text() for home in homes.values()]

    def renewed(times: int) -> bool:
        """Return whether each agent has renewed a single token at least ``times`` times."""
        for program, current in zip(homes, tokens(), strict=True):
            token_info = root.auth.token.lookup(current)["data"]
            assert token_info["ttl"] <= MAX_TTL
            assert token_info["policies"] == sorted(["default", name])
            if last := token_info.get("last_renewal_time"):
                seen[program].setdefault(current, set()).add(last)
        return all(any(len(renewals) >= times for renewals in found.values()) for found in seen.values())

    seen: dict[str, dict[str, set[int]]] = {program: {} for program in AGENT_BINARIES}
    with contextlib.ExitStack() as stack:
        started = [
            stack.enter_context(agent(dev_server, home, mount, name, program=program))
            for program, home in homes.items()
        ]
        for home in homes.values():
            wait_for_agent(lambda home=home: (home / "rendered").read_text() == "password=first", home)
        first = wait_for_agent(tokens, tmp_path)
        wait_for_agent(lambda: renewed(CYCLES), tmp_path)
        # Renewal cannot exceed the max TTL, so the agents log in again.
        wait_for_agent(lambda: not set(tokens()) & set(first), tmp_path)
        root.secrets.kv.v2.create_or_update_secret(name, {"password": "second"})
        for home in homes.values():
            wait_for_agent(lambda home=home: (home / "rendered").read_text() == "password=second", home)
        assert [process.poll() for process in started] == [None, None]


def last_renewal(root: hvac.Client, home: Path) -> Any:
    """Return when the agent's current token was last renewed. An earlier token may have expired while other agents
    started.
    """
    return root.auth.token.lookup((home / "token").read_text())["data"].get("last_renewal_time")


class RestartableServer:
    """A server that keeps its data and addresses across restarts. Its second listener uses TLS and requests client
    certificates.
    """

    def __init__(self, home: Path) -> None:
        self._home, self._port, tls = home, free_port(), free_port()
        self.tls_address = f"https://127.0.0.1:{tls}"
        self._config = CAVEAU_CONFIG + TLS_LISTENER.format(port=tls)
        self._keys: list[str] = []
        self._token = ""

    @contextlib.contextmanager
    def running(self) -> Iterator[tuple[Server, hvac.Client]]:
        with server_at(self._home, CAVEAU, self._config, self._port) as server:
            client = hvac.Client(server.address)
            if not self._keys:
                init_response = client.sys.initialize(1, 1)
                self._keys, self._token = init_response["keys"], init_response["root_token"]
            client.sys.submit_unseal_keys(self._keys)
            client.token = self._token
            wait_for_agent(lambda: client.sys.read_health_status(method="GET")["initialized"], self._home)
            yield server, client
            client.adapter.close()


TLS_LISTENER = """
listener "tcp" {{
  address            = "127.0.0.1:{port}"
  tls_cert_file      = "$HOME/server.pem"
  tls_key_file       = "$HOME/server-key.pem"
  tls_client_ca_file = "$HOME/ca.pem"
}}
"""
POD = """role = "pod"
      token_path = "../pod-token"
"""
JOB = """role = "job"
      path = "../job-token"
      remove_jwt_after_reading = false"""
MACHINE = """name = "machine"
      ca_cert = "../ca.pem"
      client_cert = "../web.pem"
      client_key = "../web-key.pem"
"""


def test_agents_of_pods_jobs_and_machines_outlive_their_tokens_and_a_restart(tmp_path: Path) -> None:
    restartable = RestartableServer(tmp_path)
    write_certificates(tmp_path)
    with contextlib.ExitStack() as stack:
        api = stack.enter_context(kubernetes_api())
        (tmp_path / "pod-token").write_text(api.token("shop", "web"))
        (tmp_path / "job-token").write_text(token())
        agents: dict[tuple[str, str], Path] = {}
        with restartable.running() as (server, root):
            root.sys.enable_secrets_engine("kv", path="secret", options={"version": "2"})
            root.sys.create_or_update_policy("app", 'path "secret/data/app" { capabilities = ["read"] }')
            root.secrets.kv.v2.create_or_update_secret("app", {"password": "first"})
            for method in ("kubernetes", "jwt", "cert"):
                root.sys.enable_auth_method(method)
            short = {"token_policies": "app", "token_ttl": f"{TTL}s", "token_max_ttl": f"{MAX_TTL}s"}
            root.write("auth/kubernetes/config", kubernetes_host=api.address, kubernetes_ca_cert=api.ca)
            root.write("auth/kubernetes/role/pod", bound_service_account_names="web",
                       bound_service_account_namespaces="shop", **short)  # fmt: skip
            root.write("auth/jwt/config", jwt_validation_pubkeys=pem())
            root.write("auth/jwt/role/job", role_type="jwt", user_claim="sub", bound_audiences="vault", **short)
            root.write("auth/cert/certs/machine", certificate=CA.pem, **short)
            for program, (method, config, address) in itertools.product(
                AGENT_BINARIES,
                (
                    ("kubernetes", POD, server.address),
                    ("jwt", JOB, server.address),
                    ("cert", MACHINE, restartable.tls_address),
                ),
            ):
                agents[program, method] = home = tmp_path / f"{program}-{method}"
                home.mkdir()
                reached = replace(server, address=address)
                stack.enter_context(agent(reached, home, method, "app", method, config, "../ca.pem", program))
            first = {home: wait_for_agent((home / "token").read_text, home) for home in agents.values()}
            for home in first:
                wait_for_agent(lambda home=home: (home / "rendered").read_text() == "password=first", home)
                wait_for_agent(lambda home=home: last_renewal(root, home), home)
            for home, text in first.items():  # Renewal cannot exceed the max TTL, so the agents log in again.
                wait_for_agent(lambda home=home, text=text: (home / "token").read_text() != text, home)
        with restartable.running() as (_, root):
            root.secrets.kv.v2.create_or_update_secret("app", {"password": "second"})
            for home in agents.values():
                wait_for_agent(lambda home=home: (home / "rendered").read_text() == "password=second", home)
