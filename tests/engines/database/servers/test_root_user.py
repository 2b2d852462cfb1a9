"""Tests for rotating the root password while requests log in with it."""

import asyncio

import pytest
from caveau.engines.database.servers.root_user import RootUser


class LoginFailed(Exception):
    pass


class Database:
    def __init__(self, password):
        self.password = password

    async def log_in(self, user, password):
        if password != self.password:
            raise LoginFailed
        return user


def is_login_failure(error):
    return isinstance(error, LoginFailed)


async def test_request_during_a_rotation_waits_for_the_new_password():
    root, database = RootUser("root", "first"), Database("first")
    async with root.track_rotation("root", "second"):
        database.password = "second"
        request = asyncio.create_task(root.run(database.log_in, is_login_failure))
        await asyncio.sleep(0)
        assert not request.done()
    assert await request == "root"


async def test_other_login_failures_are_raised():
    root, database = RootUser("root", "first"), Database("other")
    with pytest.raises(LoginFailed):
        await root.run(database.log_in, is_login_failure)
    async with root.track_rotation("someone", "other"):
        pass
    with pytest.raises(LoginFailed):
        await root.run(database.log_in, is_login_failure)
    with pytest.raises(ZeroDivisionError):
        async with root.track_rotation("root", "other"):
            raise ZeroDivisionError
    assert root.password == "first"
