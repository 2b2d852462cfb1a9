"""ACL and password policies through the API."""

import asyncio
import base64

import orjson
import pytest
from caveau.common.errors import (
    InvalidRequest,
    NotFound,
    PermissionDenied,
)

READ = 'path "kv-v1/a" { capabilities = ["read"] }'


async def test_the_lifecycle_of_a_policy(server):
    text = f"# as written\n{READ}"
    assert (await server.call("update", "sys/policies/acl/Mixed", {"policy": text})).data is None
    assert (await server.call("read", "sys/policies/acl/mixed")).data == {
        "name": "mixed", "policy": text, "version": 1, "modified": "2025-06-15T15:06:40Z", "cas_required": False,
        "allow_slashes_in_identity_templates": True, "allow_wildcards_in_identity_templates": False,
    }  # fmt: skip
    assert (await server.call("read", "sys/policy/MIXED")).data == {"name": "mixed", "rules": text}
    assert (await server.call("list", "sys/policies/acl")).data == {"keys": ["default", "mixed", "root"]}
    assert (await server.call("read", "sys/policy")).data["policies"] == ["default", "mixed", "root"]
    await server.call("delete", "sys/policies/acl/mixed")
    with pytest.raises(NotFound):
        await server.call("read", "sys/policies/acl/mixed")
    await server.call("delete", "sys/policies/acl/mixed")


async def test_names_with_slashes_and_per_cent_signs(server):
    names = ["team", "team/a", "team/b/c", "te%2Fam", "50%"]
    for name in names:
        await server.call("update", f"sys/policies/acl/{name}", {"policy": READ})
    for name in names:
        assert (await server.call("read", f"sys/policies/acl/{name}")).data["name"] == name.lower()
    assert (await server.call("list", "sys/policies/acl/team")).data["keys"] == ["team/a", "team/b/c"]
    assert (await server.call("list", "sys/policy/team/b")).data["keys"] == ["team/b/c"]
    with pytest.raises(NotFound):
        await server.call("list", "sys/policies/acl/none")
    listed = (await server.call("list", "sys/policies/acl")).data["keys"]
    assert sorted(listed) == sorted([*(name.lower() for name in names), "default", "root"])
    await server.call("update", "kv-v1/a", {"x": "1"})
    assert (await server.call("read", "kv-v1/a", token=await server.token(["team/a"]))).data


async def test_a_changed_policy_applies_to_existing_tokens(server):
    await server.call("update", "kv-v1/a", {"x": "1"})
    await server.policy("p", READ)
    token = await server.token(["p"])
    await server.call("read", "kv-v1/a", token=token)
    await server.policy("p", 'path "kv-v1/b" { capabilities = ["read"] }')
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v1/a", token=token)
    await server.policy("p", READ)
    await server.call("read", "kv-v1/a", token=token)
    await server.call("delete", "sys/policies/acl/p")
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v1/a", token=token)


async def test_a_policy_can_consist_of_only_a_newline(server):
    await server.call("update", "sys/policies/acl/p", {"policy": "\n"})
    assert (await server.call("read", "sys/policies/acl/p")).data["policy"] == "\n"
    await server.call("update", "sys/policies/acl/p", {"policy": READ})
    await server.call("patch", "sys/policies/acl/p", {"policy": "\r\n"})
    assert (await server.call("read", "sys/policies/acl/p")).data["policy"] == "\r\n"


async def test_text_may_be_base64_and_rules_is_an_old_name(server):
    await server.call("update", "sys/policies/acl/p", {"policy": base64.b64encode(READ.encode()).decode()})
    assert (await server.call("read", "sys/policies/acl/p")).data["policy"] == READ
    response = await server.call("update", "sys/policy/q", {"rules": READ})
    assert response.warnings == ["'rules' is deprecated, please use 'policy' instead"]
    assert not (await server.call("update", "sys/policy/q", {"rules": READ, "policy": READ})).warnings


@pytest.mark.parametrize("name", ["root", "response-wrapping"])
async def test_built_in_policies_are_protected(server, name):
    with pytest.raises(InvalidRequest, match="cannot update"):
        await server.call("update", f"sys/policies/acl/{name}", {"policy": READ})
    with pytest.raises(InvalidRequest, match="cannot delete"):
        await server.call("delete", f"sys/policies/acl/{name}")
    with pytest.raises(InvalidRequest, match="cannot delete default policy"):
        await server.call("delete", "sys/policies/acl/default")


@pytest.mark.parametrize(
    "text", ["", "nonsense", 'path "a" {', 'path "a" { capabilities = ["fly"] }', 'path "a/+*" {}', '{"path": ']
)
async def test_invalid_policies_are_rejected(server, text):
    with pytest.raises(InvalidRequest):
        await server.call("update", "sys/policies/acl/p", {"policy": text})
    with pytest.raises(NotFound):
        await server.call("read", "sys/policies/acl/p")


async def test_the_name_is_bounded(server):
    await server.call("update", f"sys/policies/acl/{'x' * 512}", {"policy": READ})
    with pytest.raises(InvalidRequest, match="512"):
        await server.call("update", f"sys/policies/acl/{'x' * 513}", {"policy": READ})


async def test_a_password_policy_keeps_its_source_of_entropy(server):
    policy = {"policy": 'length = 8\nrule "charset" { charset = "ab" }'}
    path = "sys/policies/password/p"
    assert await server.call("update", path, {**policy, "entropy_source": "platform"}) is not None
    assert (await server.call("read", path)).data == {**policy, "entropy_source": "platform"}
    assert "platform" in (await server.call("update", path, {**policy, "entropy_source": "seal"})).warnings[0]
    with pytest.raises(InvalidRequest, match="entropy source"):
        await server.call("update", path, {**policy, "entropy_source": "dice"})
    await server.call("update", path, policy)
    assert (await server.call("read", path)).data == policy


async def test_password_policies(server):
    text = 'length = 20\nrule "charset" { charset = "ab" }'
    with pytest.raises(NotFound):
        await server.call("list", "sys/policies/password")
    await server.call("update", "sys/policies/password/p", {"policy": base64.b64encode(text.encode()).decode()})
    assert (await server.call("list", "sys/policies/password")).data == {"keys": ["p"]}
    assert (await server.call("read", "sys/policies/password/p")).data == {"policy": text}
    password = (await server.call("read", "sys/policies/password/p/generate")).data["password"]
    assert len(password) == 20
    assert set(password) <= {"a", "b"}
    for wrong in ("", "length = 3", "nonsense"):
        with pytest.raises(InvalidRequest):
            await server.call("update", "sys/policies/password/p", {"policy": wrong})
    await server.call("delete", "sys/policies/password/p")
    for path in ("sys/policies/password/p", "sys/policies/password/p/generate"):
        with pytest.raises(NotFound):
            await server.call("read", path)


def _patch(server, name, **changes):
    return server.call("patch", f"sys/policies/acl/{name}", changes)


def _put(server, name, **fields):
    return server.call("update", f"sys/policies/acl/{name}", {"policy": READ, **fields})


async def _read_policy(server, name):
    return (await server.call("read", f"sys/policies/acl/{name}")).data


async def test_writes_support_check_and_set(server):
    await _put(server, "p", cas=-1)
    with pytest.raises(InvalidRequest, match="set to -1 on existing entry"):
        await _put(server, "p", cas=-1)
    with pytest.raises(InvalidRequest, match="parameter 2 did not match the current version 1"):
        await _put(server, "p", cas=2)
    await _put(server, "p", cas=1, cas_required=True)
    for write in (_put, _patch):
        with pytest.raises(InvalidRequest, match="parameter required for this call"):
            await write(server, "p")
    with pytest.raises(InvalidRequest, match="parameter required for this call"):
        await server.call("update", "sys/policy/p", {"policy": READ})
    await _put(server, "p", cas=2, cas_required=False)
    await _put(server, "p")
    stored = await _read_policy(server, "p")
    assert (stored["version"], stored["cas_required"]) == (4, False)


async def test_a_patch_keeps_omitted_fields(server):
    with pytest.raises(InvalidRequest, match="policy not found"):
        await _patch(server, "p", policy=READ)
    with pytest.raises(InvalidRequest, match="not supplied or empty"):
        await _patch(server, "p", policy="")
    await _put(server, "p", ttl="1h", cas=0, cas_required=True, allow_slashes_in_identity_templates=True)
    server.clock.advance(60)
    assert (await _patch(server, "p", policy=f"{READ} # new", cas=1)).status == 200
    stored = await _read_policy(server, "p")
    assert stored == {
        "name": "p", "policy": f"{READ} # new", "version": 2, "cas_required": True,
        "modified": "2025-06-15T15:07:40Z", "expiration": "2025-06-15T16:06:40Z",
        "allow_slashes_in_identity_templates": True, "allow_wildcards_in_identity_templates": False,
    }  # fmt: skip
    await _patch(server, "p", cas=2, cas_required=False, ttl="2h", allow_slashes_in_identity_templates=False)
    later = await _read_policy(server, "p")
    assert later == stored | {
        "version": 3, "cas_required": False, "expiration": "2025-06-15T17:07:40Z",
        "allow_slashes_in_identity_templates": False,
    }  # fmt: skip
    await _patch(server, "p", expiration="never")
    assert "expiration" not in await _read_policy(server, "p")


@pytest.mark.parametrize("path", ["sys/policies/acl/p", "sys/policy/p"])
async def test_a_write_keeps_omitted_settings(server, path):
    await _put(server, "p", ttl="1h", cas=-1, cas_required=True, allow_slashes_in_identity_templates=False)
    stored = await _read_policy(server, "p")
    await server.call("update", path, {"policy": f"{READ} # new", "cas": 1})
    assert await _read_policy(server, "p") == stored | {"policy": f"{READ} # new", "version": 2}
    server.clock.advance(3600)
    with pytest.raises(NotFound):
        await _read_policy(server, "p")


async def test_a_new_policy_allows_slashes_even_if_a_deleted_one_of_its_name_did_not(server):
    await _put(server, "p", allow_slashes_in_identity_templates=False)
    await server.call("delete", "sys/policies/acl/p")
    await _put(server, "p")
    assert (await _read_policy(server, "p"))["allow_slashes_in_identity_templates"]


@pytest.mark.parametrize(
    "life", [{"ttl": "1h"}, {"expiration": "2025-06-15T18:06:40+02:00"}, {"expiration": 1_750_003_600}]
)
async def test_a_policy_expires_and_is_deleted(server, life):
    await server.call("update", "kv-v1/a", {"x": "1"})
    await _put(server, "team/p", **life)
    token = await server.token(["team/p"])
    server.clock.advance(3599)
    await server.reap()
    await server.call("read", "kv-v1/a", token=token)
    server.clock.advance(1)
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v1/a", token=token)
    with pytest.raises(NotFound):
        await _read_policy(server, "team/p")
    assert "team/p" not in (await server.call("list", "sys/policies/detailed/acl")).data["keys"]
    await server.reap()
    assert "team/p" not in (await server.call("list", "sys/policies/acl")).data["keys"]
    assert not [key for key in await server.keys_stored() if "team" in key]


async def test_a_policy_may_be_deleted_in_its_last_millisecond(server):
    """The expiry index has a resolution of one millisecond."""
    server.clock.advance(0.0005)
    await _put(server, "p", ttl="1h")
    server.clock.advance(3599.9997)
    await server.reap()
    assert "p" not in (await server.call("list", "sys/policies/acl")).data["keys"]


async def test_writing_a_policy_again_replaces_its_expiry(server):
    for expiry in ({"expiration": "never"}, {"ttl": "2h"}):
        await _put(server, "p", ttl="1h")
        await _put(server, "p", **expiry)
        assert len([key for key in await server.keys_stored() if ".policy." in key]) == ("ttl" in expiry)
        server.clock.advance(3600)
        await server.reap()
        assert (await _read_policy(server, "p"))["policy"] == READ
    await server.call("delete", "sys/policies/acl/p")
    assert not [key for key in await server.keys_stored() if ".policy." in key]


async def test_rewriting_an_expired_policy_creates_a_new_one(server):
    await _put(server, "p", ttl="1h", cas=-1, cas_required=True)
    server.clock.advance(3600)
    await _put(server, "p", cas=-1)
    await server.reap()
    assert (await _read_policy(server, "p"))["version"] == 1


@pytest.mark.parametrize(
    "life",
    [{"ttl": 0}, {"ttl": "-1h"}, {"expiration": "2020-01-01T00:00:00Z"}, {"expiration": "2030-01-01"},
     {"expiration": "9999-12-31T23:59:59-23:59"}, {"expiration": 10**17}, {"expiration": ""},
     {"ttl": "1h", "expiration": "2030-01-01T00:00:00Z"}],
)  # fmt: skip
async def test_invalid_expirations_are_rejected(server, life):
    with pytest.raises(InvalidRequest):
        await _put(server, "p", **life)
    await _put(server, "p")
    with pytest.raises(InvalidRequest):
        await _patch(server, "p", **life)


async def test_the_detailed_list_shows_what_reading_shows(server):
    for name in ("team/a", "team/b"):
        await _put(server, name)
    listed = (await server.call("list", "sys/policies/detailed/acl")).data
    assert listed["keys"] == (await server.call("list", "sys/policies/acl")).data["keys"]
    assert listed["key_info"] == {name: await _read_policy(server, name) for name in listed["keys"]}
    assert (await server.call("list", "sys/policies/detailed/acl/team")).data["keys"] == ["team/a", "team/b"]
    with pytest.raises(NotFound):
        await server.call("list", "sys/policies/detailed/acl/none")


async def test_templates_put_slashes_but_no_wildcards_into_paths(server, tmp_path, caplog):
    """A user with such a value keeps their other permissions, and the operator is told why this rule does not apply."""
    rules = 'path "kv-v1/{{identity.entity.metadata.home}}/*" { capabilities = ["read"] }'
    person = {"name": "e", "metadata": {"home": "a/b"}, "policies": ["p"]}
    entity = (await server.call("update", "identity/entity", person)).data["id"]
    accessor = (await server.call("read", "sys/auth/token")).data["accessor"]
    await server.call(
        "update", "identity/entity-alias", {"name": "e", "canonical_id": entity, "mount_accessor": accessor}
    )
    await server.call("update", "auth/token/roles/r", {"allowed_entity_aliases": ["e"]})
    await server.call("update", "kv-v1/a/b/c", {"x": "1"})
    await server.policy("p", rules)
    token = await server.token(["p"], at="auth/token/create/r", entity_alias="e")
    assert (await server.call("read", "kv-v1/a/b/c", token=token)).data
    await _patch(server, "p", allow_slashes_in_identity_templates=False)
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v1/a/b/c", token=token)
    await server.call("update", f"identity/entity/id/{entity}", {"metadata": {"home": "+"}})
    log = tmp_path / "audit"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    with pytest.raises(PermissionDenied) as denial:
        await server.call("read", "kv-v1/a/b/c", token=token)
    why = 'the rule "kv-v1/{{identity.entity.metadata.home}}/*" of policy "p" does not apply'
    entry = orjson.loads((await asyncio.to_thread(log.read_bytes)).splitlines()[-1])
    assert why in entry["auth"]["policy_results"]["reason"]
    assert why not in str(denial.value)
    assert why in caplog.text
    assert (await server.call("read", "auth/token/lookup-self", token=token)).data["entity_id"] == entity
    [warning] = (await server.call("read", "sys/internal/acl/who-can", {"path": "kv-v1/a/b/c"})).warnings
    assert warning.startswith(f"Not entity e: {why}")


@pytest.mark.slow
async def test_a_policy_of_10000_rules_does_not_block_the_event_loop(server, step_limit):
    """Parsing and compiling this policy once took 0.8 seconds."""
    rules = "".join(f'path "kv-v1/{n}/*" {{ capabilities = ["read", "create"] }}\n' for n in range(10_000))
    async with step_limit(calls=200_000):
        await server.policy("large", rules)
        token = await server.token(["large"])
        await server.call("update", "kv-v1/9999/a", {"v": 1}, token)
        with pytest.raises(PermissionDenied):
            await server.call("read", "kv-v1/10000/a", token=token)
        await server.seal()
        await server.unseal()
        assert (await server.call("read", "kv-v1/9999/a", token=token)).data
        resultant = await server.call("read", "sys/internal/ui/resultant-acl", token=token)
    assert len(resultant.data["glob_paths"]) > 9999


async def test_the_legacy_list_endpoint_applies_the_list_filter(server):
    rules = """
    path "sys/policy/" {
      capabilities = ["list"]
      list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
    }
    path "sys/policy/default" { capabilities = ["read"] }
    """
    await server.policy("p", rules)
    listed = (await server.call("list", "sys/policy", token=await server.token(["p"]))).data
    assert listed == {"keys": ["default"], "policies": ["default"]}


async def test_the_warnings_about_rules_without_effect_are_limited(server, monkeypatch):
    monkeypatch.setattr("caveau.server.sys.policy_rules._MAX_WARNINGS", 2)
    rules = "\n".join(f'path "kv-v2/{name}" {{ capabilities = ["read"] }}' for name in "abc")
    assert len((await server.call("update", "sys/policies/acl/p", {"policy": rules})).warnings) == 2
