"""``policy test`` includes the grants of a role's entity."""

import json
import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, clean_environment

pytestmark = pytest.mark.slow


@pytest.fixture
def run(tmp_path):
    def run(program, api, *arguments, token="root"):
        variables = {"VAULT_ADDR": api.server.address if api else "", "VAULT_TOKEN": token, "VAULT_FROM_TOKEN": "root"}
        return subprocess.run(
            [*program, *arguments], env=clean_environment(tmp_path) | variables, cwd=tmp_path, capture_output=True,
            stdin=subprocess.DEVNULL, text=True, check=False, timeout=120,
        )  # fmt: skip

    return run


def test_a_policy_test_includes_the_entity_of_an_approle(run, tmp_path):
    def check(secret):
        alias = {
            "name": "${auth/approle/role/ci/role-id.role_id}",
            "canonical_id": "${identity/entity/name/ci.id}",
            "mount_accessor": "${sys/auth/approle.accessor}",
        }
        objects = {
            "sys/mounts/shop": {"type": "kv-v2"},
            "sys/auth/approle": {"type": "approle"},
            "auth/approle/role/ci": {},
            "identity/entity/name/ci": {},
            "identity/entity-alias": [alias],
            "sys/grants/entity/name/ci": {"grants": {"shop/db": "reader"}},
            "tests": {"auth/approle/role/ci": {"cannot": {"read": secret}}},
        }
        (tmp_path / "ci.json").write_text(json.dumps(objects))
        return run(CAVEAU, None, "policy", "test", "ci.json").returncode

    assert check("shop/other") == 0
    assert check("shop/db") == 1
