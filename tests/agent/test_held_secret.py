"""When the agent and ``caveau run`` read a secret again."""

import pytest
from caveau.agent.held_secret import HeldSecret


@pytest.mark.parametrize("fields", [{"ttl": -5}, {"ttl": -5, "rotation_period": 1}])
def test_a_negative_ttl_in_a_kv_secret_causes_no_busy_loop(fields):
    held = HeldSecret.from_response({"data": fields, "lease_duration": -5}, fields, now=0, interval=60, threshold=0.8)
    assert held.plan.due >= 1


@pytest.mark.parametrize("rotation", [{"rotation_period": 30 * 86400}, {"rotation_schedule": "0 0 1 * *"}])
def test_a_static_role_is_read_again_in_time_for_a_manual_rotation(rotation):
    fields = {"password": "p", "ttl": 30 * 86400, **rotation}
    held = HeldSecret.from_response({"data": fields}, fields, now=0, interval=60, threshold=0.8)
    assert 50 < held.plan.due < 70
