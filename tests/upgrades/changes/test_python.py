"""Changes to the test fixtures, and to the names that Python plugins use. Warnings are errors in every test."""

from __future__ import annotations

import subprocess

import pytest
from caveau.auth.sdk import Context, NoParams, Request, StoredRole, StoredRoles, existing, read
from caveau.engines.database.servers import DatabaseServer
from caveau.storage.inmem import InmemStore
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.released import V0_2, V0_3

from .comparison import compared_with

pytestmark = pytest.mark.heavy


@pytest.fixture
def run_pytest(release, tmp_path):
    def run(source, *options):
        (tmp_path / "test_shop.py").write_text(source)
        command = [*release.python, "-m", "pytest", "-q", "-p", "caveau.testing.plugin", "-W", "error", *options]
        variables = clean_environment(tmp_path) | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        return subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False).stdout

    return run


MIXED_FIXTURES = """
def test_first_step(caveau_server):
    caveau_server.write("sys/mounts/shop", {"type": "kv"})

def test_independent(caveau):
    pass

def test_second_step(caveau_server):
    caveau_server.seed({"shop/db": {"a": "b"}})
"""
PREPARING_FIXTURE = """
import pytest

@pytest.fixture(scope="module")
def shop(caveau_server):
    caveau_server.write("sys/mounts/shop", {"type": "kv"})
    caveau_server.mark()

def test_prepared(shop, caveau):
    caveau.seed({"shop/db": {"a": "b"}})
"""
UNMARKED_FIXTURE = """
import pytest

@pytest.fixture(scope="module")
def shop(caveau_server):
    caveau_server.write("sys/mounts/shop", {"type": "kv"})
    yield
    caveau_server.write("sys/mounts/shop/tune", {"description": "finished"})

def test_isolated(shop, caveau):
    assert "shop/" not in caveau.client.sys.list_mounted_secrets_engines()
"""
UNUSED_FAULT = """
def test_cache(caveau):
    with caveau.failing(503):
        pass
"""
OLD_NAMES = """
from caveau.framework import Field, Request
from caveau.framework.hcl import __name__ as moved

def test_plugin():
    assert Field("Size.", answered="integer").answered == "integer"
    assert callable(Request.further)
"""
MIXED_NAMES = """
import asyncio
from caveau.auth.sdk import Auth, PermissionDenied, StoredRoles

class Shop(StoredRoles):
    def __init__(self): ...

    async def get_role(self, storage, name):
        return "allowed"

    async def role(self, ARGUMENTS):
        raise PermissionDenied

def test_renewal():
    assert asyncio.run(Shop().role_for_token(None, Auth([], internal={"role": "lost"}))) == "allowed"
"""


@pytest.mark.parametrize("arguments", ["storage, name", "claims"])
@compared_with(V0_3)
def test_a_helper_may_have_an_old_name(run_pytest, arguments):
    assert "1 passed" in run_pytest(MIXED_NAMES.replace("ARGUMENTS", arguments))


async def test_a_helper_with_an_old_name_may_call_the_new_one(caplog):
    async def role(self, storage, name):
        return existing(await self.get_role(storage, name))

    plugin = type("Badges", (StoredRoles,), {"__module__": "shop", "stored": StoredRole, "role": role})
    assert await plugin(Context()).get_role(InmemStore(), "new") is None
    assert "Badges.role does not override get_role" in caplog.text


def test_a_route_handler_may_have_an_old_name():
    @read("mine")
    async def role(self, req: Request, p: NoParams) -> None:
        """Do nothing."""

    plugin = type("Badges", (StoredRoles,), {"__module__": "shop", "stored": StoredRole, "role": role})
    assert plugin.get_role is StoredRoles.get_role


def test_an_old_method_name_implements_an_abstract_method():
    class Shelf(DatabaseServer):
        async def accepts(self, username, secret): ...

    assert not {"accepts", "can_log_in"} & Shelf.__abstractmethods__


@compared_with(V0_2)
def test_caveau_does_not_erase_the_data_of_caveau_server(release, run_pytest):
    report = run_pytest(MIXED_FIXTURES)
    with release.fixed():
        assert "3 passed" in report


@compared_with(V0_2)
def test_a_module_fixture_prepares_data_for_caveau(release, run_pytest):
    assert "1 passed" in run_pytest(PREPARING_FIXTURE)


@compared_with(V0_3)
def test_caveau_is_isolated_whichever_tests_are_selected(run_pytest):
    assert "1 passed in" in run_pytest(UNMARKED_FIXTURE)


@compared_with(V0_2)
def test_an_unused_fault_is_reported(release, run_pytest):
    report = run_pytest(UNUSED_FAULT)
    with release.fixed():
        assert "no request triggered the fault" in report


@compared_with(V0_2)
def test_a_test_that_expects_no_request_passes(release, run_pytest):
    assert "1 passed" in run_pytest(UNUSED_FAULT)


@compared_with(V0_2)
def test_a_plugin_uses_the_old_names_without_a_server(release, run_pytest):
    assert "1 passed" in run_pytest(OLD_NAMES)
