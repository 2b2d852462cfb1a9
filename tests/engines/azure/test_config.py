"""Tests for the Azure connection settings and root credential rotation."""

import pytest
from caveau.clouds import azure_hosts
from caveau.common.clock import parse_rfc3339
from caveau.common.errors import InvalidRequest
from caveau.tests.auth.microsoft import CLIENT, TENANT
from caveau.tests.auth.microsoft_graph import error
from caveau.tests.server.leaking import lock_down
from caveau.tests.support.problems import appears, clears


async def test_the_configuration_is_shown_without_the_secret(mount):
    config = await mount("read", "config")
    assert (config["tenant_id"], config["client_id"], config["root_password_ttl"]) == (TENANT, CLIENT, 4380 * 3600)
    assert "client_secret" not in config
    await mount("delete", "config")
    config = await mount("read", "config")  # as in Vault: clients expect a response
    assert (config["tenant_id"], config["client_id"], config["root_password_ttl"]) == ("", "", 0)
    with pytest.raises(InvalidRequest, match="tenant_id is required"):
        await mount.role()
    response = await mount.server.call("update", "azure/config", {"root_password_ttl": 0})  # as in an export
    assert "tenant_id is required" in response.warnings[0]


@pytest.mark.parametrize(("settings", "problem"), [
    ({"environment": "AzureCityKity"}, "environment must be"),
    ({"identity_token_audience": "x"}, "only one of 'client_secret' or 'identity_token_audience'"),
    ({"rotation_period": 60, "rotation_schedule": "0 3 * * *"}, "mutually exclusive"),
])  # fmt: skip
async def test_invalid_settings_are_rejected(mount, settings, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await mount("update", "config", settings)


async def test_changing_an_endpoint_warns_about_the_stored_secret(mount):
    url = f"{mount.microsoft.address}/other"
    moved = await mount.server.call("update", "azure/config", {"login_endpoint": url})
    assert moved.warnings == ["login_endpoint has changed: requests there now use the stored client_secret"]


async def test_terraform_mount_lifecycle(mount):
    """Create, read and update the mount, with the fields that Terraform always sends."""
    call, schedule = mount.server.call, {"rotation_schedule": "", "rotation_window": 0, "rotation_period": 0}
    await call("update", "sys/mounts/tf", {"type": "azure", "config": {"default_lease_ttl": "", "max_lease_ttl": ""}})
    settings = {"tenant_id": TENANT, "subscription_id": "s", "client_id": CLIENT, "environment": "AzurePublicCloud"}
    extra = {"identity_token_audience": "", "identity_token_ttl": 0, "disable_automated_rotation": False, **schedule}
    assert not (await call("update", "tf/config", {**settings, **extra, "client_secret": "x"})).warnings
    config = (await call("read", "tf/config")).data
    assert {name: config[name] for name in (*settings, *extra)} == {**settings, **extra}
    await call("update", "tf/config", {"client_secret": "y"})
    assert (await call("read", "tf/config")).data == config
    await call("delete", "sys/mounts/tf")


async def test_identity_token_settings_have_no_effect(mount):
    response = await mount.server.call(
        "update", "azure/config", {"client_secret": "", "identity_token_audience": "x", "identity_token_ttl": "2h"}
    )
    assert "has no effect" in response.warnings[0]


async def test_the_managed_identity_of_the_server_is_enough(mount, monkeypatch):
    monkeypatch.setattr(azure_hosts, "MICROSOFT_URLS", {mount.microsoft.address})
    monkeypatch.setenv("AZURE_POD_IDENTITY_AUTHORITY_HOST", mount.microsoft.address)
    await mount.configure(client_id="", client_secret="")
    await mount.role()
    assert mount.works(await mount("read", "creds/web"))


async def finish_rotation(mount):
    """Advance the clock so that a pending root rotation can complete."""
    mount.server.clock.advance(61)
    await mount.server.reap()


async def test_the_secret_is_replaced_as_soon_as_azure_accepts_the_new_one(mount):
    mount.microsoft.directory.delay = 1
    await mount("update", "config", root_password_ttl=0)
    await mount("update", "rotate-root")
    assert len(mount.microsoft.secrets) == 2
    with pytest.raises(InvalidRequest, match="the previous rotation is pending"):
        await mount("update", "rotate-root")
    await finish_rotation(mount)
    assert len(mount.microsoft.secrets) == 2  # Azure does not accept it yet
    await appears(mount.server.core, "scheduled_job", "old root credentials")
    await finish_rotation(mount)
    await clears(mount.server.core, "scheduled_job")
    assert mount.microsoft.secrets[0].startswith("vault-")
    assert len(mount.microsoft.secrets) == 1
    expires_at = parse_rfc3339((await mount("read", "config"))["root_password_expiration_date"])
    assert expires_at > mount.server.clock.time() + 180 * 86400
    mount.microsoft.directory.delay = 0
    await mount.role()


async def test_old_secret_is_kept_if_its_prefix_is_ambiguous(mount):
    application = mount.microsoft.application_of_server
    mount.microsoft.directory.add_secret(application, {"displayName": "other"}, "s3called")
    response = await mount.server.call("update", "azure/rotate-root")
    assert "The old secret stays valid" in response.warnings[0]
    await finish_rotation(mount)
    assert len(mount.microsoft.secrets) == 3
    await mount("update", "rotate-root")  # from now on, its id is known
    await finish_rotation(mount)
    assert len(mount.microsoft.secrets) == 3


async def test_root_secret_is_rotated_on_schedule(mount):
    await mount("update", "config", rotation_period="30d")
    await mount("update", "config", disable_automated_rotation=True)
    mount.server.clock.advance(31 * 86400)
    await mount.server.reap()
    assert mount.microsoft.secrets == ["s3cret"]
    await mount("update", "config", disable_automated_rotation=False)
    mount.server.clock.advance(31 * 86400)

    def deny(step):
        raise error(403, "Authorization_RequestDenied")

    mount.microsoft.meddle = deny
    await mount.server.reap()
    assert "s3cret" not in (await appears(mount.server.core, "scheduled_job", "could not rotate")).cause
    assert mount.microsoft.secrets == ["s3cret"]
    mount.microsoft.meddle = lambda _: None
    await finish_rotation(mount)
    await finish_rotation(mount)
    assert len(mount.microsoft.secrets) == 1
    assert mount.microsoft.secrets != ["s3cret"]
    await clears(mount.server.core, "scheduled_job")
    await mount.role()


@pytest.mark.parametrize("deleted_in_azure", [False, True])
async def test_a_secret_that_is_written_during_a_rotation_is_kept(mount, deleted_in_azure):
    application = mount.microsoft.application_of_server
    await mount("update", "rotate-root")
    if deleted_in_azure:
        application["passwordCredentials"].clear()
    mount.microsoft.directory.add_secret(application, {"displayName": "manual"}, "manual")
    await mount("update", "config", client_secret="manual")
    await finish_rotation(mount)
    assert mount.microsoft.secrets == ["manual"]
    await mount("update", "rotate-root")


async def test_deleting_the_configuration_during_a_rotation_is_logged(mount, caplog):
    await mount("update", "rotate-root")
    await mount("delete", "config")
    await finish_rotation(mount)
    assert "may still be valid" in caplog.text


@pytest.mark.parametrize(("settings", "warns"), [
    ({"rotation_period": "48h", "root_password_ttl": "24h"}, True),
    ({"rotation_schedule": "0 0 1 1 *"}, True),
    ({"rotation_period": "24h", "root_password_ttl": "48h"}, False),
])  # fmt: skip
async def test_a_secret_that_expires_before_its_rotation_causes_a_warning(mount, settings, warns):
    response = await mount.server.call("update", "azure/config", settings)
    assert any("root_password_ttl" in warning for warning in response.warnings or ()) == warns


async def test_a_rotation_after_a_lockdown_replaces_the_pending_secret_too(mount):
    await mount("update", "rotate-root")
    leaked = {*mount.microsoft.secrets}
    await lock_down(mount.server)
    with pytest.raises(InvalidRequest, match="previous rotation is pending"):
        await mount("update", "rotate-root")
    await finish_rotation(mount)
    await mount("update", "rotate-root")
    await finish_rotation(mount)
    assert not leaked & {*mount.microsoft.secrets}
    await mount.role()
