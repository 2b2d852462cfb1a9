"""``-generate=`` after the path is rejected, because it would look like a rotation and only store a field."""

import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, clean_environment


@pytest.fixture
def write(api, tmp_path):
    """A function that changes a secret with a ``kv`` command, and returns the exit code and the stored fields."""

    def run(verb, *fields, stdin=b""):
        api.write("secret/data/app", {"data": {"PW": "old"}})
        variables = clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": "root"}
        command = [*CAVEAU, "kv", verb, "secret/app", *fields]
        result = subprocess.run(command, input=stdin, cwd=tmp_path, env=variables, capture_output=True, timeout=120)
        return result.returncode, api.read("secret/data/app")["data"]

    return run


def test_a_misplaced_flag_does_not_pass_for_a_rotation(write):
    for verb in ("put", "patch"):
        assert write(verb, "-generate=PW") == (1, {"PW": "old"})


def test_similar_fields_and_values_are_still_stored(write):
    fields = {"generate": "PW", "ARGS": "-generate=PW", "-generated": "yes"}
    assert write("put", *(f"{name}={value}" for name, value in fields.items())) == (0, fields)
    assert write("patch", "-", stdin=b'{"-generate": "PW"}') == (0, {"PW": "old", "-generate": "PW"})
