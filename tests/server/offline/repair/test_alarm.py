"""The alarm that a repair leaves for the next start of the server."""

import pytest
from caveau.framework.clock import parse_rfc3339
from caveau.storage.repair.alarm import Alarm

from .test_run import zero_page_of


@pytest.mark.parametrize("revoke", [True, False])
def test_a_second_repair_keeps_a_pending_revocation_of_all_tokens(history, files, revoke):
    location = files("sqlite")
    zero_page_of(location, history.entries[history.key("/030")])
    history.repair(location, revoke=revoke)
    zero_page_of(location, history.entries[history.key("/060")])
    assert history.repair(location).gaps
    assert parse_rfc3339(Alarm.load(location).time)
    assert history.run(location, lambda server: server.alive(history.root)) != revoke


def test_tokens_are_revoked_on_request_even_without_damage(history, files):
    location = files("sqlite")
    history.repair(location, revoke=True)
    assert Alarm.load(location).revoke_tokens
