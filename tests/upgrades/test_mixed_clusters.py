"""Cluster tests, repeated with nodes of the previous release, as in a rolling upgrade."""

import pytest
from caveau.tests.server.cluster import test_old_shares as rekeys
from caveau.tests.server.cluster import test_waiting_writes as writes
from caveau.tests.server.snapshots import test_recorded_snapshots as snapshots
from caveau.tests.support.released import NEWEST, command

pytestmark = pytest.mark.long
nodes = rekeys.nodes


@pytest.mark.parametrize("store", ["raft", "postgresql"])
def test_a_step_down_between_releases_causes_no_errors(tmp_path, request, store):
    writes.check_step_down(tmp_path, request, store, command(NEWEST))


def test_a_standby_follows_the_rekeys_of_an_older_leader(nodes):
    rekeys.check_unreachable_standby(nodes, command(NEWEST))


def test_an_older_standby_follows_a_rekey(nodes):
    rekeys.check_standby(nodes, command(NEWEST))


@pytest.mark.parametrize("older", ["first", "others"])
def test_a_node_of_another_release_continues_a_snapshot_schedule(tmp_path, request, older):
    programs = {older: command(NEWEST)}
    snapshots.check_next_active_node("raft", tmp_path, request, **programs)
