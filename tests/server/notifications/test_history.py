"""When messages are sent, over days of simulated time."""

import pytest
from caveau.framework.problem_kinds import KINDS
from caveau.server.notifications.history import EXITED, SEALED, History
from caveau.server.notifications.history_file import HistoryFile
from hypothesis import given, settings
from hypothesis import strategies as st

MINUTE, DAY, DELAY = 60, 86400, 300


class Phone:
    def __init__(self):
        self.history, self.now, self.is_reachable, self.attempts = History(), 1e9, True, 0

    def during(self, seconds, *kinds, elsewhere=()):
        """Return the messages while these problems exist, as the current and the ended kinds."""
        messages = []
        for _ in range(seconds // MINUTE):
            self.now += MINUTE
            self.history.observe(kinds, self.now)
            if notice := self.history.take_due(self.now, DELAY, elsewhere):
                self.attempts += 1
                if self.is_reachable:
                    self.history.mark_delivered(notice, self.now)
                    messages.append((sorted(notice.current), sorted(notice.ended)))
        return messages


def test_a_problem_is_reported_after_minutes_then_daily_and_at_its_end():
    phone = Phone()
    assert phone.during(DELAY, "audit") + phone.during(DAY) == []
    assert phone.during(DELAY + MINUTE, "audit") == [(["audit"], [])]
    assert phone.during(3 * DAY, "audit") == [(["audit"], [])] * 3
    assert phone.during(DELAY) == []
    assert phone.during(2 * DAY) == [([], ["audit"])]
    assert phone.during(3600, "audit") + phone.during(3600) == [(["audit"], []), ([], ["audit"])]


def test_problems_with_one_cause_share_their_messages():
    phone, both = Phone(), ["storage_backup", "storage_writes"]
    assert phone.during(2 * MINUTE, both[0]) + phone.during(3600, *both) == [(both, [])]
    assert phone.during(3 * MINUTE, both[0]) + phone.during(3600) == [([], both)]


def test_a_sealed_server_does_not_claim_that_its_problems_are_over():
    phone = Phone()
    phone.during(3600, "storage_backup")
    assert phone.during(3600, SEALED) == [([SEALED, "storage_backup"], [])]
    assert phone.during(3600, "storage_backup") == [([], [SEALED])]


@pytest.mark.parametrize("gap", [0, MINUTE])
def test_a_leader_that_loses_its_quorum_does_not_claim_that_the_other_nodes_are_back(gap):
    phone = Phone()
    phone.during(3600, "cluster_member")
    ((current, ended),) = phone.during(gap) + phone.during(3600, "disconnected")
    assert ("disconnected" in current, ended) == (True, [])
    assert phone.during(3600) == [([], ["cluster_member", "disconnected"])]


def test_a_restart_loop_is_reported_immediately_and_once():
    phone = Phone()
    assert phone.during(MINUTE, EXITED) == [([EXITED], [])]
    for _ in range(100):
        assert phone.during(2 * MINUTE) + phone.during(MINUTE, EXITED) == []


@settings(max_examples=25)
@given(st.lists(st.integers(1, 90), min_size=2, max_size=8))
def test_a_flapping_problem_causes_few_messages_and_the_last_one_is_true(minutes):
    phone, messages = Phone(), []
    while phone.now < 1e9 + 2 * DAY:
        for index, length in enumerate(minutes):
            messages += phone.during(length * MINUTE, *["audit"] * (index % 2))
    messages += phone.during(DELAY + MINUTE, "audit")
    assert len(messages) <= 5
    assert messages[-1] == (["audit"], [])
    assert phone.during(DAY + 2 * MINUTE) == [([], ["audit"])]


def test_a_failed_delivery_is_retried_less_and_less_often():
    phone = Phone()
    phone.is_reachable = False
    phone.during(DAY, "audit")
    assert 24 <= phone.attempts <= 31
    phone.is_reachable = True
    assert phone.during(3600, "audit", "notification") == [(["audit", "notification"], [])]
    assert phone.during(3600, "audit") == []


def test_a_standby_reports_a_problem_only_once_the_active_node_does_not():
    phone = Phone()
    assert phone.during(3600, "audit", "clock", elsewhere=["audit"]) == [(["clock"], [])]
    assert phone.during(MINUTE, "audit", "clock") == [(["audit", "clock"], [])]
    assert phone.during(3600, "clock", elsewhere=["audit"]) == []


def test_a_clock_that_was_set_back_does_not_delay_a_message():
    phone = Phone()
    phone.during(MINUTE, "clock")
    phone.now -= 365 * DAY
    assert phone.during(DELAY + MINUTE, "clock") == [(["clock"], [])]


def test_the_file_holds_every_kind_without_growing_and_may_be_damaged(tmp_path):
    phone, path = Phone(), tmp_path / "notifications"
    HistoryFile(path).save(phone.history)
    size = path.stat().st_size
    for kinds in (KINDS, (), KINDS):
        phone.during(3600, *kinds)
    HistoryFile(path).save(phone.history)
    assert (HistoryFile(path).load(), path.stat().st_size) == (phone.history, size)
    for damaged in (b"", bytes(size), b"[]", b'{"episodes": {"audit": {"began": "x"}}}'):
        path.write_bytes(damaged)
        assert HistoryFile(path).load() == History()
