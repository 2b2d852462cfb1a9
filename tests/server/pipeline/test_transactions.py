"""What is committed with a request, and what happens around the commit."""

import asyncio
from unittest.mock import Mock

import pytest
from caveau.common.errors import DamagedEntry, NeedsLeader, PermissionDenied, Sealed
from caveau.framework import Engine, NoParams, update
from caveau.server.access.requests.subrequests import Subrequests
from caveau.server.damage.requests import may_replace
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import enable
from caveau.tests.server.identity.accounts import allow


class Probe(Engine):
    @update("nested")
    async def nested(self, req, p: NoParams) -> None:
        """Make a subrequest that changes the running server."""
        await Subrequests(req).send("update", "sys/mounts/inner", {"type": "kv"})

    @update("wait")
    async def wait(self, req, p: NoParams) -> None:
        """Wait forever after the commit."""

        async def wait_forever():
            self.waiting.set()
            await self.result

        req.after_commit.append(wait_forever)


@pytest.fixture
async def probe(server):
    server.core.core_engines["probe"] = Probe
    engine = (await enable(server.tenant, MountEntry.new("probe/", "probe"))).engine
    engine.waiting, engine.result = asyncio.Event(), asyncio.Future()
    return engine


async def test_the_server_can_store_a_record_atomically_with_a_request(server):
    def fail(txn, response):
        raise RuntimeError("no record")

    with pytest.raises(RuntimeError):
        await server.call("update", "kv-v2/data/a", {"data": {}}, also_store=fail)
    await server.call(
        "update", "kv-v2/data/a", {"data": {}},
        also_store=lambda txn, response: txn.put("core/progress", b"%d" % response.data["version"]),
    )  # fmt: skip
    assert await server.tenant.store.get("core/progress") == b"1"


async def test_a_subrequest_that_could_not_be_rolled_back_does_not_run(server, probe):
    with pytest.raises(TypeError, match="cannot be rolled back: update sys/mounts/inner"):
        await server.call("update", "probe/nested")
    assert "inner/" not in (await server.call("read", "sys/mounts")).data


async def test_a_request_reports_a_seal_if_what_it_awaits_after_its_commit_is_cancelled(server, probe):
    probe.result.cancel()
    with pytest.raises(Sealed):
        await server.call("update", "probe/wait")


async def test_a_request_that_is_cancelled_after_its_commit_does_not_report_a_seal(server, probe):
    request = asyncio.create_task(server.call("update", "probe/wait"))
    await probe.waiting.wait()
    request.cancel()
    with pytest.raises(asyncio.CancelledError):
        await request


async def test_a_standby_leaves_wrapping_to_the_active_node(server, monkeypatch):
    await server.call("update", "kv-v1/a", {"a": "b"})
    with monkeypatch.context() as patch:
        patch.setattr(server.core.namespaces, "active", False)
        with pytest.raises(NeedsLeader):
            await server.call("read", "kv-v1/a", wrap_ttl=60)


async def test_a_token_that_expires_before_the_second_attempt_replaces_no_damaged_entry(server, monkeypatch):
    def expire_token(*arguments):
        server.clock.advance(61)
        return may_replace(*arguments)

    await server.policy("wifi", allow("kv-v1/wifi"))
    await server.policy("all", allow("*"))
    token = await server.token(["all"], ttl=60)
    await damage(server, "/wifi")
    monkeypatch.setattr("caveau.server.damage.requests.may_replace", expire_token)
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/policies/acl/wifi", {"policy": allow("*")}, token)
    with pytest.raises(DamagedEntry):
        await server.call("read", "sys/policies/acl/wifi")


async def test_enabling_certificate_logins_makes_the_listeners_request_certificates(server):
    server.core.listeners = [listener := Mock(spec=["request_client_certificates"])]
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    listener.request_client_certificates.assert_not_called()
    await server.call("update", "sys/auth/cert", {"type": "cert"})
    listener.request_client_certificates.assert_called()


async def test_a_certificate_that_is_committed_while_the_server_seals_is_not_counted(server):
    await server.call("update", "sys/internal/counters/config", {"enabled": "enable"})
    hooks, namespace = server.tenant.hooks, server.tenant.namespace
    await server.seal()
    hooks.count_certificate_client(namespace, "pki_1", ["nas.example.com"])
    await server.unseal()
    assert (await server.call("read", "sys/internal/counters/activity/monthly")).data["clients"] == 0
