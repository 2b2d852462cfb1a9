"""hvac against the Google Cloud secrets engine, covering every method that hvac has for it."""

import base64
import json

import hvac
import pytest

from ..auth.google import WEB, google
from ..auth.loopback import only_loopback

PROJECT = "cloudresourcemanager/v3/projects/shop"
BINDINGS = {"resource": {"//cloudresourcemanager.googleapis.com/projects/shop": {"roles": ["roles/viewer"]}}}
KEYS = "service_account_key"


@pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
def test_rolesets_and_accounts(root: hvac.Client, name: str) -> None:
    root.sys.enable_secrets_engine("gcp", path=name)
    engine, mount_args = root.secrets.gcp, {"mount_point": name}
    with only_loopback(GOOGLE_APPLICATION_CREDENTIALS=""), google() as cloud:
        cloud.add_policy(PROJECT)
        cloud.may_impersonate.add(WEB)
        endpoints = cloud.endpoints("cloudresourcemanager", "iam", "iamcredentials")
        root.write_data(f"{name}/config", data={"credentials": cloud.credentials(), "custom_endpoint": endpoints})
        assert engine.configure(ttl="1h", max_ttl="2h", **mount_args).status_code == 204
        assert engine.read_config(**mount_args)["data"]["ttl"] == 3600

        engine.create_or_update_roleset("web", "shop", BINDINGS, "access_token", ["a"], **mount_args)
        assert engine.list_rolesets(**mount_args)["data"]["keys"] == ["web"]
        old = engine.read_roleset("web", **mount_args)["data"]["service_account_email"]
        assert engine.generate_oauth2_access_token("web", **mount_args)["data"]["token"].startswith("ya29.")
        assert engine.rotate_roleset_account_key("web", **mount_args).status_code == 204
        root.write_data(f"{name}/config", data={"username_template": "web-{{random 8 | lowercase}}"})
        engine.rotate_roleset_account("web", **mount_args)
        assert engine.read_roleset("web", **mount_args)["data"]["service_account_email"] != old

        engine.create_or_update_roleset("keys", "shop", BINDINGS, KEYS, **mount_args)
        for method in ("POST", "GET"):
            response = engine.generate_service_account_key("keys", method=method, **mount_args)
            key = json.loads(base64.b64decode(response["data"]["private_key_data"]))
            assert key["private_key_id"] in cloud.keys[key["client_email"]]
            root.sys.revoke_lease(response["lease_id"])
            assert key["private_key_id"] not in cloud.keys[key["client_email"]]

        engine.create_or_update_static_account("web", WEB, BINDINGS, "access_token", ["a"], **mount_args)
        assert engine.read_static_account("web", **mount_args)["data"]["service_account_email"] == WEB
        assert engine.list_static_accounts(**mount_args)["data"]["keys"] == ["web"]
        assert engine.generate_static_account_oauth2_access_token("web", **mount_args)["data"]["token_ttl"] == 3599
        engine.rotate_static_account_key("web", **mount_args)
        engine.create_or_update_static_account("keys", WEB, None, KEYS, **mount_args)
        assert engine.generate_static_account_service_account_key("keys", **mount_args)["lease_duration"] == 3600

        engine.create_or_update_impersonated_account("web", WEB, ["a"], "10m", **mount_args)
        assert engine.read_impersonated_account("web", **mount_args)["data"]["ttl"] == 600
        assert engine.list_impersonated_accounts(**mount_args)["data"]["keys"] == ["web"]
        assert (
            engine.generate_impersonated_account_oauth2_access_token("web", **mount_args)["data"]["token"]
            == f"ya29.{WEB}"
        )
        engine.delete_impersonated_account("web", **mount_args)

        for account in ("web", "keys"):
            engine.delete_roleset(account, **mount_args)
            engine.delete_static_account(account, **mount_args)
        root.sys.disable_secrets_engine(name)  # This waits until everything in Google Cloud has been cleaned up.
        assert not [email for email in cloud.accounts if not email.startswith(("caveau@", "web@"))]
        assert not cloud.keys[WEB]
        assert not cloud.policies[PROJECT]["bindings"]
