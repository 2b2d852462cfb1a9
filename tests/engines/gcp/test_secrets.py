"""Access tokens and service account keys."""

import base64
import json

import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.tests.auth.google import WEB
from caveau.tests.auth.google_iam import google_error
from caveau.tests.storage.seals.fake_kms import ErrorResponse
from caveau.tests.support.problems import appears, clears

from .conftest import wait_for_recovery
from .test_rolesets import KEYS, TOKENS, read_roleset


async def test_access_tokens(server, cloud):
    cloud.google.delay = 1
    await server.call("update", "gcp/roleset/web", TOKENS)
    (key,) = cloud.keys[(await read_roleset(server))["service_account_email"]]
    for op, path in (("read", "gcp/roleset/web/token"), ("update", "gcp/roleset/web/token"), ("read", "gcp/token/web")):
        response = await server.call(op, path)
        now = int(server.clock.time())
        assert response.data == {"token": f"ya29.{key}", "token_ttl": 3599, "expires_at_seconds": now + 3599}
        assert not response.lease_id
    with pytest.raises(InvalidRequest, match="has the secret_type access_token, not service_account_key"):
        await server.call("read", "gcp/roleset/web/key")
    with pytest.raises(InvalidRequest, match="roleset/other does not exist"):
        await server.call("read", "gcp/roleset/other/token")


async def test_tokens_are_issued_while_a_new_key_propagates(server, cloud):
    await server.call("update", "gcp/roleset/web", TOKENS)
    keys = cloud.keys[(await read_roleset(server))["service_account_email"]]
    (old,) = keys
    cloud.google.delay = 1000
    await server.call("update", "gcp/roleset/web/rotate-key")
    assert (await server.call("read", "gcp/roleset/web/token")).data["token"] == f"ya29.{old}"
    server.clock.advance(301)
    await server.reap()
    await appears(server.core, "scheduled_job", "old keys")
    assert len(keys) == 2, "Google does not accept the new one yet"
    cloud.accept()
    (new,) = keys.keys() - {old}
    assert (await server.call("read", "gcp/roleset/web/token")).data["token"] == f"ya29.{new}"
    server.clock.advance(301)
    await server.reap()
    await clears(server.core, "scheduled_job")
    assert [*keys] == [new]


async def test_a_key_is_deleted_with_its_lease(server, cloud):
    await server.call("update", "gcp/config", {"ttl": "1h", "max_ttl": "2h"})
    await server.call("update", "gcp/roleset/web", KEYS)
    keys = cloud.keys[(await read_roleset(server))["service_account_email"]]
    first = await server.call("read", "gcp/roleset/web/key")
    second = await server.call("update", "gcp/key/web", {"ttl": "10m", "key_type": "TYPE_PKCS12_FILE"})
    assert (first.lease_duration, second.lease_duration) == (3600, 600)
    assert second.data["key_type"] == "TYPE_PKCS12_FILE"
    assert first.data["key_algorithm"] == "KEY_ALG_RSA_2048"
    id = json.loads(base64.b64decode(first.data["private_key_data"]))["private_key_id"]
    assert id in keys
    renewed = await server.call("update", "sys/leases/renew", {"lease_id": first.lease_id, "increment": 10_000})
    assert renewed.lease_duration == 7200
    server.clock.advance(601)
    await server.reap()
    assert [*keys] == [id]
    await server.call("update", "sys/leases/revoke", {"lease_id": first.lease_id})
    assert not keys


async def test_lease_cannot_be_renewed_after_the_account_is_rotated(server, cloud):
    await server.call("update", "gcp/roleset/web", KEYS)
    lease = (await server.call("read", "gcp/roleset/web/key")).lease_id
    server.clock.advance(1)
    await server.call("update", "gcp/roleset/web/rotate")
    with pytest.raises(InvalidRequest, match="was changed or deleted since the key was created"):
        await server.call("update", "sys/leases/renew", {"lease_id": lease})
    await server.call("update", "sys/leases/revoke", {"lease_id": lease})
    await server.call("delete", "gcp/roleset/web")
    assert cloud.is_untouched()


async def test_account_is_limited_to_ten_keys(server, cloud):
    await server.call("update", "gcp/roleset/web", KEYS)
    leases = [(await server.call("read", "gcp/roleset/web/key")).lease_id for _ in range(10)]
    with pytest.raises(InvalidRequest, match="has 10 keys already"):
        await server.call("read", "gcp/roleset/web/key")
    assert not await server.tenant.intents.all()
    await server.call("update", "sys/leases/revoke", {"lease_id": leases[0]})
    await server.call("read", "gcp/roleset/web/key")


async def test_only_the_orphaned_key_is_deleted(server, cloud):
    """The other keys of the service account must remain."""
    account = {"service_account_email": WEB, "secret_type": "service_account_key"}
    await server.call("update", "gcp/static-account/web", account)
    issued = await server.call("read", "gcp/static-account/web/key")
    cloud.add_key(WEB, "colleague")
    before = dict(cloud.keys[WEB])

    def lose(step):
        if step.startswith("after POST"):
            cloud.google.watch = lambda step: None
            raise ConnectionError  # the response is lost

    cloud.google.watch = lose
    with pytest.raises(InvalidRequest, match="Google cannot be reached"):
        await server.call("read", "gcp/static-account/web/key")
    await wait_for_recovery(server)
    assert cloud.keys[WEB] == before
    await server.call("update", "sys/leases/revoke", {"lease_id": issued.lease_id})
    assert [*cloud.keys[WEB]] == ["colleague"]


async def test_the_mount_can_be_removed_when_google_is_gone(server, cloud):
    """Unmounting requires a forced revocation, because the keys of its leases remain in Google."""
    await server.call(
        "update", "gcp/static-account/web", {"service_account_email": WEB, "secret_type": KEYS["secret_type"]}
    )
    await server.call("read", "gcp/static-account/web/key")

    def deny(step):
        raise google_error(403, "PERMISSION_DENIED", "the project was deleted")

    cloud.google.watch = deny
    with pytest.raises(CaveauError, match="the project was deleted"):
        await server.call("delete", "sys/mounts/gcp")
    await server.call("update", "sys/leases/revoke-force/gcp")
    await server.call("delete", "sys/mounts/gcp")


async def test_reads_of_secrets_can_be_found_in_the_audit_log(server, cloud, tmp_path):
    await server.call("update", "gcp/roleset/web", TOKENS)
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
    for path in ("gcp/roleset/web", "gcp/roleset/web/token", "gcp/config", "gcp/token/web"):
        await server.call("read", path)
    requests = (await server.call("read", "sys/internal/audit/requests", {"kind": "reads"})).data["requests"]
    assert [request["path"] for request in requests] == ["gcp/token/web", "gcp/roleset/web/token"]


@pytest.mark.parametrize("failing", ["token endpoint", "proxy"])
async def test_a_404_that_is_not_about_the_key_fails_its_revocation(server, cloud, monkeypatch, failing):
    await server.call("update", "gcp/roleset/web", KEYS)
    keys = cloud.keys[(await read_roleset(server))["service_account_email"]]
    revocation = {"lease_id": (await server.call("read", "gcp/roleset/web/key")).lease_id, "sync": True}

    def not_found(*_):
        raise ErrorResponse(404, b"404 page not found") if failing == "proxy" else google_error(404, "NOT_FOUND")

    server.clock.advance(3600)  # Caveau's access token expires.
    with monkeypatch.context() as patch:
        patch.setattr(cloud.google, "route_request" if failing == "proxy" else "grant", not_found)
        with pytest.raises(CaveauError, match="404"):
            await server.call("update", "sys/leases/revoke", revocation)
    await server.call("update", "sys/leases/revoke", revocation)
    assert not keys
