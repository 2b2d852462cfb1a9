"""Tests for static roles, which rotate an application's secret on request or on schedule."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.auth.microsoft_graph import error
from caveau.tests.server.leaking import lock_down
from caveau.tests.server.overhttp import serving
from caveau.tests.server.subscribing import subscribed
from caveau.tests.support.problems import appears, clears

MONTH = 30 * 86400


@pytest.fixture
def shop(mount):
    """An existing application."""
    return mount.microsoft.directory.add_application("shop")


async def test_an_application_always_has_a_secret_that_works(mount, shop):
    await mount(
        "update", "static-roles/Shop", application_object_id=shop["id"], rotation_period="30d", metadata={"a": "b"}
    )
    first = await mount("read", "static-creds/shop", metadata="c=d")
    assert first["metadata"] == {"a": "b", "c": "d"}
    assert first["client_id"] == shop["appId"]
    seen = {first["secret_id"]}
    for _ in range(50):
        mount.server.clock.advance(MONTH / 20 + 7)
        await mount.server.reap()
        creds = await mount("read", "static-creds/shop")
        assert mount.works(creds)
        assert len(shop["passwordCredentials"]) == 2
        seen.add(creds["secret_id"])
    assert len(seen) == 3


async def test_both_secrets_are_valid_for_a_while(mount, shop):
    await mount("update", "static-roles/shop", application_object_id=shop["id"], ttl=MONTH, rotation_grace_period="1h")
    first = await mount("read", "static-creds/shop")
    async with serving(mount.server) as client, subscribed(client, "azure/rotate") as subscriber:
        mount.server.clock.advance(MONTH - 1800)
        await mount.server.reap()
        assert await subscriber.types(1) == ["azure/rotate"]
    second = await mount("read", "static-creds/shop")
    assert first["secret_id"] != second["secret_id"]
    assert mount.works(first)
    assert mount.works(second)
    mount.server.clock.advance(1801)
    await mount.server.reap()
    assert not mount.works(first)
    assert mount.works(second)


async def test_rotation_on_request(mount, shop):
    await mount("update", "static-roles/shop", application_object_id=shop["id"], seamless_rotation=False)
    first = await mount("read", "static-creds/shop")
    await mount("update", "rotate-role/shop")
    second = await mount("read", "static-creds/shop")
    assert [mount.works(creds) for creds in (first, second)] == [False, True]
    assert len(shop["passwordCredentials"]) == 1
    await mount("delete", "static-roles/shop")
    assert not shop["passwordCredentials"]
    with pytest.raises(NotFound):
        await mount("read", "static-creds/shop")
    with pytest.raises(InvalidRequest, match="no static role 'shop'"):
        await mount("update", "rotate-role/shop")


async def test_terraform_creates_reads_changes_and_imports_a_role(mount, shop):
    await mount("update", "static-roles/shop", {
        "application_object_id": shop["id"], "ttl": 31536000, "metadata": {"hello": "world"},
    })  # fmt: skip
    role = await mount("read", "static-roles/shop")
    assert (role["application_object_id"], role["ttl"], role["metadata"]) == (
        shop["id"],
        31536000,
        {"hello": "world"},
    )
    secret = (await mount("read", "static-creds/shop"))["secret_id"]
    changed = {"application_object_id": shop["id"], "ttl": 63072000, "metadata": {"hello": "world", "team": "eco"}}
    await mount("update", "static-roles/shop", changed)
    role = await mount("read", "static-roles/shop")
    assert (role["ttl"], role["metadata"]) == (63072000, changed["metadata"])
    assert (await mount("read", "static-creds/shop"))["secret_id"] == secret
    assert (await mount("list", "static-roles"))["keys"] == ["shop"]


async def test_importing_a_secret(mount, shop):
    old = mount.microsoft.directory.add_secret(shop, {"displayName": "by hand"}, "by-hand")
    settings = {"application_object_id": shop["id"], "secret_id": old["keyId"], "seamless_rotation": False}
    kept = {**settings, "client_secret": "by-hand\n"}
    await mount("update", "static-roles/all", kept)
    creds = await mount("read", "static-creds/all")
    assert (creds["secret_id"], creds["client_secret"]) == (old["keyId"], "by-hand")
    await mount("update", "rotate-role/all")
    await mount("update", "static-roles/all", {**kept, "metadata": {"a": "b"}})  # as Terraform does
    new = await mount("read", "static-creds/all")
    assert mount.works(new)
    assert new["secret_id"] != old["keyId"]
    settings["secret_id"] = new["secret_id"]
    await mount("update", "static-roles/id/import", {**settings, "skip_import_rotation": True})
    with pytest.raises(InvalidRequest, match="rotate the role once before token generation"):
        await mount("read", "static-creds/id")
    await mount("update", "static-roles/new/import", settings)
    assert mount.works(await mount("read", "static-creds/new"))
    assert len(shop["passwordCredentials"]) == 1
    for wrong, problem in (({"secret_id": "x"}, "has no secret with the id 'x'"), ({"secret_id": ""}, "secret_id")):
        with pytest.raises(InvalidRequest, match=problem):
            await mount("update", "static-roles/x/import", {**settings, **wrong})


async def test_a_token_instead_of_the_secret(mount, shop):
    await mount("update", "static-roles/shop", application_object_id=shop["id"], defer_initial_creds=True)
    scope = {"scope": "https://graph.microsoft.com/.default"}
    with pytest.raises(InvalidRequest, match="rotate the role once before token generation"):
        await mount("update", "static-creds/shop/token", scope)
    mount.microsoft.directory.delay = 1
    await mount("read", "static-creds/shop")
    with pytest.raises(InvalidRequest, match="AADSTS7000215"):  # Terraform tries again if it reads this
        await mount("update", "static-creds/shop/token", scope)
    token = await mount("update", "static-creds/shop/token", scope)
    assert token == {
        "access_token": "for https://graph.microsoft.com/.default", "expires_in": 3599, "ext_expires_in": 3599,
        "token_type": "Bearer",
    }  # fmt: skip


async def test_changing_the_application(mount, shop):
    pay = mount.microsoft.directory.add_application("pay")
    await mount("update", "static-roles/x", application_object_id=shop["id"])
    await mount("update", "static-roles/x", application_object_id=pay["id"])
    assert mount.works(creds := await mount("read", "static-creds/x"))
    assert creds["client_id"] == pay["appId"]
    assert not shop["passwordCredentials"]


async def test_an_old_secret_is_removed_later_if_azure_refuses_that_now(mount, shop):
    await mount("update", "static-roles/x", application_object_id=shop["id"], seamless_rotation=False)

    def deny(step):
        if "removePassword" in step:
            raise error(403, "Authorization_RequestDenied")

    mount.microsoft.meddle = deny
    with pytest.raises(InvalidRequest, match="403"):
        await mount("update", "rotate-role/x")
    assert len(shop["passwordCredentials"]) == 2
    mount.server.clock.advance(61)
    await mount.server.reap()
    await appears(mount.server.core, "scheduled_job", "static role x")
    mount.microsoft.meddle = lambda _: None
    mount.server.clock.advance(61)
    await mount.server.reap()
    await clears(mount.server.core, "scheduled_job")
    assert len(shop["passwordCredentials"]) == 1
    assert mount.works(await mount("read", "static-creds/x"))


@pytest.mark.parametrize(("settings", "problem"), [
    ({}, "missing required field 'application_object_id'"),
    ({"application_object_id": "x", "ttl": 60}, "1 hour or more"),
    ({"application_object_id": "x", "ttl": "5h", "rotation_grace_period": "3h"}, "must not exceed"),
])  # fmt: skip
async def test_invalid_settings_are_rejected(mount, settings, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await mount("update", "static-roles/x", settings)


async def test_a_shorter_period_applies_to_the_current_and_the_next_secret(mount, shop):
    await mount("update", "static-roles/shop", application_object_id=shop["id"])
    current = await mount("read", "static-creds/shop")
    await mount("update", "static-roles/shop", rotation_period="24h")
    assert (await mount("read", "static-creds/shop"))["secret_id"] == current["secret_id"]
    for _ in range(2):
        assert mount.works(current)
        mount.server.clock.advance(86400 - 100)
        await mount.server.reap()
        mount.server.clock.advance(101)
        await mount.server.reap()
        assert not mount.works(current)
        current = await mount("read", "static-creds/shop")
    assert mount.works(current)
    assert len(shop["passwordCredentials"]) == 2


async def test_a_shorter_period_warns_without_seamless_rotation(mount, shop):
    await mount("update", "static-roles/shop", application_object_id=shop["id"], seamless_rotation=False)
    path, advice = "azure/static-roles/shop", {"X-Caveau-Advice": "true"}
    assert not (await mount.server.call("update", path, {"rotation_period": "48h"})).warnings  # so the status stays 204
    response = await mount.server.call("update", path, {"rotation_period": "24h"}, headers=advice)
    assert "rotate-role/shop" in response.warnings[0]


@pytest.mark.parametrize("is_requested", [False, True])
async def test_the_next_secret_from_before_a_lockdown_does_not_become_current(mount, shop, is_requested):
    await mount("update", "static-roles/shop", application_object_id=shop["id"], ttl=MONTH, rotation_grace_period="1h")
    leaked = {secret["keyId"] for secret in shop["passwordCredentials"]}
    await lock_down(mount.server)
    if is_requested:
        await mount("update", "rotate-role/shop")
    for seconds in (MONTH - 1800, 1801):
        mount.server.clock.advance(seconds)
        await mount.server.reap()
        creds = await mount("read", "static-creds/shop")
        assert mount.works(creds)
        assert creds["secret_id"] not in leaked
    assert not leaked & {secret["keyId"] for secret in shop["passwordCredentials"]}
