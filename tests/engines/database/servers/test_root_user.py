"""Tests for rotating the root password while requests log in with it."""

from __future__ import annotations

import asyncio

import pytest
from caveau.engines.database.servers.root_user import RootUser


class Refused(Exception):
    pass


class Database:
    def __init__(self, password):
        self.password = password

    async def log_in(self, user, password):
        if password != self.password:
            raise Refused
        return user


def refused(error):
    return isinstance(error, Refused)


async def test_a_request_that_meets_a_change_waits_for_the_new_password():
    root, database = RootUser("root", "first"), Database("first")
    async with root.changing("root", "second"):
        database.password = "second"
        request = asyncio.create_task(root.run(database.log_in, refused))
        await asyncio.sleep(0)
        assert not request.done()
    assert await request == "root"


async def test_other_refusals_are_errors():
    root, database = RootUser("root", "first"), Database("other")
    with pytest.raises(Refused):
        await root.run(database.log_in, refused)
    async with root.changing("someone", "other"):
        pass
    with pytest.raises(Refused):
        await root.run(database.log_in, refused)
    with pytest.raises(ZeroDivisionError):
        async with root.changing("root", "other"):
            raise ZeroDivisionError
    assert root.password == "first"
