"""Tokens and leases are renewed in time, and replaced when renewing no longer helps."""

import pytest
from caveau.agent.config import TemplatesConfig
from caveau.agent.lifetimes import plan_renewal
from caveau.agent.sources import Key, Sources
from caveau.tests.cli.http.test_client import client
from caveau.tests.cli.stub import StubResponse, serving


def test_a_token_is_renewed_before_it_expires_and_not_always_at_the_same_time() -> None:
    plans = [plan_renewal(1000, 60, 60, True) for _ in range(50)]
    assert all(renewal.renews and 1030 < renewal.due < 1045 and renewal.ends == 1060 for renewal in plans)
    assert len({renewal.due for renewal in plans}) > 10


def test_near_its_maximum_a_token_is_replaced_and_not_renewed() -> None:
    assert plan_renewal(0, 60, 60, False).renews is False
    near = plan_renewal(0, 20, 60, True)
    assert not near.renews
    assert 14 < near.due < 18


@pytest.mark.parametrize("rotation", [{"rotation_period": 60}, {"rotation_schedule": "* * * * *"}])
def test_the_password_of_a_static_role_is_read_again_when_it_has_changed(rotation: dict[str, object]) -> None:
    role = {"data": {"password": "p", "ttl": 7, **rotation}}
    with serving(StubResponse(200, {"path": "database/", "type": "database"}), StubResponse(200, role)) as stub:
        sources = Sources(client(stub), TemplatesConfig(), clock=lambda: 100.0)
        sources.get(Key("secret", "database/static-creds/app"))
    assert sources.due == 108.0


def test_the_countdown_of_a_static_role_is_no_change() -> None:
    roles = [
        StubResponse(200, {"data": {"password": password, "ttl": ttl, "rotation_period": 9000}})
        for password, ttl in (("p", 9000), ("p", 8000), ("q", 9000))
    ]
    key, now, changes = Key("secret", "database/static-creds/app"), [0.0], []
    with serving(StubResponse(200, {"path": "database/", "type": "database"}), *roles) as stub:
        sources = Sources(client(stub), TemplatesConfig(), clock=lambda: now[0])
        sources.get(key)
        for now[0] in (1000.0, 2000.0):
            changes += sources.refresh(lambda *_: 0.0)
    assert changes == [(key, False), (key, True)]
