"""In a merge patch, null clears a field or is rejected. It is never ignored."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.harness import Server

PROGRAM = {"expression": "'no'", "variables": [{"name": "a", "expression": "1"}]}
METADATA = {"custom_metadata": {"owner": "kim"}}
OBJECTS = {
    "sys/namespaces/team": METADATA,
    "sys/policies/acl/a": {"policy": "# a", "expiration": "2100-01-01T00:00:00Z", "cas_required": True},
    "sys/grants/group/name/family": {"grants": {"kv-v2/a/": "reader"}},
    "kv-v2/metadata/a": METADATA | {"max_versions": 3, "cas_required": True, "delete_version_after": "1h"},
    "pki/roles/a": {"allowed_domains": "a.example", "ttl": "1h", "max_ttl": "2h", "not_before_duration": "1m",
                    "allow_subdomains": True, "not_after": "2100-01-01T00:00:00Z", "allowed_uri_sans": "a"},
    "pki/issuer/default": {"issuer_name": "a", "ocsp_servers": "http://a.example", "leaf_not_after_behavior": "permit"},
    "pki/cel/roles/a": {"cel_program": PROGRAM},
    "auth/jwt/cel/role/a": {"cel_program": PROGRAM, "bound_audiences": "a", "expiration_leeway": "9s", "message": "a"},
}  # fmt: skip


@pytest.fixture
async def server():
    server = await Server().start(("kv-v2", "pki"))
    await server.call("update", "sys/auth/jwt", {"type": "jwt"})
    await server.call("update", "identity/group", {"name": "family"})
    await server.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    yield server
    await server.core.stop()


@pytest.mark.parametrize("path", OBJECTS)
async def test_null_is_never_ignored(server, path):
    ignored, version = [], {"cas": -1} if path.startswith("sys/policies") else {}
    for field in OBJECTS[path]:
        await server.call("update", path, OBJECTS[path] | version)
        before = (await server.call("read", path)).data
        version = version and {"cas": before["version"]}
        try:
            await server.call("patch", path, {field: None} | version)
        except InvalidRequest:
            continue
        after = (await server.call("read", path)).data
        version = version and {"cas": after["version"]}
        ignored += [field] * (after.get(field) == before[field])
    assert not ignored
