"""Internal endpoints for UIs and code generators: the mounts visible to a caller, and the OpenAPI document."""

import re

import orjson
import pytest
from caveau.common.errors import PermissionDenied
from caveau.framework.formats.jsontext import dumps
from caveau.server.http.edge.rendering import render
from caveau.tests.server.harness import Server
from caveau.tests.server.sys.openapi_schemas import schema_of, schema_violations

UI = "sys/internal/ui/mounts"


async def visible_mounts(server, token: str | None) -> set[str]:
    data = (await server.call("read", UI, token=token)).data
    return {*data["secret"], *(f"auth/{path}" for path in data["auth"])}


async def test_clients_see_only_the_mounts_that_their_policies_cover(server):
    await server.policy("p", 'path "kv-v1/deep/*" { capabilities = ["read"] }')
    token = await server.token(["p"], no_default_policy=True)
    assert await visible_mounts(server, "") == set()
    assert await visible_mounts(server, None) == {"auth/token/", "cubbyhole/", "identity/", "kv-v1/", "kv-v2/", "sys/"}
    assert await visible_mounts(server, token) == {"kv-v1/"}
    await server.call("update", "sys/mounts/kv-v2/tune", {"listing_visibility": "unauth"})
    assert await visible_mounts(server, "") == {"kv-v2/"}
    assert await visible_mounts(server, token) == {"kv-v1/", "kv-v2/"}
    with pytest.raises(PermissionDenied):
        await visible_mounts(server, "none")


async def test_callers_without_a_token_see_few_fields_of_a_visible_mount(server):
    await server.call("update", "sys/mounts/kv-v2/tune", {"listing_visibility": "unauth"})
    data = (await server.call("read", UI, token="")).data
    assert data["secret"]["kv-v2/"].keys() == {"description", "options", "type"}
    assert "accessor" in (await server.call("read", UI)).data["secret"]["kv-v2/"]


async def test_which_mount_serves_a_path(server):
    mount = (await server.call("read", f"{UI}/kv-v2/some/secret")).data
    assert (mount["path"], mount["type"], mount["options"]) == ("kv-v2/", "kv", {"version": "2"})
    assert mount["config"]["max_lease_ttl"] == 768 * 3600
    weak = await server.token(["default"])
    for path, token in (("kv-v2", weak), ("none", weak), ("none", None), ("kv-v2", "")):
        with pytest.raises(PermissionDenied):
            await server.call("read", f"{UI}/{path}", token=token)


async def test_a_mount_reports_its_retention_of_deleted_secrets():
    server = await Server(keep_deleted_for=86400).start(("kv-v2",))
    assert (await server.call("read", f"{UI}/kv-v2/app")).data["keep_deleted_for"] == 86400
    await server.core.stop()


async def test_resultant_acl(server):
    await server.policy("p", 'path "a" { capabilities = ["read"] }\npath "b/*" { capabilities = ["list"] }')
    token = await server.token(["p"])  # The default policy allows reading the resultant ACL.
    resultant = (await server.call("read", "sys/internal/ui/resultant-acl", token=token)).data
    assert resultant["exact_paths"]["a"]["capabilities"] == ["read"]
    assert resultant["glob_paths"]["b/"]["capabilities"] == ["list"]
    assert resultant["root"] is False
    assert (await server.call("read", "sys/internal/ui/resultant-acl")).data["root"] is True


async def test_a_token_learns_which_of_its_own_rules_decides(server):
    await server.policy("p", 'path "kv-v1/*" { capabilities = ["read"] }')

    async def explain(token, **request):
        return (await server.call("read", "sys/internal/ui/resultant-acl", request, token)).data

    token = await server.token(["p"])
    explanation = await explain(token, path="kv-v1/a", operation="delete")
    assert (explanation["allowed"], explanation["rule"], explanation["policies"]) == (False, "kv-v1/*", {"p": ["read"]})
    assert (await explain(token, path="kv-v1/a"))["allowed"] is True
    assert await explain(token, path="sys/audit") == {
        "operation": "read",
        "path": "sys/audit",
        "allowed": False,
        "rule": "",
        "policies": {},
        "reason": "no rule for this path",
    }
    with pytest.raises(PermissionDenied):
        await explain(await server.token(["p"], no_default_policy=True), path="kv-v1/a")


@pytest.mark.parametrize("generic", [False, True])
async def test_the_openapi_document_is_consistent(server, generic):
    """Code generators fail on duplicate operation IDs and on undeclared path parameters (OpenAPI 3.0.2)."""
    response = await server.call("read", "sys/internal/specs/openapi", {"generic_mount_paths": generic})
    document = orjson.loads(orjson.dumps(response.data))
    assert document["openapi"].startswith("3.0.")
    assert ("/{kv_v2_mount_path}/data/{path}" if generic else "/kv-v2/data/{path}") in document["paths"]
    ids = []
    for path, item in document["paths"].items():
        assert path.startswith("/")
        declared = [parameter["name"] for parameter in item.get("parameters", []) if parameter["in"] == "path"]
        assert sorted(declared) == sorted(re.findall(r"\{(\w+)\}", path)), path
        for verb in item.keys() & {"get", "post", "patch", "delete"}:
            ids.append(item[verb]["operationId"])
            assert item[verb]["responses"]
            names = [(parameter["name"], parameter["in"]) for parameter in item[verb].get("parameters", [])]
            assert len(names) == len(set(names)), path
    assert len(ids) == len(set(ids))


async def test_a_path_with_list_and_scan_uses_the_list_operation_id(server):
    """Generated clients have a method of this name."""
    response = await server.call("read", "sys/internal/specs/openapi")
    paths = orjson.loads(orjson.dumps(response.data))["paths"]
    assert paths["/sys/namespaces/"]["get"]["operationId"] == "list-namespaces"


async def test_the_openapi_document_shows_what_the_caller_reaches(server):
    async def paths(token: str) -> set[str]:
        document = (await server.call("read", "sys/internal/specs/openapi", token=token)).data
        return {path.split("/")[1] for path in document["paths"]}

    await server.policy("p", 'path "kv-v1/*" { capabilities = ["read"] }')
    assert await paths("") == {"sys"}
    assert await paths(await server.token(["p"], no_default_policy=True)) == {"sys", "kv-v1"}
    with pytest.raises(PermissionDenied):
        await paths("none")


@pytest.mark.slow
async def test_the_openapi_document_of_many_mounts_does_not_block_the_event_loop(server, step_limit):
    for number in range(300):
        await server.call("update", f"sys/mounts/m{number}", {"type": "kv-v2"})
    async with step_limit(calls=100_000):
        response = render(await server.call("read", "sys/internal/specs/openapi"), "id")
    assert len(orjson.loads(response.body)["paths"]) > 3000


async def test_responses_match_the_openapi_document(server):
    """Covers operations whose response differs from their request body. See test_standby_routes.py for the others."""
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/r", {"token_policies": "default"})
    await server.call("update", "sys/internal/counters/config", {"enabled": "enable"})
    document = orjson.loads(dumps((await server.call("read", "sys/internal/specs/openapi")).data))
    wrapped = (await server.call("read", "sys/mounts", wrap_ttl=60)).wrap_info.token
    requests = {
        ("update", "pki/root/generate/{exported}"): {"exported": "exported", "common_name": "Root", "key_type": "ec"},
        ("update", "pki/roles/{name}"): {"name": "web", "allow_any_name": True, "key_type": "ec"},
        ("update", "pki/issue/{role}"): {"role": "web", "common_name": "a.example"},
        ("update", "pki/keys/generate/internal"): {"key_type": "ec"},
        ("update", "pki/config/urls"): {"issuing_certificates": "https://a.example"},
        ("update", "pki/config/crl"): {"expiry": "48h"},
        ("read", "pki/crl/rotate"): {},
        ("read", "pki/tidy-status"): {},
        ("update", "kv-v2/data/{path}"): {"path": "a", "data": {"b": "c"}},
        ("read", "kv-v2/data/{path}"): {"path": "a"},
        ("update", "auth/approle/role/{role_name}/secret-id"): {"role_name": "r"},
        ("update", "sys/tools/hash"): {"input": "YWJj"},
        ("update", "sys/wrapping/lookup"): {"token": wrapped},
        ("update", "sys/generate-root/attempt"): {},
        ("read", "sys/leases/count"): {"type": "irrevocable"},
        **{("read", f"sys/{path}"): {} for path in (
            "generate-root/attempt", "internal/counters/activity", "internal/counters/activity/monthly",
            "internal/counters/entities", "internal/ui/mounts", "internal/ui/namespaces", "leader",
            "plugins/catalog", "policy", "rekey/init", "seal-status",
        )},
    }  # fmt: skip
    problems = {}
    for (op, template), body in requests.items():
        data = orjson.loads(dumps((await server.call(op, template.format(**body), body)).data))
        schema = schema_of(document, op, template, template)
        problems[template] = [*schema_violations(schema, data), *([] if schema else ["not described"])]
    assert {path: violations for path, violations in problems.items() if violations} == {}
