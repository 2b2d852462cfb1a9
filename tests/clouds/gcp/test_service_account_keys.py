"""Logins and revocations with the keys of Google's service accounts."""

import pytest
from caveau.tests.auth.amazon import ENVIRONMENT
from caveau.tests.auth.google import SERVER, WEB, google
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.storage.seals.fake_kms import ErrorResponse


@pytest.fixture(autouse=True, scope="module")
def loopback():
    with only_loopback(**ENVIRONMENT):
        yield


def configure_google(api, cloud, mount):
    endpoints = dict.fromkeys(("api", "iam", "crm", "compute"), cloud.address)
    api.write(f"{mount}/config", {"credentials": cloud.credentials(), "custom_endpoint": endpoints})


def test_cloud_run_logs_in_to_a_role_without_gce_inference(api):
    with google() as cloud:
        api.write("sys/auth/gcp", {"type": "gcp"})
        configure_google(api, cloud, "auth/gcp")
        api.write("auth/gcp/role/r", {"type": "iam", "bound_service_accounts": WEB, "allow_gce_inference": False})
        token = cloud.signed(cloud.google_key, iss="https://accounts.google.com")
        assert api.write("auth/gcp/login", {"role": "r", "jwt": token}, "").auth["client_token"]


def test_only_google_can_report_that_a_key_is_gone(api):
    def proxy(*_):
        raise ErrorResponse(404, b"404 page not found")

    with google() as cloud:
        api.write("sys/mounts/gcp", {"type": "gcp"})
        configure_google(api, cloud, "gcp")
        api.write("gcp/static-account/web", {"service_account_email": WEB, "secret_type": "service_account_key"})
        deleted = api.write("gcp/static-account/web/key").body["lease_id"]
        cloud.keys[WEB].clear()
        live = api.write("gcp/static-account/web/key").body["lease_id"]
        api.write("sys/leases/revoke", {"lease_id": deleted, "sync": True})
        cloud.route_request = proxy
        reply = api.call("POST", "sys/leases/revoke", {"lease_id": live, "sync": True})
    assert not reply.ok


def test_a_deleted_service_account_key_does_not_log_in(api):
    with google() as cloud:
        api.write("sys/auth/gcp", {"type": "gcp"})
        configure_google(api, cloud, "auth/gcp")
        api.write("auth/gcp/role/r", {"type": "iam", "bound_service_accounts": WEB})
        login = {"role": "r", "jwt": cloud.signed()}
        for _ in range(2):  # harmless: a key that exists
            api.write("auth/gcp/login", login, "")
        cloud.signing_key_id = "2"
        reply = api.call("POST", "auth/gcp/login", login, "")
    assert not reply.ok


def test_an_interrupted_rotation_keeps_the_key_of_somebody_else(api):
    def be_faster(step):
        cloud.watch = lambda step: None
        cloud.add_key(SERVER, "theirs")
        raise ConnectionError

    with google() as cloud:
        api.write("sys/mounts/gcp", {"type": "gcp"})
        configure_google(api, cloud, "gcp")
        cloud.watch = be_faster
        api.call("POST", "gcp/config/rotate-root")
        api.call("DELETE", "sys/mounts/gcp")  # waits for the cleanup
        is_kept = cloud.keys[SERVER].pop("theirs", None)
        api.require("DELETE", "sys/mounts/gcp")  # harmless: no key is in doubt
    assert is_kept
