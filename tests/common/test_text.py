import pytest
from caveau.common.text import decode_file_text, printable


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le"])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_a_file_is_decoded_without_its_byte_order_mark(encoding: str, mark: str) -> None:
    assert decode_file_text(f"{mark}A=é名\r\n".encode(encoding)) == "A=é名\r\n"


@pytest.mark.parametrize("raw", ["A=é\n".encode("cp1252"), "A=1".encode("utf-16")[:-1], b"A=\xed\xa0\x80"])
def test_other_encodings_and_damaged_files_are_rejected(raw: bytes) -> None:
    with pytest.raises(UnicodeDecodeError):
        decode_file_text(raw)


@pytest.mark.parametrize(
    ("text", "shown"),
    [("Zoë 名 a\\b", "Zoë 名 a\\b"), ("é\x1b[2J\n", "é\\x1b[2J\\n"), ("\x9b\u202e\udcff", "\\x9b\\u202e\\udcff")],
)
def test_only_unprintable_characters_are_escaped(text: str, shown: str) -> None:
    assert printable(text) == shown
