"""Tests for the engine's configuration, including the requests of the Terraform provider."""

import asyncio
import json
from contextlib import suppress

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.framework.messages import Intent, Request
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.auth.google import SERVER, WEB
from caveau.tests.auth.google_iam import google_error
from caveau.tests.server.leaking import lock_down
from caveau.tests.support.problems import appears, clears

from .conftest import SERVICES


async def test_the_configuration_is_shown_without_the_private_key(server, cloud):
    config = (await server.call("read", "gcp/config")).data
    assert config.pop("custom_endpoint") == cloud.endpoints(*SERVICES)
    assert config == {
        "client_email": SERVER, "private_key_id": "first", "project_id": "lookup", "ttl": 0, "max_ttl": 0,
        "username_template": "", "service_account_email": "", "identity_token_audience": "", "identity_token_ttl": 0,
        "rotation_period": 0, "rotation_schedule": "", "rotation_window": 0, "disable_automated_rotation": False,
    }  # fmt: skip


async def test_placeholder_credentials_are_saved_but_cannot_be_used(server, cloud):
    await server.call("update", "gcp/config", {"credentials": '{"hello": "world"}'})
    assert "client_email" not in (await server.call("read", "gcp/config")).data
    for path, fields in (("gcp/config/rotate-root", {}), ("gcp/config", {"rotation_period": "24h"})):
        with pytest.raises(InvalidRequest, match="must be the JSON key of a service account"):
            await server.call("update", path, fields)


async def test_changing_an_endpoint_warns_about_the_stored_key(server, cloud):
    moved = await server.call("update", "gcp/config", {"custom_endpoint": {"iam": "http://127.0.0.1:1"}})
    assert moved.warnings == ["custom_endpoint has changed: requests there now use the stored credentials"]


async def test_root_key_rotation(server, cloud):
    new = (await server.call("update", "gcp/config/rotate-root")).data["private_key_id"]
    assert cloud.keys[SERVER].keys() == {"first", new}
    cloud.google.hide(new, 1000)
    server.clock.advance(61)
    await server.reap()
    await appears(server.core, "scheduled_job", "old root credentials")
    cloud.accept()
    server.clock.advance(61)
    await server.reap()
    await clears(server.core, "scheduled_job")
    assert [*cloud.keys[SERVER]] == [new]
    assert (await server.call("read", "gcp/config")).data["private_key_id"] == new


async def test_settings_without_effect_have_a_warning(server):
    response = await server.call("update", "gcp/config", {"identity_token_audience": "a"})
    assert "identity_token_audience has no effect" in response.warnings[0]


async def test_terraform_mount_lifecycle(server, cloud):
    """Create, read, update and destroy the mount, with the settings that Terraform sends for Vault Enterprise."""
    await server.call("update", "sys/mounts/tf", {"type": "gcp", "config": {"default_lease_ttl": "0s"}})
    with pytest.raises(NotFound):
        await server.call("read", "tf/config")
    schedule = {"rotation_schedule": "", "rotation_window": 0, "disable_automated_rotation": False}
    for period in (0, 3600):
        settings = {**schedule, "rotation_period": period, "credentials": cloud.credentials()}
        assert not (await server.call("update", "tf/config", settings)).warnings
        config = (await server.call("read", "tf/config")).data
        assert {name: config[name] for name in (*schedule, "rotation_period")} == schedule | {"rotation_period": period}
    await server.call("update", "tf/config", {"credentials": "", **schedule, "rotation_period": 0})
    assert "private_key_id" not in (await server.call("read", "tf/config")).data
    await server.call("delete", "sys/mounts/tf")


@pytest.mark.parametrize(("path", "settings"), [
    ("roleset/web", {"project": "shop"}),
    ("static-account/web", {"service_account_email": WEB}),
])  # fmt: skip
async def test_terraform_account_lifecycle(server, cloud, path, settings):
    """Terraform must see no changes after an apply. It resends all settings when one has changed."""
    resource = "//pubsub.googleapis.com/projects/shop/topics/orders"
    roles = ["roles/pubsub.publisher", "roles/pubsub.viewer"]
    settings |= {"secret_type": "access_token", "token_scopes": ["a"]}
    for order in (1, -1):  # the roles are a set, so their order varies
        text = f'resource "{resource}" {{\n  roles = {json.dumps(roles[::order])}\n}}\n'
        await server.call("update", f"gcp/{path}", {**settings, "bindings": text})
        account = (await server.call("read", f"gcp/{path}")).data
        assert {**account, "token_scopes": [*account["token_scopes"]]}.items() >= settings.items()
        assert account["bindings"] == {resource: roles}
    await server.call("update", f"gcp/{path}", {**settings, "token_scopes": ["b"], "bindings": text})
    assert (await server.call("read", f"gcp/{path}")).data == {**account, "token_scopes": ("b",)}
    await server.call("delete", f"gcp/{path}")
    with pytest.raises(NotFound):
        await server.call("read", f"gcp/{path}")


@pytest.mark.parametrize("email", [SERVER, WEB])
async def test_a_key_that_is_written_during_a_rotation_is_kept(server, cloud, caplog, email):
    new = (await server.call("update", "gcp/config/rotate-root")).data["private_key_id"]
    await server.call("update", "gcp/config", {"credentials": cloud.add_key(email, "manual")})
    server.clock.advance(61)
    await server.reap()
    assert (await server.call("read", "gcp/config")).data["private_key_id"] == "manual"
    assert cloud.keys[SERVER].keys() == ({"manual"} if email == SERVER else {"first", new})
    assert ("may still be valid" in caplog.text) == (email != SERVER)


async def test_a_key_that_somebody_else_creates_during_a_rejected_rotation_is_kept(server, cloud, monkeypatch):
    handle = cloud.google._handle_key

    def be_faster(method, *args):
        if method == "POST":
            handle(method, *args)
            raise google_error(400, "FAILED_PRECONDITION")
        return handle(method, *args)

    monkeypatch.setattr(cloud.google, "_handle_key", be_faster)
    with pytest.raises(InvalidRequest):
        await server.call("update", "gcp/config/rotate-root")
    await server.wait_for_intents()
    assert len(cloud.keys[SERVER]) == 2


async def test_the_cleanup_of_a_failed_rotation_keeps_the_key_of_the_next_one(server, cloud):
    new = (await server.call("update", "gcp/config/rotate-root")).data["private_key_id"]
    with suppress(InvalidRequest):
        engine = server.tenant.router["gcp/"].engine
        async with engine.system.intend("rotation", {"email": SERVER, "others": ["first"]}):
            raise InvalidRequest("no response")
    await asyncio.gather(*server.tenant.running_tasks("recover "))
    assert new in cloud.keys[SERVER]


async def test_the_cleanup_of_a_failed_rotation_keeps_a_key_that_is_not_stored_yet(server, cloud, monkeypatch):
    engine = server.tenant.router["gcp/"].engine
    store_pending, cleanups, is_done_or_blocked = engine.store_pending, [], asyncio.Event()

    class ObservedLock(asyncio.Lock):
        async def acquire(self):
            if self.locked():
                is_done_or_blocked.set()
            return await super().acquire()

    async def store_after_cleanup(*args):
        intent = Intent("rotation", {"email": SERVER, "others": ["first"]}, time=server.clock.time())
        request = Request("recover", "", PrefixView(server.tenant.store, server.tenant.router["gcp/"].prefix))
        cleanups.append(asyncio.create_task(engine.settle_rotation(request, intent)))
        cleanups[0].add_done_callback(lambda _: is_done_or_blocked.set())
        await is_done_or_blocked.wait()
        await store_pending(*args)

    monkeypatch.setattr(engine, "_rotation_lock", ObservedLock(), raising=False)
    monkeypatch.setattr(engine, "store_pending", store_after_cleanup)
    new = (await server.call("update", "gcp/config/rotate-root")).data["private_key_id"]
    await asyncio.gather(*cleanups, return_exceptions=True)
    assert new in cloud.keys[SERVER]


async def test_a_rotation_after_a_lockdown_replaces_the_pending_secret_too(server, cloud):
    await server.call("update", "gcp/config/rotate-root")
    await lock_down(server)
    with pytest.raises(InvalidRequest, match="previous rotation is pending"):
        await server.call("update", "gcp/config/rotate-root")
    server.clock.advance(61)
    await server.reap()
    new = (await server.call("update", "gcp/config/rotate-root")).data["private_key_id"]
    server.clock.advance(61)
    await server.reap()
    assert [*cloud.keys[SERVER]] == [new]
