"""The alarm that a repair leaves for the next start of the server."""

from dataclasses import replace

import pytest
from caveau.common.clock import parse_rfc3339
from caveau.server.mounts.layout import ENTITY_INDEX_KEY
from caveau.storage.damage.alarm import Alarm
from caveau.storage.damage.sqlite_files import prepare_sqlite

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


@pytest.mark.parametrize("data_time", ["", "Some entries are from 2025-01-01T00:00:00Z."])
def test_the_alarm_has_the_time_of_the_snapshot_only_if_entries_come_from_it(history, files, data_time):
    location = files("sqlite")
    if data_time:
        zero_page_of(location, history.entries[history.key("/030")])
    history.repair(location, snapshot=history.snapshot, revoke=True)
    alarm = Alarm.load(location)
    assert (alarm.cause, alarm.data_time) == ("", data_time)


def test_the_alarm_of_a_starting_server_revokes_no_tokens(files):
    location = files("sqlite")
    location.database.unlink()
    prepare_sqlite(location)
    alarm = Alarm.load(location)
    assert (alarm.revoke_tokens, alarm.data_time) == (False, "")
    assert str(location.database) in alarm.cause


def test_tokens_are_revoked_on_request_even_without_damage(history, files):
    location = files("sqlite")
    history.repair(location, revoke=True)
    assert Alarm.load(location).revoke_tokens


def test_a_repair_resets_the_migration_of_the_token_index(history, tmp_path):
    async def encrypt_record(server):
        return server.core.seal.barrier.encrypt(ENTITY_INDEX_KEY, b"{}")

    record = history.run(history.write("sqlite", tmp_path / "before"), encrypt_record)
    location = replace(history, batches=[*history.batches, {ENTITY_INDEX_KEY: record}]).write(
        "sqlite", tmp_path / "data"
    )
    assert ENTITY_INDEX_KEY in history.stored(location)
    zero_page_of(location, history.entries[history.key("/030")])
    assert ENTITY_INDEX_KEY not in history.repair(location).results
    assert ENTITY_INDEX_KEY not in history.stored(location)
