"""Tests for rolesets, whose service account is replaced when the bindings change."""

import base64
import json

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.support.problems import appears, clears

from .conftest import BINDINGS, PROJECT, TOPIC, wait_for_recovery

TOKENS = {"project": "shop", "bindings": BINDINGS, "token_scopes": "https://www.googleapis.com/auth/cloud-platform"}
KEYS = {"project": "shop", "bindings": BINDINGS, "secret_type": "service_account_key"}


async def read_roleset(server, name="web"):
    return (await server.call("read", f"gcp/roleset/{name}")).data


async def test_a_roleset_has_an_account_with_its_roles(server, cloud):
    cloud.google.delay = 1  # like the real one, which is eventually consistent
    await server.call("update", "gcp/roleset/Web_1", TOKENS)
    (email,) = cloud.created
    member = f"serviceAccount:{email}"
    assert email == f"vaultweb-1-{int(server.clock.time())}@shop.iam.gserviceaccount.com"
    assert cloud.accounts[email]["displayName"] == "Service account for Vault secrets backend role set Web_1"
    assert cloud.members(PROJECT, "roles/viewer") == ["user:ada@example.com", member]
    assert cloud.members(TOPIC, "projects/shop/roles/reader") == [member]
    assert cloud.policies[PROJECT]["bindings"][1] == cloud.others[PROJECT][1], "with its condition"
    assert await read_roleset(server, "Web_1") == {
        "secret_type": "access_token", "project": "shop", "service_account_project": "shop",
        "service_account_email": email, "token_scopes": (TOKENS["token_scopes"],),
        "bindings": {
            "//cloudresourcemanager.googleapis.com/projects/shop": ["roles/viewer"],
            "projects/shop/topics/orders": ["roles/pubsub.publisher", "projects/shop/roles/reader"],
        },
    }  # fmt: skip
    for folder in ("gcp/rolesets", "gcp/roleset"):
        assert (await server.call("list", folder)).data == {"keys": ["Web_1"]}
    await server.call("delete", "gcp/roleset/Web_1")
    assert cloud.is_untouched()
    with pytest.raises(NotFound):
        await read_roleset(server, "Web_1")


async def test_new_bindings_lead_to_a_new_account(server, cloud):
    await server.call("update", "gcp/roleset/web", TOKENS)
    (old,) = cloud.created
    server.clock.advance(1)
    same = json.dumps({"resource": {  # in another form, and in base64
        "//cloudresourcemanager.googleapis.com/projects/shop": {"roles": ["roles/viewer"]},
        "projects/shop/topics/orders": [{"roles": ["projects/shop/roles/reader", "roles/pubsub.publisher"]}],
    }})  # fmt: skip
    encoded = base64.b64encode(same.encode()).decode()
    await server.call("update", "gcp/roleset/web", {"bindings": encoded, "token_scopes": ["a", "b"]})
    assert (await read_roleset(server))["service_account_email"] == old
    assert (await read_roleset(server))["token_scopes"] == ("a", "b")
    # write back what was read
    await server.call("update", "gcp/roleset/web", json.loads(json.dumps(await read_roleset(server))))
    assert (await read_roleset(server))["service_account_email"] == old
    less = 'resource "projects/shop/topics/orders" { roles = ["roles/pubsub.publisher"] }'
    await server.call("update", "gcp/roleset/web", {"bindings": less})
    (new,) = cloud.created
    assert old != new == (await read_roleset(server))["service_account_email"]
    assert cloud.policies[PROJECT]["bindings"] == cloud.others[PROJECT]
    assert cloud.members(TOPIC, "roles/pubsub.publisher") == [f"serviceAccount:{new}"]
    server.clock.advance(1)
    await server.call("update", "gcp/roleset/web/rotate")
    assert [*cloud.created] == [(await read_roleset(server))["service_account_email"]] != [new]


@pytest.mark.parametrize(("changes", "problem"), [
    ({"project": ""}, "project argument is required"),
    ({"project": "123456"}, "the id of a project, not its number"),
    ({"bindings": ""}, "bindings are required"),
    ({"token_scopes": ""}, "token_scopes must be provided"),
    ({"secret_type": "password"}, "unsupported secret_type"),
    ({"bindings": "{"}, "unable to parse bindings: line 1"),
    ({"bindings": 'resource "projects/shop" {}'}, "line 1: roles are missing"),
    ({"bindings": 'resource "projects/shop" { roles = ["viewer"] }'}, "'viewer' is not a role"),
    ({"bindings": 'topic "projects/shop" { roles = ["roles/viewer"] }'}, "expected a resource block, not 'topic'"),
    ({"bindings": 'resource "https://example.com/projects/shop" { roles = ["roles/viewer"] }'}, "invalid resource"),
    ({"bindings": 'resource "projects/gone" { roles = ["roles/viewer"] }'}, "403: PERMISSION_DENIED"),
    ({"bindings": 'resource "projects/shop/topics/gone" { roles = ["roles/viewer"] }'}, "404: NOT_FOUND"),
    ({"bindings": 'resource "projects/shop" { roles = ["roles/bad+"] }'}, "is not a role"),
    ({"project": "forbidden"}, "403: PERMISSION_DENIED: Permission 'iam.serviceAccounts.create' denied"),
])  # fmt: skip
async def test_a_roleset_that_cannot_be_created_leaves_nothing(server, cloud, changes, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", "gcp/roleset/web", TOKENS | changes)
    await wait_for_recovery(server)
    assert cloud.is_untouched()
    with pytest.raises(NotFound):
        await read_roleset(server)


async def test_immutable_fields(server, cloud):
    await server.call("update", "gcp/roleset/web", KEYS)
    for changes, problem in (
        ({"secret_type": "access_token"}, "cannot change secret_type"),
        ({"project": "other"}, "cannot change project"),
        ({"token_scopes": ""}, "cannot provide empty token_scopes"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", "gcp/roleset/web", changes)
    response = await server.call("update", "gcp/roleset/web", {"token_scopes": "a"})
    assert "token_scopes have no effect" in response.warnings[0]


async def test_the_old_account_is_removed_later_if_google_refuses_it_now(server, cloud, monkeypatch):
    await server.call("update", "gcp/roleset/web", TOKENS)
    (email,) = cloud.created
    cloud.google.locked = {email}
    response = await server.call("delete", "gcp/roleset/web")
    assert "could not be removed yet" in response.warnings[0]
    with pytest.raises(NotFound):
        await read_roleset(server)
    cloud.google.locked = set()
    await wait_for_recovery(server)
    assert cloud.is_untouched()


async def test_an_account_that_google_does_not_show_yet_is_removed_later(server, cloud):
    await server.call("update", "gcp/roleset/web", TOKENS)
    (email,) = cloud.created
    cloud.google.hide(email, 1)
    await server.call("delete", "gcp/roleset/web")
    assert cloud.created == [email]
    cloud.google.locked = {email}
    server.clock.advance(181)
    await server.reap()
    await appears(server.core, "scheduled_job", "failed to clean up")
    cloud.google.locked = set()
    server.clock.advance(181)
    await server.reap()
    await clears(server.core, "scheduled_job")
    assert cloud.is_untouched()


async def test_names_of_accounts_follow_a_template(server, cloud):
    template = "caveau-{{.RoleName | truncate 8}}-{{random 8 | lowercase}}"
    await server.call("update", "gcp/config", {"username_template": template})
    await server.call("update", "gcp/roleset/web", TOKENS)
    assert cloud.accounts[(await read_roleset(server))["service_account_email"]]["email"].startswith("caveau-web-")
    with pytest.raises(InvalidRequest, match="a service account ID must have 6 to 30"):
        await server.call("update", "gcp/config", {"username_template": "{{.RoleName | uppercase}}"})


async def test_existing_account_with_the_same_name_is_kept(server, cloud):
    email = f"vaultweb-{int(server.clock.time())}@shop.iam.gserviceaccount.com"
    cloud.add_account(email)
    with pytest.raises(InvalidRequest, match="ALREADY_EXISTS"):
        await server.call("update", "gcp/roleset/web", TOKENS)
    await wait_for_recovery(server)
    assert cloud.created == [email]
