"""The length of the names of entities, groups, aliases and webhooks."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.identity import base


@pytest.mark.parametrize("kind", ["entity", "group", "entity-alias", "group-alias"])
async def test_only_a_new_name_must_be_short_enough(server, monkeypatch, kind):
    fields = {"mount_accessor": server.accessor()} if "alias" in kind else {}
    path = f"{kind}/id/{(await server.write(kind, name='a' * 1024, **fields))['id']}"
    for target in (kind, path):
        with pytest.raises(InvalidRequest, match="longer than 1024 characters"):
            await server.write(target, name="b" * 1025, **fields)
    monkeypatch.setattr(base, "_MAX_NAME_LENGTH", 10)  # as if an earlier release had stored the name
    await server.write(path, name="a" * 1024, **fields)
    assert (await server.read(path))["name"] == "a" * 1024


async def test_the_name_of_a_webhook_has_the_same_limit(server):
    webhook = {"url": "https://hooks.invalid/", "event_types": ["kv-v2/data-write"], "enabled": False}
    await server.call("update", f"sys/events/webhooks/{'a' * 1024}", webhook)
    with pytest.raises(InvalidRequest, match="longer than 1024 characters"):
        await server.call("update", f"sys/events/webhooks/{'a' * 1025}", webhook)
