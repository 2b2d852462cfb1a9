"""Tests that KV secrets are migrated from Vault and OpenBao with all data and metadata that clients can read."""

import hashlib
from typing import Any

import orjson
import pytest
from caveau.common.errors import NotFound
from caveau.tests.support.adopting import AWARE_UUID, adopt_mount, protobuf

UPGRADE_DONE = protobuf({1: {1: 1_700_000_000}, 2: 1})
ANN = {1: "userpass-ann", 3: "e-1", 4: "e-1"}
UNKNOWN = {"created_by": None, "deleted_by": None}
CREATED, NOW = 1_700_000_000, 1_750_000_000  # NOW is the server's clock


def v2_entries(entries: dict[str, Any], upgrading: bytes | None = UPGRADE_DONE) -> dict[str, Any]:
    """Return ``entries`` under the storage keys of a Vault KV version 2 mount, with its salt and upgrade marker."""
    stored = {f"{AWARE_UUID}/{key}": value for key, value in {"salt": b"salty", **entries}.items()}
    return stored | ({f"{AWARE_UUID}/upgrading": upgrading} if upgrading else {})


def version_entry(path: str, number: int, text: bytes) -> dict[str, bytes]:
    """Return the storage entry that Vault writes for one version of a secret."""
    name = hashlib.sha256(f"salty{path}|{number}".encode()).hexdigest()
    return {f"versions/{name[:3]}/{name[3:]}": protobuf({1: text, 2: {1: CREATED}})}


async def read(server, path):
    return orjson.loads(orjson.dumps((await server.call("read", path)).data))


async def test_versions_keep_their_times_and_states(server):
    metadata = protobuf({
        1: "ann/db",
        2: [
            {1: 5, 2: {1: {1: CREATED + 5}, 2: {1: NOW + 60}, 4: ANN | {2: "patch"}}},
            {1: 2, 2: {1: {1: CREATED, 2: 123_456_789}}},
            {1: 3, 2: {1: {1: CREATED + 3}, 2: {1: CREATED + 9}, 5: ANN | {2: "delete"}}},
            {1: 4, 2: {1: {1: CREATED + 4}, 3: 1}},
        ],
        3: 5, 4: 2, 5: {1: CREATED - 1}, 6: {1: CREATED + 5}, 7: 4, 8: 1, 9: {1: 3600},
        10: [{1: "owner", 2: "ann"}], 11: {1: "token", 2: "update", 4: "hash="}, 400: 1, 401: 7,
    })  # fmt: skip
    stored = {n: version_entry("ann/db", n, b'{"password":"p%d","a":"\\u003c"}' % n) for n in (2, 3, 5)}
    report = await adopt_mount(
        server, "kv", v2_entries({"metadata/encrypted": metadata, **stored[2], **stored[3], **stored[5]}), version="2"
    )
    assert not report.warnings
    ann = {"actor": "userpass-ann", "client_id": "e-1", "entity_id": "e-1"}
    assert await read(server, "kv/metadata/ann/db") == {
        "cas_required": True, "created_time": "2023-11-14T22:13:19Z", "current_metadata_version": 7,
        "last_updated_by": {"actor": "token", "client_id": "hash=", "operation": "update"},
        "current_version": 5, "custom_metadata": {"owner": "ann"}, "delete_version_after": "1h0m0s",
        "max_versions": 4, "metadata_cas_required": True, "oldest_version": 2, "updated_time": "2023-11-14T22:13:25Z",
        "versions": {
            "2": UNKNOWN | {"created_time": "2023-11-14T22:13:20.123456789Z", "deletion_time": "", "destroyed": False},
            "3": {"created_time": "2023-11-14T22:13:23Z", "created_by": None,
                  "deletion_time": "2023-11-14T22:13:29Z", "deleted_by": ann | {"operation": "delete"},
                  "destroyed": False},
            "4": UNKNOWN | {"created_time": "2023-11-14T22:13:24Z", "deletion_time": "", "destroyed": True},
            "5": {"created_time": "2023-11-14T22:13:25Z", "created_by": ann | {"operation": "patch"},
                  "deletion_time": "2025-06-15T15:07:40Z", "deleted_by": None, "destroyed": False},
        },
    }  # fmt: skip
    assert (await read(server, "kv/data/ann/db"))["data"] == {"password": "p5", "a": "<"}
    assert (await server.call("read", "kv/data/ann/db", {"version": 3})).status == 404
    await server.call("update", "kv/undelete/ann/db", {"versions": [3]})
    assert (await server.call("read", "kv/data/ann/db", {"version": 3})).data["data"]
    server.clock.advance(61)
    assert (await server.call("read", "kv/data/ann/db")).status == 404
    written = await server.call("update", "kv/data/ann/db", {"data": {}, "options": {"cas": 5}})
    assert written.data["version"] == 6
    assert set((await read(server, "kv/metadata/ann/db"))["versions"]) == {"3", "4", "5", "6"}


async def test_settings_of_the_mount_and_secrets_without_versions(server):
    config = protobuf({1: 7, 2: 1, 3: {1: -1}, 400: 1})
    await adopt_mount(
        server, "kv", v2_entries({"config": config, "metadata/x": protobuf({1: "empty", 5: {1: CREATED}})}), version="2"
    )
    assert await read(server, "kv/config") == {
        "cas_required": True, "delete_version_after": "-1s", "max_versions": 7, "metadata_cas_required": True,
    }  # fmt: skip
    assert (await read(server, "kv/metadata/empty"))["current_version"] == 0


async def test_a_version_without_its_data_is_reported(server):
    metadata = protobuf({1: "a", 2: [{1: 1, 2: {1: {1: CREATED}}}], 3: 1, 5: {1: CREATED}})
    report = await adopt_mount(server, "kv", v2_entries({"metadata/x": metadata}), version="2")
    assert [item.path for item in report.warnings] == ["kv/data/a?version=1"]
    assert (await server.call("read", "kv/data/a")).status == 404


@pytest.mark.parametrize("upgrading", [None, protobuf({1: {1: CREATED}})])
async def test_interrupted_upgrade_from_version_1_is_completed(server, upgrading):
    metadata = protobuf({1: "a", 2: [{1: 1, 2: {1: {1: CREATED}}}], 3: 1, 5: {1: CREATED}})
    changed = v2_entries({"metadata/x": metadata, **version_entry("a", 1, b'{"from":"2"}')}, upgrading)
    await adopt_mount(server, "kv", {**changed, "a": {"from": "1"}, "deep/b": {"from": "1"}}, version="2")
    assert (await read(server, "kv/data/a"))["data"] == {"from": "2"}
    assert (await read(server, "kv/data/deep/b"))["data"] == {"from": "1"}
    assert (await server.call("list", "kv/metadata")).data["keys"] == ["a", "deep/"]


async def test_version_1(server):
    report = await adopt_mount(server, "kv", {"a/b": b'{"ttl":"30m","n":12345678901234567890123}', "G": {"x": "y"}})
    assert not report.warnings
    response = await server.call("read", "kv/a/b")
    assert response.lease_duration == 1800
    assert orjson.dumps(response.data) == b'{"ttl":"30m","n":12345678901234567890123}'
    assert await read(server, "kv/G") == {"x": "y"}
    with pytest.raises(NotFound):
        await server.call("read", "kv/a")
