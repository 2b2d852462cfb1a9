"""Tests for static roles, which rotate the access keys of existing IAM users. A user has at most two keys."""

import asyncio
from datetime import timedelta

import pytest
from caveau.common.clock import rfc3339
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.support.problems import appears, clears


@pytest.fixture
async def user(engine):
    """The name of a user with one access key."""
    engine.amazon.iam.users.pop("app", None)
    await asyncio.to_thread(engine.amazon.user, "app")
    return "app"


def access_key_ids(engine, user="app"):
    return [key.access_key_id for key in engine.amazon.iam.users[user].access_keys]


async def test_access_key_is_rotated_on_schedule(engine, user):
    (foreign,) = access_key_ids(engine)
    role = await engine("update", "static-roles/app", username=user, rotation_period="1h")
    assert role == {
        "name": "app", "id": engine.amazon.iam.users[user].id, "username": user, "rotation_period": 3600,
        "assume_role_arn": "", "assume_role_session_name": "", "external_id": "",
    }  # fmt: skip
    assert await engine("read", "static-roles/app") == role
    first = await engine("read", "static-creds/app")
    assert access_key_ids(engine) == [foreign, first["access_key"]]
    assert first["expiration"] == rfc3339(engine.server.clock.time() + 3600)
    engine.server.clock.advance(3601)
    await engine.server.reap()
    second = await engine("read", "static-creds/app")
    assert access_key_ids(engine) == [first["access_key"], second["access_key"]], (
        "the key before stays until the next time"
    )
    assert second["secret_key"] != first["secret_key"]
    await engine("update", "static-roles/app", rotation_period="2h")
    assert (await engine("read", "static-creds/app"))["expiration"] == rfc3339(engine.server.clock.time() + 7200)
    engine.server.clock.advance(60)
    await engine("update", "static-roles/app", rotation_period="2h")  # unchanged
    assert (await engine("read", "static-creds/app"))["expiration"] == rfc3339(engine.server.clock.time() + 7140)
    await engine("delete", "static-roles/app")
    assert access_key_ids(engine) == []
    for path in ("static-roles/app", "static-creds/app"):
        with pytest.raises(NotFound):
            await engine("read", path)


@pytest.mark.parametrize("step", ["GetUser", "ListAccessKeys", "DeleteAccessKey", "CreateAccessKey"])
async def test_failed_rotation_is_retried(engine, user, step):
    await engine.configure(max_retries=0)
    await engine("update", "static-roles/app", username=user, rotation_period="1h")
    before = await engine("read", "static-creds/app")
    engine.iam.refuse = lambda action: (503, "ServiceUnavailable") if action == step else None
    engine.server.clock.advance(3601)
    await engine.server.reap()
    await appears(engine.server.core, "scheduled_job", "static role app")
    assert await engine("read", "static-creds/app") == before
    assert before["access_key"] in access_key_ids(engine)
    engine.iam.reset()
    await engine.recovered()
    engine.server.clock.advance(61)
    await engine.server.reap()
    await clears(engine.server.core, "scheduled_job")
    assert (
        (await engine("read", "static-creds/app"))["access_key"] == access_key_ids(engine)[-1] != before["access_key"]
    )
    await engine("delete", "static-roles/app")


async def test_a_key_that_was_not_stored_is_deleted(engine, user, monkeypatch):
    engine.server.clock.advance(-3601)  # so that the rotation happens at the mock's real time
    await engine("update", "static-roles/app", username=user, rotation_period="1h")
    mount = engine.server.tenant.router.get("aws/").engine
    keep = mount.store_static_role

    async def fail(*args, **kwargs):
        monkeypatch.setattr(mount, "store_static_role", keep)
        raise InvalidRequest("the store is down")

    monkeypatch.setattr(mount, "store_static_role", fail)
    access_key = (await engine("read", "static-creds/app"))["access_key"]
    engine.server.clock.advance(3601)
    await engine.server.reap()
    await engine.recovered(seconds=0)
    assert access_key_ids(engine) == [access_key]
    engine.server.clock.advance(61)
    await engine.server.reap()
    assert access_key_ids(engine) == [access_key, (await engine("read", "static-creds/app"))["access_key"]]


async def test_a_user_of_another_account(engine, user):
    role = await asyncio.to_thread(engine.amazon.role, "manager")
    with pytest.raises(InvalidRequest, match="must be set together"):
        await engine("update", "static-roles/app", username=user, rotation_period=60, assume_role_arn=role)
    await engine(
        "update", "static-roles/app", username=user, rotation_period=60, assume_role_arn=role, external_id="x-1",
        assume_role_session_name="caveau", metadata={"team": "shop"},
    )  # fmt: skip
    params = engine.iam.asked[engine.iam.seen.index("AssumeRole")]
    assert (params["RoleArn"], params["RoleSessionName"], params["ExternalId"]) == (role, "caveau", "x-1")
    assert (await engine("read", "static-roles/app"))["metadata"] == {"team": "shop"}
    await engine("delete", "static-roles/app")


@pytest.mark.parametrize(("settings", "problem"), [
    ({"username": "app"}, 'missing "rotation_period" parameter'),
    ({"rotation_period": 60}, 'missing "username" parameter'),
    ({"username": "app", "rotation_period": 59}, "rotation_period must be 60 seconds or more"),
    ({"username": "nobody", "rotation_period": 60}, 'unable to validate username "nobody"'),
])  # fmt: skip
async def test_invalid_roles_are_rejected(engine, user, settings, problem):
    await engine.configure(max_retries=0)
    with pytest.raises(InvalidRequest, match=problem):
        await engine("update", "static-roles/app", settings)


async def test_deleting_a_role_keeps_a_key_that_it_did_not_create(engine, user):
    foreign = access_key_ids(engine)
    await engine("update", "static-roles/app", username=user, rotation_period="1h")
    await engine("delete", "static-roles/app")
    assert access_key_ids(engine) == foreign


@pytest.mark.parametrize("is_gone", [False, True])
async def test_a_role_stays_until_iam_would_show_its_new_key(engine, user, is_gone):
    foreign = access_key_ids(engine)
    await engine("update", "static-roles/app", username=user, rotation_period="1h")
    engine.iam.refuse = lambda action: (404, "NoSuchEntity") if action == "DeleteAccessKey" else None
    with pytest.raises(InvalidRequest, match="try again"):
        await engine("delete", "static-roles/app")
    if is_gone:
        engine.server.clock.advance(60)
    else:
        engine.iam.refuse = lambda _: None
    await engine("delete", "static-roles/app")
    assert is_gone or access_key_ids(engine) == foreign


async def test_the_access_key_of_the_mount_is_never_deleted(engine):
    await engine("update", "static-roles/own", username="caveau", rotation_period="1h")
    first = await engine("read", "static-creds/own")
    engine.server.clock.advance(3601)
    await engine.server.reap()
    second = await engine("read", "static-creds/own")
    assert access_key_ids(engine, "caveau") == [engine.amazon.server.access_key, second["access_key"]]
    assert second["access_key"] != first["access_key"]
    await engine("delete", "static-roles/own")


async def test_roles_that_share_a_user_keep_each_others_key(engine, user):
    await engine("update", "static-roles/slow", username=user, rotation_period="24h")
    await engine("update", "static-roles/fast", username=user, rotation_period="1h")
    engine.server.clock.advance(3601)
    await engine.server.reap()
    with pytest.raises(InvalidRequest, match="both access keys of app are in use"):
        await engine("update", "static-roles/third", username=user, rotation_period="1h")
    keys = [(await engine("read", f"static-creds/{name}"))["access_key"] for name in ("slow", "fast")]
    assert access_key_ids(engine) == keys


@pytest.mark.parametrize("path", ["static-roles/app", "config/rotate-root"])
async def test_a_key_that_somebody_else_creates_during_a_rejected_request_is_kept(engine, path):
    engine.amazon.iam.users.pop("app", None)
    own = await asyncio.to_thread(engine.amazon.user, "app", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    await engine.configure(access_key=own.access_key, secret_key=own.secret_key)

    def be_faster(action):
        if action == "CreateAccessKey":
            engine.amazon.iam.create_access_key("app")
            return 409, "LimitExceeded"
        return None

    engine.iam.refuse = be_faster
    with pytest.raises(InvalidRequest, match="LimitExceeded"):
        await engine("update", path, {"username": "app", "rotation_period": "1h"} if "static" in path else {})
    await engine.recovered(seconds=0)
    assert len(access_key_ids(engine)) == 2


async def interrupt_rotation(engine, path, meanwhile):
    """Rotate the key of the user app. AWS responds with 503 after ``meanwhile``, so it may have created a key."""
    engine.amazon.iam.users.pop("app", None)
    own = await asyncio.to_thread(engine.amazon.user, "app", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    await engine.configure(access_key=own.access_key, secret_key=own.secret_key, max_retries=0)

    def fail(action):
        if action == "CreateAccessKey":
            meanwhile()
            return 503, "ServiceUnavailable"
        return None

    engine.iam.refuse = fail
    with pytest.raises(InvalidRequest, match="503"):
        await engine("update", path, {"username": "app", "rotation_period": "1h"} if "static" in path else {})
    engine.iam.reset()


async def abandoned_names(engine):
    listed = (await engine.server.call("read", "sys/problems/abandoned-credentials")).data["credentials"]
    return [entry["name"] for entry in listed]


@pytest.mark.parametrize("path", ["static-roles/app", "config/rotate-root"])
async def test_a_key_of_unknown_origin_is_listed_and_not_deleted(engine, path):
    await interrupt_rotation(engine, path, lambda: engine.amazon.iam.create_access_key("app"))
    await engine.server.call("delete", "sys/mounts/aws")
    _, unknown = access_key_ids(engine)
    assert await abandoned_names(engine) == [f"app {unknown}"]


@pytest.mark.parametrize("user_changes", [False, True])
async def test_a_key_that_appears_late_stays_listed(engine, user_changes):
    await interrupt_rotation(engine, "config/rotate-root", lambda: None)
    await engine.recovered(seconds=0)
    assert await abandoned_names(engine) == []
    late = engine.amazon.iam.create_access_key("app").access_key_id
    if user_changes:
        await engine.configure()
    engine.server.clock.advance(86401)
    await engine.server.reap()
    assert await abandoned_names(engine) == [f"app {late}"]


async def test_the_auth_method_lists_a_key_that_appears_late_too(engine):
    engine.amazon.iam.users.pop("app", None)
    own = await asyncio.to_thread(engine.amazon.user, "app", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    client = {"access_key": own.access_key, "secret_key": own.secret_key, "iam_endpoint": engine.amazon.endpoint}
    await engine.server.call("update", "sys/auth/aws", {"type": "aws"})
    await engine.server.call("update", "auth/aws/config/client", client | {"max_retries": 0})
    engine.iam.refuse = lambda action: (503, "ServiceUnavailable") if action == "CreateAccessKey" else None
    with pytest.raises(InvalidRequest, match="503"):
        await engine.server.call("update", "auth/aws/config/rotate-root")
    engine.iam.reset()
    await engine.recovered(seconds=0)
    assert await abandoned_names(engine) == []
    late = engine.amazon.iam.create_access_key("app").access_key_id
    engine.server.clock.advance(181)
    await engine.server.reap()
    assert await abandoned_names(engine) == [f"app {late}"]


async def test_the_keys_of_later_rotations_are_not_listed(engine):
    await interrupt_rotation(engine, "static-roles/app", lambda: None)
    await engine.recovered(seconds=0)
    await engine.configure()
    await engine("update", "static-roles/app", username="app", rotation_period=60)
    for _ in range(3):
        engine.server.clock.advance(61)
        await engine.server.reap()
    assert await abandoned_names(engine) == []


@pytest.mark.parametrize("name", ["app", "renamed"])
@pytest.mark.parametrize("is_recovered", [False, True])
async def test_retrying_an_interrupted_creation_keeps_the_original_key(engine, name, is_recovered):
    await interrupt_rotation(engine, "static-roles/app", lambda: engine.amazon.iam.create_access_key("app"))
    await engine.configure()  # The mount no longer uses the original key, which would protect it.
    original, leftover = access_key_ids(engine)
    if is_recovered:
        await engine.recovered(seconds=0)
        await engine.server.seal()
        await engine.server.unseal()
        engine.server.clock.advance(7 * 86400)
    with pytest.raises(InvalidRequest, match=f"may have left the access key {leftover}"):
        await engine("update", f"static-roles/{name}", username="app", rotation_period="1h")
    assert access_key_ids(engine) == [original, leftover]
    engine.amazon.iam.delete_access_key(leftover, "app")
    await engine("update", f"static-roles/{name}", username="app", rotation_period="1h")
    assert access_key_ids(engine) == [original, (await engine("read", f"static-creds/{name}"))["access_key"]]


@pytest.mark.parametrize("history", ["none", "failed long ago", "failed and then succeeded"])
async def test_creation_replaces_the_older_of_two_keys(engine, user, history):
    if history != "none":
        await interrupt_rotation(engine, "static-roles/app", lambda: None)
        await engine.recovered(seconds=0)
        await engine.configure()
    if history == "failed and then succeeded":
        await engine("update", "static-roles/app", username=user, rotation_period="1h")
        await engine("delete", "static-roles/app")
    newer = engine.amazon.iam.create_access_key(user)
    newer.create_date += timedelta(minutes=60 if history == "failed long ago" else 1)
    await engine("update", "static-roles/app", username=user, rotation_period="1h")
    assert access_key_ids(engine) == [newer.access_key_id, (await engine("read", "static-creds/app"))["access_key"]]


async def test_a_newer_key_of_somebody_else_stops_the_rotation(engine, user):
    engine.amazon.iam.users[user].access_keys.clear()
    await engine("update", "static-roles/app", username=user, rotation_period="1h")
    added = engine.amazon.iam.create_access_key(user)
    added.create_date += timedelta(minutes=1)
    before = access_key_ids(engine)
    engine.server.clock.advance(3601)
    await engine.server.reap()
    await appears(engine.server.core, "scheduled_job", added.access_key_id)
    assert access_key_ids(engine) == before
    engine.amazon.iam.delete_access_key(added.access_key_id, user)
    engine.server.clock.advance(601)
    await engine.server.reap()
    assert access_key_ids(engine) == [before[0], (await engine("read", "static-creds/app"))["access_key"]]


@pytest.mark.parametrize("is_other_account", [True, False])
async def test_keys_in_another_account_are_listed_when_their_role_is_deleted(
    engine, user, monkeypatch, is_other_account
):
    await engine("update", "static-roles/app", username=user, rotation_period="1h")
    key = (await engine("read", "static-creds/app"))["access_key"]
    del engine.amazon.iam.users[user]
    if is_other_account:
        monkeypatch.setattr(engine.amazon.iam.users["caveau"], "account_id", "999999999999")
    engine.server.clock.advance(60)  # Until then, IAM may only be slow to show the key.
    await engine("delete", "static-roles/app")
    assert await abandoned_names(engine) == [f"app {key}"] * is_other_account
