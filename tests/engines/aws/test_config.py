"""``config/root``, ``config/rotate-root`` and ``roles``, as clients write and read them."""

import asyncio
import json

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.aws.config import DEFAULT_USERNAME_TEMPLATE
from caveau.tests.engines.aws.conftest import MANAGED, POLICY
from caveau.tests.server.leaking import lock_down
from caveau.tests.support.problems import appears, clears


async def test_the_configuration_is_shown_without_its_secret(engine):
    config = await engine("read", "config/root")
    assert config == {
        "access_key": engine.amazon.server.access_key, "region": "", "iam_endpoint": engine.amazon.endpoint,
        "sts_endpoint": engine.amazon.endpoint, "sts_region": "", "sts_fallback_endpoints": (),
        "sts_fallback_regions": (), "max_retries": -1, "username_template": DEFAULT_USERNAME_TEMPLATE, "role_arn": "",
        "identity_token_audience": "", "identity_token_ttl": 0, "rotation_period": 0, "rotation_schedule": "",
        "rotation_window": 0, "disable_automated_rotation": False,
    }  # fmt: skip


@pytest.mark.parametrize("name", ["iam_endpoint", "sts_endpoint", "sts_fallback_endpoints"])
async def test_changing_an_endpoint_warns_about_the_stored_secret(engine, name):
    settings = {name: "http://127.0.0.1:1", "sts_fallback_regions": ["x"] if "fallback" in name else []}
    moved = await engine.server.call("update", "aws/config/root", settings)
    assert moved.warnings == [f"{name} has changed: requests there now use the stored secret_key"]


@pytest.mark.parametrize(("settings", "problem"), [
    ({"sts_fallback_endpoints": "https://127.0.0.1"}, "must have the same length"),
    ({"username_template": "{{.Secret}}"}, "unknown field .Secret"),
    ({"rotation_schedule": "x"}, "is not a cron expression"),
])  # fmt: skip
async def test_invalid_settings_are_rejected(engine, settings, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await engine.configure(**settings)


async def test_settings_of_vault_enterprise_are_accepted(engine):
    response = await engine.configure(
        identity_token_audience="a", role_arn="arn:aws:iam::1:role/x", identity_token_ttl="1h"
    )
    assert "identity_token_audience has no effect" in response.warnings[0]
    assert (await engine("read", "config/root"))["identity_token_ttl"] == 3600


async def test_the_access_key_is_rotated_on_schedule(engine):
    root_user = await asyncio.to_thread(engine.amazon.user, "own", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    keys = {"access_key": root_user.access_key, "secret_key": root_user.secret_key}
    await engine.configure(**keys, rotation_period="24h")
    engine.iam.refuse = lambda action: (403, "AccessDenied")
    engine.server.clock.advance(86401)
    await engine.server.reap()
    assert root_user.secret_key not in (await appears(engine.server.core, "scheduled_job", "could not rotate")).cause
    engine.iam.reset()
    await engine.recovered()
    for used in (1, 2):
        engine.server.clock.advance(86401)
        await engine.server.reap()
        engine.server.clock.advance(61)
        await engine.server.reap()
        (remaining,) = engine.amazon.iam.users["own"].access_keys
        await clears(engine.server.core, "scheduled_job")
        assert (await engine("read", "config/root"))["access_key"] == remaining.access_key_id != root_user.access_key, (
            used
        )
    await engine("update", "config/root", disable_automated_rotation=True)
    engine.server.clock.advance(86401 * 2)
    await engine.server.reap()
    assert (await engine("read", "config/root"))["access_key"] == remaining.access_key_id
    new = (await engine("update", "config/rotate-root"))["access_key"]
    assert [key.access_key_id for key in engine.amazon.iam.users["own"].access_keys] == [remaining.access_key_id, new]
    with pytest.raises(InvalidRequest, match="the previous rotation is pending"):
        await engine("update", "config/rotate-root")


async def test_the_old_access_key_is_deleted_within_a_minute_after_an_outage(engine):
    user = await asyncio.to_thread(engine.amazon.user, "leaked", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    await engine.configure(access_key=user.access_key, secret_key=user.secret_key)
    new = (await engine("update", "config/rotate-root"))["access_key"]
    engine.iam.refuse = lambda action: (403, "AccessDenied")
    for _ in range(2):
        engine.server.clock.advance(240)
        await engine.server.reap()
    engine.iam.reset()
    engine.server.clock.advance(61)
    await engine.server.reap()
    assert [key.access_key_id for key in engine.amazon.iam.users["leaked"].access_keys] == [new]


async def test_terraform_mount_lifecycle(engine):
    """Create, read, update and destroy the mount, without credentials and with settings that it does not know."""
    call = engine.server.call
    await call("update", "sys/mounts/tf", {"type": "aws", "config": {"default_lease_ttl": "0s", "max_lease_ttl": "0s"}})
    schedule = {
        "rotation_schedule": "",
        "rotation_window": 0,
        "rotation_period": 0,
        "disable_automated_rotation": False,
    }
    for region in ("", "eu-west-1"):
        data = {"access_key": "", "secret_key": "", **schedule, **({"region": region} if region else {})}
        assert not (await call("update", "tf/config/root", data)).warnings
        config = (await call("read", "tf/config/root")).data
        assert {name: config[name] for name in ("access_key", "region")} == {"access_key": "", "region": region}
    await call("delete", "sys/mounts/tf")


async def test_terraform_role_lifecycle(engine):
    document = json.dumps(POLICY, indent=2)
    settings = {
        "credential_type": "iam_user", "policy_document": document, "iam_groups": ["shop"], "iam_tags": {"a": "b"},
    }  # fmt: skip
    await engine("update", "roles/web", settings)
    role = await engine("read", "roles/web")
    assert role["policy_document"] == json.dumps(POLICY, separators=(",", ":"))
    assert {**role, "policy_document": document} == {
        **settings, "iam_groups": ("shop",), "policy_arns": (), "role_arns": (), "session_tags": {}, "external_id": "",
        "default_sts_ttl": 0, "max_sts_ttl": 0, "user_path": "", "permissions_boundary_arn": "",
        "mfa_serial_number": "",
    }  # fmt: skip
    await engine("update", "roles/web", credential_type="iam_user", iam_groups=[], policy_document=document)
    assert (await engine("read", "roles/web"))["iam_groups"] == ()
    assert await engine("list", "roles") == {"keys": ["web"]}
    await engine("delete", "roles/web")
    with pytest.raises(NotFound):
        await engine("read", "roles/web")
    await engine("delete", "roles/web")


@pytest.mark.parametrize(("settings", "problem"), [
    ({}, "did not supply credential_type"),
    ({"credential_type": "cat"}, "unsupported credential_type 'cat'"),
    ({"credential_type": "iam_user", "role_arns": "a"}, "role_arns parameter only valid for"),
    ({"credential_type": "session_token", "policy_arns": "a"}, "policy_arns parameter only valid"),
    ({"credential_type": "assumed_role", "policy_arns": ","}, "only empty items"),
    ({"credential_type": "assumed_role", "iam_groups": [""]}, "only empty items"),
    ({"credential_type": "session_token", "iam_groups": "a"}, "iam_groups parameter only valid"),
    ({"credential_type": "iam_user", "user_path": "apps"}, "user_path must begin and end with a slash"),
    ({"credential_type": "iam_user", "permissions_boundary_arn": "arn:aws:iam::1:role/x"}, "ARN of a policy"),
    ({"credential_type": "iam_user", "policy_document": "[]"}, "cannot parse policy document"),
    ({"credential_type": "assumed_role", "default_sts_ttl": "2h", "max_sts_ttl": "1h"}, "less than or equal"),
    ({"credential_type": "iam_user", "arn": "arn:aws:iam::1:role/x"}, "cannot supply deprecated .* credential_type"),
    ({"arn": "arn:aws:iam::1:group/x"}, "unable to parse supplied data"),
    ({"arn": "arn:aws:iam::1:role/x", "policy": "{}"}, "only one of policy or arn"),
])  # fmt: skip
async def test_invalid_roles_are_rejected(engine, settings, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await engine("update", "roles/new", settings)
    with pytest.raises(NotFound):
        await engine("read", "roles/new")


async def test_incomplete_roles_get_a_warning(engine):
    for kind, missing in (("assumed_role", "role_arns is missing"), ("iam_user", "New users have no permissions")):
        response = await engine.call("update", f"roles/{kind}", {"credential_type": kind})
        assert missing in response.warnings[0]


async def test_iam_user_role_accepts_mfa_serial_number(engine):
    """The tests of the Terraform provider do this."""
    device = "arn:aws:iam::1:mfa/ann"
    settings = {"credential_type": "iam_user", "policy_arns": MANAGED, "mfa_serial_number": device}
    response = await engine.call("update", "roles/web", settings)
    assert "mfa_serial_number has no effect" in response.warnings[0]
    assert (await engine("read", "roles/web"))["mfa_serial_number"] == device
    assert (await engine("read", "creds/web"))["access_key"]


async def test_a_key_that_is_written_during_a_rotation_is_kept(engine, caplog):
    iam = engine.amazon.iam
    user = await asyncio.to_thread(engine.amazon.user, "hasty", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    await engine.configure(access_key=user.access_key, secret_key=user.secret_key)
    iam.delete_access_key((await engine("update", "config/rotate-root"))["access_key"], "hasty")
    manual = iam.create_access_key("hasty")
    await engine.configure(access_key=manual.access_key_id, secret_key=manual.secret_access_key)
    engine.server.clock.advance(61)
    await engine.server.reap()
    assert iam.users["hasty"].access_keys == [manual]
    assert "may still be valid" not in caplog.text
    await engine("update", "config/rotate-root")
    await engine.configure()  # another IAM user
    engine.server.clock.advance(61)
    await engine.server.reap()
    assert len(iam.users["hasty"].access_keys) == 2
    assert "may still be valid" in caplog.text


async def test_a_rotation_after_a_lockdown_replaces_the_pending_secret_too(engine):
    user = await asyncio.to_thread(engine.amazon.user, "leaky", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    await engine.configure(access_key=user.access_key, secret_key=user.secret_key)
    await engine("update", "config/rotate-root")
    await lock_down(engine.server)
    with pytest.raises(InvalidRequest, match="previous rotation is pending"):
        await engine("update", "config/rotate-root")
    engine.server.clock.advance(61)
    await engine.server.reap()
    new = (await engine("update", "config/rotate-root"))["access_key"]
    engine.server.clock.advance(61)
    await engine.server.reap()
    assert [key.access_key_id for key in engine.amazon.iam.users["leaky"].access_keys] == [new]
