"""Tests for migrating the data of Vault's AWS engine."""

import json
import time

import pytest
from caveau.common.clock import rfc3339
from caveau.tests.engines.aws.conftest import MANAGED, POLICY, Engine
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount

HOUR = 3600 * 10**9


@pytest.fixture
async def adopted(amazon):
    """A migrated mount that points at the mock AWS, and the migration report."""
    server = Server()
    server.clock.now = time.time()
    await server.start()
    harness = Engine(server, *amazon)
    harness.iam.reset()
    keys = {"access_key": harness.amazon.server.access_key, "secret_key": harness.amazon.server.secret_key}
    endpoints = dict.fromkeys(("iam_endpoint", "sts_endpoint"), harness.amazon.endpoint)
    entries = {
        "config/root": {**keys, **endpoints, "region": "", "max_retries": -1, "sts_fallback_endpoints": None,
                        "identity_token_ttl": 0, "rotation_period": 24 * HOUR, "username_template": ""},
        "config/lease": {"Lease": HOUR, "LeaseMax": 2 * HOUR},
        "role/web": {"credential_types": ["iam_user"], "policy_arns": [MANAGED], "role_arns": None, "iam_tags": None,
                     "policy_document": "", "default_sts_ttl": 0, "version": 1},
        "role/ops": {"credential_types": ["assumed_role"], "role_arns": ["arn:aws:iam::1:role/x"],
                     "default_sts_ttl": HOUR, "mfa_serial_number": "arn:aws:iam::1:mfa/ann"},
        "role/bad": {"credential_types": None, "invalid_data": "x"},
        "policy/old": json.dumps(POLICY).encode(),
        "static-roles/app": {"name": "app", "id": "AIDA1", "username": "app", "rotation_period": 2 * HOUR,
                             "assume_role_arn": "", "assume_role_session_name": "", "external_id": ""},
        "static-creds/app": {"access_key": "AKIA1", "secret_key": "s", "expiration": rfc3339(server.clock.now + 600)},
        "wal/1": {"type": "user", "data": {"UserName": "vault-lost"}},
    }  # fmt: skip
    report = await adopt_mount(server, "aws", entries, server_version="1.21.0")
    yield harness, report
    await server.seal()


async def test_migrated_mount_works(adopted):
    engine, report = adopted
    assert await engine("read", "config/lease") == {"lease": "1h0m0s", "lease_max": "2h0m0s"}
    assert (await engine("read", "config/root"))["rotation_period"] == 86400
    assert await engine("list", "roles") == {"keys": ["old", "ops", "web"]}
    role = await engine("read", "roles/ops")
    assert (role["default_sts_ttl"], role["mfa_serial_number"]) == (3600, "arn:aws:iam::1:mfa/ann")
    assert (await engine("read", "roles/old"))["credential_type"] == "iam_user,federation_token"
    assert (await engine("read", "static-roles/app"))["rotation_period"] == 7200
    creds = await engine("read", "static-creds/app")
    assert (creds["access_key"], creds["expiration"]) == ("AKIA1", rfc3339(engine.server.clock.now + 600))
    response = await engine.call("read", "creds/web")
    assert response.lease_duration == 3600
    assert engine.users()[0].startswith("vault-root-web-")
    await engine.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    skipped = " ".join(str(item) for item in report.warnings)
    assert "roles/bad" in skipped
    assert "vault-lost" in skipped


async def test_migrated_leases(adopted):
    engine = adopted[0].server.tenant.router.get("aws/").engine
    assert engine.adopted_lease("access_keys", {"username": "vault-x", "is_sts": False}) == (
        "creds",
        {"username": "vault-x"},
    )
    assert engine.adopted_lease("access_keys", {"username": "vault-x", "is_sts": True}) is None
