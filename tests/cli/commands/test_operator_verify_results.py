"""``operator verify`` succeeds only if it has read the data, and revocations would work."""

import pytest
from caveau.tests.support.installation import Node

pytestmark = pytest.mark.long


@pytest.mark.parametrize("is_lease_lost", [True, False])
def test_verify_reports_a_token_that_a_revocation_would_miss(tmp_path, is_lease_lost):
    with (node := Node(tmp_path)).running() as api:
        api.write("auth/token/create", {"ttl": "1h"})
    # A lease whose token is gone is ignored, so it is no problem.
    node.replace("*/sys/lease/id/auth/*" if is_lease_lost else "*/sys/token/id/*", lambda value: None)
    result = node.caveau("operator", "verify", f"-config={node.config_file}", str(node.database))
    expected = "Inconsistent index: a token lacks a lease" if is_lease_lost else "No damage was found"
    assert expected in result.stdout


@pytest.mark.parametrize("has_config", [False, True])
def test_an_empty_keys_file_passes_verify_only_if_the_seal_has_the_key(tmp_path, has_config):
    with (node := Node(tmp_path)).running():
        node.save_snapshot()
    result = node.caveau(
        "operator", "verify", "-keys-file=-", *[f"-config={node.config_file}"] * has_config, "old.snap"
    )
    assert result.returncode == (0 if has_config else 1)
