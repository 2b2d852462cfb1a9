"""Repeated responses are hashed only once, within a limit on memory."""

import tracemalloc

import orjson
from caveau.server.audit.hashing import Hasher
from caveau.server.audit.response_cache import ResponseCache

HASH = Hasher(b"salt").hash


def test_a_list_is_hashed_again_only_after_others_have_filled_the_cache():
    hashed = []
    cache = ResponseCache(lambda text: hashed.append(text) or HASH(text))

    def count_hashes(prefix, length=2000):
        hashed.clear()
        keys = [f"{prefix}{number}" for number in range(length)]
        assert orjson.loads(cache.hashed_json(orjson.dumps(keys), keys, False))[-1] == HASH(keys[-1])
        return len(hashed)

    assert [count_hashes("a"), count_hashes("a")] == [2000, 0]
    assert [count_hashes("", 14_000), count_hashes("", 14_000)] == [14_000, 14_000]  # too large to keep
    for prefix in range(30):
        count_hashes(prefix)
    assert count_hashes("a") == 2000


def test_a_stored_number_is_hashed_even_if_the_server_has_returned_the_same_json():
    cache, text = ResponseCache(HASH), b'{"pin":4711}'
    assert cache.hashed_json(text, {"pin": 4711}, False) == text
    for data, from_client in ((orjson.Fragment(text), False), ({"pin": 4711}, True)):
        assert orjson.loads(cache.hashed_json(text, data, from_client)) == {"pin": HASH("4711")}


def test_a_small_response_does_not_keep_the_buffer_of_the_encoder():
    cache, count = ResponseCache(str.upper), 500
    tracemalloc.start()
    try:
        for number in range(count):
            data = {"password": str(number)}
            cache.hashed_json(orjson.dumps(data), data, False)
        retained_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert retained_bytes / count < 500  # orjson allocates at least 1 KiB
