"""``sys/health`` and related endpoints. The status code reports the server's state, and load balancers can override
it.
"""

import re

import pytest
from caveau import __version__
from caveau.common.errors import InvalidRequest, PermissionDenied, Sealed
from caveau.tests.server.harness import Server

CODES = {"activecode": "210", "standbycode": "211", "sealedcode": "212", "uninitcode": "213"}


async def health(server: Server, **query: str):
    response = await server.call("read", "sys/health", query, "")
    return response.status, response.data


async def test_uninitialised_sealed_active(server):
    fresh = Server()
    status, body = await health(fresh)
    assert (status, body["initialized"], body["sealed"]) == (501, False, True)
    assert (await health(fresh, **CODES))[0] == 213
    status, body = await health(server)
    assert (status, body["initialized"], body["sealed"], body["standby"]) == (200, True, False, False)
    assert body["cluster_name"]
    assert body["cluster_id"]
    assert body["server_time_utc"] == int(server.clock.time())
    assert (await health(server, **CODES))[0] == 210
    await server.seal()
    status, body = await health(server)
    assert (status, body["initialized"], body["sealed"]) == (503, True, True)
    assert "cluster_id" not in body
    assert (await health(server, **CODES))[0] == 212


async def test_the_response_has_all_fields_of_vault_and_a_version_that_clients_can_parse(server):
    _, body = await health(server)
    for name in ("echo_duration_ms", "clock_skew_ms", "replication_primary_canary_age_ms"):
        assert body[name] == 0
    assert body["enterprise"] is False
    seal = (await server.call("read", "sys/seal-status", token="")).data
    for data in (body, seal):
        assert re.fullmatch(r"\d+\.\d+\.\d+", data["version"])
        assert data["caveau_version"] == __version__


async def test_a_standalone_server_reports_no_leader(server):
    assert (await server.call("read", "sys/leader", token="")).data == {
        "ha_enabled": False, "is_self": False, "active_time": "0001-01-01T00:00:00Z", "leader_address": "",
        "leader_cluster_address": "", "performance_standby": False, "performance_standby_last_remote_wal": 0,
    }  # fmt: skip


async def test_a_server_reports_sealed_until_unsealing_completes(server, monkeypatch):
    """Clients proceed as soon as the server reports that it is unsealed."""
    serve, sealed_states = server.core.serve, []

    async def observed(**options: bool) -> None:
        sealed_states.append((await server.call("read", "sys/seal-status", token="")).data["sealed"])
        await serve(**options)

    monkeypatch.setattr(server.core, "serve", observed)
    await server.seal()
    await server.unseal()
    sealed_states.append((await server.call("read", "sys/seal-status", token="")).data["sealed"])
    assert sealed_states == [True, False]


@pytest.mark.parametrize("code", ["0", "99", "199", "600", "-1", "x", "²", "200.5"])
async def test_invalid_status_codes_are_rejected(server, code):
    with pytest.raises(InvalidRequest):
        await health(server, activecode=code)


async def test_flags_must_be_booleans(server):
    assert (await health(server, standbyok="true", perfstandbyok="1"))[0] == 200
    with pytest.raises(InvalidRequest):
        await health(server, standbyok="maybe")


async def test_a_sealed_server_serves_only_status_and_unseal_endpoints(server):
    await server.seal()
    for path in ("sys/health", "sys/seal-status", "sys/init", "sys/leader", "sys/rekey/init"):
        try:
            await server.call("read", path, token="")
        except Sealed:
            assert path == "sys/rekey/init"
    for op, path in (
        ("read", "sys/mounts"), ("read", "kv-v1/a"), ("read", "auth/token/lookup-self"), ("read", "none"),
        ("update", "sys/wrapping/unwrap"), ("read", "sys/internal/ui/mounts"), ("read", "sys/internal/specs/openapi"),
        ("help", "sys/mounts"),
    ):  # fmt: skip
        with pytest.raises(Sealed, match="Vault is sealed"):
            await server.call(op, path)


async def test_sealing_takes_a_token_with_sudo(server):
    await server.policy("p", 'path "sys/seal" { capabilities = ["update"] }')
    for token in ("", await server.token(["p"])):
        with pytest.raises(Exception, match="permission denied"):
            await server.call("update", "sys/seal", token=token)
    await server.call("update", "sys/seal")
    assert server.core.sealed


async def test_the_one_node_is_listed_and_active(server):
    (node,) = (await server.call("read", "sys/ha-status")).data["nodes"]
    assert node["active_node"]
    assert node["hostname"]
    with pytest.raises(PermissionDenied):
        await server.call("read", "sys/ha-status", token="")
