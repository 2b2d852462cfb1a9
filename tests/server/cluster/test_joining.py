"""How a node looks for a cluster to join."""

import base64
import logging
from types import SimpleNamespace
from typing import Any

import pytest
from caveau.common.errors import InvalidRequest, StoreError
from caveau.framework.problems import Problems
from caveau.server.cluster import joining
from caveau.server.cluster.join_client import JoinClient
from caveau.server.cluster.joining import Joiner
from caveau.server.cluster.settings import JoinTarget
from caveau.tests.support.problems import appears, clears

from .members import members


async def test_a_node_tries_to_join_again_after_any_failure(monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    failures = [StoreError("nobody answers"), OSError(28, "No space left on device")]
    cluster: Any = SimpleNamespace(
        engine=SimpleNamespace(status=SimpleNamespace(configuration=SimpleNamespace(servers=())))
    )
    seal: Any = SimpleNamespace(pending_join=None, problems=Problems())
    node = Joiner(cluster, seal)

    async def join(*targets, non_voter):
        if failures:
            raise failures.pop(0)
        seal.pending_join = object()

    monkeypatch.setattr(joining, "_RETRY_INTERVAL_SECONDS", 0)
    monkeypatch.setattr(node, "join", join)
    node.start_retry_join(non_voter=False)
    (task,) = node._tasks
    await task
    assert "No space left on device" in caplog.text
    assert caplog.messages[-1] == "this node has found a cluster and will join it once unsealed"


async def test_an_initialized_node_stops_trying_to_join(tmp_path):
    async with members(tmp_path, "a") as (node,):
        node.cluster.joining.start_retry_join(JoinTarget(leader_api_addr=node.api), non_voter=False)
        await node.initialize()
        assert not node.cluster.joining._tasks


async def test_a_node_does_not_wait_for_the_shares_of_a_cluster_of_openbao(monkeypatch):
    """The node's configuration may still list the old servers, and that must not prevent initializing it."""

    async def call(self, path, body):
        shares = {"type": "shamir", "secret_shares": 5, "secret_threshold": 3}
        return {"challenge": base64.b64encode(b"\n0" + bytes(50)).decode(), "seal_config": shares}

    monkeypatch.setattr(JoinClient, "call", call)
    cluster: Any = SimpleNamespace(
        node="a", engine=SimpleNamespace(status=SimpleNamespace(configuration=SimpleNamespace(servers=())))
    )
    seal: Any = SimpleNamespace(pending_join=None, uses_shamir=True)
    with pytest.raises(InvalidRequest, match="If it is Vault or OpenBao, remove it from retry_join"):
        await Joiner(cluster, seal).join(JoinTarget(leader_api_addr="http://127.0.0.1:8200"), non_voter=False)
    assert seal.pending_join is None


async def test_a_node_reports_that_it_cannot_join_yet(tmp_path, monkeypatch):
    monkeypatch.setattr(joining, "_RETRY_INTERVAL_SECONDS", 0.05)
    async with members(tmp_path, "a", "b") as (a, b):
        b.cluster.joining.start_retry_join(JoinTarget(leader_api_addr=a.api), non_voter=False)
        await appears(b.seal, "cluster", "join")
        await a.initialize()
        await clears(b.seal, "cluster")
