"""What the commands advise in a damaged cluster. ``tests/server/cluster/test_healing.py`` tests the responses."""

import pytest

from ..conftest import Runner
from ..stub import StubResponse, serving

ACTIVE = "https://a.example:8200"
SEAL_STATUS = {"sealed": False, "storage_type": "raft", "storage_damaged": True, "problem_count": 1}


@pytest.mark.parametrize(
    ("leader", "advice"),
    [
        ({"is_self": False, "leader_address": ACTIVE}, f"`caveau operator verify -address={ACTIVE}`"),
        ({"is_self": False, "leader_address": ""}, "start and unseal the other nodes"),
        ({"is_self": True, "leader_address": ACTIVE}, "`caveau operator verify`"),
    ],
)
def test_status_advises_no_command_that_a_damaged_standby_rejects(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, leader: dict[str, object], advice: str
) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "token")
    responses = StubResponse(200, SEAL_STATUS), StubResponse(200, {"ha_enabled": True, **leader}), StubResponse(503)
    with serving(*responses) as stub:
        warnings = " ".join(caveau("status", f"-address={stub.address}").err.split())
    assert advice in warnings
    for command in ("`caveau status`", "`caveau operator verify`"):
        assert (command in warnings) == leader["is_self"]


@pytest.mark.parametrize("lacks_healthy_peer", [False, True])
def test_verify_relies_on_the_peers_only_if_one_is_healthy(caveau: Runner, lacks_healthy_peer: bool) -> None:
    problem = {"kind": "file", "subject": "state", "name": "state", "detail": "the file is damaged"}
    status = {"running": False, "entries_checked": 1, "last_error": "", "problems": [problem]}
    response = StubResponse(200, {"data": {**status, "lacks_healthy_peer": lacks_healthy_peer}})
    with serving(StubResponse(), response) as stub:
        result = caveau("operator", "verify", "-repair", f"-address={stub.address}")
    output = " ".join(result.out.split())
    assert result.code == 2
    assert ("gets intact data from its peers" in output) != lacks_healthy_peer
    assert ("Repair a cluster without a healthy node" in output) == lacks_healthy_peer
