"""Parsed headers, tokens and ACLs are cached for repeated requests, but any change that affects the response applies
immediately.
"""

import asyncio
import base64
import json
from pathlib import Path

import pytest
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import Client, RawResponse, serving

TEXT = base64.b64encode(b"x" * 64).decode()
POLICY = """
path "kv-v1/*" { capabilities = ["read"] }
path "transit/encrypt/k" { capabilities = ["update"] }
path "kv-v2/*" { capabilities = ["read"] }
"""
MOUNTS = "kv-v1", "kv-v2", "transit"


class RepeatedRequest:
    """A request that a test can send repeatedly, with a token that has its own policy."""

    def __init__(self, http: Client, token: str, verb: str, path: str, body: object) -> None:
        self._http, self._token, self._request = http, token, (verb, path, body)

    async def __call__(self, **headers: str) -> RawResponse:
        return await self._http.request(*self._request, token=self._token, **headers)

    async def warm_caches(self) -> None:
        """Repeat the request until everything about it is cached."""
        for _ in range(3):
            assert (await self()).status == 200


@pytest.fixture
async def server():
    server = await Server().start(MOUNTS)
    await server.call("update", "kv-v1/a", {"x": 1})
    await server.call("update", "kv-v2/data/a", {"data": {"x": 1}})
    await server.call("update", "transit/keys/k")
    await server.call("update", "sys/policies/acl/own", {"policy": POLICY})
    yield server
    await server.core.stop()


REQUESTS = {
    "read": ("GET", "/v1/kv-v2/data/a", None),
    "encrypt": ("POST", "/v1/transit/encrypt/k", {"plaintext": TEXT}),
}


@pytest.fixture(params=[*REQUESTS, "read with an entity"])
async def repeated(server, request):
    """Yield a request that has been repeated until it is cached."""
    if request.param == "read with an entity":
        await server.call("update", "sys/auth/userpass", {"type": "userpass"})
        await server.call("update", "auth/userpass/users/u", {"password": "p", "token_policies": ["own"]})
        token = (await server.call("update", "auth/userpass/login/u", {"password": "p"}, "")).auth["client_token"]
    else:
        token = await server.token(["own"])
    async with serving(server) as http:
        asked = RepeatedRequest(http, token, *REQUESTS[request.param.partition(" ")[0]])
        await asked.warm_caches()
        yield asked


async def test_repeated_responses_are_the_same(server):
    async with serving(server) as http:
        responses = [await http.request("GET", "/v1/kv-v1/a") for _ in range(6)]
        shapes = {(a.status, a.body.replace(a.json["request_id"].encode(), b""), *sorted(a.headers)) for a in responses}
        assert len(shapes) == 1
        assert len({response.json["request_id"] for response in responses}) == 6
        assert responses[0].json["mount_type"] == "kv"  # Some clients reject responses without this field.


async def test_repeated_writes_with_empty_responses_are_all_stored(server):
    async with serving(server) as http:
        responses = [await http.request("POST", "/v1/kv-v1/b", {"x": value}) for value in range(6)]
        assert {(response.status, response.body, *sorted(response.headers)) for response in responses} == {
            (204, b"", *sorted(responses[0].headers))
        }
        assert (await http.request("GET", "/v1/kv-v1/b")).json["data"] == {"x": 5}


async def test_a_revoked_token_is_denied(server, repeated):
    await server.call("update", "auth/token/revoke", {"token": repeated._token})
    assert (await repeated()).status == 403


async def test_an_expired_token_is_denied(server, repeated):
    server.clock.advance(800 * 3600)
    assert (await repeated()).status == 403


@pytest.mark.parametrize("change", ["deleted", "changed"])
async def test_a_changed_policy_applies_immediately(server, repeated, change):
    if change == "deleted":
        await server.call("delete", "sys/policies/acl/own")
    else:
        await server.call("update", "sys/policies/acl/own", {"policy": 'path "other" { capabilities = ["read"] }'})
    assert (await repeated()).status == 403


async def test_denied_parameters_are_enforced(server):
    rule = 'path "transit/encrypt/k" { capabilities = ["update"]\n denied_parameters = { "key_version" = [] } }'
    await server.call("update", "sys/policies/acl/own", {"policy": rule})
    token = await server.token(["own"])
    async with serving(server) as http:
        for version, status in [*[("plaintexts", 200)] * 6, ("key_version", 403), ("plaintexts", 200)]:
            body = {"plaintext": TEXT, version: 1, "_": "x" * (20 - len(version))}  # All bodies have the same length.
            assert (await http.request("POST", "/v1/transit/encrypt/k", body, token)).status == status


async def test_a_disabled_entity_is_denied(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/u", {"password": "p", "token_policies": ["own"]})
    auth = (await server.call("update", "auth/userpass/login/u", {"password": "p"}, "")).auth
    async with serving(server) as http:
        for _ in range(6):
            assert (await http.request("GET", "/v1/kv-v1/a", token=auth["client_token"])).status == 200
        await server.call("update", f"identity/entity/id/{auth['entity_id']}", {"disabled": True})
        assert (await http.request("GET", "/v1/kv-v1/a", token=auth["client_token"])).status == 403


async def test_a_removed_or_new_mount_applies_immediately(server, repeated):
    for point in MOUNTS:
        await server.call("delete", f"sys/mounts/{point}")
    assert (await repeated()).status in (403, 404)
    for kind in MOUNTS:
        await server.call("update", f"sys/mounts/{kind}", {"type": kind})
    assert (await repeated()).status in (403, 404)  # The new mounts do not have the old data.


async def test_a_sealed_server_returns_503(server, repeated):
    await server.seal()
    assert (await repeated()).status == 503
    await server.unseal()
    await repeated.warm_caches()


async def test_a_new_rate_limit_applies_immediately(server, repeated):
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    assert [(await repeated()).status for _ in range(3)] == [200, 429, 429]


async def enable_audit(server, log) -> Path:
    """Enable a file audit device that writes to ``log``, and return that path."""
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    return log


async def test_every_request_is_recorded(server, repeated, tmp_path):
    log = await enable_audit(server, tmp_path / "audit.log")
    for _ in range(6):
        assert (await repeated()).status == 200
    entries = [json.loads(line) for line in (await asyncio.to_thread(log.read_text)).splitlines()[-12:]]
    assert [entry["type"] for entry in entries] == ["request", "response"] * 6
    assert {entry["request"]["path"] for entry in entries} == {repeated._request[1].removeprefix("/v1/")}
    await server.call("delete", "sys/audit/file")
    await repeated.warm_caches()


async def test_a_new_namespace_applies_immediately(server, repeated):
    """Existing requests keep working, and requests in a locked namespace are rejected."""
    await server.call("update", "sys/namespaces/team")
    await repeated.warm_caches()
    await server.call("update", "sys/mounts/kv", {"type": "kv-v2"}, namespace="team/")
    await server.call("update", "kv/data/a", {"data": {"x": 2}}, namespace="team/")
    rules = {"policy": 'path "kv/*" { capabilities = ["read"] }'}
    await server.call("update", "sys/policies/acl/own", rules, namespace="team/")
    token = (await server.call("update", "auth/token/create", {"policies": ["own"]}, namespace="team/")).auth
    inside = RepeatedRequest(repeated._http, token["client_token"], "GET", "/v1/team/kv/data/a", None)
    for _ in range(6):
        response = await inside()
        assert response.json["data"]["data"] == {"x": 2}
    await server.call("update", "sys/namespaces/api-lock/lock/team")
    assert (await inside()).status == 503


async def test_a_request_has_no_effect_if_auditing_fails(server, repeated, tmp_path, monkeypatch):
    await enable_audit(server, tmp_path / "audit.log")
    assert (await repeated()).status == 200
    before = await server.plain()

    def fail(text: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(server.core.audit.devices["file/"].channel.device, "_append", fail)
    response = await repeated()
    assert response.status == 500
    assert "no audit device could record the request" in response.errors[0]
    assert await server.plain() == before


async def test_a_read_after_a_write_shows_the_new_value(server):
    async with serving(server) as http:
        for value in range(8):
            await server.call("update", "kv-v1/a", {"x": value})
            assert (await http.request("GET", "/v1/kv-v1/a")).json["data"] == {"x": value}


async def test_repeated_writes_are_all_stored(server):
    async with serving(server) as http:

        async def write(client, value, **options):
            response = await client.request("POST", "/v1/kv-v2/data/a", {"data": {"x": value}, "options": options})
            return response.json["errors"] if response.status == 400 else (response.json["data"]["version"], value)

        assert [await write(http, value) for value in range(6)] == [(value + 2, value) for value in range(6)]
        others = [Client(http.server, http.listener) for _ in range(9)]
        written = await asyncio.gather(*map(write, others, range(9), strict=True))
        assert sorted(version for version, _ in written) == [*range(8, 17)]
        for version, value in written:
            assert (await http.request("GET", f"/v1/kv-v2/data/a?version={version}")).json["data"]["data"] == {
                "x": value
            }
        for _ in range(6):
            assert await write(http, 1, cas=7) == ["check-and-set parameter did not match the current version"]
        assert (await http.request("GET", "/v1/kv-v2/data/a")).json["data"]["metadata"]["version"] == 16
        for client in others:
            await client.close()


async def test_reads_with_different_queries_get_different_responses(server):
    await server.call("update", "sys/mounts/two", {"type": "kv", "options": {"version": "2"}})
    for value in (1, 2):
        await server.call("update", "two/data/a", {"data": {"x": value}})
    async with serving(server) as http:
        for _ in range(6):
            for version in (1, 2):
                response = await http.request("GET", f"/v1/two/data/a?version={version}")
                assert response.json["data"]["data"] == {"x": version}
            for verb in ("POST", "PUT"):  # These verbs take their parameters from the body only.
                response = await http.request(verb, f"/v1/transit/encrypt/k?plaintext={TEXT}")
                assert response.errors == ["missing plaintext to encrypt"]


async def test_a_cors_change_applies_immediately(server):
    async with serving(server) as http:
        for _ in range(6):
            assert (await http.request("GET", "/v1/kv-v1/a", origin="https://other")).status == 200
        await server.call("update", "sys/config/cors", {"allowed_origins": ["https://own"]})
        assert (await http.request("GET", "/v1/kv-v1/a", origin="https://other")).status == 403


async def test_uses_are_counted(server):
    token = await server.token(["own"], num_uses=5)
    async with serving(server) as http:
        assert [(await http.request("GET", "/v1/kv-v1/a", token=token)).status for _ in range(6)] == [200] * 5 + [403]


async def test_recreating_a_deleted_key_requires_the_create_capability(server, repeated):
    await server.call("update", "transit/keys/k/config", {"deletion_allowed": True})
    await server.call("delete", "transit/keys/k")
    assert (await repeated()).status == (403 if "encrypt" in repeated._request[1] else 200)


async def test_invalid_json_is_rejected_even_after_repeated_requests(server):
    async with serving(server) as http:
        for body, status in [*[(b'{"plaintext":""}', 200)] * 6, (b'{"plaintext":""]', 400), (b'{"plaintext":1.}', 400)]:
            assert (await http.request("POST", "/v1/transit/encrypt/k", body)).status == status


async def test_repeated_reads_of_a_secret_are_never_stale(server):
    await server.call("update", "sys/mounts/two", {"type": "kv", "options": {"version": "2"}})
    async with serving(server) as http:

        async def read(query=""):
            response = await http.request("GET", f"/v1/two/data/a{query}")
            return response.status, response.json.get("data")

        for value in (1, 2):
            written = await server.call("update", "two/data/a", {"data": {"x": value}})
            first = await read()
            assert first == (200, {"data": {"x": value}, "metadata": written.data})
            assert [await read() for _ in range(8)] == [first] * 8
        assert {(await read("?version=1"))[1]["data"]["x"] for _ in range(6)} == {1}
        await server.call("update", "two/delete/a", {"versions": [2]})
        assert [(await read())[0] for _ in range(6)] == [404] * 6
        await server.call("update", "two/undelete/a", {"versions": [2]})
        await server.call("update", "two/metadata/a", {"custom_metadata": {"own": "er"}})
        assert [(await read())[1]["metadata"]["custom_metadata"] for _ in range(6)] == [{"own": "er"}] * 6
        await server.call("update", "two/metadata/a", {"delete_version_after": "1h"})
        await server.call("update", "two/data/a", {"data": {"x": 3}})
        assert [(await read())[0] for _ in range(6)] == [200] * 6
        server.clock.advance(3601)
        assert (await read())[0] == 404
