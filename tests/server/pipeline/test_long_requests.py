"""Uploads and streams are authorized again, so that they do not outlive their caller's access."""

import asyncio
import logging

import pytest
from caveau.common.errors import PermissionDenied, Sealed
from caveau.server.access.requests.request import CoreRequest
from caveau.tests.server.snapshots.snapshotting import on_disk, put, save, value

RULES = 'path "sys/*" { capabilities = ["read", "update"] %s }'
APPROVAL = 'control_group { factor "a" { identity { group_names = ["a"] } } }'
LOSSES = ("revoked", "expired", "disabled", "deleted", "policy", "approval")
LOG = logging.getLogger("caveau.server.core")


@pytest.fixture
async def server(tmp_path):
    async with on_disk("sqlite", tmp_path / "data") as server:
        await server.policy("operator", RULES % "")
        yield server


async def user_token(server, uses):
    await server.call("update", "auth/token/roles/user", {"allowed_entity_aliases": "ann"})
    settings = {"policies": ["operator"], "entity_alias": "ann", "num_uses": uses, "ttl": "1h"}
    token = (await server.call("update", "auth/token/create/user", settings)).auth
    return token["client_token"], token["entity_id"]


async def lose_access(server, loss, token, entity_id):
    if loss == "revoked":
        await server.call("update", "auth/token/revoke", {"token": token})
    elif loss == "expired":
        server.clock.advance(3601)
    elif loss in ("disabled", "deleted"):
        op = "update" if loss == "disabled" else "delete"
        await server.call(op, f"identity/entity/id/{entity_id}", {"disabled": True} if op == "update" else {})
    elif loss == "sealed":
        await server.seal()
        await server.unseal()
    else:
        await server.policy("operator", RULES % APPROVAL if loss == "approval" else RULES.replace("sys", "kv") % "")


@pytest.mark.parametrize("uses", [0, 1, 5])
@pytest.mark.parametrize("loss", [*LOSSES, "sealed"])
async def test_a_restore_fails_if_access_is_lost_during_the_upload(server, loss, uses):
    credentials = await user_token(server, uses)
    content = await save(server)
    await put(server, "app", "after")

    async def upload():
        yield content[:1000]
        await lose_access(server, loss, *credentials)
        yield content[1000:]

    with pytest.raises(Sealed if loss == "sealed" else PermissionDenied):
        await server.call("update", "sys/storage/raft/snapshot", token=credentials[0], content=upload())
    assert await value(server, "app") == "after"


@pytest.mark.parametrize("uses", [0, 5])
@pytest.mark.parametrize("loss", LOSSES)
async def test_the_log_stream_ends_with_its_access(server, loss, uses):
    credentials = await user_token(server, uses)
    stream = (await server.call("read", "sys/monitor", token=credentials[0])).stream
    asyncio.get_running_loop().call_soon(LOG.warning, "before")
    assert b"before" in await anext(stream)
    await lose_access(server, loss, *credentials)
    LOG.warning("after")
    assert await anext(stream, None) is None


async def test_a_request_that_bypassed_the_pipeline_is_never_authorized():
    with pytest.raises(PermissionDenied):
        await CoreRequest("read", "monitor", None).authorize_again()
