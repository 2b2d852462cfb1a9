"""Tests that a secret's metadata records who created and deleted each version."""

import dataclasses

import orjson
import pytest
from caveau.engines.kv.records import Secret

TOKEN = {"actor": "token", "client_id": "client"}
ANN = {"actor": "userpass-ann, the first", "client_id": "e-1", "entity_id": "e-1"}


async def _authors(kv2):
    """Return who last updated the secret, and who created and deleted each version."""
    secret = (await kv2("read", "metadata/a")).data
    versions = {
        number: (version["created_by"], version["deleted_by"]) for number, version in secret["versions"].items()
    }
    return secret["last_updated_by"], versions


@pytest.fixture
def ann(kv2):
    """The client with an entity."""
    return dataclasses.replace(kv2.client, display_name=ANN["actor"], entity_id="e-1", client_id="e-1")


async def test_who_has_created_and_deleted_versions(kv2, ann):
    wrote = TOKEN | {"operation": "update"}
    await kv2("update", "data/a", data={})
    kv2.client = ann
    await kv2("patch", "data/a", data={"x": 1})
    patched = ANN | {"operation": "patch"}
    assert await _authors(kv2) == (patched, {"1": (wrote, None), "2": (patched, None)})
    await kv2("delete", "data/a")
    await kv2("update", "delete/a", versions=[1])
    deleted, latest = ANN | {"operation": "update"}, ANN | {"operation": "delete"}
    assert await _authors(kv2) == (deleted, {"1": (wrote, deleted), "2": (patched, latest)})


async def test_undelete_clears_deleted_by(kv2, ann):
    await kv2("update", "data/a", data={})
    await kv2("delete", "data/a")
    kv2.client = ann
    await kv2("update", "undelete/a", versions=[1])
    created = TOKEN | {"operation": "update"}
    assert await _authors(kv2) == (ANN | {"operation": "undelete"}, {"1": (created, None)})


async def test_settings_and_destroy_do_not_change_last_updated_by(kv2, ann):
    await kv2("update", "data/a", data={})
    before = await _authors(kv2)
    kv2.client = ann
    await kv2("update", "metadata/a", max_versions=1)
    await kv2("update", "destroy/a", versions=[1])
    assert await _authors(kv2) == before
    await kv2("update", "data/a", data={})
    assert list((await _authors(kv2))[1]) == ["2"]


def test_older_servers_can_ignore_the_authors_and_older_records_have_none():
    secret = Secret(current_version=1, versions={"1": "t"}, created_by={"1": "create,,id,token"})
    older = Secret(current_version=1, versions={"1": "t"})
    assert older.encode().endswith(b',{"1":"t"}]')
    assert len(orjson.loads(secret.encode())) == len(orjson.loads(older.encode()))
    assert [Secret.decode(record.encode()) for record in (secret, older)] == [secret, older]
    elsewhere = older.encode()[:-1] + b',{"created_by?":{"1":"create,,id,token"}}]'
    assert Secret.decode(elsewhere) == secret
