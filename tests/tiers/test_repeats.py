"""A run passes in spite of a failure only if that test may be repeated, and then passes alone."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

TEST = """
import pathlib, pytest
{decorators}
def test_it({parameters}):
    with open("attempts", "a") as file:
        file.write("x")
    if pathlib.Path("attempts").read_text() == "x":
        pytest.fail("the first symptom")
    {second_attempt}

@pytest.fixture
def simulation():
    return "running"
"""
PEER = "@pytest.mark.peer"


def run(folder, *options, file="tests/test_a.py", decorators=PEER, parameters="", second_attempt="pass"):
    """Return the exit status, the number of attempts and the output."""
    (folder / "pytest.ini").write_text("[pytest]\nmarkers =\n peer\n timing\n")
    (folder / file).parent.mkdir(parents=True)
    (folder / file).write_text(TEST.format(**locals()))
    command = [sys.executable, "-m", "pytest", "-p", "caveau.tests.tiers.repeats", *options]
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    result = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    return result.returncode, len((folder / "attempts").read_text()), result.stdout


def test_a_test_that_passes_alone_is_named_with_its_first_failure(tmp_path):
    status, attempts, output = run(tmp_path, "-pxdist.plugin", "-n1", decorators="@pytest.mark.timing")
    assert (status, attempts, "the first symptom" in output) == (0, 2, True)
    assert (tmp_path / "dist/repeated-tests.txt").read_text() == "tests/test_a.py::test_it\n"


@pytest.mark.parametrize("second_attempt", ["assert False", "pytest.skip()"])
def test_a_test_that_does_not_pass_alone_fails_the_run(tmp_path, second_attempt):
    assert run(tmp_path, second_attempt=second_attempt)[:2] == (1, 2)


@pytest.mark.parametrize(
    "kind", [{"decorators": ""}, {"parameters": "simulation"}, {"file": "tests/credential_model/test_a.py"}], ids=str
)
def test_other_tests_never_run_again(tmp_path, kind):
    assert run(tmp_path, **kind)[:2] == (1, 1)
