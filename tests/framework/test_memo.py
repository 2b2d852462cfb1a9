"""Decoded forms of stored values are cached, and use no more memory than they need."""

import tracemalloc

import orjson
from caveau.framework.memo import Memo


def test_cached_bytes_take_no_more_memory_than_needed() -> None:
    memo = Memo[None](lambda key, raw: None)
    tracemalloc.start()
    try:
        for number in range(1000):
            memo.prime(str(number), orjson.dumps([number, "x" * 100]), None)
        assert tracemalloc.get_traced_memory()[0] < 1000 * 500  # orjson allocates buffers of 4 KiB
    finally:
        tracemalloc.stop()


def test_a_stored_value_is_decoded_only_once() -> None:
    decoded = []
    memo = Memo[int](lambda key, raw: decoded.append(key) or int(raw))
    raw = b"17"
    memo.prime("known", b"4", 4)
    assert [memo("a", raw), memo("a", raw), memo("known", b"4")] == [17, 17, 4]
    assert decoded == ["a"]
