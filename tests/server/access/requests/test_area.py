"""A component outside the kernel can use only its own storage keys."""

import pytest
from caveau.server.access.requests.area import Area
from caveau.storage.transactions.transaction import on_commit


@pytest.fixture
def area(server):
    return Area(server.tenant.store, "own/folder/", "own/key")


async def test_changes_in_an_area_are_committed_with_their_callbacks(area):
    committed = []

    async def work(view):
        for key in ("own/key", "own/folder/a", "own/folder/b"):
            view.put(key, b"1")
        view.delete("own/folder/b")
        on_commit(view, lambda: committed.append(True))
        assert not committed

    await area.run(work)
    assert committed == [True]
    assert await area.committed.get("own/key") == b"1"
    assert await area.committed.list("own/folder/") == ["a"]


@pytest.mark.parametrize("key", ["", "own/", "own/folder", "own/key2", "own/key/a", "namespaces/root/sys/token/salt"])
async def test_any_other_key_is_rejected(area, key):
    async def work(view):
        for operation in (view.get, view.list, view.delete, lambda key: view.put(key, b"")):
            with pytest.raises(RuntimeError, match="another storage key"):
                operation(key)

    await area.run(work)


async def test_bulk_changes_stay_inside_the_area(area):
    await area.change({"own/key": b"1", "own/folder/a": b"1"})
    for change in (area.change({"own/key": None, "own/key2": b""}), *map(area.delete_prefix, ("", "own/", "own/key"))):
        with pytest.raises(RuntimeError, match="another storage key"):
            await change
    await area.delete_prefix("own/folder/")
    assert (await area.committed.get("own/key"), await area.committed.list("own/folder/")) == (b"1", [])
