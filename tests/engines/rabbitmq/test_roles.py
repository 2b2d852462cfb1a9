"""Tests for the role formats that clients send."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.rabbitmq import RabbitMq

FULL = {"configure": ".*", "write": ".*", "read": ".*"}


@pytest.fixture
def roles(mount):
    return mount(RabbitMq)


async def test_permissions_can_be_a_map_or_json(roles):
    await roles("update", "roles/a", tags="", vhosts='{"/": {"Read": ".*", "write": null}}', vhost_topics="")
    assert (await roles("read", "roles/a")).data == {
        "tags": "", "vhosts": {"/": {"configure": "", "write": "", "read": ".*"}}, "vhost_topics": {},
    }  # fmt: skip
    await roles("update", "roles/a", tags="management", vhost_topics={"/": {"amq.topic": {"read": ".*"}}})
    assert (await roles("read", "roles/a")).data == {
        "tags": "management", "vhosts": {}, "vhost_topics": {"/": {"amq.topic": {"read": ".*", "write": ""}}},
    }  # fmt: skip
    assert (await roles("list", "roles")).data == {"keys": ["a"]}
    await roles("delete", "roles/a")
    with pytest.raises(NotFound):
        await roles("read", "roles/a")


@pytest.mark.parametrize(
    "given",
    [{}, {"tags": ""}, {"vhost_topics": {"/": {"a": FULL}}}, {"vhosts": "x"}, {"vhosts": "{"}, {"vhosts": {"/": 1}},
     {"vhosts": {"/": {"read": 1}}}, {"tags": "a", "vhost_topics": {"/": {"amq.topic": ".*"}}}],
)  # fmt: skip
async def test_invalid_permissions_are_rejected(roles, given):
    with pytest.raises(InvalidRequest):
        await roles("update", "roles/a", given)
    with pytest.raises(NotFound):
        await roles("read", "roles/a")
