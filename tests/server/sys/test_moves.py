"""Moving and copying secrets and folders, with their history."""

import asyncio
from typing import Any

import orjson
import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, RateLimited
from caveau.server.sys import moves
from caveau.tests.server.harness import Server


def loads(data: Any) -> Any:
    """Convert the data of a secret, which the engine returns as raw JSON, to plain values."""
    return orjson.loads(orjson.dumps(data))


async def write(server, path: str, *values: str) -> None:
    for value in values:
        await server.call("update", f"kv-v2/data/{path}", {"data": {"v": value}})


async def value(server, path: str, **version: int) -> str:
    return loads((await server.call("read", f"kv-v2/data/{path}", version)).data["data"])["v"]


@pytest.fixture
async def owner(server) -> str:
    """A token that can manage the folder ``team/`` but cannot read its secrets."""
    await server.policy(
        "owner",
        """
        path "kv-v2/metadata/team/*" { capabilities = ["list", "delete", "update"] }
        path "kv-v2/data/team/*" { capabilities = ["create"] }
        path "kv-v2/data/own/*" { capabilities = ["create", "read"] }
        """,
    )
    return await server.token(["owner"])


async def test_a_moved_secret_has_its_history(server):
    await write(server, "app", "one", "two")
    await server.call("update", "kv-v2/metadata/app", {"custom_metadata": {"owner": "ops"}, "max_versions": 7})
    before = (await server.call("read", "kv-v2/metadata/app")).data
    moved = await server.call("update", "sys/move", {"from": "kv-v2/app", "to": "kv-v2/team/web"})
    assert moved.data == {"secrets": 1}
    assert (await server.call("read", "kv-v2/metadata/team/web")).data == before
    assert await value(server, "team/web") == "two"
    assert await value(server, "team/web", version=1) == "one"
    with pytest.raises(NotFound):
        await server.call("read", "kv-v2/metadata/app")


async def test_a_copy_is_independent(server):
    await write(server, "app", "one")
    await server.call("update", "sys/copy", {"from": "kv-v2/app", "to": "kv-v2/copies/"})
    await write(server, "app", "two")
    assert (await value(server, "copies/app"), await value(server, "app")) == ("one", "two")


async def test_a_folder_moves_to_another_mount(server):
    await server.call("update", "sys/mounts/other", {"type": "kv-v2"})
    for path in ("team/a", "team/deep/er/b", "team", "teams"):
        await write(server, path, path)
    response = await server.call("update", "sys/move", {"from": "kv-v2/team/", "to": "other/new"})
    assert response.data == {"secrets": 2}
    assert (await server.call("scan", "other/metadata")).data["keys"] == ["new/a", "new/deep/er/b"]
    assert (await server.call("scan", "kv-v2/metadata")).data["keys"] == ["team", "teams"]


async def test_versions_last_no_longer_than_new_ones_of_their_mount(server):
    await server.call("update", "sys/mounts/short", {"type": "kv-v2"})
    await server.call("update", "short/config", {"delete_version_after": "1h"})
    await write(server, "app", "one", "two")
    await server.call("update", "kv-v2/delete/app", {"versions": [1]})
    await server.call("update", "sys/copy", {"from": "kv-v2/app", "to": "short/app"})
    assert await value(server, "app") == "two"
    server.clock.advance(3601)
    assert (await server.call("read", "short/data/app")).status == 404
    assert await value(server, "app") == "two"


async def test_secrets_of_version_1_become_the_first_version(server):
    await server.call("update", "kv-v1/old/app", {"v": "one", "ttl": "1h"})
    await server.call("update", "sys/move", {"from": "kv-v1/old", "to": "kv-v2/"})
    assert await value(server, "app") == "one"
    await server.call("update", "sys/move", {"from": "kv-v2/app", "to": "kv-v1/back"})
    response = await server.call("read", "kv-v1/back")
    assert (loads(response.data), response.lease_duration) == ({"v": "one", "ttl": "1h"}, 3600)
    await write(server, "app", "one", "two")
    with pytest.raises(InvalidRequest, match="only one version"):
        await server.call("update", "sys/move", {"from": "kv-v2/app", "to": "kv-v1/app"})
    assert await value(server, "app") == "two"


@pytest.mark.parametrize("route", ["move", "copy"])
@pytest.mark.parametrize("cause", ["deleted", "expired"])
async def test_version_1_does_not_revive_a_deleted_secret(server, route, cause):
    await server.call("update", "kv-v2/config", {"delete_version_after": "1h"})
    await write(server, "team/app", "one")
    await server.call("update", "sys/copy", {"from": "kv-v2/team", "to": "kv-v1/earlier"})
    if cause == "deleted":
        await server.call("delete", "kv-v2/data/team/app")
    else:
        server.clock.advance(3601)
    with pytest.raises(InvalidRequest, match=r"kv-v1/team/app: .* cannot store deleted versions"):
        await server.call("update", f"sys/{route}", {"from": "kv-v2/team", "to": "kv-v1/team"})
    assert (await server.call("list", "kv-v1/")).data["keys"] == ["earlier/"]


@pytest.mark.parametrize(
    ("source", "target", "problem"),
    [
        ("kv-v2/none", "kv-v2/b", "no secret or folder exists at kv-v2/none"),
        ("kv-v2/none/", "kv-v2/b", "no secret or folder exists at kv-v2/none"),
        ("kv-v2/a", "kv-v2/taken", "a secret already exists at kv-v2/taken"),
        ("kv-v2/a", "kv-v2/a", "a secret already exists at kv-v2/a"),
        ("kv-v2/deep", "kv-v2/deep/er", "kv-v2/deep/ cannot be moved into itself"),
        ("kv-v2/a", "kv-v2/x//y", "to: the path contains an empty segment"),
        ("kv-v2/a", "none/b", "to must be the path of a secret with its mount"),
        ("kv-v2/a", "", "to must be the path of a secret with its mount"),
        ("kv-v2/a", "cubbyhole/b", "cubbyhole/ is a mount of type cubbyhole"),
        ("kv-v2/a", "sys/b", "sys/ is a mount of type system"),
    ],
)
async def test_nothing_is_overwritten_or_lost(server, source, target, problem):
    for path in ("a", "taken", "deep/b"):
        await write(server, path, path)
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", "sys/move", {"from": source, "to": target})
    for path in ("a", "taken", "deep/b"):
        assert await value(server, path) == path


READER = """
path "kv-v2/data/team/*" { capabilities = ["read"] }
path "kv-v2/+/own/*" { capabilities = ["create", "read", "update"] }
"""


async def test_moving_or_copying_requires_read_permission(server, owner):
    await write(server, "team/app", "one")
    for source in ("kv-v2/team/app", "kv-v2/team/"):
        for action in ("move", "copy"):
            with pytest.raises(PermissionDenied, match="requires the capability read for kv-v2/data/team/app"):
                await server.call("update", f"sys/{action}", {"from": source, "to": "kv-v2/own/"}, owner)


async def test_a_reader_copies_what_they_can_read(server):
    """Deleted versions are copied only if the caller may undelete them, and settings only if the caller may read
    metadata.
    """
    await server.policy("reader", READER)
    reader = await server.token(["reader"])
    await write(server, "team/db", "withdrawn", "old", "present")
    await server.call("update", "kv-v2/metadata/team/db", {"custom_metadata": {"owner": "ops"}, "max_versions": 7})
    await server.call("update", "kv-v2/delete/team/db", {"versions": [1]})
    response = await server.call("update", "sys/copy", {"from": "kv-v2/team/db", "to": "kv-v2/own/"}, reader)
    assert response.warnings == [
        "The copy kv-v2/own/db omits the data that you cannot read or write: its settings, version 1"
    ]
    assert (await value(server, "own/db", version=2), await value(server, "own/db")) == ("old", "present")
    copy = (await server.call("read", "kv-v2/metadata/own/db")).data
    assert copy["custom_metadata"] == {"owner": "ops"}  # Every read of the data returns it anyway.
    assert copy["versions"]["1"]["destroyed"]
    assert copy["max_versions"] == 0
    assert (copy["last_updated_by"], copy["versions"]["2"]["created_by"]) == (None, None)
    await server.call("update", "kv-v2/undelete/own/db", {"versions": [1]}, reader)
    assert loads((await server.call("read", "kv-v2/data/own/db", {"version": 1}, reader)).data["data"]) is None


async def test_nothing_is_lost_by_moving(server):
    await server.policy("reader", READER + 'path "kv-v2/metadata/team/*" { capabilities = ["delete"] }')
    reader = await server.token(["reader"])
    await write(server, "team/db", "withdrawn", "present")
    await server.call("update", "kv-v2/delete/team/db", {"versions": [1]})
    with pytest.raises(PermissionDenied, match="would lose data that you cannot read or write: version 1"):
        await server.call("update", "sys/move", {"from": "kv-v2/team/db", "to": "kv-v2/own/"}, reader)
    await server.call("update", "sys/move", {"from": "kv-v2/team/db", "to": "kv-v2/own/"})
    await server.call("update", "kv-v2/undelete/own/db", {"versions": [1]})
    assert await value(server, "own/db", version=1) == "withdrawn"


async def test_custom_metadata_is_copied_only_with_permission_to_write_it(server):
    await server.policy(
        "writer",
        """
        path "kv-v2/+/team/*" { capabilities = ["read", "delete"] }
        path "kv-v2/data/own/*" { capabilities = ["create"] }
        """,
    )
    writer = await server.token(["writer"])
    await write(server, "team/db", "one")
    await server.call("update", "kv-v2/metadata/team/db", {"custom_metadata": {"owner": "ops"}})
    with pytest.raises(PermissionDenied, match="its custom metadata and settings"):
        await server.call("update", "sys/move", {"from": "kv-v2/team/db", "to": "kv-v2/own/"}, writer)
    await server.call("update", "sys/copy", {"from": "kv-v2/team/db", "to": "kv-v2/own/"}, writer)
    assert (await server.call("read", "kv-v2/metadata/own/db")).data["custom_metadata"] is None


async def test_conditions_of_rules_apply_to_what_is_copied(server):
    await server.policy(
        "forms",
        """
        path "kv-v1/*" { capabilities = ["create", "read"] }
        path "kv-v1/forms/*" { capabilities = ["create"]  allowed_parameters = { "name" = [] } }
        """,
    )
    forms = await server.token(["forms"])
    await server.call("update", "kv-v1/a", {"name": "Ann"})
    await server.call("update", "kv-v1/b", {"name": "Bob", "password": "x"})
    await server.call("update", "sys/copy", {"from": "kv-v1/a", "to": "kv-v1/forms/"}, forms)
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/copy", {"from": "kv-v1/b", "to": "kv-v1/forms/"}, forms)


async def test_a_folder_move_covers_every_page_of_a_filtered_list(server):
    """A policy can hide names from a list and limit its page size."""
    await server.policy(
        "clerk",
        """
        path "kv-v2/metadata/team/" {
          capabilities                  = ["list"]
          list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
          pagination_limit              = 2
        }
        path "kv-v2/+/team/*" { capabilities = ["read", "delete", "list"] }
        path "kv-v2/data/own/*" { capabilities = ["create"] }
        """,
    )
    for number in range(5):
        await write(server, f"team/{number}", "one")
    response = await server.call(
        "update", "sys/move", {"from": "kv-v2/team/", "to": "kv-v2/own"}, await server.token(["clerk"])
    )
    assert response.data == {"secrets": 5}


async def test_a_kv_v1_folder_copy_skips_names_hidden_by_the_list_filter(server):
    await server.policy(
        "clerk",
        """
        path "kv-v1/*" {
          capabilities = ["create", "read", "list"]
          list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
        }
        path "kv-v1/team/last" { capabilities = ["deny"] }
        """,
    )
    for name in ("first", "last"):
        await server.call("update", f"kv-v1/team/{name}", {"v": name})
    async with asyncio.timeout(60):
        response = await server.call(
            "update", "sys/copy", {"from": "kv-v1/team/", "to": "kv-v1/own"}, await server.token(["clerk"])
        )
    assert response.data == {"secrets": 1}


async def test_a_move_does_not_bypass_a_control_group(server):
    await server.policy(
        "clerk",
        """
        path "kv-v2/metadata/board/" {
          capabilities  = ["list"]
          control_group = { factor "two" { identity { group_names = ["chiefs"] } } }
        }
        path "kv-v2/+/board/*" { capabilities = ["read", "delete"] }
        path "kv-v2/data/own/*" { capabilities = ["create"] }
        """,
    )
    await write(server, "board/merger", "one")
    with pytest.raises(PermissionDenied) as denial:
        await server.call(
            "update", "sys/move", {"from": "kv-v2/board/", "to": "kv-v2/own/"}, await server.token(["clerk"])
        )
    assert "merger" not in " ".join(denial.value.messages)
    assert await value(server, "board/merger") == "one"


async def test_every_secret_counts_towards_rate_limits(server):
    for number in range(5):
        await write(server, f"team/{number}", "one")
    await server.call("update", "sys/quotas/rate-limit/writes", {"path": "kv-v2", "rate": 4, "interval": "1h"})
    with pytest.raises(RateLimited):
        await server.call("update", "sys/copy", {"from": "kv-v2/team/", "to": "kv-v2/own/"})
    await server.call("delete", "sys/quotas/rate-limit/writes")
    with pytest.raises(NotFound):
        await server.call("list", "kv-v2/metadata/own")


async def test_secrets_of_others_stay_where_they_are(server, owner):
    await write(server, "app", "one")
    for source in ("kv-v2/app", "kv-v2/none", "kv-v2/"):  # Whether or not the secret exists.
        with pytest.raises(PermissionDenied, match=r"requires the capability (read|list) for kv-v2/(meta)?data/"):
            await server.call("update", "sys/move", {"from": source, "to": "kv-v2/team/x"}, owner)
    await server.policy("never", 'path "sys/move" { capabilities = ["deny"] }')
    with pytest.raises(PermissionDenied):
        await server.call(
            "update", "sys/move", {"from": "kv-v2/own/app", "to": "kv-v2/own/x"}, await server.token(["owner", "never"])
        )
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/move", {"from": "kv-v2/team/app", "to": "kv-v2/team/x"}, "")


async def test_a_denial_does_not_reveal_whether_a_mount_exists(server):
    await server.call("update", "sys/mounts/payroll", {"type": "transit"})
    unprivileged = await server.token(["default"])
    messages = set()
    for mount in ("payroll", "nothing", "kv-v2"):
        with pytest.raises(PermissionDenied) as denial:
            await server.call("update", "sys/copy", {"from": f"{mount}/x", "to": f"{mount}/y"}, unprivileged)
        messages.add(str(denial.value).replace(mount, "MOUNT"))
    assert len(messages) == 1


async def test_the_audit_log_names_what_was_copied(server, tmp_path):
    await write(server, "team/db", "one")
    log = tmp_path / "audit"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    await server.call("update", "sys/copy", {"from": "kv-v2/team/db", "to": "kv-v2/own/"})
    with pytest.raises(InvalidRequest):
        await server.call("update", "sys/copy", {"from": "kv-v2/team/db", "to": "kv-v2/own/"})
    entries = [orjson.loads(line) for line in (await asyncio.to_thread(log.read_bytes)).splitlines()]
    responses = [
        (entry["request"]["operation"], entry["request"]["path"], entry.get("error", ""))
        for entry in entries
        if entry["type"] == "response" and entry["request"]["path"].startswith("kv-v2/")
    ]
    copied = [("read", "kv-v2/data/team/db", ""), ("read", "kv-v2/metadata/team/db", "")]
    assert responses[:3] == [*copied, ("create", "kv-v2/data/own/db", "")]
    assert responses[5][:2] == ("update", "kv-v2/data/own/db")
    assert "already exists" not in responses[5][2]
    assert responses[5][2]
    readers = await server.call("read", "sys/internal/audit/readers", {"path": "kv-v2/team/db"})
    assert [entry["identity"] for entry in readers.data["readers"]] == ["root"]


async def test_copying_a_large_secret_uses_the_request_body_memory_budget():
    server = await Server(max_total_request_size=4 << 20).start(("kv-v2",))
    await write(server, "app", "x" * 100_000)
    bodies = server.core.bodies.for_body(32 << 20, authenticated=True)
    others = await bodies.acquire("somebody else", 3 << 20, pytest.fail)
    copying = asyncio.create_task(server.call("update", "sys/copy", {"from": "kv-v2/app", "to": "kv-v2/web"}))
    async with asyncio.timeout(30):
        while not bodies._waiting:  # noqa: ASYNC110
            await asyncio.sleep(0)
    assert not copying.done()
    others.release()
    assert (await copying).data == {"secrets": 1}
    assert not bodies._global_pool.used
    await server.core.stop()


@pytest.mark.parametrize("limit", ["_MAX_SECRETS", "_MAX_BYTES"])
async def test_a_folder_over_a_limit_is_not_moved(server, monkeypatch, limit):
    for name in "ab":
        await write(server, f"team/{name}", name)
    monkeypatch.setattr(moves, limit, 1)
    with pytest.raises(InvalidRequest, match="exceeds the limit"):
        await server.call("update", "sys/move", {"from": "kv-v2/team/", "to": "kv-v2/new/"})
    assert await value(server, "team/a") == "a"


async def test_a_folder_with_several_large_secrets_is_copied(server, monkeypatch):
    monkeypatch.setattr(moves, "MAX_PIECE_BYTES", 1)
    for name in "ab":
        await write(server, f"team/{name}", name)
    await server.call("update", "sys/copy", {"from": "kv-v2/team/", "to": "kv-v2/new/"})
    assert [await value(server, f"new/{name}") for name in "ab"] == ["a", "b"]


async def test_secrets_stay_in_their_family_of_engines(server, monkeypatch):
    monkeypatch.setattr(server.tenant.router["kv-v1/"].engine, "family", "other")
    with pytest.raises(InvalidRequest, match="incompatible"):
        await server.call("update", "sys/copy", {"from": "kv-v2/a", "to": "kv-v1/a"})


async def test_a_secret_that_is_deleted_automatically_can_only_be_copied_to_version_1(server):
    await server.call("update", "kv-v2/metadata/brief", {"delete_version_after": "1h"})
    for name in ("brief", "lasting"):
        await write(server, name, "one")
    assert not (await server.call("update", "sys/move", {"from": "kv-v2/lasting", "to": "kv-v1/"})).warnings
    with pytest.raises(InvalidRequest, match="has no delete_version_after"):
        await server.call("update", "sys/move", {"from": "kv-v2/brief", "to": "kv-v1/"})
    copied = await server.call("update", "sys/copy", {"from": "kv-v2/brief", "to": "kv-v1/"})
    assert "never deleted automatically" in copied.warnings[0]
