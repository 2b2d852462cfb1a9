"""An external plugin gets no token, cannot have one created, and learns when the store fails."""

import contextlib

import pytest
import pytest_asyncio
from caveau.common.errors import CaveauError, PermissionDenied, StoreError
from caveau.plugins.engine import engine_factory
from caveau.plugins.process import ProcessPool
from caveau.server.mounts.mounts import MountEntry
from caveau.server.namespaces.mount_system import MountSystem
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server, enable

pytestmark = [pytest.mark.peer, pytest.mark.asyncio(loop_scope="module")]


@pytest.fixture(scope="module")
def specs():
    return {"rooms": rooms(), "guests": rooms("auth")}


@pytest_asyncio.fixture(loop_scope="module", scope="module")
async def server(specs):
    server = await Server().start()
    pool = ProcessPool()
    server.core.core_engines |= {name: engine_factory(spec, pool) for name, spec in specs.items()}
    entry = MountEntry.new("rooms/", "rooms").tuned(
        passthrough_request_headers=("Authorization", "X-Vault-Token", "X-Other"),
        allowed_response_headers=("Location",),
    )
    await enable(server.tenant, entry)
    await enable(server.tenant, MountEntry.new("guests/", "guests", "auth"))
    yield server
    await server.seal()


async def token_count(server):
    return len((await server.call("list", "auth/token/accessors")).data["keys"])


@pytest.mark.advisory("HCSEC-2026-07", "CVE-2026-4525")
async def test_a_plugin_never_receives_the_token(server):
    headers = {"authorization": f"Bearer {server.root}", "x-vault-token": server.root, "x-other": "1"}
    request = (await server.call("read", "rooms/request", headers=headers)).data
    assert request["headers"] == {"X-Other": ["1"]}
    assert server.root not in str(request)


@pytest.mark.parametrize("path", ["rooms/safe/", "rooms//safe/", "rooms/safe//"])
async def test_additional_slashes_do_not_avoid_the_need_for_sudo(server, path):
    await server.policy("lister", 'path "rooms/*" { capabilities = ["list"] }')
    token = await server.token(["lister"])
    try:
        assert (await server.call("list", path)).data["keys"] == ["master"]
        with pytest.raises(PermissionDenied):
            await server.call("list", path, token=token)
    finally:
        await server.call("update", "auth/token/revoke", {"token": token})


async def test_a_secrets_plugin_cannot_have_a_token_created(server):
    with pytest.raises(CaveauError, match="only on the login path of an auth method"):
        await server.call("read", "rooms/fail/auth")
    assert await token_count(server) == 1


@pytest.mark.advisory("CVE-2026-46405")
@pytest.mark.parametrize("failure", ["go-error", "error-field", "error-status"])
async def test_a_login_with_an_error_creates_no_token(server, failure):
    with contextlib.suppress(CaveauError):
        response = await server.call("update", f"auth/guests/login/{failure}", token="")
        assert (response.status, response.auth) == (401, None)
    assert await token_count(server) == 1


async def test_a_plugin_cannot_redirect_a_client_with_its_token(server):
    assert "Location" not in (await server.call("read", "rooms/fail/redirect")).headers


async def test_a_public_path_redirects_only_requests_without_a_token(server):
    assert (await server.call("read", "rooms/open/redirect", token="")).headers["Location"] == "/elsewhere"
    await server.call("update", "auth/token/roles/remote", {"token_bound_cidrs": "192.0.2.0/24"})
    valid_elsewhere = await server.token(["default"], at="auth/token/create/remote")
    try:
        assert "Location" not in (await server.call("read", "rooms/open/redirect", token=valid_elsewhere)).headers
    finally:
        await server.call("update", "auth/token/revoke", {"token": valid_elsewhere})


@pytest.mark.parametrize(("data", "wrap_ttl"), [({"wrap": "1"}, None), ({}, 60)], ids=["by the plugin", "on request"])
async def test_a_wrapped_response_does_not_redirect_the_client_that_unwraps_it(server, data, wrap_ttl):
    wrapped = await server.call("read", "rooms/open/redirect", data, token="", wrap_ttl=wrap_ttl)
    response = await server.call("update", "sys/wrapping/unwrap", {"token": wrapped.wrap_info.token})
    assert response.body == b"moved"
    assert "Location" not in response.headers


async def test_a_page_of_a_plugin_does_not_share_the_origin_of_the_ui(server):
    policy = (await server.call("read", "rooms/plan")).headers["Content-Security-Policy"]
    assert policy.startswith("sandbox")
    assert "allow-same-origin" not in policy


@pytest.mark.parametrize("op", ["update", "delete"])
async def test_a_write_that_the_store_rejects_fails(server, monkeypatch, op):
    await server.call("update", "auth/guests/guest/ann", {"password": "old"})

    async def fail(*_):
        raise StoreError("the disk is full")

    monkeypatch.setattr(MountSystem, "transact", fail)
    with pytest.raises(CaveauError, match="the disk is full"):
        await server.call(op, "auth/guests/guest/ann", {"password": "new"})
