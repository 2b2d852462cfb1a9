import contextlib
import json
import time

import pytest
from caveau.framework.formats import jsonpieces, jsontext
from caveau.framework.formats.jsonlimits import LimitExceeded, Limits, Reader
from caveau.tests.support.steps import no_garbage_collection
from hypothesis import example, given
from hypothesis import strategies as st

NO_LIMITS = {
    "max_json_depth": -1,
    "max_json_string_value_length": -1,
    "max_json_object_entry_count": -1,
    "max_json_array_element_count": -1,
    "max_json_token": -1,
    "max_request_json_strings": -1,
    "max_request_json_memory": -1,
}
DEFAULTS = {
    "max_json_depth": 500,
    "max_json_string_value_length": 1 << 20,
    "max_json_object_entry_count": 10_000,
    "max_json_array_element_count": 10_000,
    "max_json_token": -1,
    "max_request_json_strings": 1_000_000,
    "max_request_json_memory": 34_078_720,
}
MB = 1_000_000


@pytest.fixture(autouse=True, scope="module")
def _tiny_pieces():
    """Cut short texts into many pieces."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(jsonpieces, "MAX_PIECE_BYTES", 12)
        patch.setattr(jsonpieces, "_WINDOW_BYTES", 7)
        yield


def reader(**limits: int) -> Reader:
    return Reader(Limits(**{**NO_LIMITS, **limits}))


def parsed(raw: bytes, **limits: int) -> object:
    """Parse ``raw`` incrementally and return the value."""
    parsing = jsonpieces._IncrementalParser(raw, reader(**limits))
    for _ in parsing.steps():
        pass
    return parsing.value


names = st.text(st.sampled_from('abé"\\[]{},:\n😀'), max_size=12)
values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | names,
    lambda inner: st.lists(inner, max_size=8) | st.dictionaries(names, inner, max_size=8),
    max_leaves=30,
)


@given(values, st.sampled_from([None, 1]), st.booleans())
def test_incremental_parsing_returns_the_same_value(value, indent, ensure_ascii):
    raw = json.dumps(value, indent=indent, ensure_ascii=ensure_ascii).encode()
    assert parsed(raw) == jsontext.loads(raw)


@given(values)
@example([[], 1e-6])
async def test_incremental_serialization_returns_the_same_bytes(value):
    assert await jsonpieces.dumps_as_sent(value) == jsontext.dumps_as_sent(value)


@st.composite
def almost_valid(draw: st.DrawFn) -> str:
    """Generate valid JSON in which one character may have been replaced by others."""
    text = json.dumps(draw(values))
    at = draw(st.integers(0, len(text)))
    return text[:at] + draw(st.text(st.sampled_from('{}[],:"\\1 '), max_size=2)) + text[at + draw(st.booleans()) :]


@given(almost_valid())
@example('{"a":1,"bbbbbbbbbbbbbbbbbbb":{"c":1,"ddddddddddddddd":2},"a":{"e":3,"ffffffffffffffff":4}}')
@example('{"a":{"bbbbbbbbbbbbbb":1},"c":2,"a":[1,2,3,4,5,6,7,8,9,10,11,12,13,14]}')
@example("[1,2,3,4,5,6,7,8,9,10,11,12,13,14,]")
@example("[1,2,3,4,5,6,7,8,9,,10,11,12,13,14]")
@example("[[1,2,3,4,5,6,7,8,9,10,11,12] 13]")
@example("[1,2,3,4,5,6,7,8,9,10],[1]")
@example("[1,2,3,4,5,6,7,8,9,10,11,12}")
@example("[1,2,3,4,5,6,7,8,9,10,11,12]]")
@example('{"a":1,"b":2,"c":3,"d":4,"e":5,}')
def test_incremental_parsing_accepts_the_same_inputs(text):
    raw = text.encode()
    try:
        whole = jsontext.loads(raw)
    except ValueError:
        with pytest.raises(ValueError, match=r"."):
            parsed(raw)
    else:
        assert json.dumps(parsed(raw)) == json.dumps(whole)  # also the order of names


@pytest.mark.parametrize(
    ("limits", "most", "over"),
    [
        ({"max_json_depth": 3}, '{"a":[[1,2,3,4,5,6,7,8,9,10]]}', '{"a":[[1,2,3,4,5,6,7,8,9,10,[11]]]}'),
        ({"max_json_string_value_length": 8}, '["12345678","12345678"]', '["12345678","123456789"]'),
        ({"max_json_string_value_length": 3}, '["abc","abc","abc","abc"]', '["' + "a" * 40 + '"]'),
        ({"max_json_object_entry_count": 4}, '{"a":1,"b":2,"c":3,"d":4}', '{"a":1,"b":2,"c":3,"d":4,"e":5}'),
        ({"max_json_array_element_count": 9}, "[1,2,3,4,5,6,7,8,9]", "[1,2,3,4,5,6,7,8,9,10]"),
        ({"max_json_array_element_count": 9}, "[[1,2,3,4,5,6,7,8,9]]", "[[1,2,3,4,5,6,7,8,9,10]]"),
        ({"max_json_token": 9}, '["aaaa","bbbb",1,2]', '["aaaa","bbbb",1,2,3]'),
        ({"max_request_json_strings": 4}, '["aaaa","bbbb","cccc",",,,,,"]', '["aaaa","bbbb","cccc","dddd",""]'),
        ({"max_request_json_memory": 100}, "[1,2,  3,  4]", "[1,2,  3,  4,  5]"),
    ],
)
def test_incremental_parsing_enforces_the_same_limits(limits, most, over):
    assert parsed(most.encode(), **limits) == json.loads(most) == reader(**limits).loads(most.encode())
    ((name, value),) = limits.items()
    for parse in (reader(**limits).loads, lambda raw: parsed(raw, **limits)):
        with pytest.raises(LimitExceeded, match=f"{name} is {value} "):
            parse(over.encode())


def large(size: int) -> dict[str, bytes]:
    """Return inputs of about ``size`` bytes, by kind."""
    return {
        "plain": b'{"data":{%b}}' % b",".join(b'"%d":"%b"' % (i, b"A" * MB) for i in range(size // MB)),
        "escapes": b'{"data":{%b}}' % b",".join(b'"%d":"%b"' % (i, rb"\u0041" * (MB // 6)) for i in range(size // MB)),
        "strings": b"[%b]" % b",".join([b"[%b]" % b",".join([b'"abcdefghijklmnopq"'] * 9999)] * (size // 200_000)),
        "quotes": b'"' * size,
        "open": b'{"a":"' + b"x" * size,
        "spaces": b'{"a":' + b" " * size + b"1}",
    }


@pytest.mark.parametrize("kind", large(0))
def test_a_step_handles_little_more_than_one_value(kind, monkeypatch):
    monkeypatch.setattr(jsonpieces, "MAX_PIECE_BYTES", 64 << 10)
    monkeypatch.setattr(jsonpieces, "_WINDOW_BYTES", 16 << 10)
    bytes_by_step = [0]

    def metered(function):
        def call(text):
            bytes_by_step[-1] += len(text)
            return function(text)

        return call

    monkeypatch.setattr(jsonpieces, "_without_escapes", metered(jsonpieces._without_escapes))  # scans
    monkeypatch.setattr(jsontext, "loads_flat", metered(jsontext.loads_flat))  # parses
    with contextlib.suppress(ValueError):
        for _ in jsonpieces._IncrementalParser(large(18 * MB)[kind], reader(**DEFAULTS)).steps():
            bytes_by_step += [0]
    assert 0 < max(bytes_by_step) < 1.2 * MB


@pytest.mark.long  # a benchmark
@pytest.mark.parametrize("kind", large(0))
def test_no_step_takes_long(kind, monkeypatch):
    """Parsing the whole input in one step would take hundreds of milliseconds."""
    monkeypatch.setattr(jsonpieces, "MAX_PIECE_BYTES", 64 << 10)
    monkeypatch.setattr(jsonpieces, "_WINDOW_BYTES", 16 << 10)
    raw = large(18 * MB)[kind]

    def durations():
        parsing = jsonpieces._IncrementalParser(raw, reader(**DEFAULTS))  # or the last step would also free the result
        steps, timings = parsing.steps(), []
        running = True
        with no_garbage_collection():
            while running:
                start = time.thread_time()
                try:
                    running = next(steps, False)
                except ValueError:
                    running = False
                timings.append(time.thread_time() - start)
        return timings

    # In a virtual machine, CPU time includes stalls of the host. A step that is really slow is slow every time.
    timings = durations()
    for _ in range(3):
        if max(timings) >= 0.025:
            timings = list(map(min, timings, durations(), strict=True))
    assert max(timings) < 0.025
