"""A file that goes missing from a watched directory must not cause data loss."""

import asyncio
import os
import subprocess
from pathlib import Path
from typing import Any

import orjson
import pytest
from caveau.common.errors import InvalidCredentials
from caveau.server.apply.internal_api import InternalApi
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving
from caveau.tests.server.subscribing import subscribed

from .watched import MINUTES, WatchedDirectory

OWNS = """
owns: [sys/mounts, sys/policies/acl, auth/userpass, notes]
sys/auth/userpass: {type: userpass}
sys/mounts/notes: {type: kv-v1}
sys/policies/acl/guests: {policy: 'path "x" {}'}
"""
SHOP = ("shop.yaml", "sys/mounts/shop: {type: kv-v2}")
ANN = ("ann.yaml", "auth/userpass/users/ann: {password: change-me}")
DAY = 24 * 60 * MINUTES
RULES: dict[str, Any] = {"variables": {}, "interval": 15 * MINUTES}


async def start_watching(server: Server, base_dir: Path, *files: tuple[str, str], **config: Any) -> WatchedDirectory:
    """Set up a watched directory with ``files`` and apply it. If it declares the ``shop`` mount, write a secret
    there.
    """
    watched = WatchedDirectory(server, base_dir, **RULES, **config)
    await watched.check_out(OWNS)
    await watched.change(*files)
    assert (await watched.poll())["state"] == "same"
    if SHOP in files:
        await server.call("update", "shop/data/order", {"data": {"a": 1}})
    return watched


async def exists(server: Server, path: str) -> bool:
    """Return whether an object exists at ``path``."""
    return await InternalApi(server.core.handle, server.root).read(path) is not None


def pending_deletions(status: dict[str, Any]) -> dict[str, str]:
    """Map each pending deletion to its scheduled time, or to the reason why it is blocked."""
    return {deletion["name"]: deletion["deleted_after"] or deletion["reason"] for deletion in status["deletions"]}


async def test_a_mount_that_could_not_be_restored_is_left_to_an_operator(tmp_path: Path):
    server = await Server().start()
    watched = await start_watching(server, tmp_path, SHOP)
    await watched.change((SHOP[0], ""))
    status = await watched.wait(minutes=75)
    assert (status["state"], pending_deletions(status)) == (
        "different", {"sys/mounts/shop": "its data could not be restored after deletion, so it must be "
        "deleted manually"},
    )  # fmt: skip
    assert await exists(server, "shop/data/order")
    await server.call("delete", "sys/mounts/shop")  # This is how an operator confirms the deletion.
    assert (await watched.wait(minutes=15))["state"] == "same"


@pytest.mark.slow
async def test_a_mount_is_deleted_after_an_hour_and_can_be_restored(tmp_path: Path):
    server = await Server(keep_deleted_for=DAY).start()
    watched = await start_watching(server, tmp_path, SHOP)
    await watched.change((SHOP[0], ""))
    async with serving(server) as client, subscribed(client, "applied/*") as subscriber:
        start = server.clock.time()
        (pending,) = (await watched.poll())["deletions"]
        assert (pending["name"], pending["reason"]) == ("sys/mounts/shop", "")
        ((kind, details),) = await subscriber.types_and_metadata(1)
        assert (kind, details["names"], details["deleted_after"]) == (
            "applied/deletion", "sys/mounts/shop", pending["deleted_after"],
        )  # fmt: skip
    gauges = {key.name: amount for key, amount in server.core.metrics.all_gauges()}
    assert gauges["apply.changes"] == 1
    await watched.wait(minutes=45)
    assert await exists(server, "shop/data/order")
    status = await watched.wait(minutes=15)
    assert server.clock.time() - start == 60 * MINUTES
    assert (status["state"], status["changes"][0]["name"], status["deletions"]) == ("same", "sys/mounts/shop", [])

    (deletion,) = (await server.call("list", "sys/deletions")).data["keys"]
    await server.call("update", f"sys/deletions/{deletion}/restore")
    await watched.wait(minutes=30)  # The one-hour grace period restarts.
    assert await exists(server, "shop/data/order")
    await watched.change(SHOP)
    assert (await watched.wait(minutes=75))["state"] == "same"
    assert await exists(server, "shop/data/order")


@pytest.mark.slow
async def test_a_user_whose_file_was_briefly_missing_keeps_the_password(tmp_path: Path):
    server = await Server().start()
    watched = await start_watching(server, tmp_path, ANN)
    await server.call("update", "auth/userpass/users/ann/password", {"password": "her own"})
    await watched.change((ANN[0], ""))
    await watched.wait(minutes=30)
    await watched.change(ANN)
    assert (await watched.poll())["state"] == "same"
    await server.call("update", "auth/userpass/login/ann", {"password": "her own"}, token="")
    await watched.change((ANN[0], ""))
    await watched.wait(minutes=75)
    with pytest.raises(InvalidCredentials):
        await server.call("update", "auth/userpass/login/ann", {"password": "her own"}, token="")


@pytest.mark.slow
async def test_separate_absences_do_not_add_up(tmp_path: Path):
    """The grace period restarts each time the object goes missing."""
    server = await Server().start()
    watched = await start_watching(server, tmp_path, ANN)
    for _ in range(3):
        await watched.change((ANN[0], ""))
        await watched.wait(minutes=45)
        await watched.change(ANN)
        await watched.poll()
    assert await exists(server, "auth/userpass/users/ann")


@pytest.mark.slow
async def test_bulk_deletions_are_left_to_an_operator(tmp_path: Path):
    people = [(f"{number}.yaml", f"auth/userpass/users/{number}: {{password: x}}") for number in range(4)]
    server = await Server().start()
    watched = await start_watching(server, tmp_path, *people, delete_at_most=3)
    await watched.change(*((name, "") for name, _ in people))
    status = await watched.wait(minutes=75)
    assert pending_deletions(status) == {
        f"auth/userpass/users/{number}": "more than 3 objects are missing from the files, so they must be "
        "deleted manually"
        for number in range(4)
    }
    await server.call("delete", "auth/userpass/users/0")
    await watched.wait(minutes=75)
    assert not await exists(server, "auth/userpass/users/1")


async def test_the_grace_period_survives_a_restart(tmp_path: Path):
    server = await Server().start()
    watched = await start_watching(server, tmp_path, ANN)
    await watched.change((ANN[0], ""))
    await watched.wait(minutes=30)
    await server.seal()
    await server.unseal()
    server.core.watched_directories.clear()
    restarted = WatchedDirectory(server, tmp_path, **RULES)
    await restarted.wait(minutes=15)
    assert await exists(server, "auth/userpass/users/ann")
    await restarted.wait(minutes=15)
    assert not await exists(server, "auth/userpass/users/ann")


async def test_time_without_polling_does_not_count(tmp_path: Path):
    server = await Server().start()
    watched = await start_watching(server, tmp_path, ANN)
    await watched.change((ANN[0], ""))
    await watched.wait(minutes=30)
    await watched.poll(after=DAY)  # As after restoring a snapshot, or on a machine that was switched off.
    await watched.wait(minutes=45)
    assert await exists(server, "auth/userpass/users/ann")


async def test_a_new_leader_continues_the_grace_period(tmp_path: Path):
    async with cluster() as two:
        await two.nodes[0].call("delete", "sys/mounts/kv-v2")
        first = await start_watching(two.nodes[0], tmp_path, ANN)
        second = WatchedDirectory(two.nodes[1], tmp_path, **RULES)
        await first.change((ANN[0], ""))
        await first.wait(minutes=30)
        two.set_leader(1)
        await two.wait_until_settled()
        await second.wait(minutes=15)
        assert second.watcher.status.deferred[0].name == "auth/userpass/users/ann"
        await second.wait(minutes=15)
        assert (second.watcher.status.state, second.watcher.status.deferred) == ("same", ())


def _git_state_file(directory: Path, name: str) -> Path:
    # The watched directory is a subdirectory of the repository.
    subprocess.run(["git", "init", "-q", directory.parent], check=True)
    return directory.parent / ".git" / name


def _worktree(directory: Path) -> Path:
    """Make the directory a Git worktree, as git-sync does, and return the path of its lock file."""
    state = directory.parent / "elsewhere"
    state.mkdir()
    (directory / ".git").write_text(f"gitdir: {state}\n")
    return state / "index.lock"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sign", "reason"),
    [
        (lambda directory: _git_state_file(directory, "index.lock"), "a Git operation is in progress"),
        (lambda directory: _git_state_file(directory, "rebase-merge"), "a Git operation is in progress"),
        (_worktree, "a Git operation is in progress"),
        (
            lambda directory: directory / ".shop.yaml.x7Kp2q",
            "a file copy is in progress",
        ),  # The temporary file of rsync.
        (lambda directory: directory / ".syncthing.shop.yaml.tmp", "a file copy is in progress"),
    ],
    ids=["checkout", "rebase", "git-sync", "rsync", "syncthing"],
)
async def test_nothing_is_deleted_while_files_are_being_replaced(tmp_path: Path, sign: Any, reason: str):
    guests = ("guests.yaml", "sys/policies/acl/friends: {policy: 'path \"x\" {}'}")
    server = await Server(keep_deleted_for=DAY).start()
    watched = await start_watching(server, tmp_path, SHOP, guests)
    directory = await asyncio.to_thread((tmp_path / "current").resolve)
    file = await asyncio.to_thread(sign, directory)
    await asyncio.to_thread(file.write_text, "")
    await watched.change((SHOP[0], ""), (guests[0], ""))
    pending = pending_deletions(await watched.wait(minutes=75))
    assert pending.keys() == {"sys/mounts/shop", "sys/policies/acl/friends"}
    assert all(message.startswith(f"{reason}: found {file}") for message in pending.values())
    await asyncio.to_thread(file.unlink)
    # Its grace period starts now.
    assert pending_deletions(await watched.wait(minutes=15)).keys() == {"sys/mounts/shop"}
    assert not await exists(server, "sys/policies/acl/friends")


async def test_an_empty_subdirectory_blocks_deletions(tmp_path: Path):
    server = await Server().start()
    watched = await start_watching(server, tmp_path, ("people/ann.yaml", ANN[1]))
    await watched.change(("people/ann.yaml", ""))
    status = await watched.wait(minutes=75)
    assert (
        "people is empty, which may mean that a volume is not mounted"
        in pending_deletions(status)["auth/userpass/users/ann"]
    )


def _unmount(directory: Path) -> None:
    for file in directory.iterdir():
        file.unlink()


def _add_syntax_error(directory: Path) -> None:
    (directory / "home.yaml").write_text(OWNS + "shop: [")


def _nothing_but_owns(directory: Path) -> None:
    _unmount(directory)
    (directory / "owns.yaml").write_text("owns: [sys/mounts, auth/userpass]")


@pytest.mark.parametrize(
    ("damage", "problem"),
    [
        (_unmount, "the configuration files declare no objects: check that the directory is mounted"),
        (_nothing_but_owns, "the configuration files declare no objects"),
        (_add_syntax_error, "home.yaml:"),
        (lambda directory: directory.rename(directory.parent / "away"), "cannot be read: No such file"),
    ],
    ids=["empty", "only owns", "mistake", "away"],
)
async def test_an_unusable_directory_deletes_nothing(tmp_path: Path, damage: Any, problem: str):
    server = await Server(keep_deleted_for=DAY).start()
    watched = await start_watching(server, tmp_path, SHOP)
    await asyncio.to_thread(damage, await asyncio.to_thread((tmp_path / "current").resolve))
    status = await watched.wait(minutes=75)
    assert status["state"] == "failing"
    assert problem in status["problems"][0]
    assert await exists(server, "shop/data/order")


async def test_an_unreadable_subdirectory_deletes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    server = await Server().start()
    watched = await start_watching(server, tmp_path, ("people/ann.yaml", ANN[1]))
    scan = os.scandir

    def deny(path: Any = ".") -> Any:
        """Fail as ``scandir`` does for every user but root."""
        if str(path).endswith("people"):
            raise PermissionError(13, "Permission denied", str(path))
        return scan(path)

    monkeypatch.setattr(os, "scandir", deny)
    status = await watched.wait(minutes=75)
    assert status["problems"][0].endswith("people cannot be read: Permission denied")
    assert await exists(server, "auth/userpass/users/ann")


@pytest.mark.slow
async def test_a_syntax_error_restarts_the_grace_period(tmp_path: Path):
    server = await Server().start()
    watched = await start_watching(server, tmp_path, ANN)
    await watched.change((ANN[0], ""))
    await watched.wait(minutes=45)
    await watched.change(("new.yaml", "shop: ["))
    await watched.poll()
    await watched.change(("new.yaml", ""))
    await watched.wait(minutes=45)
    assert await exists(server, "auth/userpass/users/ann")


@pytest.mark.slow
async def test_all_reads_and_changes_are_audited(tmp_path: Path):
    """The watcher's own requests go through the same pipeline as all others."""
    server = await Server(keep_deleted_for=DAY).start()
    log = tmp_path / "audit.log"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    watched = await start_watching(server, tmp_path, SHOP, ("db.yaml", "shop/db: {a: b}"))
    await watched.change((SHOP[0], ""), ("db.yaml", ""))
    await watched.wait(minutes=75)
    entries = map(orjson.loads, (await asyncio.to_thread(log.read_bytes)).splitlines())
    requests = {(entry["request"]["operation"], entry["request"]["path"]) for entry in entries
             if entry["auth"].get("display_name") == "apply"}  # fmt: skip
    assert {
        ("read", "sys/mounts"), ("update", "sys/mounts/shop"), ("read", "shop/data/db"), ("create", "shop/data/db"),
        ("delete", "sys/mounts/shop"),
    } <= requests  # fmt: skip


@pytest.mark.parametrize("mistake", ["auth/userpass/users/new: {token_ttl: 1h}", "nothing/mounted: {a: b}"])
async def test_deletions_that_wait_for_a_failed_change_are_named(tmp_path: Path, mistake: str):
    server = await Server().start()
    watched = await start_watching(server, tmp_path, ("old.yaml", "sys/policies/acl/old: {policy: 'path \"x\" {}'}"))
    await watched.change(("old.yaml", mistake))
    status = await watched.poll()
    assert status["state"] == "failing"
    assert [(each["name"], "held back" in each["reason"]) for each in status["deletions"]] == [
        ("sys/policies/acl/old", True)
    ]
    await watched.change(("old.yaml", ""))
    status = await watched.poll()
    assert (status["state"], status["deletions"]) == ("same", [])
    assert "old" not in (await server.call("list", "sys/policies/acl/")).data["keys"]
