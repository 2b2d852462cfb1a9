"""Tests that interrupted requests leave no orphaned objects in Google Cloud."""

import asyncio
import contextlib
import itertools
from unittest.mock import Mock

import pytest
from caveau.common.backoff import Backoff
from caveau.common.errors import InvalidRequest
from caveau.engines.gcp import policies
from caveau.tests.auth.google import SERVER, WEB
from caveau.tests.auth.google_iam import google_error
from caveau.tests.support.killing import Caveau, kill_during_requests, revoke_all_leases
from caveau.tests.support.problems import appears

from .conftest import BINDINGS, PROJECT, SERVICES, wait_for_recovery

ROLESET = {"project": "shop", "bindings": BINDINGS, "token_scopes": "a"}
STATIC = {"service_account_email": WEB, "bindings": BINDINGS, "token_scopes": "a"}


@pytest.mark.parametrize(("path", "settings"), [("roleset/web", ROLESET), ("static-account/web", STATIC)])
async def test_nothing_is_left_wherever_google_fails(server, cloud, path, settings):
    """Each round fails one step later. Google first denies a change, and next applies it but the response is lost."""
    for number in itertools.count(1):
        steps = itertools.count(1)

        def fail(step, steps=steps, number=number):
            if next(steps) == number:
                raise google_error(403, "PERMISSION_DENIED") if step.startswith("before") else ConnectionError

        cloud.google.watch = fail
        with contextlib.suppress(InvalidRequest):
            await server.call("update", f"gcp/{path}", settings)
        cloud.google.watch = lambda step: None
        await wait_for_recovery(server)
        await server.call("delete", f"gcp/{path}")  # the request succeeds if it did not need the lost response
        assert cloud.is_untouched()
        assert not cloud.keys[WEB]
        if next(steps) <= number:  # this round had no failure
            break
    assert number > 8


def test_no_key_is_left_after_a_kill(cloud, tmp_path):
    caveau = Caveau(tmp_path)
    with caveau.run():
        caveau("POST", "sys/mounts/gcp", type="gcp")
        caveau("POST", "gcp/config", credentials=cloud.credentials(), custom_endpoint=cloud.endpoints(*SERVICES))
        caveau("POST", "gcp/static-account/web", service_account_email=WEB, secret_type="service_account_key")
        responses = kill_during_requests(caveau, "gcp/static-account/web/key", 10)
    assert cloud.keys[WEB]
    with caveau.run():
        revoke_all_leases(caveau, "gcp/static-account/web/key", responses)
    assert not cloud.keys[WEB]


async def test_retry_keeps_the_roles_granted_by_the_first_attempt(server, cloud):
    """This must hold even if the first attempt is rolled back afterwards."""
    seen = []

    def fail(step):
        seen.append(step)
        if any("/keys" in seen_step for seen_step in seen):  # the roles have been granted by now
            raise google_error(403, "PERMISSION_DENIED")

    cloud.google.watch = fail
    with pytest.raises(InvalidRequest, match="PERMISSION_DENIED"):
        await server.call("update", "gcp/static-account/web", STATIC)
    async with asyncio.timeout(60):
        while not any(intent.failures for intent in await server.tenant.intents.all()):  # noqa: ASYNC110
            await asyncio.sleep(0.01)  # until Google has denied the rollback too
    cloud.google.watch = lambda step: None
    await server.call("update", "gcp/static-account/web", STATIC)
    await wait_for_recovery(server)
    assert f"serviceAccount:{WEB}" in cloud.members(PROJECT, "roles/viewer")
    await server.call("delete", "gcp/static-account/web")
    assert cloud.is_untouched()


async def test_a_mistyped_project_leaves_nothing_to_recover(server, cloud):
    bindings = BINDINGS.replace('projects/shop"', 'projects/shpo"')
    with pytest.raises(InvalidRequest, match="PERMISSION_DENIED"):
        await server.call("update", "gcp/roleset/web", ROLESET | {"bindings": bindings})
    await server.call("delete", "sys/mounts/gcp")
    assert cloud.is_untouched()


async def test_the_keys_of_a_replaced_account_can_be_revoked(server, cloud):
    await server.call("update", "gcp/roleset/web", ROLESET | {"secret_type": "service_account_key"})
    await server.call("read", "gcp/roleset/web/key")
    server.clock.advance(1)  # for a new name
    await server.call("update", "gcp/roleset/web/rotate")
    await server.call("delete", "sys/mounts/gcp")


async def test_a_denied_deletion_of_a_key_is_no_revocation(server, cloud):
    def deny(step):
        raise google_error(403, "PERMISSION_DENIED")

    await server.call("update", "gcp/roleset/web", ROLESET | {"secret_type": "service_account_key"})
    lease_id = (await server.call("read", "gcp/roleset/web/key")).lease_id
    cloud.google.watch = deny
    with pytest.raises(InvalidRequest, match="PERMISSION_DENIED"):
        await server.call("update", "sys/leases/revoke", {"lease_id": lease_id, "sync": True})


async def test_policy_conflicts_are_retried_with_a_backoff(server, cloud, monkeypatch):
    backoff, conflicts = Mock(wraps=Backoff(0.001, 0.001)), [1, 2]

    def conflict(step):
        if step.endswith("setIamPolicy") and conflicts:
            conflicts.pop()
            raise google_error(409, "ABORTED")

    monkeypatch.setattr(policies, "_CONFLICT_BACKOFF", backoff)
    cloud.google.watch = conflict
    await server.call("update", "gcp/static-account/web", STATIC)
    assert [call.args for call in backoff.delay.call_args_list] == [(1,), (2,)]


async def test_a_root_rotation_names_a_key_of_unknown_origin(server, cloud):
    def be_faster(step):
        cloud.add_key(SERVER, "theirs")
        raise ConnectionError

    cloud.google.watch = be_faster
    with pytest.raises(InvalidRequest):
        await server.call("update", "gcp/config/rotate-root")
    await appears(server.core, "abandoned_credentials", "theirs")
    await server.call("delete", "sys/mounts/gcp")
    assert "theirs" in cloud.keys[SERVER]


async def test_a_root_rotation_is_reported_if_its_credentials_are_removed_before_the_cleanup(server, cloud):
    def disconnect(step):
        raise ConnectionError

    cloud.google.watch = disconnect
    with pytest.raises(InvalidRequest):
        await server.call("update", "gcp/config/rotate-root")
    await server.wait_for_intents()
    await server.call("update", "gcp/config", {"credentials": ""})
    server.clock.advance(181)
    await server.reap()
    await appears(server.core, "abandoned_credentials", "no credentials")


async def test_disabling_the_mount_during_a_root_rotation_is_reported(server):
    await server.call("update", "gcp/config/rotate-root")
    await server.call("delete", "sys/mounts/gcp")
    await appears(server.core, "abandoned_credentials", "the old and the new secret are both valid")
