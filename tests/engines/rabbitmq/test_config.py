"""Tests for the connection to RabbitMQ, and for how its password is handled."""

import pytest
from caveau.common.errors import InvalidRequest, UnsupportedOperation


async def test_invalid_settings_are_rejected(broker):
    for changes, problem in (
        ({"connection_uri": ""}, "missing connection_uri"),
        ({"username": ""}, "missing username"),
        ({"password": ""}, "missing password"),
        ({"connection_uri": "localhost:15672", "verify_connection": False}, "not a URL"),
        ({"password": "wrong"}, "failed to validate the connection: .*401"),
        ({"username_template": "{{.Nothing}}"}, "username template"),
    ):
        await broker.server.call("update", "sys/mounts/new", {"type": "rabbitmq"})
        with pytest.raises(InvalidRequest, match=problem):
            await broker.server.call("update", "new/config/connection", broker.settings | changes)
        await broker.server.call("delete", "sys/mounts/new")


async def test_the_root_user_must_be_an_administrator(broker):
    await broker.ask("PUT", "users/admin-less", {"password": "p", "tags": "management"})
    with pytest.raises(InvalidRequest, match="needs the tag administrator"):
        await broker("update", "config/connection", broker.settings | {"username": "admin-less", "password": "p"})


async def test_the_stored_password_goes_to_no_other_address(broker):
    await broker("update", "config/connection", password_policy="")
    with pytest.raises(InvalidRequest, match="missing password"):
        await broker("update", "config/connection", connection_uri="http://127.0.0.1:1")
    with pytest.raises(InvalidRequest, match="missing password"):
        await broker("update", "config/connection", username="other")
    with pytest.raises(UnsupportedOperation):
        await broker("read", "config/connection")


async def test_passwords_follow_a_policy(broker):
    rules = 'length = 12\nrule "charset" {\n  charset = "ab"\n}'
    await broker.server.call("update", "sys/policies/password/short", {"policy": rules})
    await broker("update", "config/connection", password_policy="short")
    assert set((await broker("read", "creds/web"))["password"]) <= set("ab")


async def test_a_missing_password_policy_is_named(broker):
    """The status must not be 404, because clients do not show the message of such a response."""
    await broker("update", "config/connection", password_policy="short")
    with pytest.raises(InvalidRequest, match="password policy 'short' does not exist"):
        await broker("read", "creds/web")
