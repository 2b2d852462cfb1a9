"""Messages about YAML name the characters that an editor does not show."""

import pytest
from caveau.server.apply.documents import as_yaml, parse
from caveau.server.apply.entry import ConfigFilesError


def test_a_tab_is_named():
    with pytest.raises(ConfigFilesError, match="Line 2 is indented with a tab"):
        list(parse("a.yaml", "secret/a:\n\tb: 1\n"))


@pytest.mark.parametrize(
    "fields", ["\xa0\xa0b: 1", "  \xa0b: 1", "  b:\xa01", "  b:\xa01\n  c: 2", "\xa0 b: 1\n  c: 2"]
)
def test_a_no_break_space_is_named(fields):
    with pytest.raises(ConfigFilesError, match="ine 2 has a no-break space"):
        list(parse("a.yaml", f"secret/a:\n{fields}\n"))


def test_a_no_break_space_in_quotes_or_between_words_is_kept():
    (item,) = parse("a.yaml", "secret/a:\n  '\xa0b': 1\xa0kg\n  c: '\xa0'\n  d: |\n    \xa0e")
    assert item.value == {"\xa0b": "1\xa0kg", "c": "\xa0", "d": "\xa0e"}


@pytest.mark.parametrize("line", ["identity/group/name/family\xa0: {}", "identity/group/name/family: \xa0\n  a: 1"])
def test_a_no_break_space_after_a_path_does_not_name_another_object(line):
    with pytest.raises(ConfigFilesError, match="ine 1 has a no-break space"):
        list(parse("a.yaml", line))


def test_an_exported_name_can_end_with_a_no_break_space():
    (item,) = parse("a.yaml", as_yaml({"identity/group/name/family\xa0": {}}))
    assert item.key == "identity/group/name/family\xa0"
