"""Tests for restoring secrets that were deleted with all their versions, within the retention period."""

import itertools
from dataclasses import replace

import orjson
import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, RequestTooLarge, Unavailable
from caveau.tests.server.harness import Server

DAY = 86400


@pytest.fixture
async def server():
    server = await Server(keep_deleted_for=DAY).start(("kv-v2",))
    yield server
    await server.core.stop()


async def write(server, *values: str, path: str = "team/app") -> None:
    for value in values:
        await server.call("update", f"kv-v2/data/{path}", {"data": {"v": value}})


async def value(server, version: int = 0) -> str:
    response = await server.call("read", "kv-v2/data/team/app", {"version": version})
    return orjson.loads(orjson.dumps(response.data["data"]))["v"]


async def restore_earlier(server) -> str:
    await server.call("update", "sys/move", {"from": "kv-v2/team/app", "to": f"kv-v2/moved/{await value(server):.9}"})
    await server.call("update", "kv-v2/restore/team/app")
    return await value(server)


async def delete_each(server, *values: str, path: str = "team/app") -> None:
    for each in values:
        await write(server, each, path=path)
        await server.call("delete", f"kv-v2/metadata/{path}")


async def test_a_deleted_secret_comes_back_with_its_history(server):
    await write(server, "one", "two")
    before = (await server.call("read", "kv-v2/metadata/team/app")).data
    await server.call("delete", "kv-v2/metadata/team/app")
    with pytest.raises(NotFound):
        await server.call("read", "kv-v2/data/team/app")
    assert (await server.call("list", "kv-v2/deleted")).data == {"keys": ["team/"]}
    assert (await server.call("list", "kv-v2/deleted/team")).data == {"keys": ["app"]}
    metadata = (await server.call("read", "kv-v2/deleted/team/app")).data
    assert metadata.pop("restorable_until")
    assert metadata.pop("earlier_deletions") == 0
    assert metadata == before
    await server.call("update", "kv-v2/restore/team/app")
    assert (await server.call("read", "kv-v2/metadata/team/app")).data == before
    assert (await value(server), await value(server, 1)) == ("two", "one")
    with pytest.raises(NotFound):
        await server.call("list", "kv-v2/deleted")


async def test_a_history_that_exceeds_one_commit_is_deleted_and_restored(server, monkeypatch):
    monkeypatch.setattr("caveau.framework.batches.BATCH_BYTES", 1000)
    await write(server, "earlier")
    await server.call("delete", "kv-v2/metadata/team/app")
    await write(server, *(values := [str(number) * 900 for number in range(9)]))
    with monkeypatch.context() as patch:
        patch.setattr(server.tenant.store, "_commit_limit", 5000)
        await server.call("delete", "kv-v2/metadata/team/app")
        with pytest.raises(RequestTooLarge, match="can write at most"):
            await server.call("update", "kv-v2/restore/team/app")
    await server.call("update", "kv-v2/restore/team/app")
    assert [await value(server, version) for version in range(1, 10)] == values
    assert await restore_earlier(server) == "earlier"


@pytest.mark.parametrize("meanwhile", ["failure", "write", "destroy", "purge"])
async def test_an_interrupted_deletion_of_a_large_history_loses_nothing(server, monkeypatch, meanwhile):
    monkeypatch.setattr("caveau.framework.batches.BATCH_BYTES", 1)
    await write(server, "one", "two", "three")
    system = server.tenant.router.get("kv-v2/").engine.context.system
    transact, calls = type(system).transact, itertools.count(1)

    async def interrupted(*arguments):
        if next(calls) == 3:  # the first version has been copied
            match meanwhile:
                case "failure":
                    raise Unavailable("interrupted")
                case "write":
                    await write(server, "four")
                case "destroy":
                    await server.call("update", "kv-v2/destroy/team/app", {"versions": [1]})
                case "purge":
                    await server.call("delete", "kv-v2/deleted/team/app")
        return await transact(*arguments)

    monkeypatch.setattr(type(system), "transact", interrupted)
    if meanwhile == "failure":
        with pytest.raises(Unavailable):
            await server.call("delete", "kv-v2/metadata/team/app")
        assert await value(server) == "three"
    await server.call("delete", "kv-v2/metadata/team/app")
    assert meanwhile != "failure" or next(calls) == 7  # the second attempt has not copied the first version again
    await server.call("update", "kv-v2/restore/team/app")
    assert await is_stored(server, "one") == (meanwhile != "destroy")
    assert (await value(server, 2), await value(server)) == ("two", "four" if meanwhile == "write" else "three")
    with pytest.raises(NotFound):  # No partial copy is left.
        await server.call("list", "kv-v2/deleted")


async def test_a_new_secret_is_not_overwritten(server):
    await write(server, "old")
    await server.call("delete", "kv-v2/metadata/team/app")
    await write(server, "new")
    with pytest.raises(InvalidRequest, match=r"a secret already exists at kv-v2/team/app: .*`caveau kv move`"):
        await server.call("update", "kv-v2/restore/team/app")
    assert await value(server) == "new"
    await server.call("update", "sys/move", {"from": "kv-v2/team/app", "to": "kv-v2/team/new"})
    await server.call("update", "kv-v2/restore/team/app")
    assert await value(server) == "old"


async def test_restoring_a_deleted_version_points_to_undelete(server):
    await write(server, "one")
    await server.call("delete", "kv-v2/data/team/app")
    with pytest.raises(NotFound, match="caveau kv undelete"):
        await server.call("update", "kv-v2/restore/team/app")


async def test_deleted_secret_is_purged_after_the_retention_period(server):
    await write(server, "old")
    await server.call("delete", "kv-v2/metadata/team/app")
    server.clock.advance(DAY / 2)
    await write(server, "new")
    await server.call("delete", "kv-v2/metadata/team/app")
    server.clock.advance(DAY / 2 + 1)
    await server.reap()  # purges the first deletion
    assert (await server.call("read", "kv-v2/deleted/team/app")).data
    server.clock.advance(DAY / 2)
    await server.reap()
    assert not await server.tenant.store.keys(server.tenant.router.get("kv-v2/").prefix, "", 10)


async def test_deleted_secret_can_be_purged_immediately(server):
    await write(server, "one")
    await server.call("delete", "kv-v2/metadata/team/app")
    await server.call("delete", "kv-v2/deleted/team/app")
    assert not await server.tenant.store.keys(server.tenant.router.get("kv-v2/").prefix, "", 10)


# Destroyed versions stay destroyed


async def is_stored(server, value: str) -> bool:
    """Return whether a value is anywhere in storage."""
    return any(orjson.dumps({"v": value}) in entry for entry in (await server.plain()).values())


async def test_a_destroyed_version_of_a_deleted_secret_does_not_come_back(server):
    await write(server, "first", "second")
    await server.call("delete", "kv-v2/metadata/team/app")
    await server.call("update", "kv-v2/destroy/team/app", {"versions": [1]})
    assert not await is_stored(server, "first")
    await server.call("update", "kv-v2/restore/team/app")
    assert await value(server) == "second"
    versions = (await server.call("read", "kv-v2/metadata/team/app")).data["versions"]
    assert [version["destroyed"] for version in versions.values()] == [True, False]


async def test_destroying_versions_spares_other_secrets_of_that_name(server):
    await delete_each(server, "older", "old")
    await write(server, "new")
    await server.call("update", "kv-v2/destroy/team/app", {"versions": [1]})
    assert [await is_stored(server, each) for each in ("older", "old", "new")] == [True, True, False]
    await server.call("update", "sys/move", {"from": "kv-v2/team/app", "to": "kv-v2/team/web"})
    for _ in range(2):
        await server.call("update", "kv-v2/destroy/team/app", {"versions": [1]})
    assert [await is_stored(server, each) for each in ("older", "old")] == [True, False]


async def test_a_repeated_deletion_purges_nothing(server):
    await delete_each(server, "one")
    await server.call("delete", "kv-v2/metadata/team/app")
    await server.call("update", "kv-v2/restore/team/app")
    assert await value(server) == "one"


async def test_the_nine_newest_and_the_oldest_secret_of_a_name_are_restored_in_reverse_order(server):
    await delete_each(server, *(values := [f"value-{number}" for number in range(12)]))
    assert (await server.call("read", "kv-v2/deleted/team/app")).data["earlier_deletions"] == 9
    assert not await is_stored(server, "value-2")
    await server.call("update", "kv-v2/restore/team/app")
    assert [await value(server), *[await restore_earlier(server) for _ in range(9)]] == [*values[:2:-1], values[0]]
    with pytest.raises(NotFound):
        await server.call("list", "kv-v2/deleted")


async def test_a_purge_removes_all_secrets_of_its_path_and_no_others(server):
    await delete_each(server, "one", "two", "three")
    await delete_each(server, "below", "also below", path="team/app/1")
    await server.call("delete", "kv-v2/deleted/team/app")
    assert [await is_stored(server, each) for each in ("one", "two", "three", "below")] == [False, False, False, True]
    await server.call("delete", "kv-v2/deleted/team/app/1")
    assert not await server.tenant.store.keys(server.tenant.router.get("kv-v2/").prefix, "", 10)


async def test_each_secret_of_one_name_expires_at_its_own_time(server):
    for name, seconds in ("first", DAY), ("second", 3 * DAY), ("third", 2 * DAY):
        server.core.config = replace(server.core.config, keep_deleted_for=seconds)
        await delete_each(server, name)
    for kept in [False, True, True], [False, True, False]:
        server.clock.advance(DAY + 1)
        await server.reap()
        assert [await is_stored(server, name) for name in ("first", "second", "third")] == kept
    await server.call("update", "kv-v2/restore/team/app")
    assert await value(server) == "second"


async def test_a_permanent_deletion_spares_what_was_kept_before(server):
    await delete_each(server, "one")
    server.core.config = replace(server.core.config, keep_deleted_for=0)
    await delete_each(server, "two")
    assert (await is_stored(server, "one"), await is_stored(server, "two")) == (True, False)


async def test_a_moved_secret_leaves_nothing_behind(server):
    await write(server, "one")
    await server.call("update", "sys/move", {"from": "kv-v2/team/app", "to": "kv-v2/team/web"})
    await server.call("update", "kv-v2/destroy/team/web", {"versions": [1]})
    assert not await is_stored(server, "one")


async def test_limits_of_versions_also_count_for_a_deleted_secret(server):
    await server.call("update", "kv-v2/metadata/team/app", {"max_versions": 2, "delete_version_after": "1h"})
    await write(server, "first", "second", "third")
    await server.call("delete", "kv-v2/metadata/team/app")
    assert not await is_stored(server, "first")
    server.clock.advance(3601)
    await server.call("update", "kv-v2/restore/team/app")
    assert (await server.call("read", "kv-v2/data/team/app")).data["data"] is None


# Who may see and restore a deleted secret


UNDO = """
    path "kv-v2/deleted/*" { capabilities = ["read", "list", "delete"] }
    path "kv-v2/restore/*" { capabilities = ["update"] }
"""


@pytest.mark.parametrize(("op", "path", "capability", "other"), [
    ("list", "deleted/team", "list", "metadata/team/"),
    ("read", "deleted/team/app", "read", "metadata/team/app"),
    ("delete", "deleted/team/app", "delete", "metadata/team/app"),
    ("update", "restore/team/app", "create", "data/team/app"),
])  # fmt: skip
async def test_a_deleted_secret_has_the_same_permissions_as_before(server, op, path, capability, other):
    await write(server, "one")
    await server.call("delete", "kv-v2/metadata/team/app")
    await server.policy("undo", UNDO)
    await server.policy("there", f'path "kv-v2/{other}" {{ capabilities = ["{capability}"] }}')
    limited_token = await server.token(["undo"])
    missing = await denial_message(server, op, f"kv-v2/{path}x", limited_token)
    # it reveals nothing
    assert await denial_message(server, op, f"kv-v2/{path}", limited_token) == missing.replace("x", "")
    await server.call(op, f"kv-v2/{path}", token=await server.token(["undo", "there"]))


async def denial_message(server, op: str, path: str, token: str) -> str:
    """Return the message with which a request is denied."""
    with pytest.raises(PermissionDenied) as refused:
        await server.call(op, path, token=token)
    return str(refused.value)


async def test_a_version_that_was_deleted_before_stays_deleted(server):
    """Only callers who may undelete the version can make it readable again."""
    await write(server, "one", "two")
    await server.call("update", "kv-v2/delete/team/app", {"versions": [2]})
    await server.call("delete", "kv-v2/metadata/team/app")
    await server.call("update", "kv-v2/restore/team/app")
    assert (await server.call("read", "kv-v2/data/team/app")).data["data"] is None
    await server.call("update", "kv-v2/undelete/team/app", {"versions": [2]})
    assert await value(server) == "two"


async def test_custom_metadata_are_only_restored_by_those_who_may_write_them(server):
    await server.call("update", "kv-v2/metadata/team/app", {"custom_metadata": {"owner": "ann"}})
    await write(server, "one")
    await server.call("delete", "kv-v2/metadata/team/app")
    await server.policy("undo", UNDO)
    await server.policy("data", 'path "kv-v2/data/*" { capabilities = ["create"] }')
    with pytest.raises(PermissionDenied, match="requires the capability create for kv-v2/metadata/team/app"):
        await server.call("update", "kv-v2/restore/team/app", token=await server.token(["undo", "data"]))
    await server.call("update", "kv-v2/restore/team/app")
    assert (await server.call("read", "kv-v2/metadata/team/app")).data["custom_metadata"] == {"owner": "ann"}


async def test_filters_of_lists_also_hide_deleted_secrets(server):
    await write(server, "one")
    await write(server, "one", path="team/web")
    for name in ("app", "web"):
        await server.call("delete", f"kv-v2/metadata/team/{name}")
    await server.policy("undo", UNDO)
    await server.policy(
        "some",
        """
        path "kv-v2/metadata/team/" {
            capabilities                        = ["list"]
            list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
        }
        path "kv-v2/metadata/team/app" { capabilities = ["read"] }
    """,
    )
    filtered_token = await server.token(["undo", "some"])
    await write(server, "one", path="team/app")
    await write(server, "one", path="team/web")
    assert (await server.call("list", "kv-v2/metadata/team", token=filtered_token)).data["keys"] == ["app"]
    assert (await server.call("list", "kv-v2/deleted/team", token=filtered_token)).data["keys"] == ["app"]


@pytest.mark.parametrize(("config", "is_kept"), [
    ({"keep_deleted_for": None}, True),
    ({"keep_deleted_for": 0}, False),
    ({"keep_deleted_for": None, "is_dev": True}, False),
    ({"keep_deleted_for": 30 * DAY, "is_dev": True}, True),
])  # fmt: skip
async def test_every_server_but_a_dev_server_keeps_secrets_and_mounts_for_30_days(config, is_kept):
    server = await Server(**config).start(("kv-v2",))
    await delete_each(server, "one")
    assert await is_stored(server, "one") == is_kept
    await write(server, "two")
    assert not (await server.call("delete", "sys/mounts/kv-v2")).warnings  # Vault's clients expect the status 204.
    server.clock.advance(30 * DAY - 1)
    await server.reap()
    assert await is_stored(server, "two") == is_kept
    server.clock.advance(2)
    await server.reap()
    assert not await is_stored(server, "two")
    await server.core.stop()


async def test_purging_a_folder_fails_but_purging_nothing_does_not(server):
    await delete_each(server, "one")
    for folder in ("team", "team/"):
        with pytest.raises(InvalidRequest, match="is a folder"):
            await server.call("delete", f"kv-v2/deleted/{folder}")
    await server.policy("purger", 'path "kv-v2/*" { capabilities = ["delete"] }')
    await server.call("delete", "kv-v2/deleted/team", token=await server.token(["purger"]))  # who may not list it
    for _ in range(2):
        await server.call("delete", "kv-v2/deleted/team/app")
