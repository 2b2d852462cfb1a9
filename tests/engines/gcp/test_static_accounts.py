"""Tests for static and impersonated accounts, which use existing service accounts."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.auth.google import WEB

from .conftest import BINDINGS, PROJECT, TOPIC

ACCOUNT = {"service_account_email": WEB, "token_scopes": "a,b", "bindings": BINDINGS}
MEMBER = f"serviceAccount:{WEB}"


async def read_account(server, path="static-account/web"):
    return (await server.call("read", f"gcp/{path}")).data


async def test_static_account_loses_only_the_roles_granted_by_the_engine(server, cloud):
    cloud.policies[PROJECT]["bindings"][0]["members"].append(MEMBER)  # granted outside of Caveau
    await server.call("update", "gcp/static-account/web", ACCOUNT)
    assert await read_account(server) == {
        "secret_type": "access_token", "service_account_email": WEB, "service_account_project": "shop",
        "token_scopes": ("a", "b"),
        "bindings": {
            "//cloudresourcemanager.googleapis.com/projects/shop": ["roles/viewer"],
            "projects/shop/topics/orders": ["roles/pubsub.publisher", "projects/shop/roles/reader"],
        },
    }  # fmt: skip
    assert (await server.call("list", "gcp/static-accounts")).data == {"keys": ["web"]}
    (key,) = cloud.keys[WEB]
    assert (await server.call("read", "gcp/static-account/web/token")).data["token"] == f"ya29.{key}"
    new = 'resource "projects/shop/topics/orders" { roles = ["roles/pubsub.publisher", "roles/pubsub.viewer"] }'
    await server.call("update", "gcp/static-account/web", {"bindings": new})
    assert {binding["role"] for binding in cloud.policies[TOPIC]["bindings"] if MEMBER in binding["members"]} == {
        "roles/pubsub.publisher", "roles/pubsub.viewer",
    }  # fmt: skip
    await server.call("update", "gcp/static-account/web", {"bindings": "", "token_scopes": ["c"]})  # as Terraform
    assert "bindings" not in await read_account(server)
    assert [*cloud.keys[WEB]] == [key]
    await server.call("delete", "gcp/static-account/web")
    assert cloud.members(PROJECT, "roles/viewer") == ["user:ada@example.com", MEMBER]
    assert cloud.policies[TOPIC]["bindings"] == cloud.others[TOPIC]
    assert WEB in cloud.accounts
    assert not cloud.keys[WEB]
    with pytest.raises(NotFound):
        await read_account(server)


async def test_invalid_static_accounts_are_rejected(server, cloud):
    for changes, problem in (
        ({"service_account_email": ""}, "email is required"),
        ({"service_account_email": "gone@shop.iam.gserviceaccount.com"}, "should exist"),
        ({"token_scopes": ""}, "non-empty token_scopes must be provided"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", "gcp/static-account/web", ACCOUNT | changes)
    await server.call("update", "gcp/static-account/web", ACCOUNT)
    for changes, problem in (
        ({"service_account_email": "x@shop.iam.gserviceaccount.com"}, "cannot update email"),
        ({"secret_type": "service_account_key"}, "cannot update secret_type"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", "gcp/static-account/web", changes)


async def test_impersonated_accounts_need_no_keys(server, cloud):
    path = "gcp/impersonated-account/web"
    with pytest.raises(InvalidRequest, match="non-empty token_scopes"):
        await server.call("update", path, {"service_account_email": WEB})
    await server.call("update", path, {"service_account_email": WEB, "token_scopes": "a", "ttl": "30m"})
    assert await read_account(server, "impersonated-account/web") == {
        "service_account_email": WEB, "service_account_project": "shop", "token_scopes": ("a",), "ttl": 1800,
    }  # fmt: skip
    with pytest.raises(InvalidRequest, match=r"iam\.serviceAccounts\.getAccessToken"):
        await server.call("read", f"{path}/token")
    cloud.may_impersonate.add(WEB)
    result = (await server.call("read", f"{path}/token")).data
    assert result["token"] == f"ya29.{WEB}"
    assert 1790 < result["token_ttl"] <= 1801
    await server.call("update", "gcp/config", {"ttl": "24h", "max_ttl": "10m"})
    result = await server.call("read", f"{path}/token")
    assert 590 < result.data["token_ttl"] <= 601
    assert "600 seconds only" in result.warnings[0]
    await server.call("update", "gcp/config", {"max_ttl": 0})
    await server.call("update", "sys/mounts/gcp/tune", {"max_lease_ttl": "5m"})
    assert 290 < (await server.call("read", f"{path}/token")).data["token_ttl"] <= 301
    await server.call("update", "sys/mounts/gcp/tune", {"max_lease_ttl": 0})
    await server.call("update", path, {"ttl": 0})
    assert (await server.call("read", f"{path}/token")).data["token_ttl"] > 3590  # Google would reject a day
    assert not cloud.keys[WEB]
    assert (await server.call("list", "gcp/impersonated-accounts")).data == {"keys": ["web"]}
    await server.call("delete", path)
    with pytest.raises(InvalidRequest, match="does not exist"):
        await server.call("read", f"{path}/token")


@pytest.mark.parametrize("order", ["ab", "ba"])
async def test_a_role_stays_until_the_last_static_account_that_lists_it_is_deleted(server, cloud, order):
    for name in "ab":
        await server.call("update", f"gcp/static-account/{name}", ACCOUNT)
    await server.call("delete", f"gcp/static-account/{order[0]}")
    assert MEMBER in cloud.members(PROJECT, "roles/viewer")
    await server.call("delete", f"gcp/static-account/{order[1]}")
    assert cloud.is_untouched()
