"""Tests for automatic key rotation."""

import pytest

_HOUR = 3600


@pytest.fixture
async def hourly(transit):
    """A key that is rotated every hour."""
    await transit("update", "keys/k", auto_rotate_period="1h")
    return transit


async def test_a_key_is_rotated_when_its_period_is_over(hourly, clock):
    created = clock.time()
    assert hourly.scheduled == {(created + _HOUR, "k")}
    clock.advance(_HOUR - 1)
    await hourly.due()
    assert (await hourly.key()).latest_version == 1
    clock.advance(11)
    await hourly.due()
    assert (await hourly.key()).latest_version == 2
    assert hourly.scheduled == {(created + 2 * _HOUR + 10, "k")}
    await hourly.due()  # not due yet, so nothing happens
    assert (await hourly.key()).latest_version == 2


async def test_the_period_counts_from_the_last_rotation(hourly, clock):
    clock.advance(1800)
    await hourly("update", "keys/k/rotate")
    assert hourly.scheduled == {(clock.time() + _HOUR, "k")}
    await hourly("update", "keys/k/config", auto_rotate_period="2h")
    assert hourly.scheduled == {(clock.time() + 2 * _HOUR, "k")}
    await hourly("update", "keys/k/config", exportable=True)
    assert hourly.scheduled == {(clock.time() + 2 * _HOUR, "k")}


async def test_rotation_stops_when_disabled_or_the_key_is_deleted(hourly):
    await hourly("update", "keys/k/config", auto_rotate_period=0)
    assert hourly.scheduled == set()
    await hourly("update", "keys/k/config", auto_rotate_period="1h", deletion_allowed=True)
    assert len(hourly.scheduled) == 1
    await hourly("delete", "keys/k")
    assert hourly.scheduled == set()
    await hourly.due()


async def test_soft_deleted_key_is_not_rotated(hourly, clock):
    await hourly("delete", "keys/k/soft-delete")
    clock.advance(_HOUR)
    await hourly.due()
    assert (await hourly.key()).latest_version == 1
    assert hourly.scheduled == {(clock.time() + _HOUR, "k")}
    await hourly("update", "keys/k/soft-delete-restore")
    ((when, _),) = hourly.scheduled
    assert when <= clock.time()
    await hourly.due()
    assert (await hourly.key()).latest_version == 2


async def test_next_rotation_time_is_not_returned(hourly):
    assert "rotates" not in (await hourly("read", "keys/k")).data
