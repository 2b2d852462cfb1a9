"""A standby streams a snapshot restore to the active node, whatever its size."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.cluster.fake import cluster

pytestmark = pytest.mark.simulated

PATH = "sys/storage/raft/snapshot"


async def test_a_restore_is_forwarded(monkeypatch: pytest.MonkeyPatch) -> None:
    content = bytes(range(256)) * 20_000
    restored: list[tuple[bytes, bool]] = []

    async def restore(sent, authorize, *, force, allow_incomplete):
        restored.append((b"".join([chunk async for chunk in sent]), force))
        return []

    async with cluster() as two:
        active, standby = two.nodes
        monkeypatch.setattr(active.core.restorer, "restore", restore)
        monkeypatch.setattr(standby.core.restorer, "restore", None)
        for path in (PATH, f"{PATH}-force"):
            response = await standby.ask("POST", path, content)
            assert response.status == 204
        assert restored == [(content, False), (content, True)]
        response = await standby.ask("POST", "kv-v2/data/a", {"data": {"v": "1"}})
        assert response.status == 200


async def test_a_rejection_does_not_wait_for_the_upload(monkeypatch: pytest.MonkeyPatch) -> None:
    async def restore(sent, authorize, *, force, allow_incomplete):
        raise InvalidRequest("it is no snapshot")

    async with cluster() as two:
        active, standby = two.nodes
        monkeypatch.setattr(active.core.restorer, "restore", restore)
        response = await standby.ask("POST", PATH, bytes(5 << 20))
        assert (response.status, response.errors) == (400, ["it is no snapshot"])
        await standby.client.close()
        response = await standby.ask("POST", PATH, b"x", token="wrong")
        assert response.status == 403
