"""Mounting, tuning, remounting and unmounting, which must leave no data behind."""

import asyncio
from dataclasses import replace
from typing import Any

import orjson
import pytest
from caveau.common.errors import (
    InvalidRequest,
    NotFound,
    StoreError,
    StoreUnreachable,
    Unavailable,
    UnsupportedOperation,
    UnsupportedPath,
)
from caveau.framework import Response
from caveau.server.mounts import plugins
from caveau.server.mounts.mounts import Router
from caveau.server.sys.mounts import enable_request_bodies
from caveau.storage.transactions.store import Transaction
from caveau.tests.server.harness import Server, SlowStore


async def mounts(server: Server) -> dict:
    return (await server.call("read", "sys/mounts")).data


def fields(response: Response) -> Any:
    return orjson.loads(orjson.dumps(response.data))


async def wait_for_background_tasks(server: Server) -> None:
    """Wait for the server's background tasks to finish."""
    await asyncio.gather(*server.tenant.running_tasks())


async def test_mount_show_unmount(server):
    await server.call(
        "update", "sys/mounts/team/a", {"type": "kv", "description": "d", "config": {"default_lease_ttl": "1h"}}
    )
    details = (await mounts(server))["team/a/"]
    assert (details["type"], details["description"], details["config"]["default_lease_ttl"]) == ("kv", "d", 3600)
    assert details["accessor"].startswith("kv_")
    await server.call("update", "team/a/x", {"v": 1})
    await server.call("delete", "sys/mounts/team/a")
    assert "team/a/" not in await mounts(server)
    with pytest.raises(UnsupportedPath):
        await server.call("read", "team/a/x")


@pytest.mark.parametrize("path", ["sys", "sys/x", "cubbyhole", "identity/x", "auth/x", "audit", "kv-v1", "kv-v1/x"])
async def test_paths_that_are_taken(server, path):
    with pytest.raises(InvalidRequest):
        await server.call("update", f"sys/mounts/{path}", {"type": "kv"})


async def test_a_mount_neither_covers_nor_nests(server):
    await server.call("update", "sys/mounts/a/b", {"type": "kv"})
    for path in ("a", "a/b", "a/b/c"):
        with pytest.raises(InvalidRequest, match="path is already in use at a/b/"):
            await server.call("update", f"sys/mounts/{path}", {"type": "kv"})
    await server.call("update", "sys/mounts/a/bc", {"type": "kv"})


async def test_mounting_reads_no_other_mount(server, monkeypatch):
    for number in range(10):
        await server.call("update", f"sys/mounts/team/{number}", {"type": "kv"})
    read, get = [], Transaction.get

    def recording_get(txn, key):
        read.append(key)
        return get(txn, key)

    monkeypatch.setattr(Transaction, "get", recording_get)
    await server.call("update", "sys/mounts/other", {"type": "kv"})
    for taken in ("team", "team/3", "team/3/x"):
        with pytest.raises(InvalidRequest, match="already in use"):
            await server.call("update", f"sys/mounts/{taken}", {"type": "kv"})
    assert not [key for key in read if "core/mounts/" in key]


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"type": "none"},
        {"type": "system"},
        {"type": "cubbyhole"},
        {"type": "plugin"},
        {"type": "kv", "options": {"version": "3"}},
        {"type": "kv", "config": {"default_lease_ttl": "2h", "max_lease_ttl": "1h"}},
        {"type": "kv", "config": {"default_lease_ttl": "9999h"}},
        {"type": "kv", "config": {"listing_visibility": "x"}},
        {"type": "kv", "config": {"user_lockout_config": {"lockout_threshold": "x"}}},
    ],
)
async def test_a_rejected_mount_leaves_nothing_in_the_store(server, body):
    before = await server.keys_stored()
    with pytest.raises(InvalidRequest):
        await server.call("update", "sys/mounts/x", body)
    assert await server.keys_stored() == before


async def test_only_one_of_many_simultaneous_mounts_at_a_path_succeeds():
    server = await Server(SlowStore()).start()
    paths = ["r", "r/a", "r/a/b"] * 3
    done = await asyncio.gather(
        *(server.call("update", f"sys/mounts/{path}", {"type": "kv"}) for path in paths), return_exceptions=True
    )
    won = [path for path, result in zip(paths, done, strict=True) if not isinstance(result, Exception)]
    assert len(won) == 1
    assert all(isinstance(result, InvalidRequest) for result in done if isinstance(result, Exception))
    assert [path for path in await mounts(server) if path.startswith("r")] == [f"{won[0]}/"]
    await server.core.stop()


async def test_a_write_during_a_kv_upgrade_is_rejected_as_retryable(monkeypatch):
    server = await Server(SlowStore()).start(("kv-v1",))
    commit, begun, durable = server.store.commit, asyncio.Event(), asyncio.Event()

    async def later(done):
        begun.set()
        await durable.wait()
        await done

    monkeypatch.setattr(server.store, "commit", lambda batch: later(commit(batch)))
    tune = {"options": {"version": "2"}}
    upgrade = asyncio.create_task(server.call("update", "sys/mounts/kv-v1/tune", tune))
    await begun.wait()
    write = asyncio.create_task(server.call("update", "kv-v1/a", {"v": 1}))
    for _ in range(20):
        await asyncio.sleep(0)
    durable.set()
    await upgrade
    with pytest.raises(Unavailable, match="send the request again"):
        await write
    assert "the API docs" in (await server.call("update", "kv-v1/a", {"v": 1})).warnings[0]
    await server.core.stop()


async def fill(server: Server, mount: str, count: int) -> str:
    """Write ``count`` secrets at several depths, and return the mount's storage prefix."""
    for number in range(count):
        await server.call("update", f"{mount}/{'d/' * (number % 4)}{number}", {"v": number})
    prefix = server.tenant.router.get(f"{mount}/").prefix
    assert len(await server.keys_stored(prefix)) >= count
    return prefix


async def test_unmounting_deletes_everything(server):
    prefix = await fill(server, "kv-v1", 20)
    entry = server.tenant.router.get("kv-v1/").entry
    assert not (await server.call("delete", "sys/mounts/kv-v1")).warnings
    assert await server.keys_stored(prefix) == []
    assert f"namespaces/root/{entry.key}" not in await server.keys_stored()
    await server.call("update", "sys/mounts/kv-v1", {"type": "kv"})
    with pytest.raises(NotFound):
        await server.call("read", "kv-v1/0")


async def test_an_interrupted_unmount_completes_after_the_next_unseal(server, monkeypatch):
    prefix = await fill(server, "kv-v1", 20)
    commit, allowed_commits = server.store.commit, iter(range(1))

    def failing(batch):
        if next(allowed_commits, None) is None:
            raise StoreError("the disk is gone")
        return commit(batch)

    monkeypatch.setattr(server.store, "commit", failing)
    with pytest.raises(StoreError):
        await server.call("delete", "sys/mounts/kv-v1")
    monkeypatch.setattr(server.store, "commit", commit)
    assert "kv-v1/" not in await mounts(server)
    with pytest.raises(InvalidRequest, match="already in use"):
        await server.call("update", "sys/mounts/kv-v1", {"type": "kv"})
    await server.seal()
    await server.unseal()
    await wait_for_background_tasks(server)
    assert await server.keys_stored(prefix) == []
    await server.call("update", "sys/mounts/kv-v1", {"type": "kv"})


async def test_an_unmount_that_failed_can_be_tried_again(server, monkeypatch):
    prefix = await fill(server, "kv-v1", 5)

    async def fail(mount):
        raise StoreError("the disk is full")

    with monkeypatch.context() as full:
        full.setattr(server.tenant.intents, "discard_for_mount", fail)
        with pytest.raises(StoreError):
            await server.call("delete", "sys/mounts/kv-v1")
    await server.call("delete", "sys/mounts/kv-v1")
    assert await server.keys_stored(prefix) == []
    await server.call("update", "sys/mounts/kv-v1", {"type": "kv"})


async def test_concurrent_unmounts():
    server = await Server(SlowStore()).start(("kv-v1",))
    prefix = await fill(server, "kv-v1", 5)
    done = await asyncio.gather(*(server.call("delete", "sys/mounts/kv-v1") for _ in range(3)), return_exceptions=True)
    assert not all(isinstance(result, Exception) for result in done)
    assert all(isinstance(result, InvalidRequest) for result in done if isinstance(result, Exception))
    await wait_for_background_tasks(server)
    assert await server.keys_stored(prefix) == []
    await server.call("update", "sys/mounts/kv-v1", {"type": "kv"})
    await server.core.stop()


async def test_unmounting_missing_and_protected_mounts(server):
    await server.call("delete", "sys/mounts/none")
    for path in ("sys/mounts/sys", "sys/mounts/cubbyhole", "sys/mounts/auth/token", "sys/auth/token"):
        with pytest.raises(InvalidRequest):
            await server.call("delete", path)
    with pytest.raises(UnsupportedOperation):
        await server.call("delete", "sys/mounts/kv-v1/tune")
    assert "kv-v1/" in await mounts(server)


async def test_engines_are_cleaned_up_when_they_are_disabled_or_reloaded(server, monkeypatch):
    cleaned_up = []
    for path in ("kv-v1", "kv-v2"):
        engine = server.tenant.router.get(f"{path}/").engine

        async def cleanup(path=path):
            cleaned_up.append(path)
            raise RuntimeError("cannot say goodbye")

        monkeypatch.setattr(engine, "cleanup", cleanup)
    await server.call("delete", "sys/mounts/kv-v1")
    await server.call("update", "sys/plugins/reload/backend", {"mounts": ["kv-v2"]})
    await wait_for_background_tasks(server)
    assert cleaned_up == ["kv-v1", "kv-v2"]


async def test_tuning_changes_only_the_supplied_settings(server):
    tune = "sys/mounts/kv-v1/tune"
    await server.call("update", tune, {"default_lease_ttl": "1h", "max_lease_ttl": 7200, "description": "new"})
    await server.call("update", tune, {"listing_visibility": "unauth"})
    details = (await server.call("read", tune)).data
    assert (details["default_lease_ttl"], details["max_lease_ttl"]) == (3600, 7200)
    assert (details["description"], details["listing_visibility"]) == ("new", "unauth")
    assert server.tenant.routing.ttls("kv-v1/") == (3600, 7200)
    await server.call("update", tune, {"default_lease_ttl": "system", "max_lease_ttl": -1})
    assert (await server.call("read", tune)).data["max_lease_ttl"] == 768 * 3600
    await server.seal()
    await server.unseal()
    assert (await server.call("read", tune)).data["description"] == "new"


async def test_empty_settings_stay_as_they_are(server):
    """``vault secrets tune`` and Terraform send all settings, and leave those empty that they do not change."""
    lockout = {"lockout_threshold": "7", "lockout_duration": "1h"}
    settings = {"default_lease_ttl": "1h", "max_lease_ttl": "2h", "token_type": "batch", "user_lockout_config": lockout}
    await server.call("update", "sys/auth/people", {"type": "userpass"})
    await server.call("update", "sys/auth/people/tune", settings)
    for empty in ("", None):
        body = {"options": None, "default_lease_ttl": empty, "max_lease_ttl": empty, "force_no_cache": False}
        body |= {"user_lockout_config": dict.fromkeys(lockout, empty), "description": "new"}
        await server.call("update", "sys/auth/people/tune", body)
        details = (await server.call("read", "sys/auth/people/tune")).data
        assert (details["description"], details["default_lease_ttl"], details["max_lease_ttl"]) == ("new", 3600, 7200)
        assert (details["user_lockout_threshold"], details["user_lockout_duration"]) == (7, 3600)
        assert details["token_type"] == "batch"


async def test_an_empty_token_type_is_the_default(server):
    await server.call("update", "sys/auth/people", {"type": "userpass", "config": {"token_type": ""}})
    assert (await server.call("read", "sys/auth/people")).data["config"]["token_type"] == "default-service"
    await server.call("update", "sys/auth/people/tune", {"token_type": "batch"})
    await server.call("update", "sys/auth/people/tune", {"token_type": ""})
    assert (await server.call("read", "sys/auth/people")).data["config"]["token_type"] == "default-service"


@pytest.mark.parametrize(("type_", "version"), [("kv-v1", "1"), ("kv-v2", "2")])
async def test_a_versioned_type_overrides_the_version_option(server, type_, version):
    await server.call("update", "sys/mounts/new", {"type": type_, "options": {"version": "12".strip(version)}})
    assert (await server.call("read", "sys/mounts/new")).data["options"] == {"version": version}


async def test_a_mount_keeps_the_old_name_of_its_type(server):
    """Terraform would otherwise replace it at each run, and delete its secrets."""
    await server.call("update", "sys/mounts/old", {"type": "generic"})
    await server.call("update", "old/a", {"b": "c"})
    await server.call("update", "sys/mounts/old/tune", {"options": {"version": "2"}})
    for path in ("sys/mounts/old", "sys/internal/ui/mounts/old"):
        assert (await server.call("read", path)).data["type"] == "generic"
    assert (await mounts(server))["old/"]["type"] == "generic"
    await wait_for_background_tasks(server)
    assert fields(await server.call("read", "old/data/a"))["data"] == {"b": "c"}


async def test_a_mount_only_reports_a_version_that_its_engine_has(server):
    for version in ("v9.9.9", "new"):
        with pytest.raises(InvalidRequest, match=version):
            await server.call("update", "sys/mounts/new", {"type": "totp", "config": {"plugin_version": version}})
    assert "new/" not in (await server.call("read", "sys/mounts")).data
    for at, version in enumerate(("v2.0.1+builtin.vault", "v0.26.2+builtin")):  # Vault has several
        await server.call("update", f"sys/mounts/{at}", {"type": "totp", "config": {"plugin_version": version}})
        await server.call("update", f"sys/mounts/{at}/tune", {"plugin_version": version})
        assert (await server.call("read", f"sys/mounts/{at}")).data["plugin_version"] == version


@pytest.mark.parametrize(
    ("path", "body", "error"),
    [
        ("sys/mounts/kv-v1", {"default_lease_ttl": "3h", "max_lease_ttl": "1h"}, "would be less than"),
        ("sys/mounts/kv-v1", {"max_lease_ttl": "-1h"}, "negative"),
        ("sys/mounts/kv-v1", {"token_type": "batch"}, "only be modified on auth mounts"),
        ("sys/mounts/kv-v1", {"plugin_version": "v1.0.0"}, "plugin not found in the catalog: kv, version=v1.0.0"),
        ("sys/mounts/kv-v1", {"user_lockout_config": {"lockout_threshold": 3}}, "not allowed"),
        ("sys/mounts/kv-v1", {"options": {"version": "7"}}, "invalid version provided: 7"),
        ("sys/mounts/kv-v2", {"options": {"version": "1"}}, "cannot downgrade"),
        ("sys/mounts/none", {}, 'tune of path "none/" failed: no mount entry found'),
        ("sys/mounts/sys", {"description": "x"}, "cannot tune parameter description of sys/"),
        ("sys/mounts/cubbyhole", {"max_lease_ttl": "1h"}, "cannot tune parameter max_lease_ttl of cubbyhole/"),
        ("sys/mounts/identity", {"options": {"a": "b"}}, "cannot tune parameter options of identity/"),
        ("sys/auth/token", {"token_type": "batch"}, "'token_type' cannot be set"),
        ("sys/auth/kv-v1", {"description": "x"}, "no mount entry found"),
    ],
)
async def test_invalid_tuning_is_rejected(server, path, body, error):
    with pytest.raises(InvalidRequest, match=error):
        await server.call("update", f"{path}/tune", body)


async def test_the_identity_engine_can_be_tuned(server):
    """The command line also sends the settings that do not change."""
    unchanged = {"options": None, "default_lease_ttl": "", "max_lease_ttl": "", "force_no_cache": False}
    await server.call("update", "sys/mounts/identity/tune", unchanged | {"passthrough_request_headers": ["X-A"]})
    assert (await server.call("read", "sys/mounts/identity/tune")).data["passthrough_request_headers"] == ("X-A",)


async def test_auth_mounts_are_tuned_at_their_configuration_too(server):
    """Terraform changes the description of ``auth/gcp`` in this way."""
    await server.call("update", "sys/auth/people", {"type": "userpass"})
    await server.call("update", "sys/mounts/auth/people/config/tune", {"description": "new"})
    assert (await server.call("read", "sys/auth/people/tune")).data["description"] == "new"
    with pytest.raises(InvalidRequest, match="no mount entry found"):
        await server.call("update", "sys/mounts/auth/people/users/tune", {"description": "x"})
    with pytest.raises(InvalidRequest, match="'token_type' cannot be set"):
        await server.call("update", "sys/mounts/auth/token/config/tune", {"token_type": "batch"})


async def test_auth_mounts_are_shown_and_tuned_through_sys_mounts_too(server):
    await server.call("update", "sys/mounts/auth/token/tune", {"description": "for all"})
    for path in ("sys/mounts/auth/token", "sys/auth/token"):
        assert (await server.call("read", path)).data["description"] == "for all"
    with pytest.raises(InvalidRequest, match="'token_type' cannot be set for 'token'"):
        await server.call("update", "sys/mounts/auth/token/tune", {"token_type": "batch"})
    for op in ("update", "delete"):
        with pytest.raises(InvalidRequest, match=r"cannot (un)?mount"):
            await server.call(op, "sys/mounts/auth/token", {"type": "kv"})


async def test_concurrent_tunings_are_all_applied():
    server = await Server(SlowStore()).start(("kv-v1",))
    changes = [{"description": "d"}, {"default_lease_ttl": "1h"}, {"max_lease_ttl": "2h"}, {"force_no_cache": True}]
    await asyncio.gather(*(server.call("update", "sys/mounts/kv-v1/tune", change) for change in changes))
    details = (await server.call("read", "sys/mounts/kv-v1/tune")).data
    assert (details["description"], details["default_lease_ttl"], details["max_lease_ttl"]) == ("d", 3600, 7200)
    assert details["force_no_cache"] is True
    await server.core.stop()


async def test_a_remount_keeps_the_data(server):
    await server.call("update", "kv-v1/a", {"x": "1"})
    uuid = (await mounts(server))["kv-v1/"]["uuid"]
    moved = await server.call("update", "sys/remount", {"from": "kv-v1", "to": "new/place"})
    status = await server.call("read", f"sys/remount/status/{moved.data['migration_id']}")
    assert status.data["migration_info"] == {
        "source_mount": "kv-v1/", "target_mount": "new/place/", "status": "success",
    }  # fmt: skip
    assert fields(await server.call("read", "new/place/a")) == {"x": "1"}
    with pytest.raises(UnsupportedPath):
        await server.call("read", "kv-v1/a")
    await server.seal()
    await server.unseal()
    assert (await mounts(server))["new/place/"]["uuid"] == uuid
    assert fields(await server.call("read", "new/place/a")) == {"x": "1"}


@pytest.mark.parametrize(
    ("source", "target", "error"),
    [
        ("kv-v1", "", "must be specified"),
        ("none", "x", 'no matching mount at "none/"'),
        ("kv-v1", "kv-v1", 'path already in use at "kv-v1/"'),
        ("kv-v1", "kv-v2/x", 'path already in use at "kv-v2/"'),
        ("kv-v1", "sys/x", "cannot remount to destination sys/x/"),
        ("kv-v1", "auth/x", "cannot remount to destination auth/x/"),
        ("kv-v1", " x", "cannot contain trailing whitespace"),
        ("sys", "x", 'cannot remount "sys/"'),
        ("auth/token", "auth/x", 'cannot remount "auth/token/"'),
    ],
)
async def test_invalid_remounts_are_rejected(server, source, target, error):
    with pytest.raises(InvalidRequest, match=error):
        await server.call("update", "sys/remount", {"from": source, "to": target})


async def test_an_engine_that_fails_at_the_start_does_not_prevent_the_unseal(server, monkeypatch, caplog):
    load = plugins.load

    def broken(context):
        raise ZeroDivisionError

    await server.seal()
    monkeypatch.setattr(plugins, "load", lambda kind, name: broken if name == "kv" else load(kind, name))
    await server.unseal()
    assert "kv-v1/" not in await mounts(server)
    assert "mount kv-v1/ of type kv is out of service" in caplog.text


async def test_a_storage_outage_fails_the_unseal_instead_of_skipping_a_mount(server, monkeypatch):
    load = plugins.load

    def unreachable(context):  # As when the engine reads its configuration.
        raise StoreUnreachable("the database is away")

    await server.seal()
    with monkeypatch.context() as patch:
        patch.setattr(plugins, "load", lambda kind, name: unreachable if name == "kv" else load(kind, name))
        with pytest.raises(StoreUnreachable):
            await server.unseal()
    await server.unseal()
    assert "kv-v1/" in await mounts(server)


async def test_a_mount_whose_engine_is_gone_is_out_of_service_and_kept(server, monkeypatch, caplog):
    await server.call("update", "kv-v1/a", {"x": "1"})
    load = plugins.load

    def missing(kind, name):
        raise InvalidRequest(f"plugin not found in the catalog: {name}")

    await server.seal()
    monkeypatch.setattr(plugins, "load", missing)
    await server.unseal()
    assert "kv-v1/" not in await mounts(server)
    assert "out of service" in caplog.text
    await server.call("delete", "sys/mounts/kv-v2")
    await server.seal()
    monkeypatch.setattr(plugins, "load", load)
    await server.unseal()
    assert fields(await server.call("read", "kv-v1/a")) == {"x": "1"}
    assert "kv-v2/" not in await mounts(server)


async def test_trailing_slashes_can_be_trimmed(server):
    settings = {"trim_request_trailing_slashes": True, "allowed_managed_keys": ["a"], "identity_token_key": "default"}
    await server.call("update", "sys/mounts/app", {"type": "kv", "config": settings})
    config = (await server.call("read", "sys/mounts/app")).data["config"]
    assert config["trim_request_trailing_slashes"] is True
    assert (list(config["allowed_managed_keys"]), config["identity_token_key"]) == (["a"], "default")
    await server.call("update", "app/one/", {"x": "1"})
    assert (await server.call("read", "app/one/")).data is not None
    assert (await server.call("list", "app/")).data == {"keys": ["one"]}
    await server.call("update", "sys/mounts/app/tune", {"trim_request_trailing_slashes": False})
    with pytest.raises(InvalidRequest, match="ending in '/'"):
        await server.call("update", "app/one/", {"x": "1"})


async def test_only_the_latest_moves_have_a_status(server, monkeypatch):
    monkeypatch.setattr("caveau.server.sys.remount._MAX_MOVE_HISTORY", 1)
    first, last = [await server.call("update", "sys/remount", {"from": f"kv-v{n}", "to": f"new{n}"}) for n in (1, 2)]
    assert (await server.call("read", f"sys/remount/status/{last.data['migration_id']}")).data
    with pytest.raises(NotFound):
        await server.call("read", f"sys/remount/status/{first.data['migration_id']}")


async def test_the_listing_visibility_can_be_reset(server):
    for visibility in ("unauth", ""):
        await server.call("update", "sys/mounts/kv-v1/tune", {"listing_visibility": visibility})
        assert (await server.call("read", "sys/mounts/kv-v1/tune")).data.get("listing_visibility", "") == visibility


async def test_an_external_plugin_shows_its_version_and_has_no_alias_of_a_built_in_type(server):
    mount = server.tenant.router["kv-v2/"]
    mount.entry = replace(mount.entry, registered=True, plugin_version="v1.2.3")
    assert (await server.call("read", "sys/mounts/kv-v2/tune")).data["plugin_version"] == "v1.2.3"
    assert {body["type"] for body in enable_request_bodies(mount.entry)} == {"kv"}


async def test_a_former_mount_handles_only_its_own_leases(server):
    router, mount = Router(), server.tenant.router["kv-v1/"]
    router.retire("old/", mount)
    assert (router.match_lease("old/a"), router.match_lease("other/a")) == ((mount, "a"), None)
