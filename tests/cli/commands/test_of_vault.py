"""Commands that only a Vault server supports. The requests and responses are those of Vault 2.0.1."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from ..conftest import Runner
from ..stub import Stub, StubResponse, serving

RUNTIMES = "/v1/sys/plugins/runtimes/catalog"
RUNTIME = {
    "type": "container", "name": "rt", "oci_runtime": "runc", "cgroup_parent": "", "cpu_nanos": 0, "memory_bytes": 0,
}  # fmt: skip


@pytest.fixture
def vault(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stub]:
    with serving() as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        yield stub


@pytest.mark.parametrize(
    ("command", "method", "path", "body"),
    [
        ("plugin runtime register -type=container -oci_runtime=runc -cgroup_parent=/x -cpu_nanos=5 -memory_bytes=6 "
         "-rootless rt", "PUT", f"{RUNTIMES}/container/rt",
         {"type": 1, "oci_runtime": "runc", "cgroup_parent": "/x", "cpu_nanos": 5, "memory_bytes": 6,
          "rootless": True}),
        ("plugin runtime deregister -type=container rt", "DELETE", f"{RUNTIMES}/container/rt", None),
        ("plugin reload -type=secret -plugin=kv", "PUT", "/v1/sys/plugins/reload/secret/kv", {}),
        ("plugin register -sha256=aa -env=A=b -env=C=d -args=x -oci_image=img -runtime=rt auth p", "PUT",
         "/v1/sys/plugins/catalog/auth/p",
         {"type": 1, "args": ["x"], "sha256": "aa", "oci_image": "img", "runtime": "rt", "env": ["A=b", "C=d"]}),
        ("operator usage -start-time=2026-10 -end-time=2026-11-05T02:00:00+02:00", "GET",
         "/v1/sys/internal/counters/activity?end_time=2026-11-05T00%3A00%3A00Z&start_time=2026-10-01T00%3A00%3A00Z",
         None),
        ("operator usage -start-time=1700000000", "GET",
         "/v1/sys/internal/counters/activity?start_time=2023-11-14T22%3A13%3A20Z", None),
        ("read -snapshot-id=x a", "GET", "/v1/a?read_snapshot_id=x", None),
        ("list -snapshot-id=x a", "GET", "/v1/a?list=true&read_snapshot_id=x", None),
    ],
)  # fmt: skip
def test_the_request_is_the_same(
    caveau: Runner, vault: Stub, command: str, method: str, path: str, body: dict[str, Any] | None
) -> None:
    caveau(*command.split())
    (request,) = vault.requests
    assert (request.method, request.path, request.body) == (method, path, body)


def test_a_response_without_data_has_no_field(caveau: Runner, vault: Stub) -> None:
    assert caveau("write", "-field=token", "cubbyhole/x", "a=b") == (0, "", "")


def test_plugin_commands_show_what_they_have_not_done(caveau: Runner, vault: Stub) -> None:
    vault.responses = [StubResponse(200, {"data": {"reload_id": "1"}, "warnings": ["no plugins were reloaded"]})]
    assert "no plugins were reloaded" in caveau("plugin", "reload", "-plugin=typo").err
    vault.responses = [StubResponse(200, {}), StubResponse(200, {"data": {"sha256": "5e", "version": "v1.4.0"}})]
    assert "-version=v1.4.0" in caveau("plugin", "deregister", "secret", "rooms").err
    vault.responses = [StubResponse(200, {}), StubResponse(403, {"errors": ["permission denied"]})]
    assert caveau("plugin", "deregister", "secret", "rooms")[::2] == (0, "")


def test_runtimes_are_shown(caveau: Runner, vault: Stub) -> None:
    vault.responses = [StubResponse(200, {"data": {"runtimes": [RUNTIME]}})]
    assert caveau("plugin", "runtime", "list").out.splitlines()[2].split() == [
        "rt", "container", "runc", "n/a", "0", "0",
    ]  # fmt: skip
    assert json.loads(caveau("plugin", "runtime", "list", "-format=json").out) == [RUNTIME]
    vault.responses = [StubResponse(200, {"data": RUNTIME})]
    assert caveau("plugin", "runtime", "info", "-type=container", "-field=oci_runtime", "rt").out == "runc"


def test_the_result_of_a_reload_is_shown_for_each_node(caveau: Runner, vault: Stub) -> None:
    results = {"node-1": {"timestamp": "2026-10-01T00:00:00Z", "success": True}}
    vault.responses = [StubResponse(200, {"data": {"reload_id": "id", "results": results}})]
    assert caveau("plugin", "reload-status", "id").out.splitlines()[2].split()[:3] == [
        "node-1", "2026-10-01T00:00:00Z", "true",
    ]  # fmt: skip
    assert vault.requests[0].path == "/v1/sys/plugins/reload/backend/status?reload_id=id"


def test_clients_are_shown_by_namespace(caveau: Runner, vault: Stub) -> None:
    counts = {"clients": 5, "entity_clients": 3, "non_entity_clients": 2, "secret_syncs": 0, "acme_clients": 0}
    data = {
        "by_namespace": [{"namespace_id": "root", "namespace_path": "", "counts": counts}], "total": counts,
        "start_time": "2026-10-01T00:00:00Z", "end_time": "2026-11-30T23:59:59Z",
    }  # fmt: skip
    vault.responses = [StubResponse(200, {"data": data, "warnings": ["incomplete"]})]
    result = caveau("operator", "usage")
    assert [line.split() for line in result.out.splitlines()[-2:]] == [
        ["[root]", "3", "2", "0", "0", "5"], ["Total", "3", "2", "0", "0", "5"],
    ]  # fmt: skip
    assert "incomplete" in result.err
    assert json.loads(caveau("operator", "usage", "-format=json").out)["data"] == data
    vault.responses = [StubResponse(204)]
    assert caveau("operator", "usage").code == 2


@pytest.mark.parametrize(
    "command",
    ["operator usage -start-time=x", "operator usage -end-time=99999999999999999999", "plugin runtime register rt",
     "plugin runtime info -type=x rt", "plugin reload -type=x -plugin=a", "plugin reload -type=secret -mounts=a"],
)  # fmt: skip
def test_usage_errors_are_detected_before_any_request(caveau: Runner, vault: Stub, command: str) -> None:
    result = caveau(*command.split())
    assert result.code in (1, 2)
    assert result.err
    assert not vault.requests
