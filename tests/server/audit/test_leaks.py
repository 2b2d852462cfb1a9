"""Secrets do not leak into the audit log or the server log through unusual code paths."""

import base64

import pytest
from caveau.common.errors import InvalidRequest
from caveau.common.logs.log_levels import TRACE
from caveau.tests.server.identity.oidc.conftest import provider  # noqa: F401 - a fixture
from caveau.tests.server.overhttp import serving
from caveau.tests.support.waiting import eventually

from .conftest import AuditedServer

SECRET = "hunter2"


@pytest.fixture
def server_log(caplog):
    """Return a function that returns everything the server has logged so far, at the most verbose level."""
    caplog.set_level(TRACE, "caveau")
    return lambda: caplog.text + str([vars(record) for record in caplog.records])


def has_recorded_read(device):
    return any(entry["type"] == "response" and entry["request"]["operation"] == "read" for entry in device.entries())


@pytest.mark.advisory("HCSEC-2024-01", "CVE-2024-0831")
@pytest.mark.parametrize("order", [("true", "false"), ("false", "true")])
async def test_a_raw_device_does_not_make_another_one_raw(server, order):
    devices = {log_raw: AuditedServer(server) for log_raw in order}
    for number, log_raw in enumerate(order):
        await devices[log_raw].enable(f"file-{number}", log_raw=log_raw, file_path=("discard", "/dev/null")[number])
    await server.call("update", "kv-v1/a", {"password": SECRET})
    await server.call("read", "kv-v1/a")
    # A response waits for only one of the devices.
    await eventually(lambda: all(has_recorded_read(device) for device in devices.values()))
    for secret in (SECRET, server.root):
        assert (secret in devices["true"].text(), secret in devices["false"].text()) == (True, False)


@pytest.mark.advisory("HCSEC-2024-18", "CVE-2024-8365")
async def test_tokens_and_accessors_are_hashed(audited):
    server = audited.server
    await audited.enable()
    auth = (await server.call("update", "auth/token/create", {"policies": ["default"]})).auth
    async with serving(server) as http:
        bearer = f"Bearer {auth['client_token']}"
        assert (await http.request("GET", "/v1/auth/token/lookup-self", token="", authorization=bearer)).status == 200
    await server.call("update", "auth/token/lookup-accessor", {"accessor": auth["accessor"]})
    assert audited.last()["request"]["path"] == "auth/token/lookup-accessor"
    assert [
        secret for secret in (server.root, auth["client_token"], auth["accessor"]) if secret in audited.text()
    ] == []


@pytest.mark.advisory("CVE-2025-62513", "CVE-2025-62705")
async def test_the_codes_and_tokens_of_the_oidc_provider_are_not_logged(provider, server_log):  # noqa: F811
    audited = AuditedServer(provider.server)
    await audited.enable()
    code = await provider.code()
    tokens = (await provider.exchange(code)).data
    await provider.userinfo(tokens["access_token"])
    assert audited.last()["request"]["path"].endswith("/userinfo")
    logs = audited.text() + server_log()
    secrets = (code, tokens["access_token"], tokens["id_token"], provider.client["client_secret"])
    assert [secret for secret in secrets if secret in logs] == []


@pytest.mark.advisory("CVE-2025-62513", "CVE-2025-62705")
async def test_a_derived_public_key_is_not_logged(audited, server_log):
    server = audited.server
    await audited.enable()
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    await server.call("update", "transit/keys/k", {"type": "ed25519", "derived": True})
    context = base64.b64encode(b"tenant").decode()
    signed = await server.call("update", "transit/sign/k", {"input": context, "context": context})
    assert audited.last()["response"]["data"]["public_key"].startswith("hmac-sha256:")
    assert signed.data["public_key"] not in audited.text() + server_log()


@pytest.mark.advisory("HCSEC-2025-09", "CVE-2025-4166", "CVE-2025-52893")
@pytest.mark.parametrize(
    ("path", "body"),
    [
        *(("kv-v2/data/a", {"data": value}) for value in (SECRET, [SECRET], [[SECRET]])),
        *(("kv-v2/data/a", {"data": {}, "options": value}) for value in (SECRET, {"cas": SECRET}, {"cas": [SECRET]})),
        *(("auth/token/create", {field: {"x": [SECRET]}}) for field in ("meta", "policies", "renewable", "num_uses")),
        ("auth/token/create", {"ttl": SECRET}),
        ("kv-v1/a", [SECRET]),
        ("kv-v1/a", b'{"password": "%b"' % SECRET.encode()),
        ("kv-v1/a", b'{"password": %b}' % SECRET.encode()),
    ],
)
async def test_a_malformed_body_is_not_logged(audited, server_log, path, body):
    await audited.enable()
    async with serving(audited.server) as http:
        assert (await http.request("POST", f"/v1/{path}", body)).status == 400
    assert SECRET not in audited.text() + server_log()


@pytest.mark.advisory("GHSA-8xxq-mq9m-xmhw")
@pytest.mark.parametrize("value", [SECRET, [SECRET], ["a=b", SECRET], [{"a": [SECRET]}, 1], {"a": {"b": SECRET}}])
async def test_malformed_key_value_pairs_are_not_logged(audited, server_log, value):
    await audited.enable()
    with pytest.raises(InvalidRequest):
        await audited.server.call("update", "identity/entity", {"metadata": value})
    assert "identity/entity" in audited.text()
    assert SECRET not in audited.text() + server_log()
