import pytest
from caveau.common import durations
from caveau.common.durations import SECOND
from caveau.framework.wire import parse_duration
from hypothesis import given
from hypothesis import strategies as st


@pytest.mark.parametrize(
    ("text", "nanoseconds"),
    [("60", 60 * SECOND), ("1m30s", 90 * SECOND), ("1.5h", 5400 * SECOND), ("250ms", SECOND // 4), ("-1", -SECOND),
     ("0", 0), ("1d", 86400 * SECOND), (".5s", SECOND // 2), ("", None), ("5", 5 * SECOND), ("1h x", None), ("s", None),
     ("-", None), ("٣s", None)],
)  # fmt: skip
def test_parse(text: str, nanoseconds: int | None) -> None:
    if nanoseconds is None:
        with pytest.raises(ValueError, match="invalid duration"):
            durations.parse_nanoseconds(text)
    else:
        assert durations.parse_nanoseconds(text) == nanoseconds


@pytest.mark.parametrize(
    ("nanoseconds", "text"),
    [(0, "0s"), (3600 * SECOND, "1h0m0s"), (90 * SECOND, "1m30s"), (1_500_000_000, "1.5s"), (250_000_000, "250ms"),
     (1_500, "1.5µs"), (7, "7ns"), (-SECOND, "-1s")],
)  # fmt: skip
def test_text_matches_gos_format(nanoseconds: int, text: str) -> None:
    assert durations.format_go(nanoseconds) == text


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0s"), (60, "1m"), (2764800, "768h"), (3597, "59m57s"), (3661, "1h1m1s"), (3605, "1h5s"), (600, "10m"),
     (36000, "10h"), (86399, "23h59m59s")],
)  # fmt: skip
def test_human_leaves_empty_parts_out(seconds: int, text: str) -> None:
    assert durations.format_compact(seconds) == text


@given(st.integers(min_value=-(10**15), max_value=10**15))
def test_durations_survive_being_written_and_read(nanoseconds: int) -> None:
    assert durations.parse_nanoseconds(durations.format_go(nanoseconds)) == nanoseconds


@pytest.mark.parametrize("digits", [11, 400, 5000])
@pytest.mark.parametrize("unit", ["", "h"])
def test_a_number_that_is_too_long_is_an_invalid_duration(unit: str, digits: int) -> None:
    with pytest.raises(ValueError, match=r"out of range|more than 1000 characters"):
        durations.parse_nanoseconds("9" * digits + unit)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("1d12h", 129600), (".5h", 1800), ("1.5d", 129600), ("1.h", 3600), (" 5s ", 5), ("+2d", 172800),
     ("106751d", 106751 * 86400)],
)  # fmt: skip
def test_flags_and_the_api_accept_the_same_texts(text: str, seconds: int) -> None:
    assert durations.parse_nanoseconds(text) / SECOND == parse_duration(text) == seconds
