"""Tests for migrating the data of Vault's gcp engine."""

import base64
import hashlib

import pytest
from caveau.framework.messages import Lease, Request
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.auth.google import WEB
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount

from .conftest import BINDINGS, PROJECT, SERVICES, TOPIC

HOUR = 3600 * 10**9
EMAIL = "vaultweb-1700000000@shop.iam.gserviceaccount.com"
GRANTED = {
    "//cloudresourcemanager.googleapis.com/projects/shop": {"roles/viewer": {}},
    "projects/shop/topics/orders": {"roles/pubsub.publisher": {}, "projects/shop/roles/reader": {}},
}

STATIC = {"SecretType": "service_account_key", "Project": "shop", "EmailOrId": WEB, "TokenGen": None}


@pytest.fixture
async def adopted(cloud):
    """A server with a migrated mount, and the migration report."""
    server = await Server().start()
    cloud.google.now = server.clock.time
    cloud.add_account(EMAIL, "shop")
    for resource, role in ((PROJECT, "roles/viewer"), (TOPIC, "roles/pubsub.publisher")):
        cloud.policies[resource]["bindings"].append({"role": role, "members": [f"serviceAccount:{EMAIL}"]})
    key = base64.b64encode(cloud.add_key(EMAIL, "k1").encode()).decode()
    account_id = {"Project": "shop", "EmailOrId": EMAIL}
    entries = {
        "config": {
            "CredentialsRaw": cloud.credentials(),
            "TTL": HOUR,
            "MaxTTL": 2 * HOUR,
            "ServiceAccountEmail": "",
            "identity_token_audience": "",
            "identity_token_ttl": 0,
            "rotation_period": 24 * HOUR,
            "rotation_schedule": "",
            "rotation_window": 0,
            "disable_automated_rotation": False,
        },
        "roleset/web": {
            "Name": "web",
            "SecretType": "access_token",
            "RawBindings": BINDINGS,
            "Bindings": GRANTED,
            "AccountId": account_id,
            "TokenGen": {
                "KeyName": f"projects/shop/serviceAccounts/{EMAIL}/keys/k1",
                "B64KeyJSON": key,
                "Scopes": ["a"],
            },
        },
        "static-account/keys": {**STATIC, "Name": "keys", "RawBindings": "", "Bindings": None},
        "static-account/odd": {**STATIC, "Name": "odd", "RawBindings": "x", "Bindings": {"tpu/x": {"roles/owner": {}}}},
        "impersonated-account/web": {
            "Name": "web",
            "Project": "shop",
            "EmailOrId": WEB,
            "TokenScopes": ["a"],
            "Ttl": 600,
        },
        "wal/1": {"type": "account"},
    }
    report = await adopt_mount(server, "gcp", entries, server_version="1.21.0")
    endpoints = {"credentials": cloud.credentials(), "custom_endpoint": cloud.endpoints(*SERVICES)}
    await server.call("update", "gcp/config", endpoints)
    yield server, report
    await server.seal()


async def test_migrated_mount_works(adopted, cloud):
    server, report = adopted
    config = (await server.call("read", "gcp/config")).data
    assert (config["ttl"], config["max_ttl"], config["rotation_period"]) == (3600, 7200, 86400)
    assert (await server.call("read", "gcp/roleset/web/token")).data["token"] == "ya29.k1"
    await server.call("update", "gcp/roleset/web", {"bindings": BINDINGS, "project": "shop", "token_scopes": ["a"]})
    assert (await server.call("read", "gcp/roleset/web")).data["service_account_email"] == EMAIL, "as Terraform"
    cloud.may_impersonate.add(WEB)
    assert (await server.call("read", "gcp/impersonated-account/web/token")).data["token_ttl"] == 600
    assert (await server.call("read", "gcp/static-account/keys/key")).lease_duration == 3600
    skipped = " ".join(str(item) for item in report.warnings)
    assert "static-account/odd" in skipped
    assert "1 changes were interrupted" in skipped
    await server.call("delete", "gcp/roleset/web")
    assert not cloud.created
    assert cloud.policies[TOPIC]["bindings"] == cloud.others[TOPIC]


async def test_migrated_key_leases_can_be_renewed_and_revoked(adopted, cloud):
    server, mount = adopted[0], adopted[0].tenant.router.get("gcp/")
    cloud.add_key(WEB, "k2")
    stored = {
        "key_name": f"projects/shop/serviceAccounts/{WEB}/keys/k2", "static_account": "keys",
        "static_account_bindings": base64.b64encode(hashlib.sha256(b"").digest()).decode(),
    }  # fmt: skip
    kind, internal = mount.engine.adopted_lease("service_account_key", stored)

    async def renew_and_revoke(txn):
        req, lease = Request("revoke", "", PrefixView(txn, mount.prefix)), Lease(kind, internal=internal)
        assert (await mount.engine.renew(req, lease, 0)).ttl == 3600
        await mount.engine.revoke(req, lease)

    await server.tenant.store.run(renew_and_revoke)
    assert not cloud.keys[WEB]
    assert mount.engine.adopted_lease("access_token", {}) is None
