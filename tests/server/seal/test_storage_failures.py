"""What the seal reports when its storage is unreachable or may be damaged."""

import pytest
from caveau.common.errors import InvalidRequest, StorageDamaged, StoreError, StoreUnreachable
from caveau.storage.encryption.barrier import WrongRootKey
from caveau.storage.inmem import InmemStore
from caveau.storage.seals import WrongSealKey
from caveau.storage.seals.shamir import ShamirSeal

from .conftest import FakeAutoSeal, Node, damaged

ADVICE = "Run the repair."


class Database(InmemStore):
    """A shared database whose reads fail while it is disconnected."""

    is_connected = True

    async def wait_for_standbys(self, key_term): ...

    async def get(self, key):
        if not self.is_connected:
            raise StoreUnreachable("the database is down")
        return await super().get(key)


async def test_the_last_known_status_is_reported_while_a_shared_database_is_unreachable():
    node = Node(Database(), ShamirSeal())
    assert not await node.core.initialized()
    assert not (await node.core.status())["initialized"]
    await node.open()
    status = await node.core.status()
    assert (status["initialized"], status["t"], status["n"]) == (True, 2, 3)
    node.store.is_connected = False
    assert await node.core.status() == status
    assert await node.core.initialized()


async def test_no_status_is_made_up_if_the_shared_database_has_never_responded():
    node = Node(Database(), ShamirSeal())
    node.store.is_connected = False
    with pytest.raises(StoreUnreachable):
        await node.core.status()


@pytest.mark.parametrize("has_local_files", [False, True])
async def test_wrong_shares_suggest_a_repair_only_for_local_files(node, caplog, has_local_files):
    keys = await node.init()
    if has_local_files:
        node.core.repair_advice = ADVICE
    await node.core.unseal(keys[0])
    with pytest.raises(InvalidRequest):
        await node.core.unseal(damaged(keys[1]))
    assert ("the storage is damaged" in caplog.text, ADVICE in caplog.text) == (has_local_files, has_local_files)


@pytest.mark.parametrize(
    ("seal_type", "error", "is_advised"),
    [
        ("transit", WrongSealKey(), True),
        ("transit", WrongRootKey(), True),
        ("transit", StorageDamaged("a page is lost"), True),
        ("transit", StoreError("the other server is down"), False),
        ("static", StoreError("the wrapped key is truncated"), True),
    ],
)
async def test_a_failed_auto_unseal_suggests_a_repair_unless_a_remote_seal_failed(
    monkeypatch, caplog, seal_type, error, is_advised
):
    async def fail():
        raise error

    monkeypatch.setattr(FakeAutoSeal, "type", seal_type)
    node = Node(InmemStore(), FakeAutoSeal())
    await node.init()
    await node.core.seal()
    node.core.repair_advice = ADVICE
    monkeypatch.setattr(node.core.root_key, "read", fail)
    with pytest.raises(type(error)):
        await node.core.auto_unseal()
    assert (ADVICE in caplog.text) is is_advised
