"""The cache that drops what has not been used lately."""

import random
import weakref

import pytest
from caveau.framework import recent_cache
from caveau.framework.recent_cache import RecentCache, drop_idle_entries


@pytest.fixture(autouse=True)
def only_own_caches(monkeypatch):
    monkeypatch.setattr(recent_cache, "_large_caches", weakref.WeakSet())


def fill(cache, count):
    for number in range(count):
        cache.put(number, str(number))
    return cache


def test_only_used_entries_outlive_a_whole_period():
    cache = RecentCache(1000, idle_seconds=60)
    for start in (0, 1000):  # also after the cache has been small
        fill(cache, 500)
        drop_idle_entries(start)
        assert cache.get(7) == "7"
        drop_idle_entries(start + 50)
        assert len(cache) == 500
        drop_idle_entries(start + 60)
        assert (len(cache), cache.get(7), cache.get(8)) == (1, "7", None)
        drop_idle_entries(start + 70)


def test_a_small_cache_keeps_its_entries():
    cache = fill(RecentCache(1000), 20)
    for hour in range(3):
        drop_idle_entries(3600 * hour)
    assert len(cache) == 20


def test_a_flood_of_new_keys_does_not_displace_a_used_one():
    cache = RecentCache(100)
    cache.put("used", "value")
    for number in range(1000):
        cache.put(number, "")
        assert cache.get("used") == "value"
    assert len(cache) == 100


def test_a_cache_is_freed_with_its_owner():
    reference = weakref.ref(fill(RecentCache(1000), 500))
    assert reference() is None


def test_values_are_current_and_within_the_limit():
    cache, latest, rng = RecentCache(1000, cost=lambda _, value: value), {}, random.Random(1)
    for step in range(20_000):
        key = rng.randrange(300)
        match rng.randrange(4):
            case 0:
                assert cache.get(key) in (None, latest.get(key))
            case 1:
                cache.discard(key)
                latest.pop(key, None)
            case _:
                latest[key] = rng.choice([*range(1, 20), 1001])
                cache.put(key, latest[key])
                assert cache.get(key) == (latest[key] if latest[key] < 20 else None)
        drop_idle_entries(step / 5)
    assert 500 < sum(cache.get(key) or 0 for key in range(300)) <= 1000


def test_clearing_drops_idle_entries_too():
    cache = fill(RecentCache(1000), 500)
    drop_idle_entries(0)
    cache.clear()
    assert (cache.get(7), len(cache)) == (None, 0)
