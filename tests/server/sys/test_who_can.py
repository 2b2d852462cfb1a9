"""``sys/internal/acl/who-can`` reports who can access a secret, however they get their policies."""

import pytest
from caveau.common.errors import InvalidRequest


@pytest.fixture
async def people(server):
    await server.policy("reads", 'path "kv-v2/data/app" { capabilities = ["read"] }')
    await server.policy("writes", 'path "kv-v2/data/*" { capabilities = ["update"] }')
    for type_ in ("userpass", "github", "approle"):
        await server.call("update", f"sys/auth/{type_}", {"type": type_})
    await server.call("update", "auth/userpass/users/ann", {"password": "x", "token_policies": "reads"})
    await server.call("update", "auth/userpass/users/bob", {"password": "x", "token_policies": "writes"})
    await server.call("update", "auth/approle/role/web", {"token_policies": ["Reads"]})
    await server.call("update", "auth/github/map/teams/dev", {"value": "reads,writes"})
    await server.call("update", "identity/entity/name/eve")
    id_ = (await server.call("read", "identity/entity/name/eve")).data["id"]
    await server.call("update", "identity/group", {"name": "ops", "policies": ["reads"], "member_entity_ids": [id_]})


async def who_can(server, path: str, operation: str = "read") -> set[tuple[str, str]]:
    response = await server.call("read", "sys/internal/acl/who-can", {"path": path, "operation": operation})
    return {(holder["kind"], holder["name"]) for holder in response.data["holders"] if holder["policies"] != ["root"]}


async def test_roles_users_teams_entities_and_tokens(server, people):
    token = (await server.call("update", "auth/token/create", {"policies": ["reads"]})).auth["accessor"]
    await server.call("update", "auth/userpass/login/ann", {"password": "x"}, token="")
    expected = {
        ("auth/userpass/users", "ann"), ("auth/approle/role", "web"), ("auth/github/map/teams", "dev"),
        ("entity", "eve"), ("token", token),
    }  # fmt: skip
    assert await who_can(server, "kv-v2/data/app") == expected
    assert await who_can(server, "kv-v2/app") == expected  # as in "kv get"
    assert await who_can(server, "kv-v2/app", "update") == {
        ("auth/userpass/users", "bob")
    }  # the rule in reads is more specific
    assert await who_can(server, "kv-v2/app", "list") == set()


async def test_who_has_a_policy(server, people):
    token = (await server.call("update", "auth/token/create", {"policies": ["reads"]})).auth["accessor"]
    response = await server.call("read", "sys/internal/acl/who-can", {"policy": "Reads"})
    assert [(holder["kind"], holder["name"]) for holder in response.data["holders"]] == [
        ("entity", "eve"), ("group", "ops"), ("auth/approle/role", "web"), ("auth/github/map/teams", "dev"),
        ("auth/userpass/users", "ann"), ("token", token),
    ]  # fmt: skip
    await server.policy("helpdesk", 'path "sys/internal/acl/who-can" { capabilities = ["read", "sudo"] }')
    helpdesk = await server.token(["helpdesk"])
    response = await server.call("read", "sys/internal/acl/who-can", {"policy": "reads"}, helpdesk)
    assert response.data["holders"] == []
    assert response.warnings == ["6 more have this policy, but you do not have permission to list them."]


async def test_templates_use_the_values_of_users_who_have_logged_in(server, people):
    accessor = (await server.call("read", "sys/auth/userpass")).data["accessor"]
    team = f"{{{{identity.entity.aliases.{accessor}.custom_metadata.team}}}}"
    await server.policy("teams", f'path "kv-v2/data/{team}/*" {{ capabilities = ["read"] }}')
    for name, metadata in (("kim", "shop/web"), ("lou", "+"), ("max", "x")):
        user = {"password": "x", "token_policies": "teams", "alias_metadata": {"team": metadata}}
        await server.call("update", f"auth/userpass/users/{name}", user)
        await server.call("update", f"auth/userpass/login/{name}", {"password": "x"}, token="")
    assert await who_can(server, "kv-v2/data/shop/web/a") == {("auth/userpass/users", "kim")}
    response = await server.call("read", "sys/internal/acl/who-can", {"path": "kv-v2/data/shop/web/a"})
    [warning] = response.warnings
    assert warning.startswith('Not auth/userpass/users lou: the rule "kv-v2/data/')


async def test_tokens_of_parents_reach_a_namespace(server, people):
    await server.call("update", "sys/namespaces/team")
    await server.policy("above", 'path "team/kv/*" { capabilities = ["read"] }')
    await server.call("update", "auth/userpass/users/kim", {"password": "x", "token_policies": "above"})
    await server.call("update", "sys/mounts/kv", {"type": "kv"}, namespace="team/")
    assert await who_can(server, "team/kv/app") == {("auth/userpass/users", "kim")}


async def test_an_invalid_operation_is_rejected(server):
    with pytest.raises(InvalidRequest, match="operation must be one of"):
        await who_can(server, "kv-v2/app", "see")


async def test_holders_that_the_caller_cannot_list_are_hidden(server, people):
    await server.policy(
        "helpdesk",
        """
        path "sys/internal/acl/who-can" { capabilities = ["read", "sudo"] }
        path "auth/userpass/users/" { capabilities = ["list"] }
        """,
    )
    helpdesk = await server.token(["helpdesk"])
    response = await server.call("read", "sys/internal/acl/who-can", {"path": "kv-v2/data/app"}, helpdesk)
    assert [holder["name"] for holder in response.data["holders"]] == ["ann"]
    assert response.warnings == [
        "4 more can do this, but you do not have permission to list them."
    ]  # web, dev, eve and the root token


async def test_names_that_a_filter_hides_in_lists_are_hidden_here_too(server, people):
    await server.policy(
        "helpdesk",
        """
        path "sys/internal/acl/who-can" { capabilities = ["read", "sudo"] }
        path "auth/userpass/users/" {
          capabilities = ["list"]
          list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
        }
        path "auth/userpass/users/bob" { capabilities = ["read"] }
        """,
    )
    helpdesk = await server.token(["helpdesk"])
    assert (await server.call("list", "auth/userpass/users", token=helpdesk)).data["keys"] == ["bob"]
    names = [
        holder["name"]
        for path, operation in (("kv-v2/data/app", "read"), ("kv-v2/data/x", "update"))
        for holder in (
            await server.call("read", "sys/internal/acl/who-can", {"path": path, "operation": operation}, helpdesk)
        ).data["holders"]
    ]
    assert names == ["bob"]


async def log_in_and_out(server, role):
    """Log in with an AppRole, revoke the token, and return the ID of the entity."""
    path = f"auth/approle/role/{role}"
    body = (await server.call("read", f"{path}/role-id")).data | (await server.call("update", f"{path}/secret-id")).data
    auth = (await server.call("update", "auth/approle/login", body, "")).auth
    await server.call("update", "auth/token/revoke-self", token=auth["client_token"])
    return auth["entity_id"]


async def test_a_templated_role_is_listed_or_named_in_a_warning(server, people):
    async def warnings(path, token=None):
        return " ".join((await server.call("read", "sys/internal/acl/who-can", {"path": path}, token)).warnings)

    metadata = f"identity.entity.aliases.{(await server.call('read', 'sys/auth/approle')).data['accessor']}.metadata"
    rules = [f"apps/{{{{{metadata}.role_name}}}}", f"sites/{{{{{metadata}.site}}}}/db"]
    await server.policy(
        "service", "".join(f'path "kv-v2/data/{rule}" {{ capabilities = ["read"] }}\n' for rule in rules)
    )
    await server.call("update", "auth/approle/role/gitea", {"token_policies": "service"})
    assert "auth/approle/role/gitea with the policy service" in await warnings("kv-v2/apps/gitea")
    await log_in_and_out(server, "gitea")
    assert await who_can(server, "kv-v2/apps/gitea") == {("auth/approle/role", "gitea")}
    for path in ("apps/wiki", "bank", "sites/home/wifi"):
        assert (await who_can(server, f"kv-v2/{path}"), await warnings(f"kv-v2/{path}")) == (set(), "")
    await server.policy("helpdesk", 'path "sys/internal/acl/who-can" { capabilities = ["read", "sudo"] }')
    # Each secret ID can name another site. The caller may not list roles, so the warning names none.
    assert (await warnings("kv-v2/sites/home/db", await server.token(["helpdesk"]))).endswith("only at login.")


async def test_the_secrets_of_an_entity_include_those_of_its_approle_or_have_a_warning(server, people):
    await server.call("update", "kv-v2/data/app", {"data": {"a": "b"}})
    await server.call("update", "auth/approle/role/another")
    query = {"readable_by": await log_in_and_out(server, "web")}
    response = await server.call("read", "sys/search", query)
    assert (response.data["keys"], list(response.warnings)) == (["kv-v2/app"], [])
    accessor = (await server.call("read", "sys/auth/github")).data["accessor"]
    alias = {"name": "web", "mount_accessor": accessor, "canonical_id": query["readable_by"]}
    await server.call("update", "identity/entity-alias", alias)
    await server.call("delete", "auth/approle/role/web")
    (warning,) = (await server.call("read", "sys/search", query)).warnings
    assert "may be incomplete: logins at auth/approle/, auth/github/" in warning


@pytest.mark.parametrize("condition", ['min_wrapping_ttl = "30s"', 'required_parameters = ["version"]'])
async def test_wrapping_and_parameters_keep_nobody_out(server, people, condition):
    await server.call("update", "kv-v2/data/app", {"data": {"a": "b"}})
    for capability, can_read in (("read", True), ("update", False)):
        await server.policy("reads", f'path "kv-v2/data/app" {{ capabilities = ["{capability}"] {condition} }}')
        assert (("entity", "eve") in await who_can(server, "kv-v2/app")) == can_read
        eve = (await server.call("read", "identity/entity/name/eve")).data["id"]
        assert bool((await server.call("read", "sys/search", {"readable_by": eve})).data["keys"]) == can_read
