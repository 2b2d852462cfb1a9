import io
import json
from contextlib import AbstractContextManager
from pathlib import Path
from unittest import mock

import pytest
from caveau.cli.pairs import PairError, parse, parse_query
from hypothesis import given
from hypothesis import strategies as st

TEXT = st.text(st.characters(codec="utf-8"))
PLAIN = TEXT.filter(lambda value: value != "-" and not value.startswith(("@", "\\@")))
KEYS = TEXT.filter(lambda key: "=" not in key)


def piped(text: str | bytes) -> AbstractContextManager[object]:
    """Return a context manager that replaces standard input with ``text``."""
    content = io.BytesIO(text.encode() if isinstance(text, str) else text)
    return mock.patch("sys.stdin", io.TextIOWrapper(content))


@given(st.dictionaries(KEYS, PLAIN))
def test_pairs_round_trip(data: dict[str, str]) -> None:
    assert parse([f"{key}={value}" for key, value in data.items()]) == data


@given(TEXT)
def test_an_escaped_at_sign_is_text(value: str) -> None:
    assert parse([f"k=\\@{value}"]) == {"k": f"@{value}"}


@given(KEYS, st.lists(PLAIN, min_size=2, max_size=5))
def test_a_repeated_key_is_a_list(key: str, items: list[str]) -> None:
    assert parse([f"{key}={item}" for item in items]) == {key: items}


@given(st.dictionaries(st.text(), st.integers() | st.booleans() | st.none() | st.lists(st.text())))
def test_an_object_comes_from_standard_input(data: dict[str, object]) -> None:
    with piped(json.dumps(data)):
        assert parse(["-"]) == data


def test_values_come_from_files_and_standard_input(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("s3cret\n")
    (tmp_path / "data.json").write_text('{"n": 12345678901234567, "b": true}')
    with piped("from stdin"):
        parsed = parse([f"a=@{tmp_path}/secret", "b=-", f"@{tmp_path}/data.json"])
    assert parsed == {"a": "s3cret\n", "b": True, "n": 12345678901234567}
    with piped("from stdin"):
        assert parse(["b=-"]) == {"b": "from stdin"}


def test_a_value_is_what_is_in_its_file_to_the_byte(tmp_path: Path) -> None:
    (tmp_path / "key.pem").write_bytes("\ufeffa\r\nb\r\n".encode())
    assert parse([f"a=@{tmp_path}/key.pem"]) == {"a": "\ufeffa\r\nb\r\n"}


def test_the_encoding_of_a_value_is_never_guessed(tmp_path: Path) -> None:
    (tmp_path / "value").write_bytes(b"a\0b\0")
    assert parse([f"a=@{tmp_path}/value"]) == {"a": "a\0b\0"}
    (tmp_path / "value").write_bytes("ü\r\n".encode("utf-16"))
    with pytest.raises(PairError, match="save it as UTF-8"):
        parse([f"a=@{tmp_path}/value"])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_an_object_comes_from_files_as_windows_saves_them(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "data.json").write_text('{"a": "ü"}', encoding=encoding)
    assert parse([f"@{tmp_path}/data.json"]) == {"a": "ü"}
    with piped((tmp_path / "data.json").read_bytes()):
        assert parse(["-"]) == {"a": "ü"}


def test_query_values_are_lists_of_text() -> None:
    assert parse_query(["a=1", "a=2", "b=x"]) == {"a": ["1", "2"], "b": ["x"]}
    with piped('{"n": 5, "t": true, "f": 0.00001}'):
        assert parse_query(["-"]) == {"n": ["5"], "t": ["true"], "f": ["0.00001"]}


@pytest.mark.parametrize(
    ("argument", "message"),
    [("a", 'invalid key/value pair "a": format must be key=value'),
     ("a=@/none", 'invalid key/value pair "a=@/none": error reading file: open /none: no such file or directory'),
     ("@/none", 'invalid key/value pair "@/none": open /none: no such file or directory'),
     ("-", 'invalid key/value pair "-": EOF')],
)  # fmt: skip
def test_messages(argument: str, message: str) -> None:
    with pytest.raises(PairError) as caught, piped(""):
        parse([argument])
    assert str(caught.value) == message


def test_a_broken_file_is_not_quoted_in_the_error(tmp_path: Path) -> None:
    (tmp_path / "data.json").write_text('{"password": "hunter2"')
    with pytest.raises(PairError) as caught:
        parse([f"@{tmp_path}/data.json"])
    assert "hunter2" not in str(caught.value)
    (tmp_path / "data.json").write_text('["hunter2"]')
    with pytest.raises(PairError, match="not a JSON object"):
        parse([f"@{tmp_path}/data.json"])


def test_a_key_may_be_anything(tmp_path: Path) -> None:
    """That includes keys that look like a file reference, such as ``@ada=one``."""
    assert parse(["@ada=one", "-=two", "=three", " a b:c =4"]) == {
        "@ada": "one",
        "-": "two",
        "": "three",
        " a b:c ": "4",
    }


def test_standard_input_is_read_for_one_value() -> None:
    """The second one would be empty."""
    for arguments in (["a=-", "b=-"], ["a=-", "-"]):
        with piped("secret"), pytest.raises(PairError, match=f'"{arguments[1]}": stdin already consumed'):
            parse(arguments)


def test_invalid_utf8_is_rejected() -> None:
    with piped(b"caf\xe9"), pytest.raises(PairError, match="standard input is not UTF-8 text") as caught:
        parse(["a=-"])
    assert "caf" not in str(caught.value)


@pytest.mark.parametrize("value", ["NaN", "[" * 100_000 + "]" * 100_000])
def test_nan_and_deeply_nested_json_are_rejected(value: str) -> None:
    with piped(f'{{"a": {value}}}'), pytest.raises(PairError, match='invalid key/value pair "-": '):
        parse(["-"])


def test_a_dotenv_file_in_place_of_json_points_to_kv_import() -> None:
    with piped("PASSWORD=hunter2\n"), pytest.raises(PairError, match=r"not JSON: .*caveau kv import") as caught:
        parse(["-"])
    assert "hunter2" not in str(caught.value)
