"""A standby serves reads, forwards all other requests, and applies what the active node wrote."""

import asyncio
import base64
from types import SimpleNamespace

import orjson
import pytest
from caveau.common.errors import NotActive, StoredByNewer, StoreError
from caveau.server.access.tokens.token_trees import FRONTIER_PREFIX
from caveau.server.cluster import leadership
from caveau.server.http.replication_state import Index
from caveau.storage.raft.interface import NotLeader
from caveau.tests.server.cluster.fake import Engine, cluster
from caveau.tests.server.overhttp import serving
from caveau.tests.simulation.plugin import also_real
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

pytestmark = pytest.mark.simulated


async def write_secret(node, value: str, path: str = "kv-v2/data/a"):
    return await node.ask("POST", path, {"data": {"v": value}})


async def read_value(node, path: str = "kv-v2/data/a", **headers) -> str:
    response = await node.ask("GET", path, **headers)
    assert response.status == 200, response.body
    return response.json["data"]["data"]["v"]


async def test_a_standby_serves_reads_locally(two):
    active, standby = two.nodes
    await write_secret(active, "1")
    assert await read_value(standby) == "1"
    assert standby.link.connections == 0
    assert standby.engine.read_index_requests == 1


async def test_read_sees_what_was_acknowledged_before(two):
    active, standby = two.nodes
    for number in range(20):
        await write_secret(active, str(number))
        assert await read_value(standby) == str(number)


@also_real
async def test_write_reaches_the_active_node(two):
    active, standby = two.nodes
    response = await write_secret(standby, "1")
    assert response.status == 200
    assert response.json["data"]["version"] == 1
    assert await read_value(active) == "1"
    assert await read_value(standby) == "1"
    assert standby.link.connections == 1
    await write_secret(standby, "2")
    assert standby.link.connections == 1  # The connection is reused.


async def test_a_write_waits_through_successive_leadership_transfers(two, monkeypatch):
    standby = two.nodes[1]
    connect, errors = standby.link.connect_to_leader, [NotLeader(None)] * 3

    async def connect_later(protocol):
        if errors:
            raise errors.pop()
        return await connect(protocol)

    monkeypatch.setattr(standby.link, "connect_to_leader", connect_later)
    assert (await write_secret(standby, "1")).status == 200
    assert await read_value(standby) == "1"


@pytest.mark.parametrize(
    ("endpoint", "leaders"), [("step-down", []), ("storage/raft/remove-peer", ["b"]), ("storage/raft/demote", ["b"])]
)
async def test_writes_succeed_during_a_leadership_transfer(two, monkeypatch, endpoint, leaders):
    monkeypatch.setattr("caveau.server.cluster.leadership._DRAIN_TIMEOUT_SECONDS", 3600.0)
    monkeypatch.setattr("caveau.server.cluster.request_forwarder._RESET_GRACE_SECONDS", 3600.0)
    active, standby = two.nodes
    propose, proposed, resume = active.engine.propose, asyncio.Event(), asyncio.Event()

    async def delayed_propose(batch):
        proposed.set()
        await resume.wait()
        return await propose(batch)

    monkeypatch.setattr(active.engine, "propose", lambda batch: asyncio.ensure_future(delayed_propose(batch)))
    handled_by = []  # the leaders that were requested to remove or demote "a"

    async def change(node):
        assert node == "a"
        handled_by.append(two.log.leader.server.id)

    for node in two.nodes:
        raft = SimpleNamespace(engine=node.engine, remove=change, demote=change)
        monkeypatch.setattr(node.core, "raft", raft)
        monkeypatch.setattr(node.core.restore_hold, "_members", list)  # The stand-in has no configuration.
    async with serving(standby) as first, serving(standby) as second, asyncio.TaskGroup() as tasks:
        writes = [tasks.create_task(first.request("POST", "/v1/kv-v2/data/a", {"data": {}}))]
        await proposed.wait()
        stepping_down = tasks.create_task(
            second.request("PUT", f"/v1/sys/{endpoint}", {"server_id": "a"} if leaders else None)
        )
        await eventually(lambda: active.core.role._transfer is not None)
        writes += [tasks.create_task(write_secret(node, "1", "kv-v2/data/b")) for node in two.nodes]
        resume.set()
    assert stepping_down.result().status == 204
    assert two.log.leader is standby.engine
    assert [write.result().status for write in writes] == [200, 200, 200]
    assert handled_by == leaders


async def test_a_write_does_not_wait_for_a_silent_leader_once_there_is_another(monkeypatch):
    monkeypatch.setattr("caveau.server.cluster.request_forwarder._RESET_GRACE_SECONDS", 3600.0)
    async with cluster(3) as three:
        a, _, c = three.nodes
        proposed, frozen = asyncio.Event(), asyncio.get_running_loop().create_future()
        monkeypatch.setattr(a.engine, "propose", lambda batch: proposed.set() or frozen)
        monkeypatch.setattr(c.engine, "leader_timed_out", lambda leader: leader == "a")
        write = asyncio.ensure_future(c.ask("POST", "kv-v2/data/a", {"data": {}}))
        await proposed.wait()
        three.set_leader(1)
        try:
            async with asyncio.timeout(20):
                assert (await write).status == 503
        finally:
            frozen.set_exception(NotLeader(None))


async def test_errors_headers_and_empty_responses_are_forwarded_unchanged(two):
    active, standby = two.nodes
    assert len({(await node.ask("HEAD", "none/x")).headers["content-length"] for node in two.nodes}) == 1
    for verb, path, body in (
        ("POST", "kv-v2/data/a", {"options": {"cas": 7}, "data": {}}),
        ("DELETE", "sys/policies/acl/none", None),
        ("POST", "sys/mounts/kv-v2", {"type": "kv"}),
        ("POST", "nothing/here", {}),
        ("LIST", "auth/token/accessors", None),
        ("GET", "kv-v2/data/none", None),
    ):
        ours, theirs = await standby.ask(verb, path, body), await active.ask(verb, path, body)
        assert ours.status == theirs.status, path
        ignored = {"date", "x-vault-index", "content-length"}
        assert {k: v for k, v in ours.headers.items() if k not in ignored} == {
            k: v for k, v in theirs.headers.items() if k not in ignored
        }
        if theirs.status >= 400:
            assert ours.body == theirs.body


async def test_login_and_limited_tokens(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/auth/userpass", {"type": "userpass"})
    await active.ask("POST", "auth/userpass/users/u", {"password": "p", "token_policies": ["p"]})
    await active.ask("PUT", "sys/policies/acl/p", {"policy": 'path "kv-v2/data/*" { capabilities = ["read"] }'})
    await write_secret(active, "1")
    response = await standby.ask("POST", "auth/userpass/login/u", {"password": "p"}, "")
    token = response.json["auth"]["client_token"]
    assert (await standby.ask("GET", "kv-v2/data/a", token=token)).status == 200
    once = (await standby.ask("POST", "auth/token/create", {"num_uses": 1})).json["auth"]["client_token"]
    assert (await standby.ask("GET", "kv-v2/data/a", token=once)).status == 200
    for node in two.nodes:
        assert (await node.ask("GET", "kv-v2/data/a", token=once)).status == 403


async def test_identity_tokens_have_the_same_issuer_on_every_node(two):
    active, _ = two.nodes
    await active.ask("POST", "sys/auth/userpass", {"type": "userpass"})
    await active.ask("PUT", "sys/policies/acl/p", {"policy": 'path "identity/oidc/*" { capabilities = ["read"] }'})
    await active.ask("POST", "auth/userpass/users/u", {"password": "p", "token_policies": ["p"]})
    await active.ask("POST", "identity/oidc/key/k", {"algorithm": "ES256", "allowed_client_ids": "*"})
    await active.ask("POST", "identity/oidc/role/r", {"key": "k"})
    user = (await active.ask("POST", "auth/userpass/login/u", {"password": "p"}, "")).json["auth"]["client_token"]
    for document in ("identity/oidc", "identity/oidc/provider/default"):
        path = f"{document}/.well-known/openid-configuration"
        assert len({(await node.ask("GET", path, token="")).json["issuer"] for node in two.nodes}) == 1
    for maker in two.nodes:
        token = (await maker.ask("GET", "identity/oidc/token/r", token=user)).json["data"]["token"]
        for checker in two.nodes:
            assert (await checker.ask("POST", "identity/oidc/introspect", {"token": token})).json == {"active": True}


async def test_the_node_that_issues_codes_also_serves_the_discovery_document(two):
    active, standby = two.nodes
    provider = "identity/oidc/provider/default"
    await active.ask("POST", provider, {"issuer": "https://id.example"})
    assert (await standby.ask("GET", f"{provider}/.well-known/keys", token="")).status == 200
    assert standby.link.connections == 0
    assert (await standby.ask("GET", f"{provider}/.well-known/openid-configuration", token="")).status == 200
    assert standby.link.connections == 1


async def test_a_standby_leaves_it_to_the_active_node_to_end_a_login_without_a_second_factor(two):
    active, standby = two.nodes
    provider, callback = "identity/oidc/provider/default", "https://app.example/callback"
    await active.ask("POST", "sys/auth/userpass", {"type": "userpass"})
    await active.ask("POST", "auth/userpass/users/ann", {"password": "correct-horse"})
    session = (await active.ask("POST", "auth/userpass/login/ann", {"password": "correct-horse"})).json["auth"]
    await active.ask("POST", "identity/oidc/key/k", {"algorithm": "ES256", "allowed_client_ids": "*"})
    client = {"redirect_uris": callback, "assignments": "allow_all", "key": "k", "refresh_token_ttl": "1h"}
    await active.ask("POST", "identity/oidc/client/app", client)
    stored = (await active.ask("GET", "identity/oidc/client/app")).json["data"]
    body = {"client_id": stored["client_id"], "redirect_uri": callback}
    query = body | {"response_type": "code", "scope": "openid", "state": "s"}
    body["code"] = (await active.ask("POST", f"{provider}/authorize", query, session["client_token"])).json["code"]
    body |= {"grant_type": "authorization_code", "client_secret": stored["client_secret"]}
    token = (await active.ask("POST", f"{provider}/token", body, "")).json["access_token"]

    async def status():
        return (await standby.ask("GET", f"{provider}/userinfo", token="", authorization=f"Bearer {token}")).status

    assert (await status(), standby.link.connections) == (200, 0)
    method = (await active.ask("POST", "identity/mfa/method/totp", {"issuer": "home"})).json["data"]["method_id"]
    rule = {"mfa_method_ids": method, "auth_method_types": "userpass"}
    await active.ask("POST", "identity/mfa/login-enforcement/all", rule)
    assert (await status(), standby.link.connections) == (401, 1)


async def test_a_client_of_a_standby_is_counted_once(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/internal/counters/config", {"enabled": "enable"})
    token = await active.token(["default"])
    for _ in range(3):
        assert (await standby.ask("GET", "cubbyhole/none", token=token)).status == 404
    assert standby.link.connections == 1  # The active node counts the client.
    counted = (await standby.ask("GET", "sys/internal/counters/activity/monthly")).json["data"]
    assert counted["clients"] == 1


async def test_a_large_body_is_only_received_where_the_token_may_write(two):
    active, standby = two.nodes
    large = {"data": {"v": "x" * 100_000}}
    await active.policy("p", 'path "kv-v2/data/a" { capabilities = ["create", "update"] }')
    token, twice = await active.token(["p"]), await active.token(["p"], num_uses=2)
    denied = await standby.ask("POST", "kv-v2/data/b", large, token)
    assert (denied.status, denied.errors[0]) == (403, "1 error occurred:\n\t* permission denied\n\n")
    assert standby.link.connections == 0
    assert (await standby.ask("POST", "kv-v2/data/a", large, token)).status == 200
    await active.policy("p", 'path "kv-v2/data/b" { capabilities = ["create", "update"] }')
    assert (await standby.ask("POST", "kv-v2/data/b", large, token)).status == 200
    assert (await standby.ask("POST", "kv-v2/data/a", large, twice)).status == 403  # counts as a use
    assert (await standby.ask("POST", "kv-v2/data/b", large, twice)).status == 200
    assert (await standby.ask("POST", "kv-v2/data/b", large, twice)).status == 403


async def test_response_wrapping(two):
    active, standby = two.nodes
    await write_secret(active, "1")
    response = await standby.ask("GET", "kv-v2/data/a", x_vault_wrap_ttl="60")
    wrapping = response.json["wrap_info"]["token"]
    assert (await standby.ask("POST", "sys/wrapping/lookup", {"token": wrapping})).status == 200
    assert (await standby.ask("POST", "sys/wrapping/unwrap", token=wrapping)).json["data"]["data"] == {"v": "1"}
    assert (await active.ask("POST", "sys/wrapping/unwrap", token=wrapping)).status == 400


async def test_policies_and_tokens_are_replicated(two):
    active, standby = two.nodes
    await write_secret(active, "1")
    await active.policy("p", 'path "kv-v2/data/*" { capabilities = ["read"] }')
    token = await active.token(["p"])
    assert (await standby.ask("GET", "kv-v2/data/a", token=token)).status == 200
    await active.policy("p", 'path "kv-v2/data/b" { capabilities = ["read"] }')
    assert (await standby.ask("GET", "kv-v2/data/a", token=token)).status == 403
    await active.policy("p", 'path "kv-v2/data/*" { capabilities = ["read"] }')
    assert (await standby.ask("GET", "kv-v2/data/a", token=token)).status == 200
    await active.call("update", "auth/token/revoke", {"token": token})
    assert (await standby.ask("GET", "kv-v2/data/a", token=token)).status == 403


async def test_entities_are_replicated(two):
    active, standby = two.nodes
    await write_secret(active, "1")
    await active.policy("p", 'path "kv-v2/data/*" { capabilities = ["read"] }')
    await active.ask("POST", "sys/auth/userpass", {"type": "userpass"})
    await active.ask("POST", "auth/userpass/users/u", {"password": "p"})
    response = await standby.ask("POST", "auth/userpass/login/u", {"password": "p"}, "")
    token, entity = response.json["auth"]["client_token"], response.json["auth"]["entity_id"]
    assert (await standby.ask("GET", "kv-v2/data/a", token=token)).status == 403
    await active.ask("POST", f"identity/entity/id/{entity}", {"policies": ["p"]})
    assert (await standby.ask("GET", "kv-v2/data/a", token=token)).status == 200
    await active.ask("POST", f"identity/entity/id/{entity}", {"disabled": True})
    assert (await standby.ask("GET", "kv-v2/data/a", token=token)).status == 403


async def test_mounts_are_replicated(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/mounts/new", {"type": "kv"})
    await active.ask("POST", "new/a", {"v": "1"})
    before = standby.engine.read_index_requests
    assert (await standby.ask("GET", "new/a")).json["data"] == {"v": "1"}
    assert (await standby.ask("GET", "sys/mounts/new")).json["data"]["type"] == "kv"
    assert standby.engine.read_index_requests == before + 2
    assert standby.link.connections == 0
    await active.ask("POST", "sys/mounts/new/tune", {"description": "told"})
    assert (await standby.ask("GET", "sys/mounts/new")).json["data"]["description"] == "told"
    await active.ask("POST", "sys/remount", {"from": "new", "to": "newer"})
    assert (await standby.ask("GET", "newer/a")).json["data"] == {"v": "1"}
    assert (await standby.ask("GET", "new/a")).status == 404
    await active.ask("DELETE", "sys/mounts/newer")
    assert (await standby.ask("GET", "newer/a")).status == 404
    await active.ask("POST", "sys/mounts/kv-v2/tune", {"options": {"version": "2"}, "default_lease_ttl": "5m"})
    assert (await standby.ask("GET", "sys/mounts/kv-v2/tune")).json["data"]["default_lease_ttl"] == 300


async def test_namespaces_are_replicated(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/namespaces/team", {})
    await active.ask("POST", "sys/mounts/kv", {"type": "kv"}, x_vault_namespace="team")
    await active.ask("POST", "team/kv/a", {"v": "1"})
    assert (await standby.ask("GET", "kv/a", x_vault_namespace="team")).json["data"] == {"v": "1"}
    assert (await standby.ask("POST", "team/kv/b", {"v": "2"})).status == 204
    await active.ask("POST", "sys/mounts/kv2", {"type": "kv"}, x_vault_namespace="team")
    await active.ask("POST", "team/kv2/a", {"v": "3"})
    assert (await standby.ask("GET", "team/kv2/a")).json["data"] == {"v": "3"}
    await active.ask("POST", "sys/namespaces/api-lock/lock", x_vault_namespace="team")
    assert (await standby.ask("GET", "team/kv/a")).status == 503
    key = active.core.namespaces.tree.by_path("team/").unlock_key
    assert key
    await active.ask("POST", "sys/namespaces/api-lock/unlock/team")
    assert (await standby.ask("GET", "team/kv/a")).status == 200
    await active.ask("DELETE", "sys/namespaces/team")
    assert (await standby.ask("GET", "kv/a", x_vault_namespace="team")).status == 404


async def test_settings_are_replicated(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/config/cors", {"allowed_origins": "https://a.test"})
    await active.ask("POST", "sys/quotas/rate-limit/q", {"rate": 2, "path": "kv-v2"})
    assert (await standby.ask("GET", "sys/config/cors")).json["data"]["allowed_origins"] == ["https://a.test"]
    response = await standby.ask("GET", "kv-v2/data/a", origin="https://a.test")
    assert response.headers["access-control-allow-origin"] == "https://a.test"
    assert [(await standby.ask("GET", "kv-v2/data/a")).status for _ in range(2)] == [404, 429]
    assert standby.core.current.cluster == active.core.current.cluster


async def test_a_revoked_token_is_denied_on_node_local_endpoints(two):
    active, standby = two.nodes
    token = await active.token(["root"])
    assert (await standby.ask("GET", "sys/loggers", token=token)).status == 200
    standby.engine.awake = False
    await active.ask("POST", "auth/token/revoke", {"token": token})
    asyncio.get_running_loop().call_later(0.02, standby.engine.catch_up)
    assert (await standby.ask("GET", "sys/loggers", token=token)).status == 403


async def test_rate_limit_state_survives_changes_to_other_settings(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/quotas/rate-limit/q", {"rate": 2, "path": "kv-v2"})
    statuses = []
    for origin in ("https://a.test", "https://b.test", "https://c.test"):
        await active.ask("POST", "sys/config/cors", {"allowed_origins": origin})
        statuses.append((await standby.ask("GET", "kv-v2/data/a")).status)
    assert statuses == [404, 404, 429]


async def test_cors_and_ui_header_settings_apply_immediately(two):
    active, standby = two.nodes
    cors_headers = {"origin": "https://a.test", "access_control_request_method": "GET"}

    async def request_after_change(path: str, body: object, verb: str, request_path: str, **headers: str):
        """Change a setting, then send a request to the standby before it has applied the change."""
        standby.engine.awake = False
        assert (await active.ask("POST" if body else "DELETE", path, body)).status in (200, 204)
        asyncio.get_running_loop().call_later(0.02, standby.engine.catch_up)
        return await standby.client.request(verb, request_path, token="", **headers)

    allowed = "access-control-allow-origin"
    for origins in ({"allowed_origins": "https://a.test"}, None):
        response = await request_after_change("sys/config/cors", origins, "OPTIONS", "/v1/kv-v2/data/a", **cors_headers)
        assert (allowed in response.headers) == (origins is not None)
    header = await request_after_change("sys/config/ui/headers/X-Own", {"values": ["a"]}, "GET", "/ui/none")
    assert (header.status, header.headers["x-own"]) == (404, "a")
    two.set_leader(None)
    assert allowed not in (await standby.client.request("OPTIONS", "/v1/sys/health", **cors_headers)).headers


async def test_keyring_is_replicated(two):
    active, standby = two.nodes
    await write_secret(standby, "1")
    await standby.ask("POST", "sys/rotate")
    await write_secret(standby, "2", "kv-v2/data/b")
    assert (await read_value(standby), await read_value(standby, "kv-v2/data/b")) == ("1", "2")
    assert standby.core.seal.barrier.keyring.active == active.core.seal.barrier.keyring.active == 2
    await active.ask("POST", "sys/rotate/root")
    await standby.ask("POST", "sys/rotate")
    await write_secret(standby, "3")
    assert await read_value(standby) == "3"


async def test_unsealing_a_standby_writes_nothing(two):
    _, standby = two.nodes
    before = len(two.log.entries)
    await standby.seal()
    await standby.unseal()
    await standby.ask("GET", "sys/mounts")
    assert len(two.log.entries) == before


async def test_without_an_active_node(two, monkeypatch):
    active, standby = two.nodes
    written_index = (await write_secret(active, "1")).headers["x-vault-index"]
    two.set_leader(None)
    for node in two.nodes:
        for verb, body in (("GET", None), ("POST", {"data": {}})):
            response = await node.ask(verb, "kv-v2/data/a", body)
            assert response.status == 503
            assert "active node" in response.errors[0]
        assert (await node.ask("GET", "sys/health")).status == 473
        # No route accepts a token, because it may have been revoked.
        assert (await node.ask("GET", "kv-v2/data/a", x_vault_index=written_index)).status == 503
        for verb, path in (("GET", "sys/loggers"), ("GET", "sys/metrics"), ("POST", "sys/seal")):
            assert (await node.ask(verb, path)).status == 503
        assert (await node.ask("POST", "sys/unseal", {"key": "00" * 32})).status != 503  # it needs no token
    monkeypatch.setattr(leadership, "_WAIT_TIMEOUT_SECONDS", 0.0)
    assert (await standby.ask("GET", "sys/health?perfstandbyok=true")).status == 474
    liveness_probe = "sys/health?perfstandbyok=true&sealedcode=204"
    assert (await standby.ask("GET", liveness_probe)).status == 200
    assert (await standby.ask("GET", f"{liveness_probe}&haunhealthycode=500")).status == 500
    two.set_leader(0)
    assert (await standby.ask("GET", "sys/health?perfstandbyok=true")).status == 200


@pytest.mark.parametrize("next_one", [0, 1])
async def test_between_two_leaders_requests_wait(two, monkeypatch, next_one):
    await write_secret(two.nodes[0], "1")
    standby = two.nodes[1]
    two.set_leader(None)
    read_index = standby.engine.read_index

    async def elected() -> int:
        two.set_leader(next_one)
        return await read_index()

    monkeypatch.setattr(standby.engine, "read_index", elected)
    response = await standby.ask("POST", "kv-v2/data/a", {"data": {"v": "2"}})
    assert (response.status, response.json["data"]["version"]) == (200, 2)
    two.set_leader(None)
    assert await read_value(standby) == "2"


@also_real
async def test_change_of_leader(two):
    old, new = two.nodes
    await write_secret(old, "1")
    await old.core.role.step_down()
    assert (await write_secret(new, "2")).status == 200
    assert await read_value(old) == "2"
    assert (await write_secret(old, "3")).status == 200
    assert await read_value(new) == "3"
    two.set_leader(0)
    assert (await write_secret(new, "4")).json["data"]["version"] == 4
    assert [await read_value(node) for node in two.nodes] == ["4", "4"]


async def test_expiry_runs_on_the_active_node_alone(two):
    active, standby = two.nodes
    token = await active.token(ttl="10s")
    assert active.core.namespaces.reaper.task is not None
    assert standby.core.namespaces.reaper.task is None
    two.set_leader(1)
    await two.wait_until_settled()
    assert active.core.namespaces.reaper.task is None
    assert standby.core.namespaces.reaper.task is not None
    active.clock.advance(11)
    await standby.core.namespaces.reaper.reap()
    assert not await active.keys_stored(f"namespaces/root/sys/token/id/{standby.tenant.tokens.hash(token)}")


async def test_write_whose_outcome_is_unknown(two):
    active, _standby = two.nodes
    await write_secret(active, "1")
    active.engine.outcome_unknown = True
    response = await write_secret(active, "2")
    assert response.status == 503
    assert "may or may not have been stored" in response.errors[0]
    two.set_leader(1)
    await two.wait_until_settled()
    assert [await read_value(node) for node in two.nodes] == ["2", "2"]


async def test_the_store_of_an_earlier_term_cannot_write(two):
    active, _ = two.nodes
    await write_secret(active, "1")
    store = active.core.namespaces.store
    two.set_leader(1)
    two.set_leader(0)  # Leader again, but other nodes may have written in between.

    async def write(txn):
        txn.put("core/any", b"")

    with pytest.raises(NotActive):
        await store.run(write)
    assert (await write_secret(active, "2")).status == 200
    assert store is not active.core.namespaces.store


async def test_index(two):
    active, standby = two.nodes
    header = (await write_secret(active, "1")).headers["x-vault-index"]
    index = Index.parse(header)
    assert index == (active.core.current.cluster["cluster_id"], len(two.log.entries))
    standby.engine.awake = False
    header = (await write_secret(active, "2")).headers["x-vault-index"]
    requests_before = standby.engine.read_index_requests
    assert await read_value(standby, x_vault_index=header, x_vault_inconsistent="forward-active-node") == "2"
    assert (await standby.ask("GET", "kv-v2/data/a", x_vault_index=header)).status == 412
    asyncio.get_running_loop().call_later(0.05, standby.engine.catch_up)
    assert await read_value(standby, x_vault_index=header) == "2"
    assert standby.engine.read_index_requests == requests_before
    theirs = base64.b64encode(b'{"cluster": "", "value": 1}').decode()
    assert await read_value(standby, x_vault_index=theirs) == "2"
    assert (await standby.ask("GET", "kv-v2/data/a", x_vault_index="bm8=")).status == 400


async def test_a_lagging_standby_forwards_reads(two):
    active, standby = two.nodes
    await write_secret(active, "1")
    standby.engine.awake = False
    await write_secret(active, "2")
    assert await read_value(standby) == "2"
    assert standby.engine.last_applied < len(two.log.entries)


async def test_forwarding_headers(two):
    _, standby = two.nodes
    await write_secret(standby, "1")
    assert await read_value(standby, x_vault_forward="active-node") == "1"
    assert standby.engine.read_index_requests == 0
    response = await standby.ask("POST", "kv-v2/data/a", {"data": {}}, x_vault_no_request_forwarding="true")
    assert (response.status, response.headers["location"]) == (307, "http://a:8200/v1/kv-v2/data/a")


async def test_health(two):
    active, standby = two.nodes
    response = await standby.ask("GET", "sys/health")
    assert response.status == 473
    assert response.json["standby"]
    assert response.json["performance_standby"]
    assert (await standby.ask("GET", "sys/health?perfstandbyok=true")).status == 200
    assert (await standby.ask("GET", "sys/health?performancestandbycode=299")).status == 299
    assert (await active.ask("GET", "sys/health")).status == 200
    for node in two.nodes:  # even if the client requests response wrapping
        assert (await node.ask("GET", "sys/seal-status", x_vault_wrap_ttl="60")).json["sealed"] is False


async def test_standby_reads_disabled():
    async with cluster(disable_standby_reads=True) as two:
        active, standby = two.nodes
        await write_secret(active, "1")
        assert await read_value(standby) == "1"
        assert standby.engine.read_index_requests == 0
        assert (await standby.ask("GET", "sys/health")).status == 429
        assert (await standby.ask("GET", "sys/health?standbyok=true")).status == 200


async def test_sealing_one_node(two):
    active, standby = two.nodes
    assert (await standby.ask("GET", "sys/host-info", x_vault_wrap_ttl="60")).status == 400
    assert (await standby.ask("POST", "sys/seal", x_vault_wrap_ttl="60")).status == 204
    assert (await standby.ask("GET", "kv-v2/data/a")).status == 503
    assert (await active.ask("GET", "sys/seal-status")).json["sealed"] is False


async def test_a_single_node_needs_no_read_index():
    async with cluster(1) as one:
        (node,) = one.nodes
        await write_secret(node, "1")
        assert await read_value(node) == "1"
        assert node.engine.read_index_requests == 0
        await node.seal()
        await node.unseal()
        assert await read_value(node) == "1"
        assert node.engine.read_index_requests == 0


@pytest.mark.parametrize("knows", [True, False])
async def test_a_leader_of_several_reads_what_is_current(two, monkeypatch, knows):
    """``knows`` is whether the leader can read locally, without confirming its leadership with the other nodes."""
    monkeypatch.setattr(Engine, "can_read_locally", knows)
    active, _ = two.nodes
    await write_secret(active, "1")
    before = active.engine.read_index_requests
    assert await read_value(active) == "1"
    assert active.engine.read_index_requests == before + (not knows)


async def test_children_of_a_token_being_revoked_are_denied_on_standbys(two):
    active, standby = two.nodes
    parent = await active.token()
    child = await active.token(by=parent)
    assert (await standby.ask("GET", "auth/token/lookup-self", token=child)).status == 200

    async def begin(txn):
        txn.put(FRONTIER_PREFIX + active.tenant.tokens.hash(parent), b"")

    await active.tenant.store.run(begin)
    assert (await standby.ask("GET", "auth/token/lookup-self", token=child)).status == 403
    assert (await standby.ask("GET", "auth/token/lookup-self", token=parent)).status == 200


async def test_a_read_returns_an_index_only_if_it_writes(two):
    active, standby = two.nodes
    await write_secret(active, "1")
    created = await active.ask("POST", "auth/token/create", {"num_uses": 5, "policies": ["root"]})
    for node in (active, standby):
        limited = await node.ask("GET", "kv-v2/data/a", token=created.json["auth"]["client_token"])
        assert limited.status == 200
        index = Index.parse(limited.headers["x-vault-index"])
        assert index.value == len(two.log.entries)  # the commit that counted the token use
        plain = await node.ask("GET", "kv-v2/data/a")
        assert "x-vault-index" not in plain.headers
    await active.ask("POST", "sys/policies/password/p", {"policy": 'length = 8\nrule "charset" { charset = "ab" }'})
    wrapped = await active.ask("GET", "sys/policies/password/p/generate", **{"X-Vault-Wrap-TTL": "60"})
    assert Index.parse(wrapped.headers["x-vault-index"]).value == len(two.log.entries)


async def test_address_redaction_leaves_other_responses_intact(two):
    for node in two.nodes:
        async with serving(node, redact_addresses=True) as http:
            assert (await http.request("GET", "/v1/sys/generate-root/attempt")).json["started"] is False
            assert (await http.request("GET", "/v1/sys/leader")).json["leader_address"] == ""


async def test_a_listener_hides_addresses_below_the_path_of_a_namespace_too(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/namespaces/team", {})
    async with serving(standby, redact_addresses=True, redact_version=True) as http:
        assert (await http.request("GET", "/v1/team/sys/leader")).json["leader_address"] == ""
        assert (await http.request("GET", "/v1/team/sys/seal-status")).json["version"] == ""


@pytest.mark.parametrize("standby_reads", [True, False])
async def test_a_listener_hides_api_addr_but_not_the_public_address(two, standby_reads):
    active, standby = two.nodes
    path, public = "sys/internal/ui/address", {"address": "http://localhost:8200"}
    await active.ask("POST", "sys/namespaces/team", {})
    await active.ask("POST", "sys/config/address", public)
    assert (await active.ask("GET", path)).json["data"]["api_addr"]
    standby.core.role.standby_reads = standby_reads
    async with serving(standby, redact_addresses=True) as http:
        for prefix in ("", "team/"):
            response = await http.request("GET", f"/v1/{prefix}{path}", token="")
            assert response.json["data"] == public | {"api_addr": ""}
        for token, is_shown in ((active.root, True), ("invalid", False)):
            assert bool((await http.request("GET", f"/v1/{path}", token=token)).json["data"]["api_addr"]) is is_shown
        token = (await http.request("GET", f"/v1/{path}", token="", x_vault_wrap_ttl="60")).json["wrap_info"]["token"]
        assert (await http.request("POST", "/v1/sys/wrapping/unwrap", token=token)).json["data"] == public


async def add_unknown_fields(active, key: str, **fields) -> None:
    """Store a record with ``fields`` that these nodes do not know."""

    async def change(txn):
        txn.put(key, orjson.dumps(orjson.loads(await txn.get(key)) | fields))

    await active.tenant.store.run(change)


async def test_an_older_standby_forwards_requests_for_a_mount_it_cannot_load(two):
    active, standby = two.nodes
    await write_secret(active, "1")
    assert await read_value(standby) == "1"
    key = active.tenant.router.get("kv-v2/").entry.key
    await add_unknown_fields(active, f"namespaces/root/{key}", colour="red")
    assert standby.link.connections == 0
    assert await read_value(standby) == "1"
    assert standby.link.connections == 1
    await active.ask("POST", "sys/mounts/kv-v2/tune", {"description": "without a colour"})
    assert await read_value(standby) == "1"
    assert standby.link.connections == 1


async def test_an_older_standby_forwards_requests_for_a_record_it_cannot_read(two):
    active, standby = two.nodes
    await active.ask("POST", "kv-v2/config", {"max_versions": 5})
    mount = active.tenant.router.get("kv-v2/")
    await add_unknown_fields(active, f"{mount.prefix}config", colour="red")
    response = await standby.ask("GET", "kv-v2/config")
    assert (response.status, standby.link.connections) == (503, 1)  # the active node is not newer here
    assert "does not support (colour): upgrade this server" in response.errors[0]
    assert (await standby.ask("GET", "sys/mounts")).status == 200


async def test_an_older_node_that_cannot_lead_transfers_leadership(two, monkeypatch):
    newer, older = two.nodes
    serve = older.core.serve

    async def serve_as_standby(*, active: bool) -> None:
        if active:
            raise StoredByNewer(["colour"])
        await serve(active=False)

    monkeypatch.setattr(older.core, "serve", serve_as_standby)
    two.set_leader(1)
    assert (await write_secret(newer, "1")).status == 200
    assert newer.engine.is_leader
    assert await read_value(older) == "1"


async def test_sessions_are_found_through_a_standby(two):
    """Only the active node knows the tokens that are missing from the index, so it serves these reads."""
    active, standby = two.nodes
    await active.ask("POST", "sys/auth/people", {"type": "userpass"})
    user = {"name": "ann", "password": "temporary", "mount": "people"}
    entity = (await standby.ask("POST", "identity/user", user)).json["data"]["entity_id"]
    await standby.ask("POST", "auth/people/login/ann", {"password": "temporary"})
    assert (await standby.ask("GET", f"identity/entity/id/{entity}/sessions")).json["data"]["total"] == 1
    assert (await standby.ask("GET", f"sys/search?readable_by={entity}")).json["data"]["keys"] == []
    assert (await standby.ask("POST", f"identity/entity/id/{entity}/offboard", {})).json["data"][
        "revoked_sessions"
    ] == 1


async def unreadable(*arguments):
    raise StoreError("input/output error")


async def test_a_standby_reports_that_it_cannot_follow(two, monkeypatch):
    active, standby = two.nodes
    with monkeypatch.context() as patch:
        patch.setattr(standby.core.physical, "get", unreadable)
        await active.core.seal.barrier.rotate(0.0)
        await appears(standby.core, "standby", "input/output error")
    await clears(standby.core, "standby")


async def test_a_standby_reports_that_there_is_no_leader(two, monkeypatch):
    standby = two.nodes[1]
    monkeypatch.setattr("caveau.server.cluster.leadership._WAIT_TIMEOUT_SECONDS", 0.0)
    two.set_leader(None)
    await appears(standby.core, "disconnected")
    two.set_leader(0)
    await clears(standby.core, "disconnected")


async def test_a_node_reports_that_it_cannot_become_active(two, monkeypatch):
    node = two.nodes[1]
    with monkeypatch.context() as patch:
        patch.setattr(node.core.physical, "get", unreadable)
        two.set_leader(1)
        await appears(node.core, "cluster", "role")
    await clears(node.core, "cluster")
