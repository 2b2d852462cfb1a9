"""Policies, handlers, leases, quotas and the audit log all see the canonical form of a path."""

import asyncio
import json

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, RateLimited
from caveau.server.mounts import plugins
from caveau.server.pipeline import resolution
from caveau.server.sys import moves

plugins.load("audit", "file")  # Importing reads files, which tests must not do on the event loop.


@pytest.fixture
async def server(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "pw"})
    return server


async def token_with(server, **rules):
    """Create a token. Each keyword is a set of capabilities joined by ``_``, and its value lists the paths that get
    them.
    """
    text = "\n".join(
        f"path {json.dumps(path)} {{ capabilities = {json.dumps(words.split('_'))} }}"
        for words, paths in rules.items()
        for path in paths
    )
    await server.policy("test", text)
    return await server.token(["test"])


async def log_in(server, name="Ann", **request_fields):
    return await server.call("update", f"auth/userpass/login/{name}", {"password": "pw"}, "", **request_fields)


@pytest.mark.advisory("HCSEC-2026-43", "CVE-2026-89322", "GHSA-fg5x-7whg-6c28", "GHSA-736f-82w7-hj22")
@pytest.mark.parametrize("directory", ["sys/policies/acl", "sys/policy"])
@pytest.mark.parametrize("name", ["admin ", " admin", "admin/ ", "ADMIN / ", "Admin"])
async def test_a_denied_policy_cannot_be_replaced_under_another_spelling(server, directory, name):
    await server.policy("admin", "# original")
    token = await token_with(server, create_update=[f"{directory}/*"], deny=[f"{directory}/admin"])
    with pytest.raises(PermissionDenied):
        await server.call("update", f"{directory}/{name}", {"policy": "# replaced"}, token)
    await server.call("update", f"{directory}/{name}", {"policy": "# by root"})
    assert (await server.call("read", "sys/policies/acl/admin")).data["policy"] == "# by root"


async def test_a_policy_stored_with_a_trailing_space_can_be_deleted_without_its_namesake(server):
    await server.policy("admin", "# original")
    await server.tenant.store.run(lambda txn: server.tenant.policies.put(txn, "admin ", "# stray"))
    await server.call("delete", "sys/policies/acl/admin ")
    assert (await server.call("list", "sys/policies/acl")).data["keys"] == ["admin", "default", "root"]


@pytest.mark.parametrize(
    ("op", "rule", "path"),
    [("delete", "sys/mounts/kv-v2/*", "sys/mounts/kv-v2/"), ("update", "sys/policies/acl/a/*", "sys/policies/acl/a/ ")],
)
async def test_a_rule_for_a_directory_does_not_cover_the_object_of_the_same_name(server, op, rule, path):
    with pytest.raises(PermissionDenied):
        await server.call(op, path, {"policy": "# x"}, await token_with(server, **{op: [rule]}))


@pytest.mark.parametrize(
    ("rule", "path"),
    [
        ("auth/userpass/users/Ann", "auth/userpass/users/ANN"),
        ("auth/userpass/users/A*", "auth/userpass/users/ann"),
        ("auth/+/users/Ann", "auth/userpass/users/ann"),
        ("auth/+/users/A*", "auth/userpass/users/ann"),
        ("sys/mounts/kv-v2/", "sys/mounts/kv-v2/"),
        ("sys/+/kv-v2/", "sys/mounts/kv-v2"),
    ],
)
async def test_a_rule_in_another_spelling_applies_to_the_canonical_name(server, rule, path):
    token = await token_with(server, read=[rule])
    assert (await server.call("read", path, token=token)).data
    params = {"path": path.rstrip("/"), "token": token}
    assert (await server.call("update", "sys/capabilities", params)).data["capabilities"] == ["read"]
    assert (await server.call("update", "sys/internal/acl/explain", params)).data["allowed"]
    with pytest.raises(PermissionDenied):
        await server.call("read", path, token=await token_with(server, read=["*"], deny=[rule]))


@pytest.mark.parametrize(
    ("rule", "path"),
    [
        ("auth/Userpass/users/*", "auth/userpass/users/ann"),
        ("auth/userpass/USERS/ann", "auth/userpass/users/ann"),
        ("auth/userpass/users/Ann/PASSWORD", "auth/userpass/users/ann/password"),
        ("sys/mounts/new/", "sys/mounts/new"),
        ("sys/policies/acl/new *", "sys/policies/acl/new-policy"),
        ("sys/locked-users/+/unlock/＋", "sys/locked-users/x/unlock/ann"),
        ("sys/locked-users/x/unlock/＊", "sys/locked-users/x/unlock/ann"),
    ],
)
async def test_a_rule_grants_nothing_that_it_did_not_grant_in_some_spelling(server, rule, path):
    with pytest.raises(PermissionDenied):
        await server.call("update", path, {"type": "kv"}, await token_with(server, create_update=[rule]))


async def test_deny_wins_among_rules_for_spellings_of_one_name(server):
    token = await token_with(server, read=["auth/userpass/users/Ann"], deny=["auth/userpass/users/ann"])
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/userpass/users/Ann", token=token)


async def test_a_rule_for_listing_a_directory_does_not_hide_the_object_of_the_same_name(server):
    await server.policy("team", "# x")
    await server.policy("team/a", "# x")
    token = await token_with(server, read=["sys/policies/acl/*"], list=["sys/policies/acl/Team/"])
    assert (await server.call("read", "sys/policies/acl/team", token=token)).data["name"] == "team"
    assert (await server.call("list", "sys/policies/acl/TEAM", token=token)).data["keys"] == ["team/a"]


async def test_the_unlock_of_a_denied_user_is_denied_in_every_spelling_that_shares_the_lockout(server):
    token = await token_with(server, update=["sys/locked-users/*"], deny=["sys/locked-users/+/unlock/José"])
    for name in ("jose", "JOSÉ", " josé"):
        with pytest.raises(PermissionDenied):
            await server.call("update", f"sys/locked-users/accessor/unlock/{name}", token=token)
    await server.call("update", "sys/locked-users/accessor/unlock/ann", token=token)


async def test_a_denied_version_of_a_key_is_not_exported_under_another_number(server):
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    await server.call("update", "transit/keys/k", {"exportable": True})
    token = await token_with(server, read=["transit/*"], deny=["transit/export/encryption-key/k/1"])
    for version in ("01", "+1", " 1", "0x1"):
        with pytest.raises(PermissionDenied):
            await server.call("read", f"transit/export/encryption-key/k/{version}", token=token)


async def test_a_name_that_normalizes_to_another_route_is_rejected(server):
    await server.call("update", "sys/mounts/ldap", {"type": "ldap"})
    for path in ("ldap/library/set/CHECK-OUT", "sys/policies/acl/ "):
        with pytest.raises(InvalidRequest, match="empty or reserved"):
            await server.call("update", path, {"policy": "# x"})


async def test_an_ldap_mount_with_case_sensitive_names_keeps_them_apart(server):
    await server.call("update", "sys/auth/ldap", {"type": "ldap"})
    await server.call("update", "auth/ldap/config", {"url": "ldap://127.0.0.1", "case_sensitive_names": True})
    token = await token_with(
        server, update=["auth/ldap/users/Ann", "auth/ldap/groups/*"], deny=["auth/ldap/groups/ops"]
    )
    await server.call("update", "auth/ldap/users/Ann", {}, token)
    assert (await server.call("list", "auth/ldap/users")).data["keys"] == ["Ann"]
    for path in ("auth/ldap/users/ann", "auth/ldap/groups/Ops"):  # The LDAP directory itself is case-insensitive.
        with pytest.raises(PermissionDenied):
            await server.call("update", path, {}, token)


async def test_an_entity_keeps_the_letter_case_of_its_name(server):
    await server.call("update", "identity/entity/name/Ann")
    assert (await server.call("read", "identity/entity/name/ANN")).data["name"] == "Ann"


async def test_the_audit_log_has_the_canonical_path(server, tmp_path):
    log = tmp_path / "audit.log"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/policies/acl/Admin ", {"policy": "# x"})
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/userpass/users/ANN", token="")
    paths = [json.loads(line)["request"]["path"] for line in (await asyncio.to_thread(log.read_text)).splitlines()[-4:]]
    assert paths == ["sys/policies/acl/admin"] * 2 + ["auth/userpass/users/ann"] * 2


async def test_a_wrapping_token_has_the_path_as_the_client_spelled_it(server):
    """Vault Agent compares it with the path in its configuration."""
    assert (await log_in(server, wrap_ttl=60.0)).wrap_info.creation_path == "auth/userpass/login/Ann"


@pytest.mark.parametrize("route", ["revoke-prefix", "revoke-force"])
@pytest.mark.parametrize("name", ["ann", "Ann"])
async def test_the_leases_of_a_path_are_revoked_in_any_spelling(server, route, name):
    tokens = [(await log_in(server, spelling)).auth["client_token"] for spelling in ("Ann", "ann", "ANN")]
    assert {(await server.lookup(token))["path"] for token in tokens} == {"auth/userpass/login/ann"}
    path = f"sys/leases/{route}/auth/userpass/login/"
    with pytest.raises(PermissionDenied):
        await server.call("update", path + name, token=await token_with(server, update_sudo=["*"], deny=[path + "aNN"]))
    await server.call("update", path + name, token=await token_with(server, update_sudo=[path + "Ann"]))
    assert [await server.alive(token) for token in tokens] == [False] * 3


async def test_a_listed_lease_can_be_used_under_the_spelling_of_the_list(server):
    token = (await log_in(server)).auth["client_token"]
    (key,) = (await server.call("list", "sys/leases/lookup/auth/userpass/login/Ann")).data["keys"]
    assert (await server.call("update", "sys/leases/lookup", {"lease_id": f"auth/userpass/login/Ann/{key}"})).data[
        "ttl"
    ]
    restricted = await token_with(server, update=["*"], deny=["sys/leases/revoke/auth/userpass/login/ann/*"])
    with pytest.raises(PermissionDenied):
        await server.call("update", f"sys/leases/revoke/auth/userpass/login/Ann/{key}", token=restricted)
    await server.call("update", f"sys/leases/revoke/auth/userpass/login/Ann/{key}")
    assert not await server.alive(token)


async def test_a_lease_of_an_earlier_release_is_revoked_under_its_own_spelling(server, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("caveau.server.mounts.canonical._normalize", lambda *args, **kwargs: None)
        tokens = [(await log_in(server)).auth["client_token"] for _ in range(2)]
    assert (await server.lookup(tokens[0]))["path"] == "auth/userpass/login/Ann"
    key = (await server.call("list", "sys/leases/lookup/auth/userpass/login/Ann")).data["keys"][0]
    await server.call("update", "sys/leases/revoke", {"lease_id": f"auth/userpass/login/Ann/{key}"})
    assert sorted([await server.alive(token) for token in tokens]) == [False, True]
    await server.call("update", "sys/leases/revoke-prefix/auth/userpass/login/Ann")
    assert not any([await server.alive(token) for token in tokens])


@pytest.mark.parametrize("scope", ["ann", "Ann", "A*"])
@pytest.mark.parametrize("quota", [("rate-limit", {"rate": 2}), ("lease-count", {"max_leases": 2})])
async def test_a_quota_counts_all_spellings_of_a_path(server, quota, scope):
    await server.call("update", f"sys/quotas/{quota[0]}/q", {"path": f"auth/userpass/login/{scope}", **quota[1]})
    await log_in(server, "ann")
    await log_in(server, "Ann")
    with pytest.raises(RateLimited):
        await log_in(server, "ANN")


async def test_an_exemption_from_rate_limits_applies_in_any_spelling(server):
    await server.call("update", "sys/quotas/config", {"absolute_rate_limit_exempt_paths": ["auth/userpass/login/Ann"]})
    await server.call("update", "sys/quotas/rate-limit/q", {"path": "auth/userpass/", "rate": 1})
    for _ in range(3):
        assert (await log_in(server)).auth


INVALID_NAMES = ("ann/../bank/pin", "ann/./pin", "ann/two\nlines", "ann/" + "é" * 6000)


@pytest.mark.advisory("HCSEC-2026-05", "CVE-2026-3605")
@pytest.mark.parametrize("name", [*INVALID_NAMES, "ann/\ud800"], ids=range(5))
@pytest.mark.parametrize("route", ["sys/copy", "sys/move"])
async def test_a_subrequest_creates_no_name_that_a_direct_write_rejects(server, route, name):
    await server.call("update", "kv-v2/data/ann/note", {"data": {"a": "b"}})
    with pytest.raises(InvalidRequest):
        await server.call("update", f"kv-v2/data/{name}", {"data": {"a": "b"}})
    with pytest.raises(InvalidRequest, match="not a valid name"):
        await server.call("update", route, {"from": "kv-v2/ann/note", "to": f"kv-v2/{name}"})
    assert (await server.call("scan", "kv-v2/metadata/")).data["keys"] == ["ann/note"]


async def test_the_pipeline_itself_validates_subrequests(server, monkeypatch):
    monkeypatch.setattr(moves, "path_problem", lambda op, path: "")
    await server.call("update", "kv-v1/note", {"a": "b"})
    with pytest.raises(InvalidRequest, match="relative paths"):
        await server.call("update", "sys/copy", {"from": "kv-v1/note", "to": "kv-v1/a/../b"})


async def test_a_name_with_a_url_in_it_stays_valid(server):
    await server.call("update", "kv-v1/sites/https://example.com/.env", {"a": "b"})
    await server.call("update", "sys/move", {"from": "kv-v1/sites/https://example.com/.env", "to": "kv-v1/example"})
    assert (await server.call("list", "kv-v1/")).data["keys"] == ["example"]


@pytest.mark.parametrize("name", INVALID_NAMES, ids=range(4))
@pytest.mark.parametrize("mount", ["kv-v1/", "kv-v2/data/"])
async def test_a_stored_secret_with_an_invalid_name_can_be_found_and_renamed(server, monkeypatch, mount, name):
    point = mount.removesuffix("data/")
    with monkeypatch.context() as patch:  # as an earlier release did
        patch.setattr(resolution, "path_problem", lambda op, path: "")
        for path in (name, "bank/pin"):
            await server.call("update", mount + path, {"data": {"name": path[:20]}})
    assert (await server.call("read", "sys/search", {"invalid_names": True})).data["keys"] == [point + name]
    rename = {"from": point + name, "to": point + "ann/recovered"}
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/move", rename, await token_with(server, create=[f"{point}*"]))
    await server.call("update", "sys/move", rename)
    assert (await server.call("read", "sys/search")).data["keys"] == [point + "ann/recovered", point + "bank/pin"]


async def test_a_stored_name_with_a_dot_segment_can_be_read_and_deleted(server, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(resolution, "path_problem", lambda op, path: "")
        await server.policy("a/./b", "# x")
    assert (await server.call("read", "sys/policies/acl/a/./b")).data["policy"] == "# x"
    await server.call("delete", "sys/policies/acl/a/./b")
    with pytest.raises(NotFound):
        await server.call("read", "sys/policies/acl/a/./b")


TEAM = "{{identity.entity.metadata.team}}"


async def member_of(server, team, **rules):
    """Log in as a user whose entity has this value for ``TEAM``. See ``token_with`` for ``rules``."""
    await token_with(server, **rules)
    await server.call("update", "auth/userpass/users/ann", {"policies": "test"})
    auth = (await log_in(server)).auth
    await server.call("update", f"identity/entity/id/{auth['entity_id']}", {"metadata": {"team": team}})
    return auth["client_token"]


@pytest.mark.parametrize(
    ("rule", "team", "op", "path"),
    [
        (f"sys/policies/acl/{TEAM}", "+ ", "update", "sys/policies/acl/admin"),
        (f"sys/policies/acl/{TEAM}", "admin ", "update", "sys/policies/acl/admin"),
        (f"sys/policies/acl/{TEAM}", "admin/", "delete", "sys/policies/acl/admin"),
        (f"sys/policies/acl/{TEAM}-*", " ops", "update", "sys/policies/acl/ops-admin"),
        (f"sys/mounts/{TEAM}/*", "", "delete", "sys/mounts/kv-v2"),
        (f"sys/+/{TEAM}/*", "/", "delete", "sys/mounts/kv-v2"),
        (f"sys/+/{TEAM}", "*/", "delete", "sys/mounts/kv-v2"),
        ("sys/policies/acl/+ ", "", "update", "sys/policies/acl/admin"),
        ("sys/+/*/", "", "delete", "sys/mounts/kv-v2"),
    ],
)
async def test_normalizing_a_rule_adds_no_wildcard_and_changes_no_template_value(server, rule, team, op, path):
    token = await member_of(server, team, update_delete=[rule])
    with pytest.raises(PermissionDenied):
        await server.call(op, path, {"policy": "# replaced"}, token)


async def test_a_rule_with_a_template_applies_in_any_letter_case_and_with_its_own_trailing_slash(server):
    await server.call("update", "sys/mounts/Ops", {"type": "kv"})
    token = await member_of(server, "Ops", update=[f"sys/policies/acl/{TEAM}-*"], read=[f"sys/mounts/{TEAM}/"])
    await server.call("update", "sys/policies/acl/ops-app", {"policy": "# x"}, token)
    assert (await server.call("read", "sys/mounts/Ops/", token=token)).data["type"] == "kv"


async def test_a_deny_rule_with_a_template_applies_in_any_spelling(server):
    token = await member_of(server, "ops ", update=["sys/policies/acl/*"], deny=[f"sys/policies/acl/{TEAM}"])
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/policies/acl/ops", {"policy": "# x"}, token)


@pytest.mark.parametrize("namespace", ["", "team/"])
@pytest.mark.parametrize(("end", "capability"), [("", "read"), ("/", "list")])
async def test_a_list_filter_hides_a_name_that_is_denied_in_another_spelling(server, namespace, end, capability):
    await server.call("update", "sys/namespaces/team")
    for name in ("admin", "app"):
        await server.call("update", f"{namespace}sys/policies/acl/{name}", {"policy": "# x"})
    directory = f"{namespace}sys/policies/acl"
    await server.policy(
        "filtered",
        f"""
        path "{namespace}sys/policies/detailed/acl" {{
          capabilities = ["list"]
          list_scan_response_keys_filter_path = "{directory}/{{{{ .key }}}}{end}"
        }}
        path "{directory}/a*" {{ capabilities = ["{capability}"] }}
        path "{directory}/Admin{end}" {{ capabilities = ["deny"] }}
        """,
    )
    token = await server.token(["filtered"])
    listed = (await server.call("list", f"{namespace}sys/policies/detailed/acl", token=token)).data
    assert listed["keys"] == list(listed["key_info"]) == ["app"]


async def test_a_rate_limit_error_does_not_reveal_a_mount_by_normalizing_a_name(server):
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    await server.call("read", "auth/userpass/users/ANN")
    with pytest.raises(RateLimited, match="users/ANN"):
        await server.call("read", "auth/userpass/users/ANN", token="")


async def test_a_path_in_a_body_that_no_request_could_have_is_not_matched_against_routes(server, monkeypatch):
    path, matched = "auth/userpass/users/" + "a." * 20_000, []
    monkeypatch.setattr(type(server.tenant.router.get("auth/userpass/").engine), "match", matched.append)
    token = await server.token(["default"])
    assert (await server.call("update", "sys/capabilities-self", {"paths": [path]}, token)).data[path] == ["deny"]
    with pytest.raises(InvalidRequest, match="invalid lease"):
        await server.call("update", "sys/leases/lookup", {"lease_id": f"{path}/id"}, token)
    assert not matched


@pytest.mark.advisory("HCSEC-2026-56", "CVE-2026-93335")
@pytest.mark.parametrize("table", ["mounts", "auth", "audit"])
async def test_a_denied_mount_cannot_be_disabled_with_a_trailing_slash(server, table):
    settings = {"mounts": {"type": "kv"}, "auth": {"type": "userpass"}}
    device = {"type": "file", "options": {"file_path": "discard"}}
    await server.call("update", f"sys/{table}/kept", settings.get(table, device))
    token = await token_with(server, delete_sudo=["sys/*"], deny=[f"sys/{table}/kept"])
    with pytest.raises(PermissionDenied):
        await server.call("delete", f"sys/{table}/kept/", token=token)
    assert "kept/" in (await server.call("read", f"sys/{table}")).data


@pytest.mark.advisory("HCSEC-2026-58", "CVE-2026-128100")
@pytest.mark.parametrize("path", ["userpass/users", "ldap/users", "ldap/groups", "okta/users", "okta/groups"])
async def test_a_denied_user_or_group_cannot_be_changed_in_another_letter_case(server, path):
    kind = path.partition("/")[0]
    await server.call("update", f"sys/auth/own-{kind}", {"type": kind})
    path, settings = f"auth/own-{path}", {"password": "pw", "policies": "original"}
    await server.call("update", f"{path}/boss", settings)
    token = await token_with(server, create_update=["auth/*"], deny=[f"{path}/boss"])
    with pytest.raises(PermissionDenied):
        await server.call("update", f"{path}/Boss", settings | {"policies": "changed"}, token)
