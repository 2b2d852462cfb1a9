"""``If-None-Match: *`` creates an object, and never replaces one."""

import asyncio
import re

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, PermissionDenied, PreconditionFailed
from caveau.server.mounts import plugins
from caveau.tests.server.access.approvals.test_control_group import People, assert_held, authorize, unwrap
from caveau.tests.server.harness import Server, SlowStore

NEW = {"If-None-Match": "*"}
ALIAS = {"name": "NAME", "mount_accessor": "ACCESSOR"}
POLICY = {"policy": 'path "a" { capabilities = ["read"] }'}
IGNORING_CASE = [
    ("auth/userpass/users/NAME", {"password": "secret"}),
    ("auth/approle/role/NAME", {}),
    ("auth/ldap/groups/NAME", {"policies": "a"}),
    ("sys/policies/acl/NAME", POLICY),
    ("sys/policy/NAME", POLICY),
    ("auth/github/map/teams/NAME", {"value": "a"}),
    ("sys/config/auditing/request-headers/NAME", {}),
    ("identity/entity", {"name": "NAME"}),
    ("identity/entity/name/NAME", {}),
    ("identity/persona", {"name": "NAME"}),
    ("identity/group", {"name": "NAME"}),
    ("identity/group/name/NAME", {}),
    ("identity/entity-alias", ALIAS),
    ("identity/group-alias", ALIAS),
    ("identity/user", {"name": "NAME"}),
    ("identity/machine", {"name": "NAME"}),
]
OBJECTS = [
    *IGNORING_CASE,
    ("kv/NAME", {"a": "b"}),
    ("kv-v2/data/NAME", {"data": {"a": "b"}}),
    ("kv-v2/metadata/NAME", {"max_versions": 3}),
    ("transit/keys/NAME", {}),
    ("totp/keys/NAME", {"key": "JBSWY3DPEHPK3PXP"}),
    ("pki/roles/NAME", {}),
    ("ssh/roles/NAME", {"key_type": "ca", "allow_user_certificates": True}),
    ("database/roles/NAME", {"db_name": "db", "creation_statements": "SELECT 1"}),
    ("auth/token/roles/NAME", {}),
    ("identity/oidc/client/NAME", {}),
    ("sys/policies/password/NAME", {"policy": 'length = 20\nrule "charset" { charset = "abc" }'}),
    ("sys/quotas/rate-limit/NAME", {"rate": 1000}),
    ("sys/namespaces/NAME", {}),
    ("sys/mounts/NAME", {"type": "kv"}),
    ("sys/auth/NAME", {"type": "userpass"}),
]


@pytest.fixture
async def server():
    server = Server(SlowStore(), api_addr="https://caveau.example:8200")
    await server.start(("kv", "kv-v1", "kv-v2", "transit", "totp", "pki", "ssh", "database"))
    for method in ("userpass", "approle", "ldap", "github"):
        await server.call("update", f"sys/auth/{method}", {"type": method})
    yield server
    await server.core.stop()


async def create(server, path, body, name="new"):
    values = {"NAME": name, "ACCESSOR": server.tenant.router["auth/userpass/"].entry.accessor}
    body = {key: values.get(value, value) if isinstance(value, str) else value for key, value in body.items()}
    return await server.call("update", path.replace("NAME", name), body, headers=NEW)


@pytest.mark.parametrize(("path", "body"), OBJECTS, ids=[path for path, _ in OBJECTS])
async def test_one_of_several_creations_succeeds_and_a_later_one_changes_nothing(server, path, body):
    results = await asyncio.gather(*(create(server, path, body) for _ in range(5)), return_exceptions=True)
    assert [type(result) for result in results if isinstance(result, Exception)] == [PreconditionFailed] * 4
    before = await server.plain()
    with pytest.raises(PreconditionFailed):
        await create(server, path, body, "NEW" if (path, body) in IGNORING_CASE else "new")
    assert await server.plain() == before


async def test_no_route_reports_an_object_that_does_not_exist(server):
    for kind, table in ("secret", "mounts"), ("auth", "auth"):
        for name in set(await asyncio.to_thread(plugins.installed, kind)) - {"cubbyhole"}:
            await server.call("update", f"sys/{table}/all-{name}", {"type": name})
    tried = 0
    for mount in [each for each in server.tenant.router if "all-" in each.point]:
        for route in (each for each in mount.engine.routes if each.op == "update" and each.template.endswith("}")):
            tried += 1
            path = mount.point + re.sub(r"\{[^}]*\}", f"absent{tried}", route.openapi_paths()[-1])
            try:
                await server.call("update", path, headers=NEW)
            except CaveauError as error:
                assert not isinstance(error, PreconditionFailed), path  # noqa: PT017
    assert tried > 100


@pytest.mark.parametrize(("op", "path", "value"), [
    ("update", "kv/a", '"etag"'),
    ("delete", "kv/a", "*"),
    ("patch", "kv-v2/data/a", "*"),
    ("update", "auth/token/create", "*"),
    ("update", "auth/userpass/login/ann", "*"),
    ("update", "auth/ldap/config", "*"),
    ("update", "sys/config/cors", "*"),
    ("update", "transit/keys/a/rotate", "*"),
    ("update", "transit/encrypt/a", "*"),
])  # fmt: skip
async def test_the_header_is_rejected_where_it_cannot_be_honoured(server, op, path, value):
    before = await server.plain()
    with pytest.raises(InvalidRequest, match="If-None-Match"):
        await server.call(op, path, {"data": {"a": "b"}}, headers={"If-None-Match": value})
    assert await server.plain() == before


async def test_a_read_ignores_the_header_and_a_write_without_it_replaces(server):
    for value in ("old", "new"):
        await server.call("update", "kv/a", {"a": value})
    assert (await server.call("read", "kv/a", headers=NEW)).data


async def test_the_header_changes_no_required_capability(server):
    await server.policy("writer", 'path "totp/keys/*" { capabilities = ["update"] }')
    await server.policy("creator", 'path "kv/*" { capabilities = ["create"] }')
    token = await server.token(["writer", "creator"])
    for path, error in ("totp/keys/a", PreconditionFailed), ("kv/a", PermissionDenied):
        await server.call("update", path, {"key": "JBSWY3DPEHPK3PXP"}, token, headers=NEW)
        with pytest.raises(error):
            await server.call("update", path, {"key": "JBSWY3DPEHPK3PXP"}, token, headers=NEW)
    with pytest.raises(PermissionDenied):  # It learns nothing about other paths.
        await server.call("update", "sys/policies/acl/writer", POLICY, token, headers=NEW)


async def test_an_approved_request_does_not_replace_what_was_created_meanwhile(server):
    await (people := People(server)).start()
    requester, approver = await people.token("ann"), await people.token("bob")
    await people.group("managers", "bob")
    token, accessor = assert_held(await server.call("update", "kv-v1/new", {"x": "late"}, requester, headers=NEW))
    await server.call("update", "kv-v1/new", {"x": "first"})
    await authorize(server, approver, accessor)
    with pytest.raises(PreconditionFailed):
        await unwrap(server, token)
    assert b"late" not in b"".join(value for key, value in (await server.plain()).items() if key.endswith("/new"))
