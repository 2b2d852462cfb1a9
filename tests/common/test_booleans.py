import pytest
from caveau.common.booleans import parse_bool


def test_gos_spellings_are_accepted() -> None:
    assert all(parse_bool(text) is True for text in ("1", "t", "T", "true", "TRUE", "True"))
    assert all(parse_bool(text) is False for text in ("0", "f", "F", "false", "FALSE", "False"))


@pytest.mark.parametrize("text", ["", "yes", "tRUE", " true", "2"])
def test_other_text_is_rejected_with_gos_message(text: str) -> None:
    with pytest.raises(ValueError, match=f'strconv.ParseBool: parsing "{text}": invalid syntax'):
        parse_bool(text)
