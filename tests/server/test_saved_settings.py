"""A setting works when it is saved, or the response says why not."""

import asyncio
import re
from pathlib import Path

import pytest
from aiohttp import test_utils, web
from caveau.framework import trials
from caveau.framework.messages import Trial
from caveau.tests.peers import REFUSING_ADDRESS
from caveau.tests.server.harness import Server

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
    ("", "https://a.example", True), ("none", NOWHERE, False), ("loopback", "ldap://[::1]", True),
    ("loopback", "https://a.example", False), ("loopback", "", False),
])  # fmt: skip
async def test_the_environment_limits_what_is_tried(monkeypatch, scope, address, is_tried):
    async def fail():
        raise KeyError

    monkeypatch.setenv("CAVEAU_TRY_SETTINGS", scope)
    assert bool(await trials.run_trial(Trial("the test", fail, [address]))) is is_tried
