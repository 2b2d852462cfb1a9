import random
import tracemalloc

import pytest
from caveau.storage.transactions.cache import MISSING, Cache, unchanged


def test_a_cached_absence_differs_from_a_miss() -> None:
    cache = Cache(1 << 20)
    assert cache.get("a") is MISSING
    cache.put("a", None)
    assert cache.get("a") is None
    assert "a" in cache
    cache.put("a", b"")
    assert cache.get("a") == b""
    cache.discard("a")
    cache.discard("never there")
    assert cache.get("a") is MISSING
    assert cache.size == 0


def test_size_is_bounded_and_exact() -> None:
    cache = Cache(100_000)
    rng = random.Random(1)
    for _ in range(20_000):
        key = f"key/{rng.randrange(500)}"
        match rng.randrange(3):
            case 0:
                cache.get(key)
            case 1:
                cache.discard(key)
            case _:
                cache.put(key, rng.randbytes(rng.randrange(800)))
        assert cache.size <= 100_000
    assert len(cache) > 100
    for i in range(500):
        cache.discard(f"key/{i}")
    assert cache.size == len(cache) == 0


def test_often_read_entries_stay_in_the_cache() -> None:
    cache = Cache(100_000)
    cache.put("hot", b"v")
    for i in range(10_000):
        cache.put(f"cold/{i}", b"v")
        assert cache.get("hot") == b"v"
    assert cache.get("cold/0") is MISSING
    assert cache.get("cold/9999") == b"v"


def test_full_of_hot_entries_still_takes_new_ones() -> None:
    cache = Cache(100_000)
    for i in range(1000):
        cache.put(f"k{i}", b"v")
        for j in range(i + 1):
            cache.get(f"k{j}")
    assert cache.get("k999") == b"v"
    assert cache.size <= 100_000


def test_an_oversized_value_is_not_cached_and_evicts_the_old_one() -> None:
    cache = Cache(100_000)
    cache.put("a", b"old")
    cache.put("b", b"other")
    cache.put("a", bytes(50_000))
    assert cache.get("a") is MISSING
    assert cache.get("b") == b"other"


def test_no_capacity_caches_nothing() -> None:
    cache = Cache(0)
    cache.put("a", b"")
    assert cache.get("a") is MISSING


def test_clear() -> None:
    cache = Cache(1 << 20)
    cache.put("a", b"")
    cache.clear()
    assert cache.get("a") is MISSING
    assert cache.size == 0


def test_size_approximates_memory_use() -> None:
    """For typical entries, the estimated size is within about 20% of the memory actually allocated."""
    cache = Cache(1 << 30)
    tracemalloc.start()
    try:
        for i in range(20_000):
            cache.put(f"namespaces/root/logical/kv/{i}", bytes(100))
        used = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert 0.8 < cache.size / used < 1.25


def test_absent_keys_do_not_displace_values() -> None:
    cache = Cache(1 << 20)
    cache.put("a", b"value")
    for number in range(10_000):
        cache.put(f"missing/{number}", None)
    assert cache.get("a") == b"value"
    assert len(cache) < 300


@pytest.mark.parametrize("watched", [False, True])
@pytest.mark.parametrize(
    "change", [Cache.clear, lambda cache: cache.discard("a"), lambda cache: cache.update_if_cached("a", b"new")]
)
def test_a_change_ends_a_cached_absence(change, watched) -> None:
    cache = Cache(1 << 20)
    cache.put("a", None)
    watch = [(cache.cell("a"), None)] if watched else []
    assert unchanged(watch)
    change(cache)
    assert cache.get("a") is not None
    assert unchanged(watch) is not watched
