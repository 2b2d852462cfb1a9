"""A lease count quota includes the leases from before a start."""

import pytest
from caveau.tests.support.installation import Installation

pytestmark = pytest.mark.long


@pytest.fixture
def node(tmp_path):
    (tmp_path / "data").mkdir()
    return Installation(tmp_path, 'storage "raft" { path = "$HOME/data" }')


def test_a_global_quota_counts_unused_namespaces_after_a_start(node):
    with node.running() as api:
        api.write("sys/namespaces/team")
        api.write("sys/quotas/lease-count/all", {"max_leases": 2})
        api.write("team/auth/token/create", {"policies": ["default"]})
    with node.running() as api:
        api.token("default")
        status = api.call("POST", "auth/token/create", {"policies": ["default"]}).status
    assert status == 429
