"""Tests that interrupted requests leave no orphaned objects in Google Cloud."""

from __future__ import annotations

import asyncio
import contextlib
import itertools

import pytest
from caveau.framework.errors import InvalidRequest
from caveau.tests.auth.google import WEB
from caveau.tests.auth.google_iam import google_error
from caveau.tests.support.killing import Caveau, kill_during_requests, revoke_all_leases

from .conftest import BINDINGS, PROJECT, SERVICES, wait_for_recovery

pytestmark = pytest.mark.heavy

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
