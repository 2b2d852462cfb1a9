"""A setting works when it is saved, or the response says why not."""

import asyncio
import re
import socket
from pathlib import Path

import pytest
from aiohttp import test_utils, web
from caveau import testing
from caveau.framework import trials
from caveau.framework.errors import PermissionDenied
from caveau.framework.messages import Trial
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import REFUSING_ADDRESS

HOOK, CLIENT = "sys/events/webhooks/chat", "identity/oidc/client/app"
NOWHERE = f"http://{REFUSING_ADDRESS}"
EVENTS_PAGE = (Path(__file__).parents[2] / "docs" / "events.md").read_text()


@pytest.fixture
async def server(monkeypatch):
    monkeypatch.setattr(trials, "_TIMEOUT_SECONDS", 60)  # The machine may be busy.
    server = await Server(unsafe_allow_api_audit_creation=True).start(("pki", "aws", "ldap"))
    yield server
    await server.seal()


async def save(server, path_, **fields) -> str:
    return "\n".join((await server.call("update", path_, fields)).warnings)


@pytest.mark.parametrize(("path", "fields", "warning"), [
    (HOOK, {"url": NOWHERE, "event_types": "*"}, "the test of url failed"),
    (HOOK, {"url": NOWHERE, "event_types": "secret/*"}, "matches no built-in event"),
    (CLIENT, {"redirect_uris": "app.example/cb"}, "has no scheme"),
    (CLIENT, {"redirect_uris": "nas:3000/cb"}, "has no scheme"),
    (CLIENT, {"redirect_uris": "https:/app.example"}, "has no host"),
    (CLIENT, {"redirect_uris": "https://a.example https://b.example"}, "with commas"),
    (CLIENT, {"redirect_uris": "https://a.example/#/cb"}, "fragment"),
    (CLIENT, {"post_logout_redirect_uris": "https://a.example/*"}, "compared exactly"),
    (CLIENT, {"redirect_uris": "https://a.example"}, "assignments is empty"),
    (CLIENT, {"assignments": "allow_all"}, "redirect_uris is empty"),
    ("ldap/config", {"url": f"ldap://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "b"}, "cannot be reached"),
    ("aws/config/root", {"iam_endpoint": NOWHERE, "rotation_schedule": "TZ=UTC * 3 * * SUN"}, "every minute"),
    ("aws/config/root", {"iam_endpoint": NOWHERE, "access_key": "a", "secret_key": "b", "rotation_period": "1h",
                         "max_retries": 0}, "the test of the scheduled rotation"),
])  # fmt: skip
async def test_a_mistake_is_saved_with_a_warning(server, path, fields, warning):
    assert warning in await save(server, path, **fields)
    assert (await server.call("read", path)).data


async def test_a_client_is_warned_about_only_if_logins_would_fail(server):
    fields = {"redirect_uris": "app.immich:///cb,http://[::1]:80/,https://a.example/cb\n", "assignments": "allow_all"}
    assert not await save(server, CLIENT, **fields)
    await save(server, "identity/oidc/key/closed")
    assert "allowed_client_ids" in await save(server, f"{CLIENT}2", key="closed", **fields)


@pytest.mark.parametrize(("status", "is_suspect"), [(200, False), (405, False), (501, False), (301, True), (404, True)])
async def test_a_pasted_webhook_url_is_tried_without_an_event(server, status, is_suspect):
    requests = []

    async def respond(request):
        requests.append((request.method, request.path))
        return web.Response(status=status)

    async with test_utils.RawTestServer(respond) as receiver:
        warnings = await save(server, HOOK, url=f"\ufeff {receiver.make_url('/hook')} \r\n", event_types="kv*")
    assert ("were saved, but" in warnings) is is_suspect
    assert requests == [("OPTIONS", "/hook")]


async def test_documented_event_types_cause_no_warning(server):
    table = EVENTS_PAGE.partition("| Prefix | Names |")[2].partition("\n\n")[0]
    types = [f"{name}/*" for row in table.split("\n|") for name in re.findall("`(.*?)`", row.partition("|")[0])]
    assert "event_types" not in await save(server, HOOK, url=NOWHERE, event_types=types, enabled=False)


async def test_acme_without_an_issuer_or_tls(server):
    await save(server, "pki/config/cluster", path="http://nas.example/v1/pki\n")
    warnings = await save(server, "pki/config/acme", enabled=True)
    assert "no default issuer" in warnings
    assert "https://" in warnings


async def test_a_line_ending_is_not_part_of_an_audit_file_name(server, tmp_path):
    await save(server, "sys/audit/file", type="file", options={"file_path": f"{tmp_path}/audit.log\n"})
    assert await asyncio.to_thread((tmp_path / "audit.log").exists)


async def test_a_trial_that_hangs_is_a_warning(monkeypatch):
    monkeypatch.setattr(trials, "_TIMEOUT_SECONDS", 0)
    (warning,) = await trials.run_trial(Trial("the test", asyncio.Event().wait, ()))
    assert "has not finished" in warning


@pytest.mark.parametrize(("scope", "address", "is_tried"), [
    ("", "https://a.example", True), ("none", "http://127.0.0.1", False), ("loopback", "ldap://[::1]", True),
    ("loopback", "https://a.example", False), ("loopback", "", False),
])  # fmt: skip
async def test_the_environment_limits_what_is_tried(monkeypatch, scope, address, is_tried):
    async def fail():
        raise KeyError

    monkeypatch.setenv("CAVEAU_TRY_SETTINGS", scope)
    assert bool(await trials.run_trial(Trial("the test", fail, [address]))) is is_tried


@pytest.mark.parametrize("padding", [" ", "\ufeff", "\u200b"])
async def test_white_space_does_not_hide_a_denied_value(server, padding):
    rule = f'capabilities = ["create", "update"]\ndenied_parameters = {{ iam_endpoint = ["{NOWHERE}/internal*"] }}'
    await server.policy("editor", f'path "aws/config/root" {{ {rule} }}')
    token = await server.token(["editor"])
    await server.call("update", "aws/config/root", {"iam_endpoint": f"{padding}{NOWHERE}/public"}, token)
    with pytest.raises(PermissionDenied):
        await server.call("update", "aws/config/root", {"iam_endpoint": f"{padding}{NOWHERE}/internal"}, token)


async def test_a_stored_secret_is_not_tried_at_a_new_address(server):
    paths = []

    async def respond(request):
        paths.append(request.path.strip("/"))
        return web.Response(status=403)

    async with test_utils.RawTestServer(respond) as iam:
        await save(server, "aws/config/root", iam_endpoint=str(iam.make_url("/iam")), access_key="a", secret_key="b")
        await save(server, "aws/config/root", rotation_period="1h")
        await save(server, "aws/config/root", iam_endpoint=str(iam.make_url("/typo")), rotation_period="2h")
    assert paths == ["iam"]


@pytest.mark.parametrize("key_type", ["rsa", "any"])
async def test_acme_with_a_role_that_rejects_most_clients(server, key_type):
    await save(server, "pki/config/cluster", path=f"{NOWHERE}/v1/pki")
    await save(server, "pki/roles/home", key_type=key_type)
    warnings = await save(server, "pki/config/acme", enabled=True, default_directory_policy="role:home")
    assert ("EC keys" in warnings) is (key_type == "rsa")


def test_a_trial_finishes_before_the_request_times_out(tmp_path):
    (tmp_path / "server.hcl").write_text('default_max_request_duration = "4s"')
    with testing.Server(f"-config={tmp_path}/server.hcl") as server, socket.create_server(("127.0.0.1", 0)) as silent:
        response = server.write(HOOK, {"url": f"http://127.0.0.1:{silent.getsockname()[1]}", "event_types": "kv*"})
    assert response["data"]["secret"]
    assert re.search("has not finished within [012]", response["warnings"][-1])


def test_the_test_fixtures_try_no_settings(monkeypatch):
    monkeypatch.delenv("CAVEAU_TRY_SETTINGS")
    with testing.Server() as server:
        assert "were saved" not in str(server.write(HOOK, {"url": NOWHERE, "event_types": "kv*"}))
