"""How long a node waits before it starts an election."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.long


def seconds_until_campaign(tmp_path, preparation):
    """Run a Raft node on simulated time, and return how long it waits after ``preparation``."""
    script = f"""
from caveau.storage.raft.transport.messages import PreVote, StaleTermResponse
from caveau.tests.storage.raft.consensus.node import Node, message_types
node = Node()
{preparation}
start = node.now
while PreVote not in message_types(node.advance_time(0.01)):
    pass
print(node.now - start)
"""
    return float(subprocess.check_output([sys.executable, "-c", script], cwd=tmp_path, timeout=240))


def test_a_deposed_leader_waits_for_its_successor(tmp_path):
    deposed = "node.win_election(); node.now += 10; node.step('b', StaleTermResponse(node.raft.term + 1))"
    seconds = seconds_until_campaign(tmp_path, deposed)
    assert 0.8 <= seconds <= 1.6


def test_a_follower_campaigns_after_one_election_timeout(tmp_path):
    assert 0.8 <= seconds_until_campaign(tmp_path, "node.receive_append(prev=1, prev_term=0, term=2)") <= 1.6
