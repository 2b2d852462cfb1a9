"""The pytest fixtures, when a suite combines their scopes. Warnings are errors in every test."""

import subprocess
import sys

import pytest
from caveau.tests.support.peers import clean_environment


@pytest.fixture
def run_pytest(tmp_path):
    def run(source, *options):
        (tmp_path / "test_shop.py").write_text(source)
        command = [sys.executable, "-m", "pytest", "-q", "-p", "caveau.testing.plugin", "-W", "error", *options]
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


def test_caveau_does_not_erase_the_data_of_caveau_server(run_pytest):
    report = run_pytest(MIXED_FIXTURES)
    assert "3 passed" in report


def test_a_module_fixture_prepares_data_for_caveau(run_pytest):
    assert "1 passed" in run_pytest(PREPARING_FIXTURE)


def test_caveau_is_isolated_whichever_tests_are_selected(run_pytest):
    assert "1 passed in" in run_pytest(UNMARKED_FIXTURE)


def test_an_unused_fault_is_reported_without_failing_the_test(run_pytest):
    report = run_pytest(UNUSED_FAULT)
    assert "no request triggered the fault" in report
    assert "1 passed" in report
