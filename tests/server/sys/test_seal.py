"""The ``sys/`` routes for the seal and its keys."""

import pytest
from caveau.common.errors import (
    InvalidRequest,
    Sealed,
)
from caveau.server.access.requests.request import LogicalRequest
from caveau.server.wiring.sealed_api import SealedApi, _NoStorage


async def test_the_key_status_follows_a_rotation(server):
    await server.call("update", "sys/rotate")
    await server.call("update", "sys/rotate/config", {"interval": "48h"})
    assert (await server.call("read", "sys/key-status")).data["term"] == 2
    assert (await server.call("read", "sys/rotate/config")).data["interval"] == "48h0m0s"


async def test_sealing_a_sealed_server_succeeds(server):
    await server.seal()
    assert (await server.call("update", "sys/seal", token="")).data is None


@pytest.mark.parametrize("path", ["sys/rotate/root/init", "sys/generate-root-token/attempt"])
async def test_a_sealed_server_starts_no_operation_with_key_shares(server, path):
    await server.seal()
    with pytest.raises(Sealed):
        await SealedApi(server.core).handle(LogicalRequest("id", "update", path))


async def test_a_deleted_backup_of_key_shares_cannot_be_read(server):
    await server.call("delete", "sys/rekey/backup")
    with pytest.raises(InvalidRequest, match="back"):
        await server.call("read", "sys/rekey/backup")


def test_the_handlers_of_a_sealed_server_have_no_storage():
    with pytest.raises(Sealed):
        _NoStorage().get("a")
