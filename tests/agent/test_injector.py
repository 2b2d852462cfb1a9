"""The configuration that the agent injector for Kubernetes writes for its two containers."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from caveau.testing import Server
from caveau.tests.agent.conftest import Home
from caveau.tests.agent.test_proxy import send_request
from caveau.tests.auth.kubernetes_api import kubernetes_api
from caveau.tests.support.waiting import until


def injector_config(server: Server, home: Path, is_init: bool) -> dict[str, Any]:
    """Return the agent configuration, with a cache, of the init container (if ``is_init``) or of the sidecar."""
    template = {"left_delimiter": "{{", "right_delimiter": "}}", "destination": f"{home}/secrets/db"}
    config: dict[str, Any] = {
        "auto_auth": {
            "method": {
                "type": "kubernetes", "mount_path": "auth/kubernetes", "exit_on_err": True,
                "config": {"role": "shop", "token_path": f"{home}/pod-token"},
            },
            "sink": [{"type": "file", "config": {"path": f"{home}/.vault-token"}}],
        },
        "exit_after_auth": is_init,
        "pid_file": f"{home}/.pid",
        "vault": {"address": server.address},
        "template": [
            template | {"contents": '{{ with secret "kv/db" }}{{ range $k, $v := .Data }}{{ $k }}: {{ $v }}\n'
                                    "{{ end }}{{ end }}"},
            template | {"contents": '{{ with secret "kv/db" }}{{ .Data | toJSON }}\n{{ end }}', "perms": "0400",
                        "destination": f"{home}/secrets/db.json", "error_on_missing_key": True},
        ],
        "template_config": {"exit_on_retry_failure": True, "static_secret_render_interval": "1m"},
        "disable_idle_connections": ["auto-auth"],
        "telemetry": {"prometheus_retention_time": "15s", "disable_hostname": True},
    }  # fmt: skip
    listener = {"type": "tcp", "address": "127.0.0.1:0", "tls_disable": True, "agent_api": {"enable_quit": True}}
    persist = {"type": "kubernetes", "path": str(home), "service_account_token_file": f"{home}/pod-token"}
    return config | {"listener": [listener], "cache": {"use_auto_auth_token": "true", "persist": persist}}


@pytest.fixture
def pod(caveau: Server, home: Home) -> Iterator[Server]:
    """A server with Kubernetes auth for the service account whose token is in the agent's directory."""
    with kubernetes_api() as api:
        home.write("pod-token", api.token("shop", "web"))
        caveau.write("sys/auth/kubernetes", {"type": "kubernetes"})
        caveau.write("auth/kubernetes/config", {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca})
        caveau.write("sys/policies/acl/shop", {"policy": 'path "kv/*" { capabilities = ["read"] }'})
        caveau.write("auth/kubernetes/role/shop", {
            "bound_service_account_names": "web", "bound_service_account_namespaces": "shop", "token_policies": "shop",
        })  # fmt: skip
        caveau.write("sys/mounts/kv", {"type": "kv"})
        caveau.write("kv/db", {"user": "ann", "port": 5432})
        yield caveau


def test_both_containers_render_the_secrets(pod: Server, home: Home) -> None:
    tokens = []
    for is_init in (True, False):
        with home.agent(json.dumps(injector_config(pod, home.directory, is_init)), "json") as agent:
            if is_init:
                assert agent.exit_codes.get(timeout=120) == 0
            assert until(lambda: home.read("secrets/db")) == "port: 5432\nuser: ann\n"
            assert json.loads(until(lambda: home.read("secrets/db.json"))) == {"user": "ann", "port": 5432}
            tokens.append(until(lambda: home.read(".vault-token")))
            if not is_init:
                assert agent.proxy is not None
                address = f"http://{agent.proxy.listeners[0].address}"
                # 503 until the agent has a token
                until(lambda address=address: send_request(address, "/v1/kv/db")[0] == 200)
                assert send_request(address, "/v1/kv/db")[2]["data"] == {"user": "ann", "port": 5432}
                assert send_request(address, "/agent/v1/quit", "POST")[0] == 200
                assert agent.exit_codes.get(timeout=120) == 0
    assert tokens[0] == tokens[1]
