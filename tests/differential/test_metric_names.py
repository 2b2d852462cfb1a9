"""Metrics have the same names, types and labels as in OpenBao and Vault, so that existing dashboards work."""

import json
import urllib.request
from pathlib import Path
from typing import Any

import pytest
from caveau.tests.support.peers import Server, bao_server, caveau_server, vault_server
from caveau.tests.support.waiting import until
from prometheus_client.parser import text_string_to_metric_families

pytestmark = [pytest.mark.peer, pytest.mark.slow]

SHARED = {
    "vault_audit_log_request", "vault_audit_log_request_failure", "vault_audit_log_response",
    "vault_barrier_delete", "vault_barrier_estimated_encryptions", "vault_barrier_get", "vault_barrier_list",
    "vault_barrier_put", "vault_cache_hit", "vault_cache_miss", "vault_cache_write", "vault_core_active",
    "vault_core_check_token", "vault_core_fetch_acl_and_token", "vault_core_handle_login_request",
    "vault_core_handle_request", "vault_core_in_flight_requests", "vault_core_mount_table_num_entries",
    "vault_core_mount_table_size", "vault_expire_num_irrevocable_leases", "vault_expire_num_leases",
    "vault_core_locked_users", "vault_core_post_unseal", "vault_core_unsealed",
    "vault_expire_renew_token", "vault_expire_revoke", "vault_expire_revoke_prefix",
    "vault_identity_entity_creation",
    "vault_namespace_delete_namespace", "vault_namespace_get_namespace_by_path", "vault_namespace_list_namespaces",
    "vault_namespace_modify_namespace", "vault_policy_delete_policy", "vault_policy_get_policy",
    "vault_policy_list_policies", "vault_policy_set_policy", "vault_token_create", "vault_token_revoke_tree",
    "vault_route_create_secret_",
    "vault_route_read_secret_", "vault_route_update_auth_userpass_", "vault_route_read_sys_",
    "vault_route_update_sys_", "vault_runtime_alloc_bytes", "vault_runtime_heap_objects",
    "vault_runtime_num_goroutines", "vault_runtime_sys_bytes", "vault_runtime_total_gc_pause_ns",
    "vault_runtime_total_gc_runs", "process_cpu_seconds", "process_max_fds", "process_open_fds",
    "process_resident_memory_bytes", "process_start_time_seconds", "process_virtual_memory_bytes",
}  # fmt: skip
WITHOUT_AUDIT = {name for name in SHARED if not name.startswith("vault_audit_log_re")}
OURS_ONLY = {
    "vault_core_problems",
    "vault_sqlite_",
    "python_",
    "vault_token_count",
    "vault_identity_",
    "vault_quota_",
    "vault_audit_anomaly",
    "vault_storage_",
}


VAULT_METRICS = {
    "vault_audit_log_request_failure", "vault_audit_log_response_failure", "vault_core_response_status_code",
    "vault_token_create", "vault_token_createAccessor", "vault_token_create_root", "vault_token_store",
}  # fmt: skip
"""Metrics that Vault's dashboards and alerts use, and that OpenBao lacks or reports only after a failure."""


def send_request(server: Server, method: str, path: str, body: Any = None) -> bytes:
    request = urllib.request.Request(
        f"{server.address}/v1/{path}",
        None if body is None else json.dumps(body).encode(),
        {"X-Vault-Token": server.token},
        method=method,
    )
    with urllib.request.urlopen(request, timeout=30) as response:
        content: bytes = response.read()
        return content


def exercise_and_read_metrics(server: Server) -> dict[str, tuple[str, frozenset[str]]]:
    """Send a variety of requests to the server, and return the type and label names of each of its metrics."""
    send_request(server, "POST", "secret/data/a", {"data": {"x": 1}})
    send_request(server, "GET", "secret/data/a")
    send_request(server, "DELETE", "secret/metadata/a")
    send_request(server, "GET", "sys/mounts")
    send_request(server, "POST", "sys/auth/userpass", {"type": "userpass"})
    send_request(server, "POST", "auth/userpass/users/u", {"password": "p"})
    send_request(server, "POST", "auth/userpass/login/u", {"password": "p"})
    send_request(server, "POST", "sys/policies/acl/p", {"policy": 'path "a" { capabilities = ["read"] }'})
    send_request(server, "GET", "sys/policies/acl/p")
    send_request(server, "LIST", "sys/policies/acl")
    send_request(server, "DELETE", "sys/policies/acl/p")
    send_request(server, "POST", "sys/namespaces/n", {})
    send_request(server, "GET", "sys/namespaces/n")
    send_request(server, "LIST", "sys/namespaces")
    token = json.loads(send_request(server, "POST", "auth/userpass/login/u", {"password": "p"}))["auth"]["client_token"]
    send_request(server, "POST", "auth/token/renew", {"token": token})
    send_request(server, "POST", "sys/leases/revoke-prefix/auth/userpass")
    send_request(server, "DELETE", "sys/namespaces/n")

    def complete_metrics():
        text = send_request(server, "GET", "sys/metrics?format=prometheus").decode()
        return all(name in text for name in WITHOUT_AUDIT) and text

    # OpenBao updates its gauges every ten seconds, and not all at the same time.
    return parse_metrics(until(complete_metrics))


def parse_metrics(text: str) -> dict[str, tuple[str, frozenset[str]]]:
    return {
        family.name: (family.type, frozenset(name for sample in family.samples for name in sample.labels))
        for family in text_string_to_metric_families(text)
    }


def test_metric_names_match_openbao() -> None:
    with bao_server() as bao, caveau_server() as caveau:
        theirs, ours = exercise_and_read_metrics(bao), exercise_and_read_metrics(caveau)
    assert WITHOUT_AUDIT - ours.keys() == set()
    assert SHARED - theirs.keys() == set()
    assert {name: ours[name] for name in SHARED & ours.keys()} == {name: theirs[name] for name in SHARED & ours.keys()}
    unknown = {name for name in ours.keys() - theirs.keys() - VAULT_METRICS if not name.startswith(tuple(OURS_ONLY))}
    assert unknown <= {"vault_token_creation", "vault_token_lookup", "vault_core_pre_seal"}


@pytest.mark.long
def test_metric_names_match_vault(tmp_path: Path) -> None:
    metrics = []
    with vault_server() as vault, caveau_server() as caveau:
        for server, log in (vault, "vault"), (caveau, "caveau"):
            send_request(
                server, "POST", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / log)}}
            )
            send_request(server, "POST", "auth/token/create", {})
            by_name = parse_metrics(send_request(server, "GET", "sys/metrics?format=prometheus").decode())
            metrics.append({name: by_name.get(name) for name in VAULT_METRICS})
    assert metrics[0] == metrics[1]
    assert None not in metrics[0].values()
